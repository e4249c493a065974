//! Rules for changing the power of a machine. They apply to every kind of work (operation that
//! holds a node's lock).
//!
//! The runner of all work calls [`check_command`] and [`awaits_updates`] before it sends any
//! command, so a new kind of work cannot miss the rules. The validation of requests uses the same
//! rules, to refuse a request before the lock is taken.

use super::steps;
use crate::interface::Context;
use baton_model::command::NodeChange;
use baton_model::hardware::PowerDriver;
use baton_model::level::Feature;
use baton_model::machine::{BmcCommand, Health, PowerAction, Sensor, SensorKind};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::emergency;
use baton_model::node::power::{Caller, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::record::{NodeRecord, Onsets, PowerSource};
use std::fmt::Display;
use uuid::Uuid;

/// Checks whether the holder of the node's lock is allowed to send this command now.
pub(super) fn check_command(
    node: &NodeRecord,
    relative_flashes: bool,
    command: &BmcCommand,
) -> Result<(), Refused> {
    let BmcCommand::Power(action) = command else {
        return Ok(());
    };
    if matches!(
        action,
        PowerAction::Off | PowerAction::SoftOff | PowerAction::Cycle
    ) {
        check_power_off(node, action)?;
    }
    let caller = node.lock_caller();
    check_not_writing(node, caller)?;
    // While the node's parent or one of its children has a firmware update, refuse the power
    // change. Requests from an operator are exempt. So are requests from the parent or a child,
    // because that node has already checked its own state.
    if relative_flashes && matches!(caller, None | Some(Caller::Compute)) {
        return Err(refusal(node, "its parent or a child has a firmware update"));
    }
    Ok(())
}

/// Whether the command may be sent only while the BMC lists no running update.
pub(super) fn awaits_updates(
    node: &NodeRecord,
    context: Context<'_>,
    command: &BmcCommand,
) -> bool {
    // This is how operators stop a machine during baton's own job.
    let is_emergency = node.unfinished.job && node.lock_caller().is_some_and(Caller::is_operator);
    matches!(command, BmcCommand::Power(action) if *action != PowerAction::Nmi)
        && PowerDriver::of(node) == PowerDriver::Redfish
        && !context.settings.safeguards.update_timeout.is_zero()
        // To older conductors, an emergency power-off looks like any other request.
        && context.has(Feature::UpdateWait)
        && !is_emergency
}

/// Describes the first sensor that forbids an automatic start. A machine can run with a failed disk
/// or memory module, but even a small leak can cause a short circuit.
pub(crate) fn hazard(node: &NodeRecord, sensors: &[Sensor]) -> Option<Box<str>> {
    let while_running = health_while_running(node);
    let is_harmless = |sensor: &Sensor| match sensor.kind {
        SensorKind::Disk | SensorKind::Memory => true,
        SensorKind::Leak | SensorKind::Temperature | SensorKind::Fan => false,
        // Some BMCs report the loss of a redundant supply as a warning.
        SensorKind::Power => while_running > Some(Health::Ok),
        SensorKind::System | SensorKind::Voltage => {
            sensor.is_overall() || while_running == Some(Health::Critical)
        }
    };
    let mut failed = sensors
        .iter()
        .filter(|one| one.health == Some(Health::Critical));
    leak(sensors).or_else(|| {
        let sensor = failed.find(|one| !is_harmless(one))?;
        Some(format!("the sensor {} is critical", sensor.name).into())
    })
}

/// Returns the recorded health if the machine has run with it. Then its cause is not what has
/// switched the machine off.
pub(crate) fn health_while_running(node: &NodeRecord) -> Option<Health> {
    let began_before = |source: PowerSource| Onsets::of(node).health < Some(source.at);
    let has_run =
        node.power_state == Some(PowerState::On) || node.power_source.is_some_and(began_before);
    node.health().filter(|_| has_run)
}

/// Describes the first leak that these sensors report.
pub(crate) fn leak(sensors: &[Sensor]) -> Option<Box<str>> {
    let is_wet = |one: &&Sensor| one.kind == SensorKind::Leak && one.health > Some(Health::Ok);
    let detector = sensors.iter().find(is_wet)?;
    Some(format!("the detector {} reports a leak", detector.name).into())
}

/// Returns the change that protects a leaking machine, if the cluster can store that.
pub(crate) fn protect_leaking(context: Context<'_>, leak: Box<str>) -> Option<NodeChange> {
    let edit = NodeEdit::Protect((ProtectionKind::Leak, Some(leak)));
    context
        .has(Feature::Protections)
        .then_some(NodeChange::Edit(edit))
}

/// Returns the change for a node whose BMC reports the UUID of another machine.
pub(crate) fn protect_other_machine(found: Uuid) -> NodeChange {
    let reason = format!("the BMC now reports the machine {found}").into();
    NodeChange::Edit(NodeEdit::Protect((ProtectionKind::Identity, Some(reason))))
}

/// Returns what forbids an automatic start, given the response to `Call::ReadFaults`. Critical
/// health does, unless a failed part explains it. The recorded health counts too, because a machine
/// that has overheated looks healthy once it is off.
pub(crate) fn start_fault(node: &NodeRecord, faults: &[Sensor]) -> Option<Box<str>> {
    let critical = || {
        faults
            .iter()
            .filter(|one| one.health == Some(Health::Critical))
    };
    let is_critical = node.health() == Some(Health::Critical) || critical().next().is_some();
    let is_unexplained = is_critical && critical().all(Sensor::is_overall);
    hazard(node, faults)
        .or_else(|| is_unexplained.then(|| "the BMC reports critical health".into()))
}

/// Refuses a power-off for a node with `disable_power_off`: the BMC of such a machine is
/// unreachable while the machine is off.
pub(super) fn check_power_off(node: &NodeRecord, request: impl Display) -> Result<(), Refused> {
    if !node.disable_power_off {
        return Ok(());
    }
    let text = format!(
        "Failed to set node power state to {request}. The flag disable_power_off is set on node {}.",
        node.id
    );
    Err(Refused::new(409, text))
}

/// Refuses a power change while a firmware write may be in progress, or while the deploy agent runs
/// a step that must not be interrupted. A power request from an operator is still allowed, because
/// it serves as the emergency stop. `caller` is `None` for baton's own work.
pub(crate) fn check_not_writing(node: &NodeRecord, caller: Option<Caller>) -> Result<(), Refused> {
    if caller == Some(Caller::Emergency)
        && let Some(reason) = emergency::obstacle(node)
    {
        return Err(refusal(node, reason));
    }
    if caller.is_some_and(Caller::is_operator) {
        return Ok(());
    }
    if node.unfinished.job {
        return Err(refusal(
            node,
            "its BMC may still be writing firmware or changing RAID volumes. Check the tasks of the BMC, \
             then end the maintenance with `baton maintenance off`",
        ));
    }
    if caller.is_some() && node.provision_state.is_waiting() && steps::defer_abort(node).is_some() {
        return Err(refusal(
            node,
            "its deploy agent runs a step that must not be interrupted",
        ));
    }
    Ok(())
}

pub(crate) fn refusal(node: &NodeRecord, reason: &str) -> Refused {
    let text = format!("The power of node {} cannot be changed: {reason}.", node.id);
    Refused::new(409, text)
}
