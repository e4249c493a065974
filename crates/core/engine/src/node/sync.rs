//! Power sync, the power fault that is set when power sync keeps failing, and the recovery from
//! that fault. Source: Ironic `conductor/manager.py:do_sync_power_state` and
//! `_power_failure_recovery`.

use super::{AfterCommit, CONFIRM_AFTER, NodeCore, Phase, ReadPurpose};
use crate::freshness::Watch;
use crate::interface::{CallError, Context, Effect, LogEvent};
use crate::pool::Priority;
use crate::work::early_end::{Cause, end_early};
use crate::work::{self, RETRY_AFTER};
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{BmcError, Call, CallResponse, PowerReading};
use baton_model::node::error_info::ErrorInfo;
use baton_model::node::held::HoldReason;
use baton_model::node::power::{PowerCause, PowerState, show};
use baton_model::node::provision::Takeover;
use baton_model::node::record::{Fault, NodeRecord};
use std::time::Duration;

/// The delay before the next read after a transitional reading such as `PoweringOn`. Transitions
/// take from seconds to a minute.
pub(super) const TRANSITION_AFTER: Duration = Duration::from_secs(5);

/// Replaces `CONFIRM_AFTER` if an extra read finds a machine off that power sync would keep on.
/// Many machines are off for some seconds during a reboot, which scheduled reads nearly always
/// miss.
const CONFIRM_OFF_AFTER: Duration = Duration::from_secs(30);

/// For this long after a failed power request, baton expects that the machine might still carry the
/// request out: some BMCs execute a request minutes after they have refused it.
const LATE_MS_MAX: u64 = 3_600_000;

/// Whether the node is in maintenance because of a power fault. A successful recovery read ends
/// such a maintenance.
pub(super) fn needs_recovery(node: &NodeRecord) -> bool {
    node.maintenance && node.fault == Some(Fault::Power)
}

impl NodeCore {
    /// Returns which mechanism (power sync, recovery or none) reads the power state, and when the
    /// state was last confirmed. These are the inputs of the SLO on the age of power states.
    #[must_use]
    pub fn freshness(&self, context: Context<'_>) -> (Watch, Option<Mono>) {
        let watch = if needs_recovery(&self.record) {
            Watch::Recovery
        } else if self.record.wants_power_sync()
            // Provision work can hold the lock for hours, and power sync reads no locked node.
            && !self.record.has_provision_lock()
            && context.settings.sync_interval.is_some()
            && PowerDriver::of(&self.record) != PowerDriver::None
            && !context.is_only_observed()
            && !self.contact.updates.is_blocking()
        {
            Watch::Sync
        } else {
            Watch::Nobody
        };
        (watch, self.confirmed_at())
    }

    /// Starts the scheduled read for power sync or recovery, if the node needs one.
    pub(super) fn scheduled_read(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        self.end_extra_reads(context.now);
        let purpose = if self.record.has_other_machine() {
            self.start_side_read(None, Call::ReadPower, out);
            None
        } else if self.is_only_kept_off(context) {
            let is_wanted =
                context.settings.sync_interval.is_some() || self.stop_to_confirm(context).is_some();
            is_wanted.then_some(ReadPurpose::KeepOff)
        } else if needs_recovery(&self.record) {
            let interval = context.settings.recovery_interval;
            interval.map(|_| ReadPurpose::Recovery)
        } else if self.record.wants_power_sync() {
            let is_updated = self.contact.updates.is_blocking();
            let purpose = if is_updated || context.is_only_observed() {
                ReadPurpose::Observe
            } else {
                ReadPurpose::Sync
            };
            let is_wanted = context.settings.sync_interval.is_some()
                || self.record.is_held_for(HoldReason::Restore);
            is_wanted.then_some(purpose)
        } else {
            None
        };
        match (purpose, PowerDriver::of(&self.record)) {
            (Some(purpose), PowerDriver::Ipmi | PowerDriver::Redfish) => {
                self.read(context, purpose, out);
            }
            // A fake node has no machine, so its record is always correct.
            (Some(_), PowerDriver::Fake) => {
                self.confirmed = Some((context.now, context.wall));
                self.due = self.next_due(context);
            }
            (Some(_), PowerDriver::None) | (None, _) => self.due = self.next_due(context),
        }
    }

    pub(super) fn read(
        &mut self,
        context: Context<'_>,
        purpose: ReadPurpose,
        out: &mut Vec<Effect>,
    ) {
        let is_quick = self.begin_stop_read(context);
        let priority = match purpose {
            _ if is_quick => Priority::StopCheck,
            ReadPurpose::Recovery => Priority::Recovery,
            ReadPurpose::Sync
            | ReadPurpose::Confirm(_)
            | ReadPurpose::Observe
            | ReadPurpose::KeepOff => Priority::Sync,
        };
        let ticket = self.contact.call(Call::ReadPower, priority, out);
        self.phase = Phase::Reading {
            ticket,
            purpose,
            sent_at: context.now,
        };
    }

