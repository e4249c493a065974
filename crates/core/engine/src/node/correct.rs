//! The changes that power sync proposes for a machine whose power state differs from its record, or
//! that may have lost power.
//!
//! A *correction* powers the machine on or off so that it is in the recorded power state again. A
//! *hold* is a correction that is held back until an operator decides. An *outage* is a time in
//! which the BMC did not respond.

use super::NodeCore;
use super::protections::LeakReport;
use crate::interface::{Context, Effect};
use crate::work::safety::{self, StartFault};
use baton_model::command::NodeChange;
use baton_model::corrections::Limit;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{Call, Faults};
use baton_model::node::held::{Held, HoldReason};
use baton_model::node::power::PowerState;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::verdict::{MustBeOff, must_be_off};

impl NodeCore {
    /// Proposes a correction after two reads have both differed from `expected`. The Raft state
    /// machine decides whether the correction is carried out or becomes a hold.
    pub(super) fn correct(
        &mut self,
        context: Context<'_>,
        expected: PowerState,
        out: &mut Vec<Effect>,
    ) {
        let is_outage = std::mem::take(&mut self.was_unreachable) && expected == PowerState::On;
        let limit = context.settings.safeguards.limit;
        let start = self.start_after_outage(context, is_outage);
        let change = start.unwrap_or_else(|| self.correction(context, expected, limit));
        self.propose_if_unchanged(vec![change], out);
    }

    /// Returns the correction that powers a machine on again after an outage; `None` unless
    /// `is_outage` and the option `power_on_after_outage` are set. The limit on the number of
    /// corrections (`power_sync_brake`) does not apply to this one.
    fn start_after_outage(&self, context: Context<'_>, is_outage: bool) -> Option<NodeChange> {
        let starts = is_outage && context.settings.safeguards.starts_after_outage;
        starts.then(|| self.correction(context, PowerState::On, None))
    }

    pub(super) fn correction(
        &self,
        context: Context<'_>,
        expected: PowerState,
        limit: Option<Limit>,
    ) -> NodeChange {
        let fault = self.blocking_fault(context, expected);
        safety::correction(context, expected, limit, fault)
    }

    pub(super) fn blocking_fault(
        &self,
        context: Context<'_>,
        expected: PowerState,
    ) -> Option<StartFault> {
        let applies = expected == PowerState::On && context.has_safeguards();
        applies.then(|| self.start_fault(context)).flatten()
    }

    /// A hold notes the hardware fault, if any, that forbids powering the machine on. If the node
    /// has a hold and the last read shows a different fault or none, returns the change that
    /// updates this note.
    pub(super) fn update_fault(&self, context: Context<'_>) -> Option<NodeChange> {
        let held = self.record.held.as_deref()?;
        let fault = self.blocking_fault(context, held.expected);
        let awaits_faults = self.faults.is_none() && self.may_have_fault(context);
        let is_known = fault.is_some() || !self.awaits_sensors() && !awaits_faults;
        let updated = Held {
            allows_tenant: fault.as_ref().is_some_and(|one| !one.is_dangerous),
            fault: fault.map(|fault| fault.text),
            ..held.clone()
        };
        (is_known && updated != *held).then(|| NodeChange::Hold(Box::new(updated)))
    }

    pub(super) fn may_have_fault(&self, context: Context<'_>) -> bool {
        context.has_safeguards() && PowerDriver::of(&self.record).has_bmc()
    }

    /// Asks the BMC for the faults of a held machine that should be on: once, and then for as long
    /// as it has one. A leak is read until it is dry.
    pub(super) fn read_faults(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let is_due = |held: &Held| {
            held.expected == PowerState::On && (held.fault.is_some() || self.faults.is_none())
        };
        if !self.may_have_fault(context) {
            self.faults = None;
        } else if self.record.held.as_deref().is_some_and(is_due) {
            self.start_side_read(None, Call::ReadFaults, out);
        } else if self.record.is_protected_by(ProtectionKind::Leak) || self.record.ignores_leak {
            self.start_side_read(None, self.contact.detectors.call(&self.record), out);
        }
    }

    pub(super) fn on_faults(
        &mut self,
        context: Context<'_>,
        found: &Faults,
        is_idle: bool,
        out: &mut Vec<Effect>,
    ) {
        let dry = (!found.may_lack_detectors).then_some(LeakReport::Dry);
        let report = safety::leak(&found.sensors).map(LeakReport::Wet).or(dry);
        // The sensor of a known fault can be among the unread ones.
        let is_whole = if self.record.is_protected_by(ProtectionKind::Leak) {
            report.is_some()
        } else {
            !found.has_gaps
        };
        self.leak = report.map(Box::new);
        let held = self.record.held.as_ref();
        let held = held.filter(|held| is_whole || held.fault.is_none());
        self.faults = held.map(|_| found.sensors.clone().into());
        if is_idle && let Some(change) = self.update_fault(context) {
            self.propose_if_unchanged(vec![change], out);
        }
    }

    /// Returns a change that adds a hold with the expected state "on". The hold preserves the fact
    /// that the machine was running, so use it when the recorded power state is about to be
    /// overwritten.
    pub(super) fn remember_running(&self, context: Context<'_>) -> Option<NodeChange> {
        let applies = context.has_safeguards()
            && self.record.power_state == Some(PowerState::On)
            // A power request that has failed may have been meant to switch the machine off, and
            // the BMC may still carry it out.
            && !self.may_be_late(context)
            && must_be_off(&self.record) == MustBeOff::No
            && self.record.held.is_none();
        let held = Held::new(PowerState::On, HoldReason::Outage, context.wall);
        applies.then(|| NodeChange::Hold(Box::new(held)))
    }

    /// Returns the changes for a machine that is found off after failed reads, in the case that
    /// power sync records the new state instead of correcting it: a hold, and a power-on if
    /// `power_on_after_outage` is set.
    pub(super) fn after_short_outage(&mut self, context: Context<'_>) -> Vec<NodeChange> {
        let was_unreachable = std::mem::take(&mut self.was_unreachable);
        let hold = self.remember_running(context).filter(|_| was_unreachable);
        let start = self.start_after_outage(context, hold.is_some());
        hold.into_iter().chain(start).collect()
    }

    /// Returns the change to propose after the first successful read of a node that has the fault
    /// `power failure`.
    pub(super) fn after_outage(
        &self,
        context: Context<'_>,
        actual: PowerState,
    ) -> Option<NodeChange> {
        let is_outage = actual == PowerState::Off && self.record.is_held_for(HoldReason::Outage);
        self.start_after_outage(context, is_outage)
            .or_else(|| self.update_fault(context))
    }
}
