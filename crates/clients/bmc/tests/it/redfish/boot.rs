//! Boot device, boot mode and secure boot: against the simulator, and against BMCs with ETag
//! quirks.

use super::Calls as _;
use super::fake::{FakeBmc, error, json_response};
use super::server::{RecordedRequest, Reply, Server, http_response};
use super::world::{Machine, World, from};
use super::{BUDGET, client, target};
use baton_bmc::client::BmcClient;
use baton_bmc::redfish::RedfishConfig;
use baton_model::driver::BmcTarget;
use baton_model::machine::{
    BmcCommand, BmcError, BmcSession, BootDevice, BootMode, BootState, Call, CallResponse,
};
use baton_model::port::machine::Machines as _;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

const SYSTEM: &str = "/redfish/v1/Systems/1";

async fn state(world: &World, machine: &Machine) -> BootState {
    match world.call(machine, Call::ReadBoot).await {
        CallResponse::Boot(state) => state,
        other => panic!("{other:?}"),
    }
}

/// The simulated vendors differ: some send weak ETags, some keep the boot override in a settings
/// resource, and some use a vendor-specific boot target for the virtual drive.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_simulated_maker_boots_as_it_is_told() {
    let world = World::start(9).await;
    for machine in &world.machines {
        let name = machine.personality.name;
        for device in [
            BootDevice::Pxe,
            BootDevice::Disk,
            BootDevice::Cdrom,
            BootDevice::Bios,
            BootDevice::UefiHttp,
        ] {
            for persistent in [true, false, false] {
                world.act(machine, from(device, persistent)).await;
                let boot = state(&world, machine).await;
                assert_eq!(boot.device, Some(device), "{name}");
                assert_eq!(boot.persistent, Some(persistent), "{name}");
                assert_eq!(boot.mode, Some(BootMode::Uefi), "{name}");
            }
        }
        for mode in [BootMode::Bios, BootMode::Uefi] {
            world.act(machine, BmcCommand::SetBootMode(mode)).await;
            assert_eq!(state(&world, machine).await.mode, Some(mode), "{name}");
        }
        for on in [true, false] {
            world.act(machine, BmcCommand::SetSecureBoot(on)).await;
            assert_eq!(state(&world, machine).await.secure_boot, Some(on), "{name}");
        }
        let safe = from(BootDevice::Safe, false);
        let error = world.send(machine, safe).await;
        assert!(
            matches!(error, Err(BmcError::Unsupported { .. })),
            "{name}: {error:?}"
        );
    }
    world.farm.stop().await;
}

/// The received PATCH requests: path, `If-Match` and body.
type Changes = Arc<Mutex<Vec<(String, Option<String>, Value)>>>;

/// Starts a BMC whose ComputerSystem has a boot override and the ETag `version`. `on_patch`
/// produces the response to each PATCH. `settings` is the `Boot` property of the ComputerSystem's
/// settings resource.
async fn with_patch_handler(
    version: &'static str,
    settings: Value,
    on_patch: impl Fn(&RecordedRequest) -> Reply + Send + Sync + 'static,
) -> (Server, Changes) {
    let (bmc, changes) = (FakeBmc::new(), Changes::default());
    let seen_changes = changes.clone();
    let server = Server::plain(move |seen: &RecordedRequest| {
        if seen.method == "PATCH" {
            let body = serde_json::from_str(&seen.body).expect("JSON");
            let version = seen.header("if-match").map(str::to_owned);
            let change = (seen.path.clone(), version, body);
            seen_changes.lock().expect("not poisoned").push(change);
            return on_patch(seen);
        }
        let version = [("ETag", version), ("Content-Type", "application/json")];
        if seen.line() == format!("GET {SYSTEM}/Settings") {
            return http_response(200, &version, &json!({ "Boot": settings }).to_string());
        }
        if seen.line() == format!("GET {SYSTEM}") {
            let body = json!({
                "Manufacturer": "ACME", "PowerState": "On",
                "Boot": {
                    "BootSourceOverrideTarget": "None", "BootSourceOverrideEnabled": "Once",
                    "BootSourceOverrideMode": "UEFI",
                },
                "@Redfish.Settings": {"SettingsObject": {"@odata.id": format!("{SYSTEM}/Settings")}},
                "Actions": {"#ComputerSystem.Reset": {"target": format!("{SYSTEM}/Actions/ComputerSystem.Reset")}},
            });
            return http_response(200, &version, &body.to_string());
        }
        bmc.respond(seen)
    })
    .await;
    (server, changes)
}