    pub(super) fn on_read(
        &mut self,
        context: Context<'_>,
        purpose: ReadPurpose,
        result: Result<CallResponse, CallError>,
        out: &mut Vec<Effect>,
    ) {
        let result = result.map(|response| match response {
            CallResponse::Power(read) => read.power,
            _ => PowerReading::Unknown,
        });
        self.phase = Phase::Idle;
        let (is_extra, due) = (self.is_extra_read(), self.due);
        match result {
            Err(CallError::Postponed(_)) => self.back_off(context),
            // The node has changed while the read was in flight, so discard the result and run the
            // schedule again.
            _ if !self.purpose_applies(context, purpose) => self.due = context.now,
            _ if purpose == ReadPurpose::Observe => self.observed(context, &result),
            Err(_) if purpose == ReadPurpose::KeepOff => self.due = self.next_due(context),
            // The protection is stored next.
            Err(CallError::Bmc(BmcError::OtherMachine { .. })) => self.due = self.next_due(context),
            Err(error) if self.is_not_yet_reachable(&error) => self.due = self.next_due(context),
            Err(error) => {
                if !is_extra {
                    self.was_unreachable = purpose != ReadPurpose::Recovery && error.is_transient();
                }
                self.read_failed(context, purpose, &error.to_string(), out);
            }
            Ok(reading) => match (purpose, PowerState::from_reading(reading)) {
                (ReadPurpose::KeepOff, Some(actual)) => self.keep_off(context, actual, out),
                // Some BMCs report a transition for minutes while the machine runs.
                (ReadPurpose::KeepOff, None)
                    if reading != PowerReading::Unknown
                        && self.standing_stop(context).is_some() =>
                {
                    self.keep_off(context, PowerState::On, out);
                }
                (ReadPurpose::KeepOff, None) => self.due = self.next_due(context),
                (ReadPurpose::Recovery, Some(actual)) => self.recovered(context, actual, out),
                (
                    ReadPurpose::Sync | ReadPurpose::Confirm(_) | ReadPurpose::Observe,
                    Some(actual),
                ) => self.compare(context, purpose, actual, out),
                (_, None) if reading == PowerReading::Unknown => {
                    let error = "the BMC responds but reports no power state";
                    self.read_failed(context, purpose, error, out);
                }
                // The power state is in transition, which neither confirms nor contradicts the
                // record.
                (_, None) if is_extra => {
                    self.read_again(context.now + TRANSITION_AFTER, ReadPurpose::Sync);
                }
                (_, None) => self.due = context.now + TRANSITION_AFTER,
            },
        }
        // Whatever its result, an extra read neither moves nor replaces the scheduled read.
        if is_extra {
            self.due = due;
            if let Phase::Proposing { then, .. } = &mut self.phase
                && matches!(then, AfterCommit::Idle)
            {
                *then = AfterCommit::KeepSchedule;
            }
        }
    }

    /// Whether the purpose of a read still applies. For example, power sync must not change the
    /// power state of a node that was put into maintenance meanwhile.
    pub(super) fn purpose_applies(&self, context: Context<'_>, purpose: ReadPurpose) -> bool {
        match purpose {
            ReadPurpose::Sync | ReadPurpose::Confirm(_) => {
                context.is_synced(&self.record) && !self.contact.updates.is_blocking()
            }
            ReadPurpose::Observe => self.record.wants_power_sync(),
            ReadPurpose::Recovery => needs_recovery(&self.record),
            ReadPurpose::KeepOff => context.must_be_off(&self.record).stands(),
        }
    }

    /// Handles a read with `ReadPurpose::Observe`. A matching state confirms the record; any other
    /// result is ignored.
    fn observed(&mut self, context: Context<'_>, result: &Result<PowerReading, CallError>) {
        let seen = result.as_ref().ok().copied();
        let seen = seen.and_then(PowerState::from_reading);
        if seen.is_some() && seen == self.record.power_state {
            self.confirmed = Some((context.now, context.wall));
            self.contact.updates.set_booting(false);
        }
        self.due = self.next_due(context);
    }

    /// Whether the node is still being set up: its power state is unknown and its `driver_info` is
    /// not usable yet. Ironic skips such nodes too.
    fn is_not_yet_reachable(&self, error: &CallError) -> bool {
        self.record.power_state.is_none()
            && matches!(error.bmc(), Some(BmcError::Misconfigured { .. }))
    }

