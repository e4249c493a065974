//! Power sync, fault and recovery (Ironic `conductor/manager.py:do_sync_power_state`,
//! `_power_failure_recovery`).

use super::{CONFIRM_AFTER, Context, Effect, NodeCore, Note, Phase, ReadError, Then, Why};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::freshness::Watch;
use crate::hardware::PowerDriver;
use crate::machine::{Answer, BmcError, Call, PowerReading};
use crate::node::early_end::{Cause, end_early};
use crate::node::held::HoldReason;
use crate::node::power::{PowerCause, PowerState, show};
use crate::node::provision::Takeover;
use crate::node::record::{Fault, NodeRecord};
use crate::node::work::{self, RETRY_AFTER};
use crate::pool::Priority;
use std::time::Duration;

/// The delay before the next read after a transitional reading such as `PoweringOn`. Transitions
/// take from seconds to a minute.
const TRANSITION_AFTER: Duration = Duration::from_secs(5);

/// For this long after a failed power request, the machine may still carry it out: some BMCs
/// execute a request minutes after they have refused it.
const LATE_MS_MAX: u64 = 3_600_000;

/// Whether the node is in maintenance because of a power fault, which recovery may end.
pub(super) fn needs_recovery(node: &NodeRecord) -> bool {
    node.maintenance && node.fault == Some(Fault::Power)
}

impl NodeCore {
    /// Returns which mechanism reads the power state, and when the state was last confirmed. These
    /// are the inputs of the staleness SLO.
    #[must_use]
    pub fn freshness(&self, context: Context<'_>) -> (Watch, Option<Mono>) {
        let watch = if needs_recovery(&self.record) {
            Watch::Recovery
        } else if self.record.wants_power_sync()
            && context.knobs.sync_interval.is_some()
            && PowerDriver::of(&self.record) != PowerDriver::None
            && !context.is_only_observed(&self.record)
        {
            Watch::Sync
        } else {
            Watch::Nobody
        };
        (watch, self.confirmed.map(|(at, _)| at))
    }

