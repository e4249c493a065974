//! Tests that the holds of earlier versions become protections at feature level 5.

use super::corrections::{SECOND, deploy_refusal, restored, running_with_redfish};
use super::*;
use baton_model::machine::SensorKind;
use baton_model::node::protection::ProtectionKind::{self, Leak, Maintenance, Restore};

/// Raises the level, and then begins and ends a maintenance as a selector does.
fn kinds_after_a_maintenance(world: &mut World) -> Vec<ProtectionKind> {
    assert_eq!(world.record().protections, None);
    world.commit(Command::RaiseLevel(5));
    let (on, reason) = (true, Some("new switch".into()));
    world.edit(NodeEdit::Maintenance { on, reason });
    world.edit(NodeEdit::Lift(Maintenance));
    let stored = world.record().protections.iter().flatten();
    stored.map(|one| one.kind).collect()
}

#[test]
fn the_hold_of_a_restore_becomes_a_protection() {
    let mut world = restored(PowerReading::On);
    world.advance(SECOND);
    assert_eq!(kinds_after_a_maintenance(&mut world), [Restore]);
    assert!(world.record().maintenance && deploy_refusal(&world).contains("may be in use"));
}

#[test]
fn the_hold_for_a_leak_becomes_a_protection() {
    let mut world = running_with_redfish();
    world.hardware.failed = vec![SensorKind::Leak];
    world.is_switched_off();
    world.interval();
    assert_eq!(kinds_after_a_maintenance(&mut world), [Leak]);
    world.power(1, PowerRequest::Off);
    world.advance(SECOND * 5);
    assert_eq!(world.nova_requests(PowerRequest::On), 409);
    assert_eq!(world.commands, []);
}
