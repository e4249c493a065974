//! Tests of our Redfish client against `sushy-emulator` (PyPI `sushy-tools`) with the emulator's
//! fake driver. OpenStack tests its own Redfish library with this server. The emulator responds in
//! HTTP/1.0, and applies a power change some seconds after the request.
//!
//! The tests look for the program in `$BATON_VENV/bin`, then in `.venv/bin` of the workspace, then
//! in `PATH`.

use super::Calls as _;
use super::server::{Server, http_response};
use super::tls::Authority;
use super::{BUDGET, PASSWORD, client, target, until};
use baton_bmc::redfish::RedfishClient;
use baton_model::driver::redfish::RedfishTarget;
use baton_model::json::Json;
use baton_model::machine::{
    BmcCommand, BmcError, BootDevice, BootMode, BootOrder, Call, CallResponse, Job, PowerAction,
    PowerReading, TaskState,
};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use tokio::process::{Child, Command};

/// bcrypt of [`PASSWORD`], at the lowest cost.
const PASSWORD_HASH: &str = "$2b$04$ndh8GIRUggRxsCeW7/jOverUYhhid81Jr6yNzMWtxA8nEMUpJ2t6y";

/// The common prefix of the emulated ComputerSystems' UUIDs. Only the last digit is missing.
const SYSTEM: &str = "27946b59-9e44-4fa7-8e91-f3527a1ef09";

/// A running emulator; killed when dropped.
struct Emulator {
    origin: String,
    authority: Authority,
    _process: Child,
}

#[derive(Clone, Copy, Default)]
struct Options {
    tls: bool,
    basic_auth: bool,
    two_systems: bool,
}

/// Returns the path of a program in the Python virtual environment, or its bare name if it is not
/// there.
pub(crate) fn program(name: &str) -> PathBuf {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../.venv");
    let venv = std::env::var_os("BATON_VENV").map(PathBuf::from);
    [venv, Some(workspace)]
        .into_iter()
        .flatten()
        .map(|venv| venv.join("bin").join(name))
        .find(|program| program.is_file())
        .unwrap_or_else(|| PathBuf::from(name))
}

impl Emulator {
    async fn start(options: Options) -> Self {
        let authority = Authority::new();
        let port = {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
            listener.local_addr().expect("bound").port()
        };
        let state = authority.dir.path().join("state");
        std::fs::create_dir(&state).expect("made");
        let mut config = format!(
            "SUSHY_EMULATOR_FAKE_DRIVER = True\n\
             SUSHY_EMULATOR_LISTEN_IP = '127.0.0.1'\n\
             SUSHY_EMULATOR_LISTEN_PORT = {port}\n\
             SUSHY_EMULATOR_STATE_DIR = '{}'\n",
            state.display()
        );
        // Only the libvirt driver implements these methods, so add them to the fake driver.
        config.push_str(
            "from sushy_tools.emulator.resources.systems.fakedriver import FakeDriver\n\
             FakeDriver.get_bios = lambda self, system: {'ProcTurboMode': 'Enabled'}\n\
             FakeDriver.set_bios = FakeDriver.reset_bios = FakeDriver.set_http_boot_uri = lambda *_: None\n",
        );
        if options.two_systems {
            let systems = ["1", "2"].map(|name| json!({"uuid": format!("{SYSTEM}{name}"), "name": name, "power_state": "Off", "nics": []}));
            config.push_str(&format!(
                "SUSHY_EMULATOR_FAKE_SYSTEMS = {}\n",
                json!(systems)
            ));
            // Only the emulator's libvirt driver stores firmware versions, so add that to the fake
            // driver.
            config.push_str(
                "versions = {'BiosVersion': '1.0.0'}\n\
                 FakeDriver.get_versions = lambda self, system: versions\n\
                 FakeDriver.set_versions = lambda self, system, new: versions.update(new)\n",
            );
        }
        if options.tls {
            let identity = authority.issue("127.0.0.1");
            let certificate = authority.write("server.pem", &identity.certificate);
            let key = authority.write("server.key", &identity.key);
            config.push_str(&format!(
                "SUSHY_EMULATOR_SSL_CERT = '{}'\nSUSHY_EMULATOR_SSL_KEY = '{}'\n",
                certificate.display(),
                key.display()
            ));
        }
        if options.basic_auth {
            let users = authority.write("htpasswd", &format!("admin:{PASSWORD_HASH}\n"));
            config.push_str(&format!(
                "SUSHY_EMULATOR_AUTH_FILE = '{}'\n",
                users.display()
            ));
        }
        let config = authority.write("emulator.conf", &config);
        let process = Command::new(program("sushy-emulator"))
            .arg("--config")
            .arg(config)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect("sushy-emulator must be installed: `pip install sushy-tools` into .venv");
        until("the emulator listens", || async move {
            tokio::net::TcpStream::connect(("127.0.0.1", port))
                .await
                .is_ok()
        })
        .await;
        let scheme = if options.tls { "https" } else { "http" };
        Self {
            origin: format!("{scheme}://127.0.0.1:{port}"),
            authority,
            _process: process,
        }
    }

