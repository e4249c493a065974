//! Scheduling in `NodeCore`, the state machine of one node: decides what it does next when it is
//! idle, handles the timeout of each `Phase`, and calculates when it must be woken.

use super::{NodeCore, Phase, READ_LOST_AFTER, ReadPurpose, millis, sync};
use crate::interface::{Context, Effect};
use crate::work::{RETRY_AFTER, WorkEvent};
use baton_model::env::Mono;
use baton_model::node::record::NodeRecord;
use baton_model::settings::NodeSettings;
use std::time::Duration;

/// The fallback wake-up interval while the core only waits for an input.
const IDLE: Duration = Duration::from_secs(600);

impl NodeCore {
    pub(super) fn idle_until(&mut self, until: Mono) {
        self.phase = Phase::Idle;
        self.due = until;
    }

    pub(super) fn interval_of(record: &NodeRecord, settings: &NodeSettings) -> Duration {
        /// Check the node once an hour even if nothing is scheduled, to recover from a missed
        /// change of the options or the record.
        const IDLE: Duration = Duration::from_secs(3600);
        let wanted = if sync::needs_recovery(record) {
            settings.recovery_interval
        } else {
            settings.sync_interval
        };
        wanted.unwrap_or(IDLE)
    }

    /// Returns the next time that is a whole number of intervals away from `anchor`. The result is
    /// at most one interval from now. Each node has its own random anchor, so the reads stay spread
    /// over the interval even after an event that affects many nodes at once, such as a takeover or
    /// a bulk action.
    pub(super) fn next_due(&self, context: Context<'_>) -> Mono {
        let interval = millis(Self::interval_of(&self.record, context.settings)).max(1);
        let past = (context.now.0 % interval + interval - self.anchor.0 % interval) % interval;
        Mono(context.now.0.saturating_add(interval - past))
    }

    /// Handles the timers of the current phase. If the core is idle, starts the next activity:
    /// first unfinished work, then queued requests, then the schedule.
    pub(super) fn run_schedule(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        // A reload may have shortened the interval. Other reasons delay a read only by seconds.
        let longest = Self::interval_of(&self.record, context.settings).max(sync::TRANSITION_AFTER);
        if self.due.since(context.now) > longest {
            self.due = self.next_due(context);
        }
        self.accept_retries(out);
        self.expire_waiting(context, out);
        if !context.is_owner {
            self.dismiss_waiting(out);
        }
        match &self.phase {
            Phase::Idle => {}
            Phase::Confirming { seen, at } if *at <= context.now => {
                let purpose = ReadPurpose::Confirm(*seen);
                let is_free = self.record.intent.is_none() && self.queue.is_empty();
                if is_free && self.purpose_applies(context, purpose) {
                    self.read(context, purpose, out);
                    return;
                }
                self.phase = Phase::Idle;
            }
            Phase::Confirming { .. } if !self.queue.is_empty() => self.phase = Phase::Idle,
            Phase::InitialRead { deadline, .. } if *deadline <= context.now => {
                self.end_initial_read(context, out);
                return;
            }
            Phase::Reading { sent_at, .. } if context.now.since(*sent_at) >= READ_LOST_AFTER => {
                self.phase = Phase::Idle;
            }
            Phase::InitialRead { .. }
            | Phase::Confirming { .. }
            | Phase::Reading { .. }
            | Phase::Proposing { .. } => return,
            Phase::Working(_) => {
                let repairs =
                    context.is_owner && self.repair_due().is_some_and(|at| at <= context.now);
                if (repairs || !self.queue.is_empty()) && self.suspend(out)
                    || self.replace_soft_request(context, out)
                    || self.end_repetition(context, out)
                {
                    return;
                }
                if let Phase::Working(work) = std::mem::take(&mut self.phase) {
                    self.drive_work(context, work, WorkEvent::Wake, out);
                }
                self.watch_paused(context, out);
                return;
            }
        }
        if self.is_backing_off(context.now) {
            // This cannot loop, because each attempt takes a request from the queue.
            if self.is_emergency_waiting() && self.record.intent.is_none() {
                self.serve_waiting(context, out);
            }
            return;
        }
        if self.record.intent.is_some() {
            if !context.is_locked_by_other {
                self.take_over(context, out);
            }
            return;
        }
        if !context.is_owner {
            return;
        }
        if self.end_orphaned_work(context, out)
            || self.serve_waiting(context, out)
            || self.take_turn(context, out)
            || self.store_failed_stop(context, out)
            || self.clean_up(context, out)
            || self.erase_after_edit(context, out)
            || self.fail_if_timed_out(context, out)
            || self.resume(context, out)
            || self.store_login_status(out)
            || self.store_side_reads(context, out)
        {
            return;
        }
        self.check_password(context, out);
        if self.due <= context.now || self.is_quick_read_due(context) {
            self.scheduled_read(context, out);
        }
        if matches!(self.phase, Phase::Idle) {
            self.advance_events(context, out);
        }
    }

    /// Returns when the actor's only timer should fire next.
    pub(super) fn next_wake(&self, context: Context<'_>) -> Mono {
        let phase = match &self.phase {
            Phase::Idle if self.is_backing_off(context.now) => self.backoff_until,
            // This conductor does not manage the node at the moment. Either the node's actor stops
            // soon, or this conductor gets the node back. Poll for the second case, because nothing
            // else would wake the core: the conductor learns that it has a new session (its lease
            // on nodes) shortly after the cluster does, and the node record does not change at that
            // moment.
            Phase::Idle if !context.is_owner => context.now + RETRY_AFTER,
            Phase::Idle if self.record.intent.is_some() => context.now + IDLE,
            Phase::Idle if self.record.queued.is_some() => {
                self.turn_due(context).unwrap_or(context.now + RETRY_AFTER)
            }
            Phase::Idle => {
                let timeout_at = self.wait_deadline(context.settings).map(|(at, _)| at);
                timeout_at
                    .into_iter()
                    .chain(self.quick_read_due(context))
                    .chain(self.clean_up_due(context))
                    .chain(self.password_check_due())
                    .chain(self.events.as_ref().and_then(|events| events.wake_at()))
                    .fold(self.due, Mono::min)
            }
            Phase::Confirming { at, .. } | Phase::InitialRead { deadline: at, .. } => *at,
            // The response wakes the core; the timer only guards against a lost response.
            Phase::Proposing { .. } => context.now + IDLE,
            // The same, but with the time that the timer usually keeps after the response.
            Phase::Reading { .. } => self.next_due(context).min(context.now + IDLE),
            Phase::Working(work) => {
                let repair = self.repair_due().filter(|at| *at > context.now);
                repair
                    .into_iter()
                    .fold(work.wake_at(context.now), Mono::min)
            }
        };
        self.queue
            .iter()
            .filter(|_| !self.is_accepting())
            .map(|waiting| waiting.deadline)
            .chain(self.side_reads.wake_at())
            .chain(self.contact.updates.refresh_at())
            .chain(self.login_retry_due(context))
            .chain(self.probe_due(context))
            .chain(self.contact.boot.as_ref().and_then(|boot| boot.due()))
            .fold(phase, Mono::min)
    }
}
