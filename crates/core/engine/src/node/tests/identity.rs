//! Tests that power sync leaves a machine alone that has taken the address of the node's BMC.

use super::corrections::{SECOND, running};
use super::*;
use baton_model::machine::SystemUuid;
use baton_model::node::protection::ProtectionKind::{Fence, Identity};

fn machine(number: u128) -> Option<SystemUuid> {
    SystemUuid::new(Uuid::from_u128(number))
}

/// Returns a node that is off, and whose address now leads to a running machine with this UUID.
fn moved(uuid: Option<SystemUuid>, is_fenced: bool) -> World {
    moved_in(running(), uuid, is_fenced)
}

fn moved_in(mut world: World, uuid: Option<SystemUuid>, is_fenced: bool) -> World {
    world.hardware.uuid = machine(1);
    world.power(1, PowerRequest::Off);
    world.advance(SECOND * 200);
    assert_eq!(world.record().identity, machine(1));
    if is_fenced {
        world.edit(NodeEdit::Protect((Fence, None)));
    }
    world.commands.clear();
    (world.hardware.uuid, world.bmc) = (uuid, Ok(PowerReading::On));
    world.rebuild();
    world.advance(SECOND * 600);
    world
}

#[test]
fn only_another_uuid_stops_power_sync() {
    for is_fenced in [false, true] {
        for (uuid, commands) in [
            (machine(1), vec![OFF]),
            (None, vec![OFF]),
            (machine(2), vec![]),
        ] {
            let world = moved(uuid, is_fenced);
            assert_eq!(world.commands, commands, "{uuid:?}");
            assert_eq!(world.record().is_protected_by(Identity), uuid == machine(2));
            assert_eq!(world.record().power_state, Some(PowerState::Off));
        }
    }
}

#[test]
fn the_protection_ends_when_the_own_machine_is_back() {
    let mut world = moved(machine(2), false);
    (world.hardware.uuid, world.bmc) = (machine(1), Ok(PowerReading::Off));
    world.advance(SECOND * 200);
    assert_eq!(
        (world.record().protections().len(), world.record().identity),
        (0, machine(1))
    );
}

#[test]
fn a_new_mainboard_obeys_requests_and_is_accepted_by_an_operator_or_with_a_new_address() {
    let address = Json::parse(r#"{"ipmi_address": "192.0.2.77"}"#).expect("valid");
    for edit in [NodeEdit::Lift(Identity), NodeEdit::DriverInfo(address)] {
        let mut world = moved(machine(2), false);
        world.power(2, PowerRequest::Off);
        world.advance(SECOND * 5);
        assert_eq!(world.commands, [OFF]);
        world.edit(edit);
        world.advance(SECOND * 200);
        assert_eq!(
            (world.record().protections().len(), world.record().identity),
            (0, machine(2))
        );
    }
}

#[test]
fn the_power_state_of_another_machine_is_not_recorded() {
    for (uuid, recorded) in [(machine(1), PowerState::On), (machine(2), PowerState::Off)] {
        let mut world = running();
        world.settings.force = false;
        let world = moved_in(world, uuid, false);
        assert_eq!(world.record().power_state, Some(recorded));
        assert_eq!(world.record().is_protected_by(Identity), uuid == machine(2));
    }
}

#[test]
fn an_operator_accepts_a_new_mainboard_without_a_request() {
    let mut world = moved(machine(2), false);
    world.edit(NodeEdit::Lift(Identity));
    world.advance(SECOND * 200);
    assert_eq!(
        (world.record().identity, &*world.commands),
        (machine(2), &[OFF][..])
    );
}

fn add_node(world: &mut World, number: u128, uuid: Option<SystemUuid>) {
    let mut other = NodeRecord::new(
        NodeId(Uuid::from_u128(100 + number)),
        "redfish".into(),
        WallMs(0),
    );
    let info = format!(r#"{{"redfish_address": "https://192.0.2.{number}"}}"#);
    (other.interfaces.power, other.identity) = ("redfish".into(), uuid);
    other.driver_info = Json::parse(&info).expect("valid");
    world.commit(Command::NodeCreate(Box::new(other)));
}

/// Edits the address, so that it leads to the running machine `uuid`. Returns whether that machine
/// then gets a command.
fn obeys_at(world: &mut World, host: u8, uuid: u128) -> bool {
    let info = format!(r#"{{"ipmi_address": "198.51.100.{host}"}}"#);
    (world.hardware.uuid, world.bmc) = (machine(uuid), Ok(PowerReading::On));
    world.commands.clear();
    world.edit(NodeEdit::DriverInfo(Json::parse(&info).expect("valid")));
    world.power(host.into(), PowerRequest::Off);
    world.advance(SECOND * 600);
    !world.commands.is_empty()
}

fn beside_a_node_with(uuid: u128) -> World {
    let mut world = moved(machine(1), false);
    add_node(&mut world, 0, machine(uuid));
    world
}

#[test]
fn a_mistyped_address_switches_no_machine_of_another_node_until_it_is_corrected_or_confirmed() {
    for is_corrected in [true, false] {
        let mut world = beside_a_node_with(2);
        assert!(!obeys_at(&mut world, 10, 2) && !obeys_at(&mut world, 11, 2));
        assert!(world.record().has_other_machine());
        if is_corrected {
            assert!(obeys_at(&mut world, 12, 1));
        } else {
            world.edit(NodeEdit::Lift(Identity));
            assert!(obeys_at(&mut world, 12, 2));
        }
        assert!(world.record().protections().is_empty());
    }
}

#[test]
fn a_new_address_may_lead_to_an_unknown_machine_or_to_a_duplicate_uuid() {
    assert!(obeys_at(&mut beside_a_node_with(2), 10, 3));
    assert!(obeys_at(&mut beside_a_node_with(1), 10, 1));
}

#[test]
fn a_request_reaches_no_machine_of_another_node_unless_its_uuid_is_a_duplicate() {
    for (others, commands) in [(0, vec![OFF]), (1, vec![]), (2, vec![OFF])] {
        let mut world = moved(machine(2), false);
        for number in 0..others {
            add_node(&mut world, number, machine(2));
        }
        world.power(2, PowerRequest::Off);
        world.advance(SECOND * 5);
        assert_eq!(world.commands, commands, "{others}");
        assert_eq!(world.record().is_protected_by(Identity), others == 1);
    }
}

#[test]
fn another_machine_stays_one_while_its_bmc_reports_no_uuid() {
    let mut world = moved(machine(2), false);
    world.hardware.uuid = None;
    world.power(2, PowerRequest::Off);
    world.advance(SECOND * 5);
    assert_eq!(world.commands, []);
}

#[test]
fn a_new_mainboard_ends_the_power_fault_of_its_repair() {
    let mut world = moved(machine(1), false);
    world.bmc = dead();
    world.advance(SECOND * 600);
    assert!(world.record().maintenance);
    (world.hardware.uuid, world.bmc) = (machine(2), Ok(PowerReading::Off));
    world.advance(SECOND * 600);
    assert_eq!(
        (world.record().protections().len(), world.record().identity),
        (0, machine(2))
    );
}
