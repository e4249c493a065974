//! Tests of boot settings: reading them while a long operation holds the node's lock, changing them
//! under that lock, and BMCs that keep a boot device for one boot only.

use super::*;
use baton_model::machine::{BootDevice, BootMode, BootOrder};
use baton_model::object::Kind;
use serde_json::json;

fn redfish(node: &mut NodeRecord) {
    node.driver = "redfish".into();
    node.interfaces.power = "redfish".into();
    node.interfaces.management = "redfish".into();
}

fn ipmi(node: &mut NodeRecord) {
    node.interfaces.management = "ipmitool".into();
}

const fn order(device: BootDevice, persistent: bool) -> BmcCommand {
    BmcCommand::SetBootDevice(BootOrder {
        device,
        persistent,
        mode: BootMode::Uefi,
    })
}

const DISK: NodeRequest = NodeRequest::Command(order(BootDevice::Disk, true));

fn refuses(operation: &'static str) -> Result<(), CallError> {
    Err(CallError::Bmc(BmcError::Declined {
        bmc: "192.0.2.1".into(),
        operation,
        reason: "PropertyValueNotInList".into(),
    }))
}

impl World {
    fn response(&self, caller: CallerId) -> Result<NodeResponse, NodeError> {
        let found = self.responses.iter().find(|(who, _)| *who == caller);
        found.map(|(_, answer)| answer.clone()).expect("an answer")
    }