    fn target(&self, extra: Value) -> Arc<RedfishTarget> {
        target(&self.origin, extra)
    }
}

async fn becomes(client: &RedfishClient, target: &Arc<RedfishTarget>, wanted: PowerReading) {
    until("the emulator has applied the power change", || async {
        client.power_state(target, BUDGET).await == Ok(wanted)
    })
    .await;
}

#[tokio::test]
#[ignore = "needs programs"]
async fn drives_the_emulator_through_every_power_action() {
    let emulator = Emulator::start(Options::default()).await;
    let (client, target) = (client(), emulator.target(json!({})));
    assert_eq!(
        client.power_state(&target, BUDGET).await,
        Ok(PowerReading::Off)
    );
    let identity = client.identify(&target, BUDGET).await.expect("identified");
    assert_eq!(identity.vendor.as_deref(), Some("Sushy Emulator"));
    for (action, wanted) in [
        (PowerAction::On, PowerReading::On),
        (PowerAction::SoftOff, PowerReading::Off),
        (PowerAction::On, PowerReading::On),
        // After a restart of the machine, the client reports "powering on" for a fixed time
        // (`Vendor::settle`).
        (PowerAction::Reset, PowerReading::PoweringOn),
        (PowerAction::Off, PowerReading::Off),
    ] {
        assert_eq!(
            client.power_action(&target, action, BUDGET).await,
            Ok(()),
            "{action}"
        );
        becomes(&client, &target, wanted).await;
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn tells_the_emulator_what_to_boot_from_and_how() {
    let emulator = Emulator::start(Options::default()).await;
    let (client, target) = (client(), emulator.target(json!({})));
    for device in [BootDevice::Cdrom, BootDevice::Disk, BootDevice::Pxe] {
        let order = BootOrder {
            device,
            persistent: true,
            mode: BootMode::Uefi,
        };
        let result = client.send(&target, BmcCommand::SetBootDevice(order));
        assert_eq!(result.await, Ok(()), "{device}");
        let state = client.boot_state(&target, BUDGET).await.expect("it tells");
        assert_eq!(state.device, Some(device));
        assert_eq!(state.persistent, Some(true));
    }
    for mode in [BootMode::Bios, BootMode::Uefi] {
        let result = client.send(&target, BmcCommand::SetBootMode(mode));
        assert_eq!(result.await, Ok(()), "{mode}");
        let state = client.boot_state(&target, BUDGET).await.expect("it tells");
        assert_eq!(state.mode, Some(mode));
    }
    for on in [true, false] {
        let result = client.send(&target, BmcCommand::SetSecureBoot(on));
        assert_eq!(result.await, Ok(()), "secure boot {on}");
        let state = client.boot_state(&target, BUDGET).await.expect("it tells");
        assert_eq!(state.secure_boot, Some(on));
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn asks_the_emulator_what_its_machine_is_made_of_and_changes_its_bios() {
    let emulator = Emulator::start(Options::default()).await;
    let (client, target) = (client(), emulator.target(json!({})));
    let found = client.call(&target, &Call::ReadInventory, BUDGET).await;
    let Ok(CallResponse::Inventory(found)) = found else {
        panic!("{found:?}");
    };
    assert!(found.document.to_map().contains_key("cpu"), "{found:?}");
    let Ok(CallResponse::Firmware(before)) =
        client.call(&target, &Call::ReadFirmware, BUDGET).await
    else {
        panic!("no findings");
    };
    let settings = before.bios.expect("settings").to_map();
    let name = settings.keys().next().expect("a setting");
    let settings_json = Json::parse(&json!({ name: "changed" }).to_string()).expect("JSON");
    for command in [BmcCommand::ApplyBios(settings_json), BmcCommand::ResetBios] {
        assert_eq!(client.send(&target, command).await, Ok(()));
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn logs_in_to_the_emulator_with_basic_and_is_refused_with_a_wrong_password() {
    let emulator = Emulator::start(Options {
        basic_auth: true,
        ..Options::default()
    })
    .await;
    for auth in ["basic", "auto"] {
        let right = emulator.target(json!({ "redfish_auth_type": auth }));
        assert_eq!(
            client().power_state(&right, BUDGET).await,
            Ok(PowerReading::Off),
            "{auth}"
        );
        let wrong =
            emulator.target(json!({"redfish_auth_type": auth, "redfish_password": "wrong-one"}));
        let error = client()
            .power_state(&wrong, BUDGET)
            .await
            .expect_err("refused");
        assert!(matches!(error, BmcError::Refused { .. }), "{auth}: {error}");
        assert!(!error.to_string().contains(PASSWORD) && !error.to_string().contains("wrong-one"));
    }
}

#[tokio::test]
#[ignore = "needs programs"]
async fn speaks_tls_with_the_emulator_with_and_without_a_check() {
    let emulator = Emulator::start(Options {
        tls: true,
        ..Options::default()
    })
    .await;
    for verify in [json!(emulator.authority.ca_file()), json!(false)] {
        let target = emulator.target(json!({ "redfish_verify_ca": verify }));
        assert_eq!(
            client().power_state(&target, BUDGET).await,
            Ok(PowerReading::Off)
        );
    }
    let strict = emulator.target(json!({}));
    let error = client()
        .power_state(&strict, BUDGET)
        .await
        .expect_err("an unknown CA");
    assert!(matches!(error, BmcError::Tls { .. }), "{error}");
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_emulator_understands_an_update_and_shows_its_task_and_drives() {
    let emulator = Emulator::start(Options {
        two_systems: true,
        ..Options::default()
    })
    .await;
    let system = format!("/redfish/v1/Systems/{SYSTEM}1");
    let (client, target) = (
        client(),
        emulator.target(json!({"redfish_system_id": system})),
    );
    let flash = Job::Flash {
        address: format!("{}/bios.bin", emulator.origin).into(),
        targets: None,
    };
    let result = client.call_once(&target, super::jobs::start(flash)).await;
    let Ok(CallResponse::Receipt(receipt)) = result else {
        panic!("{result:?}")
    };
    let found = client.call_once(&target, Call::ReadFirmware).await;
    let Ok(CallResponse::Firmware(found)) = found else {
        panic!("{found:?}")
    };
    let versions = found.firmware.expect("versions").to_map();
    assert_eq!(versions["bios"]["current_version"], "1.1.0");
    let task = client
        .call_once(&target, Call::ReadTask(receipt.task.expect("a task")))
        .await;
    assert!(
        matches!(&task, Ok(CallResponse::Task(task)) if task.state == TaskState::Done),
        "{task:?}"
    );
    let media = client.call_once(&target, Call::ReadMedia).await;
    assert!(
        matches!(&media, Ok(CallResponse::Media(drives)) if drives[0].to_map()["inserted"] == false),
        "{media:?}"
    );
}

#[tokio::test]
#[ignore = "needs programs"]
async fn the_emulator_describes_its_bios_settings_and_fetches_an_image_for_http_boot() {
    let emulator = Emulator::start(Options::default()).await;
    let (client, target) = (client(), emulator.target(json!({})));
    let result = client.call_once(&target, Call::ReadBiosRegistry).await;
    let Ok(CallResponse::BiosRegistry(Some(registry))) = result else {
        panic!("{result:?}")
    };
    assert_eq!(
        registry.body.to_map()["ProcTurboMode"][1],
        json!(["Enabled", "Disabled"])
    );

    let files = Server::plain(|_| http_response(200, &[], "an image")).await;
    let order = BootOrder {
        device: BootDevice::UefiHttp,
        persistent: false,
        mode: BootMode::Uefi,
    };
    let boot = BmcCommand::SetHttpBoot(Box::new((
        order,
        format!("{}/boot.iso", files.origin).into(),
    )));
    for mode in [BootMode::Bios, BootMode::Uefi] {
        client
            .send(&target, BmcCommand::SetBootMode(mode))
            .await
            .unwrap();
        let result = client.send(&target, boot.clone()).await;
        assert_eq!(result.is_ok(), mode == BootMode::Uefi, "{result:?}");
    }
    assert_eq!(files.take_lines(), ["GET /boot.iso"]);
}