async fn boot_from_disk(server: &Server) -> Result<(), BmcError> {
    let target = target(&server.origin, json!({}));
    let order = from(BootDevice::Disk, false);
    client().send(&target, order).await
}

fn versions(changes: &Changes) -> Vec<Option<String>> {
    let changes = changes.lock().expect("not poisoned");
    changes
        .iter()
        .map(|(_, version, _)| version.clone())
        .collect()
}

#[tokio::test]
async fn a_version_that_the_bmc_does_not_take_back_is_named_less_and_less() {
    let stale = || error(412, "Base.1.8.PreconditionFailed", "another version");
    let (server, changes) = with_patch_handler("W/\"1\"", json!({}), move |seen| {
        if seen.header("if-match").is_none() {
            http_response(204, &[], "")
        } else {
            stale()
        }
    })
    .await;
    assert_eq!(boot_from_disk(&server).await, Ok(()));
    let weak_strong_none = [Some("W/\"1\"".to_owned()), Some("\"1\"".to_owned()), None];
    assert_eq!(versions(&changes), weak_strong_none);
    let boot = json!({"Boot": {"BootSourceOverrideTarget": "Hdd"}});
    assert_eq!(
        changes.lock().expect("not poisoned")[0].2,
        boot,
        "it is for one boot already"
    );

    let (server, changes) = with_patch_handler("", json!({}), move |_| stale()).await;
    let error = boot_from_disk(&server)
        .await
        .expect_err("there was nothing left to try");
    assert!(matches!(error, BmcError::Declined { .. }), "{error}");
    assert_eq!(versions(&changes), [None], "an empty version is none");
}

