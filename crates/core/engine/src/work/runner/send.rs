//! Sends commands to the BMC. Each command is first *announced*: it is committed to the Raft log,
//! together with the id of an open BMC session. The command is sent only in that session, so the
//! next holder of the node's lock can block a late command by ending the session (*fencing*).

use super::former_session::EarlyStop;
use super::{
    LEASE_POLL, MAINTENANCE_CHECK_INTERVAL, RETRY_AFTER, Transition, Work, WorkContext, WorkState,
};
use crate::interface::{CallError, LogEvent};
use crate::work::early_end::Cause;
use crate::work::{CommandFailure, Next, Remedy, safety};
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::ids::Ticket;
use baton_model::machine::{BmcCommand, BmcError, Call, CallResponse, PowerAction};
use baton_model::node::boot;
use baton_model::node::intent::BmcWrite;
use baton_model::node::possible_stop;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::verdict::{Facts, Initiator, Verdict};
use std::time::Duration;

/// The maximum number of consecutive attempts to open a BMC session for one command. One lost
/// session is common (the BMC has restarted); three mean that something closes sessions as fast as
/// baton opens them.
const SESSIONS_MAX: u8 = 3;

/// OpenBMC confirms and drops a power-on while it holds the power button, for up to this time. A
/// machine that does start shows that much sooner.
pub(super) const START_SHOWS_WITHIN: Duration = Duration::from_secs(15);

pub(super) const START: BmcCommand = BmcCommand::Power(PowerAction::On);

/// A command that the BMC has not accepted yet.
#[derive(Clone, Debug)]
pub(super) struct PendingCommand {
    pub(super) command: BmcCommand,
    /// Whether the work continues if the BMC declines the command.
    is_optional: bool,
    /// The number of failed attempts.
    tries: u32,
    /// Whether the command sets a one-time boot device in place of a persistent one that the BMC
    /// has declined. baton then sets the device again before each start of the machine.
    emulates_persistence: bool,
    /// For a job or a start, whether the reads before it have been made.
    is_prepared: bool,
    pub(super) check: UpdateCheck,
}

/// The progress of asking the BMC for running updates before one command.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UpdateCheck {
    pub(super) valid_until: Mono,
    pub(super) waits_since: Option<Mono>,
    pub(super) failures: u8,
}

