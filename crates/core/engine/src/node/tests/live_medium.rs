//! Tests of starts of a live instance whose BMC has the URL of another conductor.

use super::deployment::object;
use super::*;
use baton_model::machine::BootDevice;
use baton_model::node::provision::Verb;
use serde_json::json;

const FORMER: &str = "http://192.0.2.9:8089";
const OWN: &str = "http://192.0.2.10:8089";
const MEDIA: &str = "redfish-virtual-media";
const HTTP: &str = "redfish-https";
const EJECT: BmcCommand = BmcCommand::EjectMedia(None);

impl World {
    /// Returns the URL that the commands have left at the BMC.
    fn medium_url(&self) -> Option<Box<str>> {
        let mut commands = self.commands.iter().rev();
        commands.find_map(|command| match command {
            BmcCommand::InsertMedia(url) => Some(Some(url.clone())),
            BmcCommand::SetHttpBoot(boot) => Some(Some(boot.1.clone())),
            BmcCommand::EjectMedia(_) => Some(None),
            _ => None,
        })?
    }

    pub(super) fn boot_medium(&self, call: &Call) -> CallResponse {
        let url = self.medium_url();
        if *call == Call::ReadMedia {
            let drive = json!({"media_types": ["CD"], "inserted": url.is_some(), "image": url});
            return CallResponse::Media(vec![object(drive)]);
        }
        let order = self.commands.iter().rev().find_map(BmcCommand::boot_order);
        let state = BootState {
            device: order.map(|order| order.device),
            persistent: order.map(|order| order.persistent),
            ..BootState::default()
        };
        CallResponse::HttpBoot((state, url))
    }

    /// Returns the commands that `act` causes.
    fn commands_of(&mut self, act: impl FnOnce(&mut Self)) -> Vec<BmcCommand> {
        let before = self.commands.len();
        act(self);
        self.advance(Duration::from_secs(200));
        self.commands[before..].to_vec()
    }

    fn commands_of_request(&mut self, request: PowerRequest) -> Vec<BmcCommand> {
        self.commands_of(|world| world.power(1, request))
    }

    fn has_logged(&self, words: &str) -> bool {
        self.history().iter().any(|(_, text)| text.contains(words))
    }

    fn has_own_medium(&self) -> bool {
        self.medium_url().is_some_and(|url| url.starts_with(OWN))
    }
}

/// Returns a running live instance that the conductor at `FORMER` has deployed.
fn deployed(boot: &str) -> World {
    let mut world = World::deployable(|node| {
        node.interfaces.boot = boot.into();
        node.interfaces.deploy = "ramdisk".into();
        node.instance_info =
            object(json!({"kernel": "http://h/k", "ramdisk": "http://h/r"})).into();
    });
    world.verb(Verb::Deploy, json!({})).unwrap();
    world.advance(Duration::from_secs(15));
    assert_eq!(world.state(), ProvisionState::Active);
    assert!(
        world
            .medium_url()
            .is_some_and(|url| url.starts_with(FORMER))
    );
    world
}

fn take_over(world: &mut World) {
    world.settings.files_url = Some(OWN.into());
    world.rebuild();
}

fn taken_over(boot: &str) -> World {
    let mut world = deployed(boot);
    assert_eq!(
        world.commands_of(take_over),
        [],
        "a takeover changes nothing"
    );
    world
}

#[test]
fn a_reboot_replaces_the_url_before_its_power_off_and_only_once() {
    for boot in [MEDIA, HTTP] {
        for (request, off) in [
            (PowerRequest::Reboot, OFF),
            (PowerRequest::SoftReboot, SOFT_OFF),
        ] {
            let mut world = taken_over(boot);
            let commands = world.commands_of_request(request);
            assert!(world.has_own_medium(), "{commands:?}");
            assert_eq!(commands[1..], [off.clone(), ON]);
            assert!(
                commands[0]
                    .boot_order()
                    .is_none_or(|order| order.persistent)
            );
            assert_eq!(world.commands_of_request(request), [off, ON]);
            assert!(!world.has_logged("Failed"));
        }
    }
}

#[test]
fn a_power_off_replaces_nothing_and_the_next_start_does() {
    let mut world = taken_over(MEDIA);
    assert_eq!(world.commands_of_request(PowerRequest::Off), [OFF]);
    assert_eq!(world.commands_of_request(PowerRequest::On)[1..], [ON]);
    assert!(world.has_own_medium());
}

