//! Sends commands to the BMC. Each command is first *announced*: it is committed to the Raft log,
//! together with the id of an open BMC session. The command is sent only in that session, so the
//! next holder of the node's lock can block a late command by ending the session (*revocation*).

use super::pending::{PendingCommand, Progress};
use super::{
    LEASE_POLL, MAINTENANCE_CHECK_INTERVAL, RETRY_AFTER, Transition, Work, WorkContext, WorkState,
};
use crate::interface::{CallError, LogEvent};
use crate::work::checks::Check;
use crate::work::early_end::Cause;
use crate::work::{Action, CommandFailure, Next, Remedy, safety};
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::ids::Ticket;
use baton_model::machine::{BmcCommand, BmcError, Call, Delivery, PowerAction};
use baton_model::node::boot;
use baton_model::node::early_boot;
use baton_model::node::edit::Refused;
use baton_model::node::intent::BmcWrite;
use baton_model::node::possible_stop;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::verdict::{Facts, MustBeOff, Verdict, must_be_off};
use std::time::Duration;

/// The most BMC sessions in a row that one command can lose. One lost session is common (the BMC
/// has restarted); more mean that something closes sessions as fast as baton opens them.
const SESSIONS_MAX: u8 = 3;

/// OpenBMC confirms and drops a power-on while it holds the power button, for up to this time. A
/// machine that does start shows that much sooner.
pub(super) const START_SHOWS_WITHIN: Duration = Duration::from_secs(15);

/// The power-off of an emergency or a fence is repeated after this time while the machine runs.
/// That leaves 5 s of the promised 15 s for a poll and for the pause between commands.
const STOP_SHOWS_WITHIN: Duration = Duration::from_secs(10);

pub(super) const START: BmcCommand = BmcCommand::Power(PowerAction::On);

/// No BMC client sends this as a press of the power button, so a repetition cannot start a machine.
pub(super) const STOP: BmcCommand = BmcCommand::Power(PowerAction::Off);

impl Work {
    /// Whether the call with this ticket is a command that changes the BMC's password.
    pub(crate) fn sets_password(&self, ticket: Ticket) -> bool {
        matches!(&self.state, WorkState::Sent { ticket: sent, pending }
            if *sent == ticket && matches!(pending.command, BmcCommand::SetPassword(_)))
    }

    /// Whether the call with this ticket only logs in, before or after a change of the password.
    pub(crate) fn logs_in(&self, ticket: Ticket) -> bool {
        let is_login = match &self.state {
            WorkState::Calling { call, .. } => *call == Call::LogIn,
            WorkState::Checking { pending, .. } => {
                matches!(pending.command, BmcCommand::SetPassword(_))
            }
            _ => false,
        };
        is_login && self.awaits(ticket)
    }

    /// Lets a power-off from before an emergency be repeated at once, and ends its pause before a
    /// retry.
    pub(crate) fn hasten_stop(&mut self, now: Mono) {
        self.repeat_stop_at = self.repeat_stop_at.map(|_| now);
        match &mut self.state {
            WorkState::Sending { at, pending } if pending.command == STOP => *at = now.min(*at),
            WorkState::Calling {
                call: Call::ReadPower,
                poll,
                ..
            } => poll.hasten(now),
            _ => {}
        }
    }

    /// Whether the last command was the power-off of a machine that must stop, and is due again.
    pub(super) fn is_stop_overdue(&self, ctx: &WorkContext<'_>) -> bool {
        self.repeat_stop_at.is_some_and(|at| at <= ctx.now())
            && (ctx.is_urgent || must_be_off(ctx.node) != MustBeOff::No)
    }

    /// Returns why a reboot that waits for its power-off may no longer start the machine. A
    /// shutdown can take ten minutes, for which the request must not keep the lock in vain.
    pub(super) fn refused_restart(&self, ctx: &WorkContext<'_>) -> Option<Refused> {
        let is_reboot = self.awaits_power()
            && ctx.node.lock_caller().is_some()
            && self.actions.iter().any(Action::starts);
        let verdict = is_reboot.then(|| Facts::default().decide_command(ctx.node, &START))?;
        verdict.into_result().err()
    }

    pub(super) fn refuse(&mut self, refused: &Refused, ctx: &mut WorkContext<'_>) -> Transition {
        self.status = refused.status;
        self.fail(refused.text.trim_end_matches('.'), false, ctx)
    }

    pub(super) fn send_now(
        &mut self,
        pending: PendingCommand,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let at = ctx.now();
        self.state = WorkState::Sending { at, pending };
        self.send(ctx)
    }

