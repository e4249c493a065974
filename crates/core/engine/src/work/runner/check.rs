//! Makes the checks before a command, as their table says (`work/checks.rs`), and acts on what they
//! find.

use super::pending::{PendingCommand, Progress};
use super::{RETRY_AFTER, Transition, Work, WorkContext, WorkState, must_pause};
use crate::interface::{CallError, LogEvent};
use crate::work::checks::{Check, OnFailure, Row, Situation};
use crate::work::{Action, Next, safety};
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::machine::{BmcCommand, BmcError, CallResponse, Faults};
use baton_model::node::error_info::ErrorKind;
use baton_model::node::power::PowerState;
use baton_model::node::verdict::Initiator;
use std::time::Duration;

/// A command is handed to the sync pool within this time after the BMC has listed no update. That
/// is enough for the commit of its announcement, even during an election.
const NO_UPDATE_FOR: Duration = Duration::from_secs(5);

/// The pause between two reads while an update runs. Each takes several requests to a busy BMC.
const UPDATE_POLL: Duration = Duration::from_secs(5);

/// The attempts of `OnFailure::RetryThenProceed`, with a successful read of the power state between
/// them. One failure can be a restart of the BMC.
const ATTEMPTS_MAX: u8 = 2;

/// Replaces `ATTEMPTS_MAX` while the BMC says that it is busy, which an update can be the reason
/// for. Such reads fail within seconds.
const BUSY_ATTEMPTS_MAX: u8 = 10;