    fn compare(
        &mut self,
        context: Context<'_>,
        purpose: ReadPurpose,
        actual: PowerState,
        out: &mut Vec<Effect>,
    ) {
        let is_or_was_on =
            actual == PowerState::On || self.record.power_state == Some(PowerState::On);
        if is_or_was_on && self.standing_stop(context).is_some() {
            return self.keep_off(context, actual, out);
        }
        match self.record.power_state {
            Some(recorded) if recorded == actual => self.on_state_matches(context, out),
            Some(recorded) if purpose == ReadPurpose::Confirm(actual) => {
                self.on_state_differs(context, actual, recorded, out);
            }
            // The core stays idle, so that nothing else has to wait.
            Some(PowerState::On) if self.is_extra_read() && context.settings.force => {
                let at = context.now + CONFIRM_OFF_AFTER;
                self.read_again(at, ReadPurpose::Confirm(actual));
            }
            Some(_) => {
                let at = context.now + CONFIRM_AFTER;
                self.phase = Phase::Confirming { seen: actual, at };
            }
            None => {
                self.confirmed = Some((context.now, context.wall));
                self.failures = 0;
                out.push(Effect::Log(LogEvent::FirstState { actual }));
                let mut changes = vec![context.power(Some(actual), PowerCause::Sync)];
                changes.extend(self.after_outage(context, actual));
                self.propose_if_unchanged(changes, out);
            }
        }
    }

    fn on_state_matches(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        self.confirmed = Some((context.now, context.wall));
        // Each correction causes an event. If that ended the count of corrections, a machine that
        // switches itself off after each start would be started for ever.
        if !self.is_extra_read() || self.was_unreachable {
            self.failures = 0;
        }
        self.was_unreachable = false;
        let mut changes = Vec::from_iter(self.health_change(context));
        changes.extend(self.failed_part_change(context));
        self.read_faults(context, out);
        changes.extend(self.update_fault(context));
        changes.extend(self.log_alarm_change(context));
        // Ironic clears any `last_error` here. baton keeps the error of a failed provision state,
        // and keeps other errors for at least one interval so that users can read them: a power
        // action often fails, or loses its lock, just before a scheduled read.
        let stale_error = self.record.last_error.is_some()
            && !self.record.provision_state.is_failed()
            && context.now.since(self.error_since)
                >= Self::interval_of(&self.record, context.settings);
        if context.settings.node_history && stale_error {
            changes.push(NodeChange::LastError(None));
        }
        // Every proposal includes these two changes.
        let has_news = self.login_refusal_change().is_some()
            || self.contact.possible_stop_change(&self.record).is_some();
        if changes.is_empty() && !has_news {
            self.due = self.next_due(context);
            self.read_missing_facts(context, out);
        } else {
            self.propose_if_unchanged(changes, out);
        }
    }

    /// Handles two reads that match each other but differ from the record.
    fn on_state_differs(
        &mut self,
        context: Context<'_>,
        actual: PowerState,
        recorded: PowerState,
        out: &mut Vec<Effect>,
    ) {
        self.replace_dead_stream(context.now);
        // Reads that failed while the BMC was unreachable do not count as failed attempts to
        // correct the power state. Otherwise the check below could set a power fault, which would
        // lose the information that the machine was running.
        if self.was_unreachable && context.has_safeguards() {
            self.failures = 0;
        }
        let has_given_up = self.failures >= context.settings.sync_retries_max;
        // Only a scheduled read sets a power fault.
        if has_given_up && self.is_extra_read() {
            return;
        }
        self.confirmed = Some((context.now, context.wall));
        if has_given_up {
            self.enter_power_fault(context, Some(actual), None, out);
            return;
        }
        let can_force = context.settings.force
            && !self.record.disable_power_off
            && recorded != PowerState::Error
            && !self.may_be_late(context)
            // `held` is set if the machine was in an unexpected power state, and the correction
            // waits for an operator. If such a machine changes its power state again, it has
            // returned to the expected state by itself. That change must not be undone.
            && self.record.held.is_none();
        if can_force {
            self.correct(context, recorded, out);
        } else {
            out.push(Effect::Log(LogEvent::Recorded { actual, recorded }));
            self.failures = 0;
            let mut changes = vec![context.power(Some(actual), PowerCause::Sync)];
            changes.extend(self.after_short_outage(context));
            self.propose_if_unchanged(changes, out);
        }
    }

    /// Whether a recent power request has failed, so that the machine might still carry it out
    /// late.
    pub(super) fn may_be_late(&self, context: Context<'_>) -> bool {
        self.record.power_source.is_some_and(|source| {
            source.cause == PowerCause::Unmet && context.wall.0 < source.at.0 + LATE_MS_MAX
        })
    }