    /// Sends the pending command if these conditions hold:
    ///
    /// - `decide_command` allows it, and for the power-off of a reboot also the start.
    /// - This conductor's lease (its time-limited right to manage nodes) is valid.
    /// - For a start, the node has no possible stop.
    /// - All checks have been made, of which the first opens a BMC session.
    /// - The command has been announced with that session, unless it is an early stop.
    ///
    /// Otherwise makes a check, announces the command, waits or fails.
    pub(super) fn send(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        let has_lease = self.check_lease(ctx);
        let WorkState::Sending { pending, .. } = &self.state else {
            return Transition::Wait;
        };
        let mut pending = pending.clone();
        let situation = self.situation(&pending.command, ctx);
        let (session, begins_reboot) = (ctx.contact.session(ctx.now()), situation.begins_reboot());
        let facts = Facts {
            relative_flashes: ctx.context.relative_flashes,
            ..safety::facts(ctx.node)
        };
        let verdict = match facts.decide_command(ctx.node, &pending.command) {
            Verdict::Go if begins_reboot => facts.decide_command(ctx.node, &START),
            verdict => verdict,
        };
        if matches!(verdict, Verdict::Wait(_)) && ctx.context.settings.pauses {
            // The time limit of the work does not include the pause, and no check outlasts it.
            self.deadline = self.deadline + MAINTENANCE_CHECK_INTERVAL;
            (pending.checks, self.is_rebooting) = (Progress::default(), false);
            self.state = WorkState::Paused(ctx.now() + MAINTENANCE_CHECK_INTERVAL, Some(pending));
            return Transition::Wait;
        }
        if let Err(refused) = verdict.into_result() {
            return self.refuse(&refused, ctx);
        }
        if !has_lease {
            self.exclude_wait(LEASE_POLL);
            return self.send_at(ctx.now() + LEASE_POLL, pending);
        }
        let possible_stop = situation.possible_stop().filter(|_| session.is_some());
        match possible_stop.and_then(|reboot| ctx.contact.has_run_after(reboot)) {
            // The proposal ends the possible stop, before the work switches the machine off.
            Some(true) => return Transition::Save(Vec::new()),
            Some(false) if pending.command.is_start() => {
                self.status = 409;
                return self.fail(possible_stop::NOT_STARTED, false, ctx);
            }
            Some(false) | None => {}
        }
        if self.stall.is_long() {
            pending.expire_updates(ctx.now());
        }
        if let Some(check) = self.next_check(&pending, ctx) {
            return self.begin_check(check, pending, ctx);
        }
        let Some(session) = session else {
            return self.on_session_lost(pending, ctx);
        };
        let view = ctx.view(self.taken_over);
        let kind = self.kind.as_ref();
        let Some(command) = kind.and_then(|kind| kind.prepare_command(view, &pending.command))
        else {
            return self.advance(ctx);
        };
        let write = BmcWrite {
            session: session.clone(),
            command: pending.command.clone(),
            accepted: false,
        };
        let intent = ctx.node.intent.as_ref();
        // A BMC can reuse session ids, so the new session can have the id of the session that
        // revocation has just ended. The previous holder's announcement would then look like ours.
        // So an announcement counts only if the record also shows that revocation is complete.
        let is_announced = ctx.node.stale_write.is_none()
            && intent.is_some_and(|intent| intent.write.as_ref() == Some(&write));
        if !is_announced && self.early_stop.is_none() {
            let mut changes = Vec::from_iter(ctx.contact.revocation_change(ctx.node));
            // Store the boot device so that it is set again before each start. But do not store it
            // while a ramdisk is being booted, or the ramdisk's boot device would also be set when
            // the instance starts.
            if pending.emulates_persistence
                && Ramdisk::of(ctx.node).is_none_or(|ramdisk| ramdisk.url.is_some())
                && let Some(order) = write.command.boot_order()
            {
                let info = boot::after_setting(ctx.node, order, true);
                changes.extend(info.map(NodeChange::InternalInfo));
            }
            if write.command.is_start() && ctx.node.has_untried_boot_loader() {
                changes.push(NodeChange::Kexec(None));
            }
            let intent = self.intent;
            changes.push(NodeChange::AnnounceWrite { intent, write });
            return Transition::Save(changes);
        }
        ctx.contact.invalidate();
        if matches!(pending.command, BmcCommand::Power(_)) {
            let has_new_token = ctx.node.has_provision_lock() || early_boot::has_lock(ctx.node);
            ctx.contact.started_at = None;
            // An optional start repeats one whose wait goes on.
            self.has_extended_start &= pending.is_optional;
            ctx.contact.switched_at = (!has_new_token).then(|| ctx.now());
        }
        self.is_rebooting |= begins_reboot;
        self.repeat_stop_at = (pending.command == STOP).then(|| ctx.now() + STOP_SHOWS_WITHIN);
        // If the command fails, an update or a leak may be the reason, so a retry needs new checks.
        for check in [Check::Updates, Check::Leaks] {
            pending.checks.valid_until[check as usize] = Mono(0);
        }
        let ticket = ctx.call(Call::Send { command, session });
        self.state = WorkState::Sent { ticket, pending };
        Transition::Wait
    }

    pub(super) fn send_at(&mut self, at: Mono, pending: PendingCommand) -> Transition {
        self.state = WorkState::Sending { at, pending };
        Transition::Wait
    }

    /// Sends the command in a new BMC session, because the last one has ended too early.
    pub(super) fn on_session_lost(
        &mut self,
        mut pending: PendingCommand,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        pending.lost_sessions += 1;
        if pending.lost_sessions > SESSIONS_MAX {
            let error = "the BMC closed each session before a command could be sent";
            return self.fail(error, false, ctx);
        }
        ctx.contact.forget();
        self.send_now(pending, ctx)
    }