impl PendingCommand {
    pub(super) fn new(command: BmcCommand, is_optional: bool) -> Self {
        Self {
            command,
            is_optional,
            tries: 0,
            emulates_persistence: false,
            is_prepared: false,
            check: UpdateCheck::default(),
        }
    }
}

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
            WorkState::OpeningSession { pending, .. } => {
                matches!(pending.command, BmcCommand::SetPassword(_))
            }
            _ => false,
        };
        is_login && self.awaits(ticket)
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
    /// - `decide_command` allows it.
    /// - This conductor's lease (its time-limited right to manage nodes) is valid.
    /// - A BMC session is open.
    /// - For a start, the node has no possible stop, and the leak detectors are dry.
    /// - For a power change, the BMC has just listed no running update.
    /// - The command has been announced with that session, unless it is an [`EarlyStop`].
    ///
    /// Otherwise opens a session, announces the command, waits or fails, depending on what is
    /// missing.
    pub(super) fn send(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        let has_lease = self.check_lease(ctx);
        let WorkState::Sending { pending, .. } = &self.state else {
            return Transition::Wait;
        };
        let facts = Facts {
            relative_flashes: ctx.context.relative_flashes,
            ..safety::facts(ctx.node)
        };
        let checked = match facts.decide_command(ctx.node, &pending.command) {
            Verdict::Wait(_) if ctx.context.settings.pauses => {
                // The time limit of the work does not include the pause.
                self.deadline = self.deadline + MAINTENANCE_CHECK_INTERVAL;
                let at = ctx.now() + MAINTENANCE_CHECK_INTERVAL;
                self.state = WorkState::Paused(
                    at,
                    Some(PendingCommand {
                        is_prepared: false,
                        ..pending.clone()
                    }),
                );
                return Transition::Wait;
            }
            verdict => verdict.into_result(),
        };
        if let Err(refused) = checked {
            self.status = refused.status;
            return self.fail(refused.text.trim_end_matches('.'), false, ctx);
        }
        if !has_lease {
            // The BMC session can expire during this wait, which is not the fault of the BMC.
            self.session_attempts = 0;
            self.exclude_wait(LEASE_POLL);
            return self.send_later(LEASE_POLL, ctx);
        }
        let Some(session) = ctx.contact.session(ctx.now()) else {
            return self.open_session(ctx);
        };
        if let Some(reboot) = ctx.context.possible_stop
            && matches!(pending.command, BmcCommand::Power(_))
            && !ctx.is_urgent
        {
            match ctx.contact.has_run_after(reboot) {
                None => return self.open_session(ctx),
                // The proposal ends the possible stop, before the work switches the machine off.
                Some(true) => return Transition::Save(Vec::new()),
                Some(false) if pending.command.is_start() => {
                    self.status = 409;
                    return self.fail(possible_stop::NOT_STARTED, false, ctx);
                }
                Some(false) => {}
            }
        }
        if ctx.now() >= pending.check.valid_until
            && !ctx.is_urgent
            && safety::awaits_updates(ctx.node, ctx.context, &pending.command)
        {
            return self.check_updates(pending.clone(), ctx);
        }
        // An operator may start a wet machine, and power sync has read all sensors.
        if pending.command.is_start()
            && !pending.is_prepared
            && !matches!(
                Initiator::of_lock(ctx.node),
                Initiator::Operator | Initiator::PowerSync
            )
            && safety::checks_leaks(ctx.node, ctx.context)
        {
            return self.prepare(Call::ReadLeaks, pending.clone(), ctx);
        }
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
        // fencing has just ended. The previous holder's announcement would then look like ours. So
        // an announcement counts only if the record also shows that fencing is complete.
        let is_announced = ctx.node.unfenced.is_none()
            && intent.is_some_and(|intent| intent.write.as_ref() == Some(&write));
        if !is_announced && !matches!(self.early_stop, EarlyStop::Running { .. }) {
            // An announced job counts as sent after a takeover, so its reads come first.
            if let (BmcCommand::Job(job), false) = (command, pending.is_prepared) {
                return self.prepare(Call::PrepareJob(job), pending.clone(), ctx);
            }
            let mut changes = Vec::from_iter(ctx.contact.fenced_change(ctx.node));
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
            let intent = self.intent;
            changes.push(NodeChange::AnnounceWrite { intent, write });
            return Transition::Save(changes);
        }
        ctx.contact.invalidate();
        let mut pending = pending.clone();
        // If the command fails, an update may be the reason, so a retry needs a new check.
        pending.check.valid_until = Mono(0);
        let ticket = ctx.call(Call::Send { command, session });
        self.state = WorkState::Sent { ticket, pending };
        Transition::Wait
    }

    fn prepare(
        &mut self,
        call: Call,
        pending: PendingCommand,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let ticket = ctx.call(call);
        self.state = WorkState::Preparing { ticket, pending };
        Transition::Wait
    }

    /// Handles the result of the reads before a command. After an error, a job repeats its reads.
    pub(super) fn on_prepared(
        &mut self,
        mut pending: PendingCommand,
        result: Result<CallResponse, CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        // The BMC session can expire during the reads.
        self.session_attempts = 0;
        match result {
            Ok(CallResponse::Faults(found)) if found.may_lack_detectors => {
                self.warn("Could not check for a leak: a chassis is unreadable".to_owned());
            }
            Ok(CallResponse::Faults(found)) => {
                let leak = safety::leak(&found.sensors);
                if let Some(change) =
                    leak.and_then(|leak| safety::protect_leaking(ctx.context, leak))
                {
                    // The protection then refuses the command.
                    self.send_at(ctx.now(), pending);
                    return Transition::Save(vec![change]);
                }
            }
            _ if !pending.command.is_start() => {}
            Err(CallError::QueueFull(_)) => return self.send_at(ctx.now() + RETRY_AFTER, pending),
            Err(error) if error.is_transient() => {
                return match self.retry_delay(&error, ctx) {
                    Some(pause) => self.send_at(ctx.now() + pause, pending),
                    None => self.fail(&error.to_string(), true, ctx),
                };
            }
            Err(error) => self.warn(format!("Could not check for a leak: {error}")),
            Ok(_) => {}
        }
        pending.is_prepared = true;
        self.send_now(pending, ctx)
    }

    pub(super) fn send_at(&mut self, at: Mono, pending: PendingCommand) -> Transition {
        self.state = WorkState::Sending { at, pending };
        Transition::Wait
    }

    fn send_later(&mut self, pause: Duration, ctx: &WorkContext<'_>) -> Transition {
        if let WorkState::Sending { pending, .. }
        | WorkState::OpeningSession { pending, .. }
        | WorkState::Sent { pending, .. } = &self.state
        {
            return self.send_at(ctx.now() + pause, pending.clone());
        }
        Transition::Wait
    }

    /// Reads the power state, which opens a BMC session and returns its id.
    fn open_session(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        self.session_attempts = self.session_attempts.saturating_add(1);
        if self.session_attempts > SESSIONS_MAX {
            let error = "the BMC closed each session before a command could be sent";
            return self.fail(error, false, ctx);
        }
        if let WorkState::Sending { pending, .. } = &self.state {
            let pending = pending.clone();
            let ticket = ctx.call(Call::ReadPower);
            self.state = WorkState::OpeningSession { ticket, pending };
        }
        Transition::Wait
    }

    /// Handles the result of the read with which `open_session` opens a BMC session.
    pub(super) fn on_open_session_result(
        &mut self,
        result: Result<(), CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let Err(error) = result else {
            self.send_later(Duration::ZERO, ctx);
            return self.send(ctx);
        };
        // A failed read does not count towards `SESSIONS_MAX`, which limits how often the BMC can
        // close a session.
        self.session_attempts = self.session_attempts.saturating_sub(1);
        if matches!(error, CallError::QueueFull(_)) {
            return self.send_later(RETRY_AFTER, ctx);
        }
        let needs_bmc = self.kind.as_ref().is_none_or(|kind| kind.needs_bmc());
        match (self.delay_if_transient(&error, ctx), &self.state) {
            (Some(pause), _) => self.send_later(pause, ctx),
            (None, WorkState::OpeningSession { pending, .. })
                if pending.is_optional && !needs_bmc =>
            {
                self.warn(format!(
                    "Skipped `{}`: {error}",
                    pending.command.operation()
                ));
                self.advance(ctx)
            }
            (None, _) => self.fail(&error.to_string(), true, ctx),
        }
    }

    /// Handles the response of the BMC to a command.
    pub(super) fn on_command_result(
        &mut self,
        pending: PendingCommand,
        result: Result<(), CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let Err(error) = result else {
            self.session_attempts = 0;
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
            CallError::QueueFull(_) => {
                self.session_attempts = 0;
                self.send_later(RETRY_AFTER, ctx)
            }
            // The command had no effect, so send it again in a new session.
            CallError::Bmc(BmcError::SessionOver { .. }) => {
                ctx.contact.forget();
                self.send_later(Duration::ZERO, ctx);
                self.send(ctx)
            }
            // Some BMCs lose the first command. Others show it late or never, and their machines
            // boot as wanted, so the work continues.
            CallError::Bmc(error @ BmcError::BootDeviceNotShown { .. }) => {
                self.session_attempts = 0;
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
            _ => {
                self.session_attempts = 0;
                self.on_command_failure(pending, &error, ctx)
            }
        }
    }

    fn on_command_failure(
        &mut self,
        mut pending: PendingCommand,
        error: &CallError,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        pending.tries = pending.tries.saturating_add(1);
        let Some(kind) = self.kind.clone() else {
            return self.fail(&error.to_string(), false, ctx);
        };
        let refusal = CommandFailure {
            command: &pending.command,
            error,
            tries: pending.tries,
        };
        let had_no_effect = error.had_no_effect();
        if error.is_transient() && (had_no_effect || pending.command.is_repeatable()) {
            let min_delay = kind.min_retry_delay(ctx.view(self.taken_over), refusal);
            let pause = min_delay.and_then(|delay| Some(delay.max(self.retry_delay(error, ctx)?)));
            if let Some(pause) = pause {
                if !had_no_effect {
                    // The BMC may have restarted and lost the session, and would then ignore the
                    // packets of that session. So open a new session for the retry.
                    ctx.contact.forget();
                }
                return self.send_at(ctx.now() + pause, pending);
            }
        }
        match kind.on_command_failure(ctx.view(self.taken_over), refusal) {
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
