//! What power sync does for the protections of a node: it keeps machines off that must stay off,
//! and ends the protections whose cause is gone.

use super::{NodeCore, Phase};
use crate::interface::{Context, Effect};
use crate::work::{Work, WorkEvent, safety};
use baton_model::command::NodeChange;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{Call, Sensor};
use baton_model::node::edit::NodeEdit;
use baton_model::node::power::{Caller, PowerCause, PowerRequest, PowerState};
use baton_model::node::protection::ProtectionKind::{Leak, Restore};
use baton_model::node::queued::Queued;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{MustBeOff, decide_emergency};

/// The latest report on the machine's leak detectors that the record does not show yet.
#[derive(Clone, Debug)]
pub(super) enum LeakReport {
    Wet(Box<str>),
    Dry,
}

impl NodeCore {
    /// Whether the machine is read only to keep it off, because ordinary power sync does not apply.
    pub(super) fn is_only_kept_off(&self, context: Context<'_>) -> bool {
        context.must_be_off(&self.record).stands() && !self.record.wants_power_sync()
    }

    /// Returns the change that switches a running machine off, if a fence, a lockout or an
    /// emergency stop demands that. The brake does not apply. A hold of the corrections applies
    /// only after an emergency stop.
    pub(super) fn standing_stop(&self, context: Context<'_>) -> Option<NodeChange> {
        decide_emergency(&self.record).ok()?;
        match context.must_be_off(&self.record) {
            MustBeOff::Barred => Some(NodeChange::Queue(Some(Queued {
                request: PowerRequest::Off,
                timeout_s: None,
                caller: Some(Caller::Emergency),
                rack: None,
                serial: 0,
            }))),
            MustBeOff::Stopped => Some(self.correction(context, PowerState::Off, None)),
            MustBeOff::No | MustBeOff::Suspended => None,
        }
    }

    /// Handles a read of a machine that is only kept off.
    pub(super) fn keep_off(
        &mut self,
        context: Context<'_>,
        actual: PowerState,
        out: &mut Vec<Effect>,
    ) {
        self.confirmed = Some((context.now, context.wall));
        self.failures = 0;
        let change = match self.standing_stop(context) {
            Some(stop) if actual == PowerState::On => stop,
            _ if self.record.power_state != Some(actual) => {
                context.power(Some(actual), PowerCause::Sync)
            }
            _ => {
                self.due = self.next_due(context);
                return;
            }
        };
        self.propose_if_unchanged(vec![change], out);
    }

    /// Reads the power state while paused work has the lock of a machine that must stay off.
    pub(super) fn watch_paused(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if matches!(&self.phase, Phase::Working(work) if work.is_paused())
            && self.due <= context.now
            && context.settings.sync_interval.is_some()
            && context.must_be_off(&self.record) == MustBeOff::Barred
            && PowerDriver::of(&self.record).has_bmc()
        {
            self.due = self.next_due(context);
            self.start_side_read(None, Call::ReadPower, out);
        }
    }

    /// Ends paused work whose machine was found running, so that power sync can switch it off.
    pub(super) fn end_paused(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if context.must_be_off(&self.record) == MustBeOff::Barred
            && decide_emergency(&self.record).is_ok()
            && let Some(work) = self.phase.take_work_if(Work::is_paused)
        {
            let reason = "the machine was found running while it was fenced or locked out";
            self.drive_work(context, work, WorkEvent::Interrupted(reason), out);
        }
    }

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
