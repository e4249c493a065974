//! What the BMC and the deploy agent contribute to the decision about a power change: running
//! updates and steps, and hardware faults.

use super::steps;
use crate::interface::Context;
use baton_model::command::NodeChange;
use baton_model::hardware::PowerDriver;
use baton_model::level::Feature;
use baton_model::machine::{BmcCommand, Health, PowerAction, Sensor, SensorKind};
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::{Caller, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::record::{NodeRecord, Onsets, PowerSource};
use baton_model::node::verdict::Facts;

/// Returns the facts for a decision that only the step definitions can tell.
pub(super) fn facts(node: &NodeRecord) -> Facts {
    Facts {
        runs_critical_step: node.provision_state.is_waiting() && steps::defer_abort(node).is_some(),
        ..Facts::default()
    }
}

/// Whether periodic reads and starts look for a leak. IPMI has no leak detectors.
pub(crate) fn checks_leaks(node: &NodeRecord, context: Context<'_>) -> bool {
    context.has(Feature::LeakChecks)
        && context.has_safeguards()
        && PowerDriver::of(node) == PowerDriver::Redfish
        && !node.ignores_leak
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
