//! What power sync does for the protections `restore` and `leak`: it looks for leaks, and ends the
//! protections whose cause is gone.

use super::{NodeCore, Phase};
use crate::interface::{Context, Effect};
use crate::work::safety;
use baton_model::command::NodeChange;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{Call, Sensor};
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::protection::ProtectionKind::{Leak, Restore};
use baton_model::node::record::NodeRecord;

/// The latest report on the machine's leak detectors that the record does not show yet.
#[derive(Clone, Debug)]
pub(super) enum LeakReport {
    Wet(Box<str>),
    Dry,
}

impl NodeCore {
    /// Ends the hold of a restored node after a heartbeat with the token of the backup. That agent
    /// has run since before the backup, so no system was started meanwhile.
    pub(super) fn free_restored(&mut self, out: &mut Vec<Effect>) {
        let node = &self.record;
        if matches!(self.phase, Phase::Idle)
            && node.is_protected_by(Restore)
            && !node.has_instance()
        {
            self.propose_if_unchanged(vec![NodeChange::Edit(NodeEdit::Lift(Restore))], out);
        }
    }

    /// Looks for a leak when power sync has found the machine off.
    pub(super) fn look_for_leak(
        &mut self,
        context: Context<'_>,
        old: &NodeRecord,
        out: &mut Vec<Effect>,
    ) {
        let node = &self.record;
        let is_by_sync = node
            .power_source
            .is_some_and(|source| source.cause == PowerCause::Sync);
        if (old.power_state, node.power_state) == (Some(PowerState::On), Some(PowerState::Off))
            && is_by_sync
            // Otherwise power sync itself has switched the machine off.
            && old.target_power_state != Some(PowerState::Off)
            && self.may_have_fault(context)
            // IPMI has no leak detectors.
            && PowerDriver::of(node) == PowerDriver::Redfish
            && !node.is_protected_by(Leak)
        {
            self.start_side_read(None, Call::ReadFaults, out);
        }
    }

    /// Notes a leak that a periodic read has found.
    pub(super) fn on_periodic_sensors(&mut self, context: Context<'_>, sensors: &[Sensor]) {
        if let Some(leak) = safety::leak(sensors)
            && safety::checks_leaks(&self.record, context)
            && !self.record.has_other_machine()
        {
            self.leak = Some(Box::new(LeakReport::Wet(leak)));
        }
    }

    /// Proposes what the latest report on leaks changes. Returns whether anything was proposed.
    pub(super) fn store_leak(&mut self, out: &mut Vec<Effect>) -> bool {
        let Some(report) = self.leak.as_deref() else {
            return false;
        };
        let node = &self.record;
        let changes = match (report, node.is_protected_by(Leak)) {
            (LeakReport::Wet(leak), false) => {
                vec![safety::protect_leaking(leak.clone())]
            }
            (LeakReport::Dry, is_protected) if is_protected || node.ignores_leak => {
                // The machine stays off until an operator resumes its correction.
                let hold = node.held.clone().map(NodeChange::Hold);
                let lift = NodeChange::Edit(NodeEdit::Lift(Leak));
                std::iter::once(lift).chain(hold).collect()
            }
            _ => Vec::new(),
        };
        if changes.is_empty() {
            self.leak = None;
            return false;
        }
        self.propose_if_unchanged(changes, out);
        true
    }
}