    fn read_failed(
        &mut self,
        context: Context<'_>,
        purpose: ReadPurpose,
        error: &str,
        out: &mut Vec<Effect>,
    ) {
        if purpose == ReadPurpose::Recovery {
            if self.login_refusal_change().is_some() {
                self.propose_if_unchanged(Vec::new(), out);
            } else {
                self.due = self.next_due(context);
            }
            return;
        }
        // Only scheduled reads count, so that events cannot bring a power fault forward.
        if self.is_extra_read() {
            return self.on_extra_read_failed(context.now, error);
        }
        // Failures do not count after this conductor's lease on the node has expired: the cluster
        // may have moved the node to a conductor that can read it.
        if context.now >= context.lease_until {
            self.due = self.next_due(context);
            return;
        }
        self.failures = self.failures.saturating_add(1);
        let attempts_max = context.settings.sync_retries_max;
        if self.failures == attempts_max {
            self.probe_before_fault();
        }
        if self.failures > attempts_max && !self.awaits_second_opinion() {
            self.enter_power_fault(context, None, Some(error), out);
        } else {
            out.push(Effect::Log(LogEvent::ReadFailed {
                attempt: self.failures,
                attempts_max,
                error: error.into(),
            }));
            self.due = self.next_due(context);
        }
    }

    /// Sets the power fault and maintenance after all retries have failed. The message is Ironic's.
    fn enter_power_fault(
        &mut self,
        context: Context<'_>,
        actual: Option<PowerState>,
        error: Option<&str>,
        out: &mut Vec<Effect>,
    ) {
        self.was_unreachable = false;
        let seen = show(actual);
        let mut reason = format!(
            "During sync_power_state, max retries exceeded for node {}, node state {seen} does not match expected \
             state '{}'. Updating DB state to '{seen}' Switching node to maintenance mode.",
            self.record.id,
            show(self.record.power_state),
        );
        let mut info = ErrorInfo::default();
        if let Some(error) = error {
            reason.push_str(" Error: ");
            info = ErrorInfo::with_cause_at(reason.len());
            reason.push_str(error);
        }
        let reason: Box<str> = reason.into();
        out.push(Effect::Log(LogEvent::Faulted {
            reason: reason.clone(),
        }));
        let mut changes = vec![
            context.power(actual, PowerCause::Sync),
            NodeChange::error(info, &reason),
            NodeChange::EnterMaintenance {
                fault: Fault::Power,
                reason,
            },
        ];
        changes.extend(self.remember_running(context));
        self.propose_if_unchanged(changes, out);
    }

    fn recovered(&mut self, context: Context<'_>, actual: PowerState, out: &mut Vec<Effect>) {
        self.confirmed = Some((context.now, context.wall));
        out.push(Effect::Log(LogEvent::Recovered { actual }));
        let mut changes = vec![
            context.power(Some(actual), PowerCause::Recovery),
            NodeChange::LeaveMaintenance(Fault::Power),
        ];
        if actual == PowerState::On {
            changes.extend(self.standing_stop(context));
        }
        changes.extend(self.after_outage(context, actual));
        self.propose_if_unchanged(changes, out);
    }

    /// Ends an operation that the record shows as running although the node has no lock (`intent`).
    /// A crash between two Raft log entries can leave such a record. Returns whether anything was
    /// proposed.
    pub(super) fn end_orphaned_work(
        &mut self,
        context: Context<'_>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let state = self.record.provision_state;
        let mut changes = Vec::new();
        if self.record.target_power_state.is_some() && self.record.queued.is_none() {
            changes.push(NodeChange::TargetPower(None));
            let text = "Pending power operation was aborted due to conductor take over";
            changes.push(NodeChange::LastError(Some(text.into())));
        }
        if matches!(state.at_takeover(), Takeover::Resume | Takeover::Fail) {
            let text = work::cannot_resume_message(&self.record, context.host, "");
            let environment = context.environment();
            changes.extend(end_early(&self.record, Cause::Takeover, &text, environment));
        }
        if changes.is_empty() {
            return false;
        }
        self.propose_if_unchanged(changes, out);
        true
    }

    /// Makes the core idle and starts nothing for `RETRY_AFTER`, for example after a failed
    /// proposal or a full queue.
    pub(super) fn back_off(&mut self, context: Context<'_>) {
        self.phase = Phase::Idle;
        self.backoff_until = context.now + RETRY_AFTER;
        self.hasten_quick_read(context.now);
    }

    pub(super) fn is_backing_off(&self, now: Mono) -> bool {
        now < self.backoff_until
    }
}