#[test]
fn a_correction_of_power_sync_replaces_the_url() {
    let mut world = taken_over(MEDIA);
    let commands = world.commands_of(|world| world.bmc = Ok(PowerReading::Off));
    assert_eq!(commands[1..], [ON]);
    assert!(world.has_own_medium());
}

#[test]
fn a_reboot_that_is_resumed_after_its_power_off_replaces_the_url() {
    let mut world = deployed(MEDIA);
    world.power(1, PowerRequest::Reboot);
    world.advance(Duration::from_millis(100));
    assert_eq!(world.commands.last(), Some(&OFF));
    assert_eq!(world.commands_of(take_over).last(), Some(&ON));
    assert!(world.has_own_medium());
}

#[test]
fn a_reboot_in_a_service_replaces_the_url() {
    let mut world = taken_over(MEDIA);
    let steps = json!({"service_steps": [{"interface": "deploy", "step": "reboot"}]});
    let commands = world.commands_of(|world| drop(world.verb(Verb::Service, steps).unwrap()));
    assert!(
        matches!(commands[0], BmcCommand::InsertMedia(_)),
        "{commands:?}"
    );
    assert!(world.has_own_medium());
    assert_eq!(world.state(), ProvisionState::Active);
}

#[test]
fn a_medium_stays_while_its_conductor_runs() {
    let mut world = taken_over(MEDIA);
    world.agent.peer_url = Some(FORMER);
    assert_eq!(world.commands_of_request(PowerRequest::Reboot), [OFF, ON]);
}

#[test]
fn the_choice_of_a_user_stays() {
    let disk = BmcCommand::SetBootDevice(baton_model::machine::BootOrder {
        device: BootDevice::Disk,
        persistent: true,
        mode: baton_model::machine::BootMode::Uefi,
    });
    let own = BmcCommand::InsertMedia("http://h/own/live.iso".into());
    for (boot, choice) in [(MEDIA, own), (MEDIA, EJECT), (HTTP, disk)] {
        let mut world = taken_over(boot);
        world.commands.push(choice);
        assert_eq!(world.commands_of_request(PowerRequest::Reboot), [OFF, ON]);
    }
}

#[test]
fn a_reboot_without_the_files_leaves_the_machine_running() {
    for lacks_server in [false, true] {
        let mut world = taken_over(MEDIA);
        if lacks_server {
            world.settings.files_url = None;
        } else {
            world.agent.fails = Some("prepare");
        }
        assert_eq!(world.commands_of_request(PowerRequest::Reboot), []);
        assert!(world.has_logged("cannot replace it"));
        assert_eq!(world.commands_of_request(PowerRequest::Off), [OFF]);
    }
}

#[test]
fn a_drive_that_a_failed_replacement_has_emptied_is_filled_at_the_next_start() {
    let mut world = taken_over(MEDIA);
    world.command_results.push_back(Err(declined()));
    let commands = world.commands_of_request(PowerRequest::Reboot);
    assert!(
        matches!(commands[..], [BmcCommand::InsertMedia(_)]),
        "{commands:?}"
    );
    assert!(world.has_logged("Failed to change power state"));
    world.commands.push(EJECT);
    world.rebuild();
    assert_eq!(
        world.commands_of_request(PowerRequest::Reboot)[1..],
        [OFF, ON]
    );
    assert!(world.has_own_medium());

    world.commands.push(EJECT);
    assert_eq!(world.commands_of_request(PowerRequest::Reboot), [OFF, ON]);
}

#[test]
fn a_user_can_eject_a_medium_that_cannot_be_replaced() {
    let mut world = taken_over(MEDIA);
    world.command_results.push_back(Err(declined()));
    world.commands_of_request(PowerRequest::Reboot);
    world.commands_of(|world| world.request(2, NodeRequest::Command(EJECT)));
    assert_eq!(world.commands_of_request(PowerRequest::Reboot), [OFF, ON]);
}

#[test]
fn unreadable_drives_forbid_no_reboot() {
    let mut world = taken_over(MEDIA);
    world.read_error = Some(declined());
    assert_eq!(world.commands_of_request(PowerRequest::Reboot), [OFF, ON]);
    assert!(world.has_logged("Could not check for an outdated boot medium"));
}
