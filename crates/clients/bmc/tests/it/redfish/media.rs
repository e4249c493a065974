//! Virtual media: our client against the simulated drives of each vendor. The machine must boot the
//! inserted image.

use super::Calls as _;
use super::fake::{FakeBmc, error, json_response};
use super::server::{RecordedRequest, Reply, Server, http_response};
use super::world::{Machine, World, from};
use super::{client, target};
use baton_bmc_sim::Fault;
use baton_bmc_sim::bmc::BootSource;
use baton_bmc_sim::redfish::personality::{GENERIC, IDRAC};
use baton_model::machine::{BmcCommand, BmcError, BmcSession, BootDevice, Call};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const IMAGE: &str = "http://files.example/5e/s3cret-token/boot.iso";

fn insert(image: &str) -> BmcCommand {
    BmcCommand::InsertMedia(image.into())
}

fn eject(kind: Option<&str>) -> BmcCommand {
    BmcCommand::EjectMedia(kind.map(Into::into))
}

fn image_in(world: &World, machine: &Machine) -> Option<String> {
    let image = world.farm.with(machine.number, |bmc, now| {
        bmc.redfish().media.image(now).map(str::to_owned)
    });
    image.expect("a machine")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_simulated_maker_boots_the_image_that_it_is_given() {
    let world = World::start(16).await;
    for machine in &world.machines {
        let name = machine.personality.name;
        world
            .act(machine, insert("http://files.example/old.iso"))
            .await;
        world.act(machine, insert(IMAGE)).await;
        assert_eq!(image_in(&world, machine).as_deref(), Some(IMAGE), "{name}");
        world.act(machine, from(BootDevice::Pxe, false)).await;
        assert_eq!(
            world.boots_from(machine),
            Some(BootSource::Network),
            "{name}"
        );
        world.act(machine, from(BootDevice::Cdrom, false)).await;
        let medium = BootSource::Media(IMAGE.into());
        assert_eq!(world.boots_from(machine), Some(medium.clone()), "{name}");
        assert_eq!(
            world.boots_from(machine),
            None,
            "{name}: it was for one boot"
        );
        world.act(machine, from(BootDevice::Cdrom, true)).await;
        for _ in 0..2 {
            assert_eq!(world.boots_from(machine), Some(medium.clone()), "{name}");
        }
        world.act(machine, eject(Some("cd"))).await;
        assert_eq!(image_in(&world, machine), None, "{name}");
        world.act(machine, eject(Some("cd"))).await;
        world.act(machine, eject(None)).await;
        let result = world.send(machine, eject(Some("usb"))).await;
        assert!(
            matches!(result, Err(BmcError::Unsupported { .. })),
            "{name}: {result:?}"
        );
    }
    world.farm.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_that_is_inserted_later_is_waited_for() {
    let world = World::of(17, vec![&GENERIC]).await;
    let machine = &world.machines[0];
    world.inject(machine, Fault::SlowMedia { for_ms: 400 });
    world.act(machine, insert(IMAGE)).await;
    assert_eq!(image_in(&world, machine).as_deref(), Some(IMAGE));

    // If inserting the medium takes longer than the call's time limit, the call fails with "busy".
    // The next call resumes the insertion.
    world.farm.heal(machine.number);
    world.act(machine, eject(None)).await;
    world.inject(machine, Fault::SlowMedia { for_ms: 2000 });
    let call = Call::Send {
        command: insert(IMAGE),
        session: BmcSession::Unbound,
    };
    let short = Duration::from_millis(900);
    let result = world.client.call(&machine.target, &call, short).await;
    assert!(
        matches!(
            &result,
            Err(BmcError::Busy {
                retry_after: Some(_),
                ..
            })
        ),
        "{result:?}"
    );
    assert_eq!(image_in(&world, machine), None);
    world.act(machine, insert(IMAGE)).await;
    assert_eq!(image_in(&world, machine).as_deref(), Some(IMAGE));
    world.farm.stop().await;
}

/// Dell's BMC returns HTTP 500 while it is still ejecting the previous medium.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drive_that_still_ejects_is_told_again() {
    let world = World::of(18, vec![&IDRAC]).await;
    let machine = &world.machines[0];
    world
        .act(machine, insert("http://files.example/old.iso"))
        .await;
    world.inject(machine, Fault::SlowMedia { for_ms: 300 });
    world.act(machine, insert(IMAGE)).await;
    assert_eq!(image_in(&world, machine).as_deref(), Some(IMAGE));
    world.farm.stop().await;
}

/// Starts a BMC with these virtual drives. For any request other than GET, `on_change` can return a
/// response that replaces the default one.
async fn with_drives(
    drives: Value,
    on_change: impl Fn(&RecordedRequest) -> Option<Reply> + Send + Sync + 'static,
) -> Server {
    add_drives(FakeBmc::new(), drives, on_change).await
}

async fn add_drives(
    bmc: FakeBmc,
    drives: Value,
    on_change: impl Fn(&RecordedRequest) -> Option<Reply> + Send + Sync + 'static,
) -> Server {
    const MEDIA: &str = "/redfish/v1/Managers/BMC/VirtualMedia";
    Server::plain(move |seen: &RecordedRequest| {
        if seen.method != "GET"
            && let Some(reply) = on_change(seen)
        {
            return reply;
        }
        if seen.path == "/redfish/v1/Managers/BMC" {
            return json_response(&json!({"VirtualMedia": {"@odata.id": MEDIA}}));
        }
        let all = drives.as_array().expect("a list");
        let path = |at: usize| format!("{MEDIA}/{at}");
        if seen.path == MEDIA {
            let links: Vec<Value> = (0..all.len())
                .map(|at| json!({"@odata.id": path(at)}))
                .collect();
            return json_response(&json!({ "Members": links }));
        }
        for (at, drive) in all.iter().enumerate() {
            if seen.path == path(at) {
                let mut drive = drive.clone();
                drive["@odata.id"] = path(at).into();
                drive["Actions"] = json!({
                    "#VirtualMedia.InsertMedia": {"target": format!("{}/insert", path(at))},
                    "#VirtualMedia.EjectMedia": {"target": format!("{}/eject", path(at))},
                });
                return json_response(&drive);
            }
        }
        bmc.respond(seen)
    })
    .await
}

#[tokio::test]
async fn a_dell_gets_its_medium_in_the_only_drive_from_which_it_boots() {
    for (maker, expected) in [("Dell Inc.", "/1/insert"), ("ACME", "/0/insert")] {
        let bmc = FakeBmc::new();
        bmc.state().manufacturer = maker;
        let drives = json!([{"Id": "2", "MediaTypes": ["CD"]}, {"Id": "1", "MediaTypes": ["CD"]}]);
        // After a refusal, the next drive is tried.
        let server = add_drives(bmc, drives, |_| None).await;
        let target = target(&server.origin, json!({}));
        client().send(&target, insert(IMAGE)).await.unwrap_err();
        let mut lines = server.take_lines().into_iter();
        let first = lines.find(|line| line.ends_with("/insert"));
        assert!(
            first.is_some_and(|line| line.ends_with(expected)),
            "{maker}"
        );
    }
}

#[tokio::test]
async fn a_machine_without_secure_boot_has_it_off() {
    let server = Server::plain(FakeBmc::new().handler()).await;
    let target = target(&server.origin, json!({}));
    for on in [false, true] {
        let result = client().send(&target, BmcCommand::SetSecureBoot(on)).await;
        assert_eq!(result.is_err(), on);
    }
}

#[tokio::test]
async fn a_drive_that_does_not_tell_whether_it_is_full_is_taken_by_its_image() {
    let ejections = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&ejections);
    let drives = json!([
        {"MediaTypes": ["CD"], "Inserted": null, "Image": null},
        {"MediaTypes": ["CD"], "Inserted": null, "Image": "http://files.example/a.iso"},
    ]);
    let server = with_drives(drives, move |seen| {
        seen.path.ends_with("/eject").then(|| {
            count.fetch_add(1, Ordering::SeqCst);
            http_response(204, &[], "")
        })
    })
    .await;
    let target = target(&server.origin, json!({}));
    assert_eq!(client().send(&target, eject(Some("cd"))).await, Ok(()));
    assert_eq!(ejections.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn ejecting_a_floppy_leaves_the_cd() {
    let drives = json!([
        {"MediaTypes": ["CD"], "Image": "http://files.example/a"},
        {"MediaTypes": ["Floppy"], "Image": "http://files.example/b.img"},
        {"MediaTypes": ["CD", "Floppy", "USBStick"], "Image": "http://files.example/c.ISO?x"},
        {"MediaTypes": ["CD", "USBStick"], "Image": "http://files.example/d.img"},
    ]);
    let server = with_drives(drives, |seen| {
        seen.path
            .ends_with("/eject")
            .then(|| http_response(204, &[], ""))
    })
    .await;
    let target = target(&server.origin, json!({}));
    for (kinds, expected) in [("floppy", "1"), ("floppy,usb", "13"), ("cd,usb", "023")] {
        assert_eq!(client().send(&target, eject(Some(kinds))).await, Ok(()));
        let lines = server.take_lines();
        let ejected = lines
            .iter()
            .filter_map(|line| line.strip_suffix("/eject")?.chars().last());
        assert_eq!(String::from_iter(ejected), expected, "{kinds}");
    }
}

/// The URL of a ramdisk image contains a secret token, and some BMCs quote the URL in their error
/// message.
#[tokio::test]
async fn the_address_of_an_image_does_not_reach_an_error() {
    let drives = json!([{"MediaTypes": ["CD"], "Inserted": false}]);
    let server = with_drives(drives, |seen| {
        let message = format!("The resource at the URI {IMAGE} was not found.");
        seen.path
            .ends_with("/insert")
            .then(|| error(400, "Base.1.8.ResourceAtUriInUnknownFormat", &message))
    })
    .await;
    let target = target(&server.origin, json!({}));
    let error = client()
        .send(&target, insert(IMAGE))
        .await
        .expect_err("refused");
    let text = format!("{error} {error:?}");
    assert!(!text.contains("s3cret"), "{text}");
    assert!(text.contains("files.example"), "{text}");
    assert!(
        text.contains("https and smb only"),
        "the vendor's hint is missing: {text}"
    );
}
