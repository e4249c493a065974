//! Tests that holds which were stored below feature level 5 become protections.

use super::corrections::{SECOND, deploy_refusal};
use super::*;
use baton_model::machine::SensorKind;
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::protection::ProtectionKind::{self, Fence, Leak, Maintenance, Restore};

/// Begins and ends a maintenance as a selector does.
fn kinds_after_a_maintenance(world: &mut World) -> Vec<ProtectionKind> {
    assert_eq!(world.record().protections, None);
    let (on, reason) = (true, Some("new switch".into()));
    world.edit(NodeEdit::Maintenance { on, reason });
    world.edit(NodeEdit::Lift(Maintenance));
    let stored = world.record().protections.iter().flatten();
    stored.map(|one| one.kind).collect()
}

fn hold(expected: PowerState, reason: HoldReason, fault: Option<&str>) -> NodeChange {
    NodeChange::Hold(Box::new(Held {
        expected,
        reason,
        since: WallMs(0),
        fault: fault.map(Into::into),
        allows_tenant: false,
    }))
}

#[test]
fn the_hold_of_a_restore_becomes_a_protection() {
    let available = |node: &mut NodeRecord| node.provision_state = ProvisionState::Available;
    let changes = vec![hold(PowerState::Off, HoldReason::Restore, None)];
    let mut world = World::upgraded(3, available, changes);
    assert_eq!(kinds_after_a_maintenance(&mut world), [Restore]);
    assert!(world.record().maintenance && deploy_refusal(&world).contains("may be in use"));
}

#[test]
fn the_hold_for_a_leak_becomes_a_protection() {
    let stopped = |node: &mut NodeRecord| {
        node.instance_uuid = Some(Uuid::from_u128(9));
        node.interfaces.power = "redfish".into();
        node.power_state = Some(PowerState::Off);
    };
    let fault = Some("the detector 1 reports a leak");
    let changes = vec![hold(PowerState::On, HoldReason::Fault, fault)];
    let mut world = World::upgraded(4, stopped, changes);
    (world.bmc, world.hardware.failed) = (Ok(PowerReading::Off), vec![SensorKind::Leak]);
    assert_eq!(kinds_after_a_maintenance(&mut world), [Leak]);
    world.power(1, PowerRequest::Off);
    world.advance(SECOND * 5);
    assert_eq!(world.nova_requests(PowerRequest::On), 409);
    assert_eq!(world.commands, []);
}

#[test]
fn the_maintenance_of_an_old_fence_keeps_the_machine_off() {
    let (on, reason) = (true, Some(baton_model::compat::texts::FENCED.into()));
    let changes = vec![NodeChange::Edit(NodeEdit::Maintenance { on, reason })];
    let mut world = World::upgraded(4, |_| {}, changes);
    assert_eq!(world.record().protections, None);
    world.interval();
    assert_eq!(world.commands, [OFF]);
    assert_eq!(world.nova_requests(PowerRequest::On), 400);
    assert!(world.record().is_protected_by(Fence));
}
