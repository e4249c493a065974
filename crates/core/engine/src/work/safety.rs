//! What the BMC and the deploy agent contribute to the decision about a power change: running
//! steps, and hardware faults.

use super::steps;
use crate::interface::Context;
use baton_model::command::NodeChange;
use baton_model::corrections::{Correction, Limit};
use baton_model::hardware::PowerDriver;
use baton_model::machine::{Health, Sensor, SensorKind};
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::PowerState;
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
    context.has_safeguards() && PowerDriver::of(node) == PowerDriver::Redfish && !node.ignores_leak
}

/// A hardware fault that keeps power sync from starting a machine.
#[derive(Clone, Debug)]
pub(crate) struct StartFault {
    pub(crate) text: Box<str>,
    /// A leak or heat, which keeps a tenant from starting the machine too.
    pub(crate) is_dangerous: bool,
}

/// Returns the change that corrects a machine, or holds its node if there is a fault.
pub(crate) fn correction(
    context: Context<'_>,
    expected: PowerState,
    limit: Option<Limit>,
    fault: Option<StartFault>,
) -> NodeChange {
    NodeChange::Correct(Correction {
        expected,
        limit,
        is_paced: context.has_safeguards(),
        allows_tenant: fault.as_ref().is_some_and(|one| !one.is_dangerous),
        fault: fault.map(|fault| fault.text),
        notify: context.settings.notify,
    })
}

fn critical(sensors: &[Sensor]) -> impl Iterator<Item = &Sensor> {
    let all = sensors.iter();
    all.filter(|one| one.health == Some(Health::Critical))
}

fn describe(sensor: &Sensor) -> Box<str> {
    format!("the sensor {} is critical", sensor.name).into()
}

/// Describes the first sensor that shows a leak or heat.
pub(crate) fn danger(sensors: &[Sensor]) -> Option<StartFault> {
    let heat = || critical(sensors).find(|one| one.kind == SensorKind::Temperature);
    Some(StartFault {
        text: leak(sensors).or_else(|| heat().map(describe))?,
        is_dangerous: true,
    })
}

/// Describes the first sensor that forbids an automatic start. A machine can run with a failed disk
/// or memory module, but even a small leak can cause a short circuit.
pub(crate) fn hazard(node: &NodeRecord, sensors: &[Sensor]) -> Option<StartFault> {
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
    danger(sensors).or_else(|| {
        Some(StartFault {
            text: describe(critical(sensors).find(|one| !is_harmless(one))?),
            is_dangerous: false,
        })
    })
}

/// Whether a part of a running machine is critical, and none that could stop the machine.
pub(crate) fn has_only_harmless_faults(sensors: &[Sensor]) -> bool {
    use SensorKind::{Fan, Leak, Temperature};
    critical(sensors).any(|one| !one.is_overall())
        && !critical(sensors).any(|one| matches!(one.kind, Fan | Leak | Temperature))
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

/// Returns the change that protects a leaking machine.
pub(crate) fn protect_leaking(leak: Box<str>) -> NodeChange {
    NodeChange::Edit(NodeEdit::Protect((ProtectionKind::Leak, Some(leak))))
}

/// Returns what forbids an automatic start, given the response to `Call::ReadFaults`. Critical
/// health does, unless a failed part explains it. The recorded health counts too, because a machine
/// that has overheated looks healthy once it is off.
pub(crate) fn start_fault(node: &NodeRecord, faults: &[Sensor]) -> Option<StartFault> {
    let is_critical = node.health() == Some(Health::Critical) || critical(faults).next().is_some();
    let is_unexplained =
        is_critical && !node.has_failed_part && critical(faults).all(Sensor::is_overall);
    hazard(node, faults).or_else(|| {
        is_unexplained.then(|| StartFault {
            text: "the BMC reports critical health".into(),
            is_dangerous: false,
        })
    })
}