impl Work {
    pub(super) fn situation<'a>(
        &self,
        command: &'a BmcCommand,
        ctx: &'a WorkContext<'_>,
    ) -> Situation<'a> {
        Situation {
            node: ctx.node,
            context: ctx.context,
            contact: ctx.contact,
            command,
            start_follows: self.actions.iter().any(Action::starts),
            is_rebooting: self.is_rebooting,
            is_urgent: ctx.is_urgent,
            has_stalled: false,
            changes_medium: self.changes_medium(),
            replacement: None,
        }
    }

    /// Returns the first check that has yet to be made.
    pub(super) fn next_check(
        &self,
        pending: &PendingCommand,
        ctx: &WorkContext<'_>,
    ) -> Option<(Check, Row)> {
        let situation = Situation {
            has_stalled: pending.checks.has_stalled,
            replacement: pending.replacement.as_deref(),
            ..self.situation(&pending.command, ctx)
        };
        let mut all = Check::ALL.into_iter();
        all.find_map(|check| {
            let is_due = pending.checks.valid_until[check as usize] <= ctx.now();
            Some((check, is_due.then(|| check.row(situation))??))
        })
    }

    pub(super) fn begin_check(
        &mut self,
        (check, row): (Check, Row),
        pending: PendingCommand,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        // The time limit of the work does not include a check that has a limit of its own.
        let time_left = row.limit.map(|_| self.deadline.since(ctx.now()));
        if time_left.is_some() {
            self.deadline = ctx.now() + Action::RESPONSE_TIMEOUT;
        }
        self.stall.note_call(&row.call);
        self.state = WorkState::Checking {
            ticket: ctx.call_within(row.call, row.limit),
            check,
            on_failure: row.on_failure,
            time_left,
            pending,
        };
        Transition::Wait
    }

    pub(super) fn on_check_result(
        &mut self,
        check: Check,
        on_failure: OnFailure,
        mut pending: PendingCommand,
        result: Result<CallResponse, CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        match (&result, on_failure) {
            (Err(CallError::Postponed(_)), _) => {
                return self.send_at(ctx.now() + RETRY_AFTER, pending);
            }
            (Err(error), OnFailure::RetryThenFail) => {
                return self.retry_or_fail(check, pending, error, ctx);
            }
            (Err(error), OnFailure::RetryThenProceed) => {
                pending.checks.failures = pending.checks.failures.saturating_add(1);
                if let Some(pause) = retry_pause(error, pending.checks.failures) {
                    // Opening a session waits for a BMC that does not respond at all.
                    ctx.contact.forget();
                    self.deadline = self.deadline + pause;
                    return self.send_at(ctx.now() + pause, pending);
                }
            }
            _ => {}
        }
        if let Err(error) = &result {
            self.warn_of_check(check, error);
        }
        match (check, &result) {
            (Check::Session, Ok(CallResponse::Power(read))) if read.session.is_some() => {
                self.send_now(pending, ctx)
            }
            (Check::Session, _) => self.on_session_lost(pending, ctx),
            (Check::Medium, Ok(response)) => self.on_medium_read(pending, response, ctx),
            (Check::MediumFiles, _) => self.on_medium_files(pending, &result, ctx),
            (Check::Updates, _) => self.on_updates(pending, &result, ctx),
            (_, Ok(CallResponse::Faults(found))) => {
                self.on_faults(check, on_failure, pending, found, ctx)
            }
            _ => self.pass(check, Mono(u64::MAX), pending, ctx),
        }
    }

    fn pass(
        &mut self,
        check: Check,
        until: Mono,
        mut pending: PendingCommand,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        pending.checks.valid_until[check as usize] = until;
        self.send_now(pending, ctx)
    }

    fn warn_of_check(&mut self, check: Check, cause: &dyn std::fmt::Display) {
        if let Some(subject) = check.subject() {
            self.warn(format!("Could not check for {subject}: {cause}"));
        }
    }

    fn retry_or_fail(
        &mut self,
        check: Check,
        pending: PendingCommand,
        error: &CallError,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        if let Some(pause) = self.delay_if_transient(error, ctx) {
            return self.send_at(ctx.now() + pause, pending);
        }
        if pending.is_optional && self.kind.as_ref().is_some_and(|kind| !kind.needs_bmc()) {
            let command = pending.command.operation();
            self.warn(format!("Skipped `{command}`: {error}"));
            return self.advance(ctx);
        }
        let cause = check
            .subject()
            .map(|one| format!("could not check for {one}: "));
        self.fail(&format!("{}{error}", cause.unwrap_or_default()), true, ctx)
    }

    fn on_faults(
        &mut self,
        check: Check,
        on_failure: OnFailure,
        pending: PendingCommand,
        found: &Faults,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let (node, context) = (ctx.node, ctx.context);
        let is_by_sync = Initiator::of_lock(node) == Initiator::PowerSync;
        let leak = safety::leak(&found.sensors);
        let fault = match check {
            Check::Leaks if leak.is_none() => None,
            Check::Faults if is_by_sync => safety::start_fault(node, &found.sensors),
            _ => safety::danger(&found.sensors),
        };
        let Some(fault) = fault else {
            // The row changes if a search has just come to the detectors of a machine that is off.
            let row = check.row(self.situation(&pending.command, ctx));
            if found.has_gaps && row.is_some_and(|row| row.on_failure != on_failure) {
                return self.send_now(pending, ctx);
            }
            if found.has_gaps || check == Check::Leaks && found.may_lack_detectors {
                self.warn_of_check(check, &"the BMC has not shown all its parts in time");
            }
            return self.pass(check, Mono(u64::MAX), pending, ctx);
        };
        let protect = leak.map(safety::protect_leaking);
        if !self.situation(&pending.command, ctx).undoes_stop() {
            // The protection then refuses the command.
            self.send_at(ctx.now(), pending);
            return Transition::Save(Vec::from_iter(protect));
        }
        let kind = self.kind.as_ref().filter(|_| !is_by_sync);
        let error = kind.map(|kind| kind.failure_message(node, &fault.text, false));
        let hold = safety::correction(context, PowerState::On, None, Some(fault));
        let mut changes = Vec::from_iter([hold].into_iter().chain(protect));
        changes.extend(error.map(|error| NodeChange::error(ErrorKind::Power, &error)));
        self.apply_next(Next::Done(changes), ctx)
    }

    fn on_updates(
        &mut self,
        mut pending: PendingCommand,
        result: &Result<CallResponse, CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let (now, progress, intent) = (ctx.now(), &mut pending.checks, ctx.node.intent.as_ref());
        let until = match pending.command {
            // Its reads can take longer than that, and a slow BMC is no reason to repeat a check.
            BmcCommand::Job(_) => Mono(u64::MAX),
            _ => now + NO_UPDATE_FOR,
        };
        match result {
            Ok(_) => progress.failures = 0,
            Err(error) => ctx.log(LogEvent::TasksUnreadable {
                error: error.to_string().into(),
            }),
        }
        let is_hard_off = intent.is_some_and(|intent| intent.kind.is_hard_power_off());
        let undoes_start = is_hard_off && ctx.node.lock_caller().is_none();
        ctx.contact.updates.set_booting(undoes_start);
        ctx.contact.record_tasks(ctx.context, result);
        ctx.contact.keep_session(now);
        if let Some(task) = ctx.contact.updates.blocking() {
            let waited = now.since(*progress.waits_since.get_or_insert(now));
            let kind = self.kind.as_ref();
            let limit = kind.and_then(|kind| kind.update_wait_max(ctx.view(self.taken_over)));
            if waited >= limit.unwrap_or(2 * ctx.context.settings.safeguards.update_timeout) {
                let error = format!(
                    "the BMC runs the task {task}, which may write firmware. Wait for its end, or \
                     override it with `baton ignore-update {}`",
                    ctx.node.id
                );
                return self.fail(&error, false, ctx);
            }
        } else if progress.waits_since.is_none() {
            return self.pass(Check::Updates, until, pending, ctx);
        } else if !intent.is_some_and(|intent| must_pause(ctx.node, &intent.kind)) {
            // The other checks are out of date.
            *progress = Progress::default();
            ctx.contact.forget();
            return self.pass(Check::Updates, until, pending, ctx);
        }
        // An operator who has set maintenance during the wait expects no power change either.
        self.retry = None;
        self.deadline = self.deadline + UPDATE_POLL;
        self.send_at(now + UPDATE_POLL, pending)
    }
}

/// Returns the pause before the next attempt of `OnFailure::RetryThenProceed`, if there is one.
fn retry_pause(error: &CallError, failures: u8) -> Option<Duration> {
    /// What a busy BMC gets, whatever it asks for.
    const BUSY_PAUSE: std::ops::Range<Duration> = Duration::from_secs(2)..Duration::from_secs(30);
    let requested = match (error, error.bmc()) {
        (_, Some(BmcError::Busy { retry_after, .. })) => retry_after.unwrap_or_default(),
        (CallError::AwaitsLoginRetry(_), _) | (_, Some(BmcError::ClientBusy { .. })) => {
            Duration::ZERO
        }
        _ => return (failures < ATTEMPTS_MAX).then_some(RETRY_AFTER),
    };
    (failures < BUSY_ATTEMPTS_MAX).then(|| requested.clamp(BUSY_PAUSE.start, BUSY_PAUSE.end))
}
