//! Finds the machines that still run although an emergency stop, a lockout or a fence stands.

use baton_model::ids::WallMs;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::protection::{Fault, ProtectionKind};
use baton_model::node::record::{NodeRecord, PowerSource};
use baton_model::node::verdict::{MustBeOff, decide_emergency, must_be_off};

/// For how long a stop that has not failed counts as in progress: the default of
/// `power_state_change_timeout`. Its repetitions take the lock again and again, so the lock alone
/// would hide the machine for ever.
const IN_PROGRESS_MS: u64 = 60_000;

/// Returns since when the machine must be off, if it was last seen on and no stop is in progress.
pub(super) fn since(node: &NodeRecord, is_bmc_silent: bool, now: WallMs) -> Option<WallMs> {
    let is_wanted_off = match must_be_off(node) {
        MustBeOff::No => false,
        // The hold of a node with a power fault suspends the stop, but no operator attends to it.
        MustBeOff::Suspended => node.fault == Some(Fault::Power),
        MustBeOff::Stopped | MustBeOff::Barred => true,
    };
    if !is_wanted_off || !was_last_seen_on(node) {
        return None;
    }
    let protections = node.protections();
    let stops = protections.iter().filter(|protection| {
        use ProtectionKind::{EmergencyStop, Fence, Lockout};
        matches!(protection.kind, EmergencyStop | Lockout | Fence)
    });
    let stop = stops.max_by_key(|stop| stop.position)?;

    // An operator who has cut the power sets maintenance. A BMC that still responds refutes that.
    let has_newer_maintenance = protections.iter().any(|protection| {
        protection.kind == ProtectionKind::Maintenance && protection.position > stop.position
    });
    let can_be_read = !is_bmc_silent && node.login_refused.is_none() && node.power_state.is_some();
    let is_acknowledged = has_newer_maintenance && !can_be_read;

    (!is_acknowledged && !is_in_progress(node, stop.since, now)).then_some(stop.since)
}

fn was_last_seen_on(node: &NodeRecord) -> bool {
    match node.power_state {
        Some(PowerState::On) => true,
        Some(PowerState::Off) => false,
        // A power fault clears the state. Only a hold or a failed power-off remains of it.
        Some(PowerState::Error) | None => {
            let is_unmet = |source: PowerSource| source.cause == PowerCause::Unmet;
            node.is_held_expecting(PowerState::On) || node.power_source.is_some_and(is_unmet)
        }
    }
}

fn is_in_progress(node: &NodeRecord, stopped_at: WallMs, now: WallMs) -> bool {
    let has_request = node
        .intent
        .as_ref()
        .is_some_and(|lock| lock.request.is_some());
    let is_recent = now.0.saturating_sub(stopped_at.0) < IN_PROGRESS_MS;
    node.has_emergency_lock() && has_request
        || is_recent && !node.has_power_error() && decide_emergency(node).is_ok()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use ProtectionKind::{EmergencyStop, Fence, Lockout, Maintenance};
    use baton_model::ids::IntentId;
    use baton_model::node::held::{Held, HoldReason};
    use baton_model::node::protection::Protection;

    const LATER: WallMs = WallMs(IN_PROGRESS_MS);

    /// Returns a running machine that has got these protections, in this order, at the time 0.
    pub(in crate::admin) fn running(kinds: &[ProtectionKind]) -> NodeRecord {
        let protection = |(kind, position): (&ProtectionKind, u64)| Protection {
            kind: *kind,
            holder: None,
            since: WallMs(0),
            reason: None,
            first_work: IntentId(0),
            is_for_reboot: false,
            position,
            first_position: position,
        };
        NodeRecord {
            power_state: Some(PowerState::On),
            maintenance: kinds.iter().any(|kind| kind.is_maintenance()),
            protections: Some(kinds.iter().zip(1..).map(protection).collect()),
            ..NodeRecord::default()
        }
    }

    #[test]
    fn a_running_machine_is_reported_once_its_stop_has_had_its_time() {
        for kind in [EmergencyStop, Lockout, Fence] {
            let mut node = running(&[kind]);
            assert_eq!(since(&node, false, WallMs(IN_PROGRESS_MS - 1)), None);
            assert_eq!(since(&node, false, LATER), Some(WallMs(0)));
            node.power_state = Some(PowerState::Off);
            assert_eq!(since(&node, true, LATER), None);
        }
        assert_eq!(since(&running(&[]), false, LATER), None);
    }

    #[test]
    fn a_machine_that_baton_may_not_switch_off_is_reported_at_once() {
        let mut node = running(&[Lockout]);
        node.disable_power_off = true;
        assert!(since(&node, false, WallMs(1)).is_some());
    }

    #[test]
    fn only_a_newer_maintenance_and_a_silent_bmc_end_the_report_of_a_lockout() {
        for (kinds, is_bmc_silent, is_reported) in [
            ([Lockout, Maintenance], true, false),
            ([Lockout, Maintenance], false, true),
            ([Maintenance, Lockout], true, true),
            ([EmergencyStop, Maintenance], false, false),
        ] {
            let found = since(&running(&kinds), is_bmc_silent, LATER);
            assert_eq!(found.is_some(), is_reported, "{kinds:?}");
        }
    }

    #[test]
    fn a_power_fault_hides_only_a_machine_that_was_seen_off() {
        let mut node = running(&[EmergencyStop, ProtectionKind::Fault(Fault::Power)]);
        node.fault = Some(Fault::Power);
        node.power_state = None;
        assert_eq!(since(&node, true, LATER), None);
        node.held = Some(Held::new(PowerState::On, HoldReason::Outage, WallMs(1)).into());
        assert!(since(&node, true, LATER).is_some());
    }
}