/// A Supermicro confirms an override, and then shows it as disabled (bmc-toolbox/bmclib#459).
#[tokio::test]
async fn an_override_that_the_bmc_shows_as_disabled_is_reported() {
    for (enabled, is_kept) in [("Once", true), ("Disabled", false)] {
        let shown =
            json!({"BootSourceOverrideTarget": "Hdd", "BootSourceOverrideEnabled": enabled});
        let bmc = FakeBmc::new();
        let server = Server::plain(move |seen: &RecordedRequest| match &*seen.method {
            "PATCH" => http_response(204, &[], ""),
            "GET" if seen.path == SYSTEM => {
                json_response(&json!({"PowerState": "Off", "Boot": shown}))
            }
            _ => bmc.respond(seen),
        })
        .await;
        let client = BmcClient::new(
            RedfishConfig::default(),
            Arc::new(crate::ipmi_sim::client()),
        );
        let target = BmcTarget::Redfish(target(&server.origin, json!({})));
        let call = Call::Send {
            command: from(BootDevice::Disk, false),
            session: BmcSession::Unbound,
        };
        match client.call(&target, &call, BUDGET).await {
            Ok(_) if is_kept => {}
            Err(BmcError::BootDeviceNotShown { .. }) if !is_kept => {}
            other => panic!("{enabled}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn each_property_is_changed_where_the_settings_of_the_next_start_show_it() {
    let settings = format!("{SYSTEM}/Settings");
    let (here, there) = ([SYSTEM], [settings.as_str()]);
    let both = [settings.as_str(), SYSTEM];
    for (shown, wanted) in [
        (json!({"BootOrder": ["Boot0001"]}), &here[..]),
        (json!(null), &here[..]),
        (
            json!({"BootSourceOverrideTarget": "None", "BootSourceOverrideEnabled": null}),
            &there[..],
        ),
        (json!({"BootSourceOverrideEnabled": "Disabled"}), &both[..]),
    ] {
        let (server, changes) =
            with_patch_handler("\"7\"", shown.clone(), |_| http_response(202, &[], "")).await;
        let target = target(&server.origin, json!({}));
        let order = from(BootDevice::Disk, true);
        assert_eq!(client().send(&target, order).await, Ok(()), "{shown}");
        let changes = changes.lock().expect("not poisoned");
        let paths: Vec<&str> = changes.iter().map(|(path, ..)| path.as_str()).collect();
        assert_eq!(paths, wanted, "{shown}");
    }
}

async fn boot_state(server: &Server) -> BootState {
    let target = target(&server.origin, json!({}));
    match client().call_once(&target, Call::ReadBoot).await {
        Ok(CallResponse::Boot(state)) => state,
        other => panic!("{other:?}"),
    }
}

/// If the former mode were reported, a deployment that needs it would not undo the pending change.
#[tokio::test]
async fn the_boot_mode_is_that_of_the_next_boot() {
    for (pending, wanted) in [(None, BootMode::Uefi), (Some("Legacy"), BootMode::Bios)] {
        let settings = json!({"BootSourceOverrideMode": pending});
        let (server, _) = with_patch_handler("", settings, |_| http_response(204, &[], "")).await;
        assert_eq!(boot_state(&server).await.mode, Some(wanted));
    }
}

#[tokio::test]
async fn the_boot_device_of_a_dell_is_read_without_its_manager() {
    let bmc = FakeBmc::new();
    let server = Server::plain(move |seen: &RecordedRequest| match &*seen.path {
        SYSTEM => json_response(&json!({
            "Manufacturer": "Dell Inc.", "Boot": {"BootSourceOverrideTarget": "Pxe"},
            "Links": {"ManagedBy": [{"@odata.id": "/missing"}]},
        })),
        "/missing" => error(404, "Base.1.8.ResourceMissingAtURI", "nothing"),
        _ => bmc.respond(seen),
    })
    .await;
    assert_eq!(boot_state(&server).await.device, Some(BootDevice::Pxe));
    assert!(
        server
            .take_requests()
            .iter()
            .any(|one| one.path == "/missing")
    );
}

#[tokio::test]
async fn a_machine_that_is_starting_is_busy_and_an_odd_value_is_declined() {
    let (server, _) = with_patch_handler("\"7\"", json!({}), |_| {
        error(
            400,
            "iLO.2.14.UnableToModifyDuringSystemPOST",
            "it is in POST",
        )
    })
    .await;
    let result = boot_from_disk(&server).await;
    assert!(matches!(result, Err(BmcError::Busy { .. })), "{result:?}");
    let (server, _) = with_patch_handler("\"7\"", json!({}), |_| {
        error(400, "Base.1.8.PropertyValueNotInList", "not for ever")
    })
    .await;
    let result = boot_from_disk(&server).await;
    assert!(
        matches!(result, Err(BmcError::Declined { .. })),
        "{result:?}"
    );
}

#[tokio::test]
async fn http_boot_is_refused_where_the_bmc_might_ignore_the_address() {
    let BmcCommand::SetBootDevice(order) = from(BootDevice::UefiHttp, false) else {
        panic!("no boot device");
    };
    for (shown, works) in [(json!({}), false), (json!({"HttpBootUri": null}), true)] {
        let (server, changes) =
            with_patch_handler("", shown, |_| http_response(204, &[], "")).await;
        let boot = BmcCommand::SetHttpBoot(Box::new((order, "http://h/a.iso".into())));
        let result = client()
            .send(&target(&server.origin, json!({})), boot)
            .await;
        assert_eq!(result.is_ok(), works, "{result:?}");
        assert_eq!(versions(&changes).is_empty(), !works);
    }
}

#[tokio::test]
async fn the_url_for_http_boot_is_read() {
    let settings = json!({"BootSourceOverrideTarget": "UefiHttp", "HttpBootUri": "http://h/a.iso"});
    let (server, _) = with_patch_handler("", settings, |_| http_response(204, &[], "")).await;
    let target = target(&server.origin, json!({}));
    let read = client().call_once(&target, Call::ReadHttpBoot).await;
    let Ok(CallResponse::HttpBoot((state, url))) = read else {
        panic!("{read:?}");
    };
    assert_eq!(state.device, Some(BootDevice::UefiHttp));
    assert_eq!(url.as_deref(), Some("http://h/a.iso"));
}