    /// Handles the response of the BMC to a command.
    pub(super) fn on_command_result(
        &mut self,
        pending: PendingCommand,
        result: Result<(), CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let Err(error) = result else {
            // Power sync has its own retries, each with a check for faults. The repetition is
            // optional, and so is not repeated itself.
            let is_requested = ctx.node.lock_caller().is_some() || ctx.node.has_provision_lock();
            self.repeat_start_at =
                (pending.command == START && is_requested && !pending.is_optional)
                    .then(|| ctx.now() + START_SHOWS_WITHIN);
            if pending.command.is_repeatable() || self.actions.is_empty() {
                return self.advance(ctx);
            }
            // Save the acceptance, so that a conductor that takes over knows that the command was
            // executed.
            self.state = WorkState::SavingAcceptance;
            return Transition::Save(vec![NodeChange::WriteAccepted(self.intent)]);
        };
        match &error {
            CallError::Postponed(_) => self.send_at(ctx.now() + RETRY_AFTER, pending),
            // The command had no effect.
            CallError::Bmc(BmcError::SessionOver { .. }) => self.on_session_lost(pending, ctx),
            // Some BMCs lose the first command. Others show it late or never, and their machines
            // boot as wanted, so the work continues.
            CallError::Bmc(error @ BmcError::BootDeviceNotShown { .. }) => {
                if pending.tries == 0 {
                    let pending = PendingCommand {
                        tries: 1,
                        ..pending
                    };
                    return self.send_at(ctx.now() + RETRY_AFTER, pending);
                }
                self.warn(format!("The machine may boot from another device: {error}"));
                let error = error.to_string().into();
                ctx.log(LogEvent::BootDeviceNotShown { error });
                self.advance(ctx)
            }
            _ => self.on_command_failure(pending, &error, ctx),
        }
    }

    fn on_command_failure(
        &mut self,
        mut pending: PendingCommand,
        error: &CallError,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        (pending.tries, pending.lost_sessions) = (pending.tries.saturating_add(1), 0);
        let Some(kind) = self.kind.clone() else {
            return self.fail(&error.to_string(), false, ctx);
        };
        let failure = CommandFailure {
            command: &pending.command,
            error,
            tries: pending.tries,
        };
        // A BMC can be busy with the first power-off, so after a repetition the polls go on.
        let is_repetition = pending.is_optional && pending.command == STOP;
        let may_retry = !is_repetition && self.has_attempts_left(pending.tries);
        if error.is_transient() && !failure.is_in_doubt() && may_retry {
            let min_delay = kind.min_retry_delay(ctx.view(self.taken_over), failure);
            let pause = min_delay.and_then(|delay| Some(delay.max(self.retry_delay(error, ctx)?)));
            if let Some(pause) = pause {
                if matches!(error, CallError::Bmc(_) | CallError::Lost(_))
                    && error.delivery() != Delivery::Rejected
                {
                    // The BMC may have restarted and lost the session, and would then ignore the
                    // packets of that session. So open a new session for the retry.
                    ctx.contact.forget();
                }
                return self.send_at(ctx.now() + pause, pending);
            }
        }
        if self.requests_shutdown() {
            return self.on_shutdown_failure(error, ctx);
        }
        match kind.on_command_failure(ctx.view(self.taken_over), failure) {
            Remedy::Instead(command) => {
                let pending = PendingCommand {
                    emulates_persistence: true,
                    ..PendingCommand::new(command, pending.is_optional)
                };
                self.send_now(pending, ctx)
            }
            Remedy::Recheck => {
                // It is unknown whether the command was executed, just as after a takeover from
                // another conductor. So continue as after a takeover.
                self.taken_over = true;
                let next = kind.begin(ctx.view(true));
                self.apply_next(next, ctx)
            }
            Remedy::Continue => self.advance(ctx),
            Remedy::Run(actions) => self.apply_next(Next::Run(actions), ctx),
            Remedy::None if pending.is_optional => {
                let (command, error) = (pending.command.operation(), error.to_string().into());
                ctx.log(LogEvent::CommandSkipped { command, error });
                self.advance(ctx)
            }
            Remedy::None => {
                self.status = kind.status(error);
                let mut text = error.to_string();
                if let Some(order) = pending.command.boot_order()
                    && !self.actions.is_empty()
                {
                    text = format!(
                        "the machine was not started, because its boot device cannot be set to {}: {text}",
                        order.device
                    );
                }
                // The cause tells `end_early` whether a BMC job (such as a firmware update) could
                // still be running. If the BMC has refused the job itself, the job is not running,
                // which `Cause::Failure` expresses. If the BMC has refused another command, an
                // earlier job may still be running, which `Cause::Timeout` expresses.
                let cause = match pending.command {
                    BmcCommand::Job(_) => Cause::Failure,
                    _ => Cause::Timeout,
                };
                self.fail_with_cause(cause, &text, false, ctx)
            }
        }
    }
}