    /// Starts the scheduled read for power sync or recovery, if the node needs one.
    pub(super) fn scheduled_read(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let why = if needs_recovery(&self.record) {
            context
                .knobs
                .recovery_interval
                .map(|_| (Why::Recovery, Priority::Recovery))
        } else if self.record.wants_power_sync() {
            let why = if context.is_only_observed(&self.record) {
                Why::Observe
            } else {
                Why::Sync
            };
            let is_wanted = context.knobs.sync_interval.is_some()
                || self.record.is_held_for(HoldReason::Restore);
            is_wanted.then_some((why, Priority::Sync))
        } else {
            None
        };
        match (why, PowerDriver::of(&self.record)) {
            (Some((why, priority)), PowerDriver::Ipmi | PowerDriver::Redfish) => {
                self.read(context, why, priority, out);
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
        why: Why,
        priority: Priority,
        out: &mut Vec<Effect>,
    ) {
        let ticket = self.contact.call(Call::ReadPower, priority, out);
        self.phase = Phase::Reading {
            ticket,
            why,
            asked: context.now,
        };
    }

    pub(super) fn on_read(
        &mut self,
        context: Context<'_>,
        why: Why,
        result: Result<Answer, ReadError>,
        out: &mut Vec<Effect>,
    ) {
        let result = result.map(|answer| match answer {
            Answer::Power(read) => read.power,
            _ => PowerReading::Unknown,
        });
        self.phase = Phase::Idle;
        match result {
            Err(ReadError::NoRoom(_)) => self.hold(context),
            // The node has changed while the read was in flight, so discard the result and run the
            // schedule again.
            _ if !self.is_read_for(context, why) => self.due = context.now,
            _ if why == Why::Observe => self.observed(context, &result),
            Err(error) if self.is_not_yet_reachable(&error) => self.due = self.next_due(context),
            Err(error) => {
                self.was_unreachable = why != Why::Recovery && error.may_pass();
                self.read_failed(context, why, &error.to_string(), out);
            }
            Ok(reading) => match (why, PowerState::from_reading(reading)) {
                (Why::Recovery, Some(actual)) => self.recovered(context, actual, out),
                (Why::Sync | Why::Confirm(_) | Why::Observe, Some(actual)) => {
                    self.compare(context, why, actual, out)
                }
                (_, None) if reading == PowerReading::Unknown => {
                    self.read_failed(
                        context,
                        why,
                        "the BMC responds but reports no power state",
                        out,
                    );
                }
                // The power state is in transition, which neither confirms nor contradicts the
                // record.
                (_, None) => self.due = context.now + TRANSITION_AFTER,
            },
        }
    }

    /// Whether the purpose of a read still applies. For example, power sync must not switch a node
    /// that was put into maintenance meanwhile.
    pub(super) fn is_read_for(&self, context: Context<'_>, why: Why) -> bool {
        match why {
            Why::Sync | Why::Confirm(_) => context.is_synced(&self.record),
            Why::Observe => self.record.wants_power_sync(),
            Why::Recovery => needs_recovery(&self.record),
        }
    }

    /// Handles a read with `ReadPurpose::Observe`. A matching state confirms the record; any other
    /// result is ignored.
    fn observed(&mut self, context: Context<'_>, result: &Result<PowerReading, ReadError>) {
        let seen = result.as_ref().ok().copied();
        let seen = seen.and_then(PowerState::from_reading);
        if seen.is_some() && seen == self.record.power_state {
            self.confirmed = Some((context.now, context.wall));
        }
        self.due = self.next_due(context);
    }

    /// Whether the node is still being set up: its power state is unknown and its `driver_info` is
    /// not usable yet. Ironic skips such nodes too.
    fn is_not_yet_reachable(&self, error: &ReadError) -> bool {
        self.record.power_state.is_none()
            && matches!(error.bmc(), Some(BmcError::Misconfigured { .. }))
    }

    fn compare(
        &mut self,
        context: Context<'_>,
        why: Why,
        actual: PowerState,
        out: &mut Vec<Effect>,
    ) {
        match self.record.power_state {
            Some(recorded) if recorded == actual => self.agreed(context, out),
            Some(recorded) => {
                if why == Why::Confirm(actual) {
                    self.disagreed(context, actual, recorded, out);
                } else {
                    let at = context.now + CONFIRM_AFTER;
                    self.phase = Phase::Confirming { seen: actual, at };
                }
            }
            None => {
                self.confirmed = Some((context.now, context.wall));
                self.failures = 0;
                out.push(Effect::Note(Note::FirstState { actual }));
                let mut changes = vec![self.power(context, Some(actual), PowerCause::Sync)];
                changes.extend(self.after_outage(context, actual));
                self.propose(Some(self.record.revision), changes, Then::Rest, out);
            }
        }
    }

    fn agreed(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        self.confirmed = Some((context.now, context.wall));
        self.failures = 0;
        self.was_unreachable = false;
        let mut changes = Vec::from_iter(self.health_news(context));
        changes.extend(self.update_fault(context));
        changes.extend(self.log_news(context));
        // Ironic clears any `last_error` here. baton keeps the error of a failed provision state,
        // and keeps other errors for at least one interval so that users can read them: a power
        // action often fails, or loses its lock, just before a scheduled read.
        let stale_error = self.record.last_error.is_some()
            && !self.record.provision_state.is_failed()
            && context.now.since(self.error_since)
                >= Self::interval_of(&self.record, context.knobs);
        if context.knobs.node_history && stale_error {
            changes.push(NodeChange::LastError(None));
        }
        if changes.is_empty() && self.login_news().is_none() {
            self.due = self.next_due(context);
            self.ask_for_maker(context, out);
        } else {
            self.propose(Some(self.record.revision), changes, Then::Rest, out);
        }
    }

    /// Handles two reads that match each other but differ from the record.
    fn disagreed(
        &mut self,
        context: Context<'_>,
        actual: PowerState,
        recorded: PowerState,
        out: &mut Vec<Effect>,
    ) {
        self.confirmed = Some((context.now, context.wall));
        // Reads that failed during an outage do not count as failed corrections. A fault now would
        // lose the information that the machine was running.
        if self.was_unreachable && context.has_brake() {
            self.failures = 0;
        }
        if self.failures >= context.knobs.sync_retries_max {
            self.fault(context, Some(actual), None, out);
            return;
        }
        let revision = Some(self.record.revision);
        let can_force = context.knobs.force
            && !self.record.disable_power_off
            && recorded != PowerState::Error
            && !self.may_be_late(context)
            // If a held machine changes its state, it has returned to the expected one.
            && self.record.held.is_none();
        if can_force {
            self.correct(context, recorded, out);
        } else {
            out.push(Effect::Note(Note::Recorded { actual, recorded }));
            self.failures = 0;
            let mut changes = vec![self.power(context, Some(actual), PowerCause::Sync)];
            changes.extend(self.after_short_outage(context));
            self.propose(revision, changes, Then::Rest, out);
        }
    }

    /// Whether the machine may still carry out a request that has failed.
    pub(super) fn may_be_late(&self, context: Context<'_>) -> bool {
        self.record.power_source.is_some_and(|source| {
            source.cause == PowerCause::Unmet && context.wall.0 < source.at.0 + LATE_MS_MAX
        })
    }

    fn read_failed(&mut self, context: Context<'_>, why: Why, error: &str, out: &mut Vec<Effect>) {
        if why == Why::Recovery {
            if self.login_news().is_some() {
                self.propose(Some(self.record.revision), Vec::new(), Then::Rest, out);
            } else {
                self.due = self.next_due(context);
            }
            return;
        }
        // Failures do not count without a lease: the cluster may have moved the node to a conductor
        // that can read it.
        if context.now >= context.lease_until {
            self.due = self.next_due(context);
            return;
        }
        self.failures = self.failures.saturating_add(1);
        let attempts_max = context.knobs.sync_retries_max;
        if self.failures == attempts_max {
            self.ask_before_fault();
        }
        if self.failures > attempts_max && !self.awaits_second_opinion() {
            self.fault(context, None, Some(error), out);
        } else {
            out.push(Effect::Note(Note::ReadFailed {
                attempt: self.failures,
                attempts_max,
                error: error.into(),
            }));
            self.due = self.next_due(context);
        }
    }

    /// Sets the power fault and maintenance after all retries have failed. The message is Ironic's.
    fn fault(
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
        if let Some(error) = error {
            reason.push_str(" Error: ");
            reason.push_str(error);
        }
        let reason: Box<str> = reason.into();
        out.push(Effect::Note(Note::Faulted {
            reason: reason.clone(),
        }));
        let mut changes = vec![
            self.power(context, actual, PowerCause::Sync),
            NodeChange::LastError(Some(reason.clone())),
            NodeChange::EnterMaintenance {
                fault: Fault::Power,
                reason,
            },
        ];
        changes.extend(self.remember_running(context));
        self.propose(Some(self.record.revision), changes, Then::Rest, out);
    }

    fn recovered(&mut self, context: Context<'_>, actual: PowerState, out: &mut Vec<Effect>) {
        self.confirmed = Some((context.now, context.wall));
        out.push(Effect::Note(Note::Recovered { actual }));
        let mut changes = vec![
            self.power(context, Some(actual), PowerCause::Recovery),
            NodeChange::LeaveMaintenance(Fault::Power),
        ];
        changes.extend(self.after_outage(context, actual));
        self.propose(Some(self.record.revision), changes, Then::Rest, out);
    }

    /// Ends an operation that the record shows without an intent, as a crash between two Raft
    /// entries can leave it. Returns whether anything was proposed.
    pub(super) fn left_over(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        let state = self.record.provision_state;
        let mut changes = Vec::new();
        if self.record.target_power_state.is_some() && self.record.queued.is_none() {
            changes.push(NodeChange::TargetPower(None));
            let text = "Pending power operation was aborted due to conductor take over";
            changes.push(NodeChange::LastError(Some(text.into())));
        }
        if matches!(state.at_takeover(), Takeover::Resume | Takeover::Fail) {
            let text = work::lost(&self.record, context.host, "");
            changes.extend(end_early(
                &self.record,
                Cause::Takeover,
                &text,
                context.environment(),
            ));
        }
        if changes.is_empty() {
            return false;
        }
        self.propose(Some(self.record.revision), changes, Then::Rest, out);
        true
    }

    pub(super) fn power(
        &self,
        context: Context<'_>,
        state: Option<PowerState>,
        cause: PowerCause,
    ) -> NodeChange {
        NodeChange::Power {
            state,
            cause,
            notify: context.knobs.notify,
        }
    }

    /// Makes the core idle and starts nothing for `RETRY_AFTER`, for example after a failed
    /// proposal or a full queue.
    pub(super) fn hold(&mut self, context: Context<'_>) {
        self.phase = Phase::Idle;
        self.hold_until = context.now + RETRY_AFTER;
    }

    pub(super) fn is_held(&self, now: Mono) -> bool {
        now < self.hold_until
    }
}