    fn status(&self, caller: CallerId) -> u16 {
        match self.response(caller) {
            Err(NodeError::Refused(refused)) => refused.status,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn the_answer_comes_with_the_end_of_the_work_and_leaves_no_lock() {
    let mut world = World::new(ipmi);
    world.request(7, DISK);
    assert_eq!(world.response(7), Ok(NodeResponse::Done));
    assert_eq!(world.commands, [order(BootDevice::Disk, true)]);
    assert_eq!(world.record().intent, None);
    assert!(world.record().driver_internal_info.is_empty());

    world.command_results.push_back(refuses("set boot device"));
    world.request(8, DISK);
    assert_eq!(world.status(8), 500);
    assert_eq!(world.record().intent, None);
    assert_eq!(world.record().last_error, None, "whoever waited was told");

    let wrong = NodeRequest::Command(order(BootDevice::UefiHttp, false));
    world.request(9, wrong);
    assert_eq!(world.status(9), 400);
}

#[test]
fn a_read_does_not_wait_for_long_work() {
    let mut world = World::new(|node| {
        redfish(node);
        node.provision_state = ProvisionState::Manageable;
    });
    let steps = json!({"clean_steps": [{"step": "wait", "args": {"seconds": 30}}]});
    let arguments = Json::from_map(steps.as_object().expect("an object"));
    let verb = Verb::Clean;
    world.request(1, NodeRequest::Provision { verb, arguments });
    assert_eq!(world.record().provision_state, ProvisionState::Cleaning);
    let state = BootState {
        device: Some(BootDevice::Cdrom),
        ..BootState::default()
    };
    world.boot_state = Ok(state);
    world.request(2, NodeRequest::Ask(Call::ReadBoot));
    assert_eq!(
        world.response(2),
        Ok(NodeResponse::Machine(Box::new(CallResponse::Boot(state))))
    );
    assert_eq!(world.record().provision_state, ProvisionState::Cleaning);
    // Unlike a read, a change of the boot device waits for the lock, and times out.
    world.request(3, DISK);
    world.advance(Duration::from_secs(11));
    assert_eq!(world.status(3), 409);
}

#[test]
fn how_a_machine_boots_is_recorded_when_it_is_managed_and_when_it_is_changed() {
    let mut world = World::new(|node| {
        redfish(node);
        node.provision_state = ProvisionState::Enroll;
    });
    world.boot_state = Ok(BootState {
        mode: Some(BootMode::Uefi),
        secure_boot: Some(false),
        ..BootState::default()
    });
    let arguments = Json::EMPTY;
    let verb = Verb::Manage;
    world.request(1, NodeRequest::Provision { verb, arguments });
    world.advance(Duration::from_secs(1));
    assert_eq!(world.record().provision_state, ProvisionState::Manageable);
    assert_eq!(world.record().boot_mode.as_deref(), Some("uefi"));
    assert_eq!(world.record().secure_boot, Some(false));

    world.request(2, NodeRequest::Command(BmcCommand::SetSecureBoot(true)));
    assert_eq!(world.response(2), Ok(NodeResponse::Accepted));
    assert_eq!(world.record().secure_boot, Some(true));
    assert_eq!(world.record().boot_mode.as_deref(), Some("uefi"));
    world.request(
        3,
        NodeRequest::Command(BmcCommand::SetBootMode(BootMode::Bios)),
    );
    assert_eq!(world.record().boot_mode.as_deref(), Some("bios"));
    assert_eq!(world.record().last_error, None);

    world.command_results.push_back(refuses("set boot mode"));
    world.request(
        4,
        NodeRequest::Command(BmcCommand::SetBootMode(BootMode::Uefi)),
    );
    let error = world.record().last_error.as_deref().unwrap_or_default();
    assert!(
        error.starts_with("Failed to change boot mode to 'uefi'"),
        "{error}"
    );
    assert_eq!(world.record().boot_mode.as_deref(), Some("bios"));
}

#[test]
fn an_answer_from_before_a_new_boot_mode_is_not_recorded() {
    let mut world = World::new(|node| {
        redfish(node);
        node.provision_state = ProvisionState::Manageable;
    });
    world.delays_reads = true;
    world.request(1, NodeRequest::Ask(Call::ReadBoot));
    let ticket = world.unanswered.pop().expect("it is asked");
    world.delays_reads = false;
    let bios = BmcCommand::SetBootMode(BootMode::Bios);
    world.request(2, NodeRequest::Command(bios));
    assert_eq!(world.record().boot_mode.as_deref(), Some("bios"));

    let before = BootState {
        mode: Some(BootMode::Uefi),
        ..BootState::default()
    };
    world.step(Input::Response {
        ticket,
        result: Ok(CallResponse::Boot(before)),
        rtt: Duration::ZERO,
    });
    world.advance(Duration::from_secs(1));
    assert_eq!(world.record().boot_mode.as_deref(), Some("bios"));
}

#[test]
fn boot_settings_need_redfish_and_a_stable_provision_state() {
    let mut world = World::new(ipmi);
    world.request(
        1,
        NodeRequest::Command(BmcCommand::SetBootMode(BootMode::Uefi)),
    );
    assert_eq!(world.status(1), 400);
    let mut world = World::new(|node| {
        redfish(node);
        node.provision_state = ProvisionState::CleanWait;
    });
    world.request(1, NodeRequest::Command(BmcCommand::SetSecureBoot(true)));
    assert_eq!(world.status(1), 409);
}

#[test]
fn a_one_time_boot_device_is_set_again_before_each_boot() {
    let mut world = World::new(redfish);
    world.command_results.push_back(refuses("set boot device"));
    world.request(1, DISK);
    assert_eq!(world.response(1), Ok(NodeResponse::Done));
    let (lasting, once) = (
        order(BootDevice::Disk, true),
        order(BootDevice::Disk, false),
    );
    assert_eq!(world.commands, [lasting, once.clone()]);

    world.commands.clear();
    world.power(2, PowerRequest::Reboot);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, [OFF, once.clone(), ON]);

    // The machine is started even if its boot device cannot be set.
    world.commands.clear();
    world.command_results = [Ok(()), refuses("set boot device")].into();
    world.power(3, PowerRequest::Reboot);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, [OFF, once, ON]);
    assert_eq!(world.record().power_state, Some(PowerState::On));
    assert_eq!(world.record().last_error, None);

    // After the BMC has accepted a persistent device, baton no longer sets the device before each
    // boot.
    world.request(4, DISK);
    world.commands.clear();
    world.power(5, PowerRequest::Reboot);
    world.advance(Duration::from_secs(5));
    assert_eq!(world.commands, [OFF, ON]);
}

#[test]
fn a_new_owner_sets_the_device_that_the_former_one_was_asked_for() {
    let mut world = World::new(redfish);
    world
        .command_results
        .push_back(Err(CallError::Postponed("full".into())));
    world.request(1, DISK);
    assert!(world.record().intent.is_some());
    world.commands.clear();
    world.rebuild();
    world.advance(Duration::from_secs(40));
    assert_eq!(world.commands.last(), Some(&order(BootDevice::Disk, true)));
    assert_eq!(world.record().intent, None);
}

#[test]
fn firmware_data_is_stored_when_the_node_is_managed() {
    let mut world = World::new(|node| {
        redfish(node);
        node.interfaces.bios = "redfish".into();
        node.interfaces.firmware = "no-firmware".into();
        node.provision_state = ProvisionState::Enroll;
    });
    let settings = json!({"BootMode": {"value": "Uefi"}});
    let settings = Json::from_map(settings.as_object().expect("an object"));
    world.findings = Findings {
        bios: Some(settings.clone()),
        firmware: Some(settings.clone()),
        ..Findings::default()
    };
    let arguments = Json::EMPTY;
    let verb = Verb::Manage;
    world.request(1, NodeRequest::Provision { verb, arguments });
    world.advance(Duration::from_secs(1));
    let kept = |kind| world.state.objects().get(kind, NODE.0).cloned();
    assert_eq!(kept(Kind::Bios).expect("settings").body, settings);
    assert_eq!(kept(Kind::Firmware), None, "its interface shows none");
}

/// A BMC responds with busy while its machine runs the power-on self-test.
#[test]
fn a_boot_device_is_retried_while_the_bmc_is_busy() {
    let busy = || {
        Err(CallError::Bmc(BmcError::Busy {
            bmc: "192.0.2.1:443".into(),
            reason: "UnableToModifyDuringSystemPOST".into(),
            retry_after: None,
        }))
    };
    let mut world = World::new(redfish);
    world.command_results.extend([busy(), busy()]);
    world.request(1, DISK);
    assert_eq!(world.responses, []);
    world.advance(Duration::from_secs(11));
    assert_eq!(world.responses, [(1, Ok(NodeResponse::Done))]);
    assert_eq!(world.commands.len(), 3);

    let mut world = World::new(redfish);
    world.command_results.extend((0..20).map(|_| busy()));
    world.request(1, DISK);
    world.advance(Duration::from_secs(59));
    assert_eq!(world.commands.len(), 6, "post_boot_retry_attempts");
    assert!(matches!(world.responses.last(), Some((1, Err(_)))));
}

#[test]
fn a_release_is_taken_back_even_if_the_boot_device_cannot_be_set() {
    for bmc in [dead(), Err(CallError::Bmc(super::credentials::refused()))] {
        let mut world = World::new(|node| {
            (node.provision_state, node.has_intact_system) = (ProvisionState::Manageable, true);
            node.interfaces.boot = "ipxe".into();
            node.interfaces.management = "ipmitool".into();
        });
        world.bmc = bmc;
        let (verb, arguments) = (Verb::Adopt, baton_model::json::Json::EMPTY);
        world.request(1, NodeRequest::Provision { verb, arguments });
        world.advance(Duration::from_secs(90));
        assert_eq!(world.record().provision_state, ProvisionState::Active);
        let history = format!("{:?}", world.history());
        assert!(history.contains("Skipped `set boot device`"), "{history}");
    }
}
