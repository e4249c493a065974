//! Asks the BMC for its running tasks before a power command, and waits for their end.

use super::send::PendingCommand;
use super::{RETRY_AFTER, Transition, Work, WorkContext, WorkState, must_pause};
use crate::interface::{CallError, LogEvent};
use crate::work::Action;
use baton_model::env::Mono;
use baton_model::machine::{BmcError, Call, CallResponse};
use std::time::Duration;

/// A command is handed to the sync pool within this time after the BMC has listed no update. That
/// is enough for the commit of its announcement, even during an election.
const VALID_FOR: Duration = Duration::from_secs(5);

/// The pause between two reads while an update runs. Each takes several requests to a busy BMC.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// After this many failed reads, with a successful read of the power state between them, the lists
/// count as missing. One failure can be a restart of the BMC.
const FAILURES_MAX: u8 = 2;

/// Replaces `FAILURES_MAX` while the BMC says that it is busy, which an update can be the reason
/// for. Such reads fail within seconds.
const BUSY_MAX: u8 = 10;

const fn failures_max(error: &CallError) -> u8 {
    match error.bmc() {
        Some(BmcError::Busy { .. }) => BUSY_MAX,
        _ => FAILURES_MAX,
    }
}

impl Work {
    pub(super) fn check_updates(
        &mut self,
        pending: PendingCommand,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let ticket = ctx.call(Call::ReadTasks);
        // The time limit of the work does not include this check.
        let time_left = self.deadline.since(ctx.now());
        self.deadline = ctx.now() + Action::RESPONSE_TIMEOUT;
        self.state = WorkState::CheckingUpdates {
            ticket,
            pending,
            time_left,
        };
        Transition::Wait
    }

    pub(super) fn on_updates_result(
        &mut self,
        mut pending: PendingCommand,
        result: &Result<CallResponse, CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let (now, check) = (ctx.now(), &mut pending.check);
        match result {
            Ok(_) => check.failures = 0,
            Err(CallError::QueueFull(_)) => return self.send_at(now + RETRY_AFTER, pending),
            Err(error) if check.failures + 1 < failures_max(error) => {
                check.failures += 1;
                // Opening a session waits for a BMC that does not respond at all.
                ctx.contact.forget();
                self.session_attempts = self.session_attempts.saturating_sub(1);
                return self.send_at(now + RETRY_AFTER, pending);
            }
            Err(error) => {
                self.warn(format!("Could not check for firmware updates: {error}"));
                let error = error.to_string().into();
                ctx.log(LogEvent::TasksUnreadable { error });
            }
        }
        let undoes_start = ctx.node.intent.as_ref().is_some_and(|intent| {
            intent.kind.is_hard_power_off() && ctx.node.lock_caller().is_none()
        });
        ctx.contact.updates.set_booting(undoes_start);
        ctx.contact.record_tasks(ctx.context, result);
        ctx.contact.keep_session(now);
        let Some(task) = ctx.contact.updates.blocking() else {
            // An operator who has set maintenance during the wait expects no power change now.
            let intent = ctx
                .node
                .intent
                .as_ref()
                .filter(|_| check.waits_since.is_some());
            if intent.is_some_and(|intent| must_pause(ctx.node, &intent.kind)) {
                return self.check_later(pending, now);
            }
            if check.waits_since.take().is_some() {
                // A new read shows whether the address still leads to this machine.
                ctx.contact.forget();
            }
            check.valid_until = now + VALID_FOR;
            return self.send_now(pending, ctx);
        };
        let waited = now.since(*check.waits_since.get_or_insert(now));
        let kind = self.kind.as_ref();
        let limit = kind.and_then(|kind| kind.update_wait_max(ctx.view(self.taken_over)));
        if waited < limit.unwrap_or(2 * ctx.context.settings.safeguards.update_timeout) {
            return self.check_later(pending, now);
        }
        let error = format!(
            "the BMC runs the task {task}, which may write firmware. Wait for its end, or \
             override it with `baton ignore-update {}`",
            ctx.node.id
        );
        self.fail(&error, false, ctx)
    }

    fn check_later(&mut self, pending: PendingCommand, now: Mono) -> Transition {
        (self.retry, self.session_attempts) = (None, 0);
        self.deadline = self.deadline + POLL_INTERVAL;
        self.send_at(now + POLL_INTERVAL, pending)
    }
}
