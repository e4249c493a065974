//! Power sync, fault and recovery (Ironic `conductor/manager.py:do_sync_power_state`, `_power_failure_recovery`).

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

/// After a transitional reading (`PoweringOn`), when to look again. Transitions take seconds to a minute.
const TRANSITION_AFTER: Duration = Duration::from_secs(5);

/// A machine that has not done what it was asked for may do so later, for this long: some BMCs carry a request out minutes
/// after they have refused it.
const LATE_MS_MAX: u64 = 3_600_000;

/// Whether the node is in the automatic maintenance that recovery may end.
pub(super) fn needs_recovery(node: &NodeRecord) -> bool {
    node.maintenance && node.fault == Some(Fault::Power)
}

impl NodeCore {
    /// Who reads the power state, and when it was confirmed last: what the staleness SLO counts.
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

    /// The schedule's turn.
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
            // Without a machine the record is the truth.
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
            // Something was done to the node while its BMC was asked, and the schedule has to say what that means.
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
                // The machine is on its way; that agrees and disagrees with nothing.
                (_, None) => self.due = context.now + TRANSITION_AFTER,
            },
        }
    }

    /// Whether an answer still means what the question was for: a node that was put into maintenance since, say, is
    /// nobody's to force.
    pub(super) fn is_read_for(&self, context: Context<'_>, why: Why) -> bool {
        match why {
            Why::Sync | Why::Confirm(_) => context.is_synced(&self.record),
            Why::Observe => self.record.wants_power_sync(),
            Why::Recovery => needs_recovery(&self.record),
        }
    }

    /// What a look at a machine that somebody else is at brought. Agreement confirms; nothing else means anything.
    fn observed(&mut self, context: Context<'_>, result: &Result<PowerReading, ReadError>) {
        let seen = result.as_ref().ok().copied();
        let seen = seen.and_then(PowerState::from_reading);
        if seen.is_some() && seen == self.record.power_state {
            self.confirmed = Some((context.now, context.wall));
        }
        self.due = self.next_due(context);
    }

    /// A node whose state was never known and whose `driver_info` cannot be used yet is being set up; Ironic passes it by.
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
        // Ironic clears any `last_error` here. A failed state keeps the reason for its failure, and nobody could read one
        // that stood for a moment only: a power action often fails, or loses its lock, just before a scheduled read.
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

    /// Two reads agreed with each other and not with the record.
    fn disagreed(
        &mut self,
        context: Context<'_>,
        actual: PowerState,
        recorded: PowerState,
        out: &mut Vec<Effect>,
    ) {
        self.confirmed = Some((context.now, context.wall));
        // Reads that failed in an outage are no failed corrections. A fault would now forget that
        // the machine ran.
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
            // A held machine that changes has returned to its expected state.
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
        // Without its lease a conductor counts for nobody: the cluster may have given the node to one that reads it.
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

    /// Retries are spent: automatic maintenance. The text is Ironic's.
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

    /// Repairs what a crash between two entries may have left: work without its intent.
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

    /// Nothing more is tried for a moment: the log or the pool had no room.
    pub(super) fn hold(&mut self, context: Context<'_>) {
        self.phase = Phase::Idle;
        self.hold_until = context.now + RETRY_AFTER;
    }

    pub(super) fn is_held(&self, now: Mono) -> bool {
        now < self.hold_until
    }
}
