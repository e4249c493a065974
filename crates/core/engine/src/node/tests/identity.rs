//! Tests that power sync leaves a machine alone that has taken the address of the node's BMC.

use super::corrections::{SECOND, running};
use super::*;
use baton_model::node::protection::ProtectionKind::{Fence, Identity};

const OWN: Option<Uuid> = Some(Uuid::from_u128(1));
const OTHER: Option<Uuid> = Some(Uuid::from_u128(2));

/// Returns a node that is off, and whose address now leads to a running machine with this UUID.
fn moved(uuid: Option<Uuid>, is_fenced: bool) -> World {
    moved_in(running(), uuid, is_fenced)
}

fn moved_in(mut world: World, uuid: Option<Uuid>, is_fenced: bool) -> World {
    world.commit(Command::RaiseLevel(5));
    world.hardware.uuid = OWN;
    world.power(1, PowerRequest::Off);
    world.advance(SECOND * 200);
    assert_eq!(world.record().identity, OWN);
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
        for (uuid, commands) in [(OWN, vec![OFF]), (None, vec![OFF]), (OTHER, vec![])] {
            let world = moved(uuid, is_fenced);
            assert_eq!(world.commands, commands, "{uuid:?}");
            assert_eq!(world.record().is_protected_by(Identity), uuid == OTHER);
            assert_eq!(world.record().power_state, Some(PowerState::Off));
        }
    }
}

#[test]
fn the_protection_ends_when_the_own_machine_is_back() {
    let mut world = moved(OTHER, false);
    (world.hardware.uuid, world.bmc) = (OWN, Ok(PowerReading::Off));
    world.advance(SECOND * 200);
    assert_eq!(
        (world.record().protections().len(), world.record().identity),
        (0, OWN)
    );
}

#[test]
fn a_new_mainboard_obeys_requests_and_is_accepted_by_an_operator_or_with_a_new_address() {
    let address = Json::parse(r#"{"ipmi_address": "192.0.2.77"}"#).expect("valid");
    for edit in [NodeEdit::Lift(Identity), NodeEdit::DriverInfo(address)] {
        let mut world = moved(OTHER, false);
        world.power(2, PowerRequest::Off);
        world.advance(SECOND * 5);
        assert_eq!(world.commands, [OFF]);
        world.edit(edit);
        world.advance(SECOND * 200);
        assert_eq!(
            (world.record().protections().len(), world.record().identity),
            (0, OTHER)
        );
    }
}

#[test]
fn the_power_state_of_another_machine_is_not_recorded() {
    for (uuid, recorded) in [(OWN, PowerState::On), (OTHER, PowerState::Off)] {
        let mut world = running();
        world.settings.force = false;
        let world = moved_in(world, uuid, false);
        assert_eq!(world.record().power_state, Some(recorded));
        assert_eq!(world.record().is_protected_by(Identity), uuid == OTHER);
    }
}
