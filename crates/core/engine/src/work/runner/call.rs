//! Makes the calls of a piece of work (an operation that holds a node's lock), polls the power
//! state, and handles the responses.

use super::send::{START, START_SHOWS_WITHIN};
use super::stall::has_passed_in_stall;
use super::{RETRY_AFTER, Transition, Work, WorkContext, WorkState};
use crate::interface::CallError;
use crate::work::{Action, ActionResponse, Next, agent};
use baton_model::env::Mono;
use baton_model::ids::Ticket;
use baton_model::machine::{
    AgentCall, BmcCommand, Call, CallResponse, ErrorClass, PowerReading, ProvisionCall,
};
use baton_model::node::power::PowerState;
use baton_model::node::verdict::must_be_off;
use std::time::Duration;

/// The delay before the first poll while waiting for a power state.
const POLL_FIRST: Duration = Duration::from_millis(20);

/// The longest time between two polls of the power state.
const POLL_MAX: Duration = Duration::from_secs(2);

/// The shortest time between two polls after a stop has had no effect. Such a wait can last for
/// days, and nobody counts its milliseconds.
const REPEATED_STOP_POLL: Duration = Duration::from_secs(1);

/// The longest time between two polls of anything other than the power state. It is long because a
/// table of BIOS settings is expensive to read.
const CALL_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The shortest time between two attempts to connect a machine to its networks. Each attempt makes
/// several requests to a service that all machines share.
const CONNECT_INTERVAL_MIN: Duration = Duration::from_secs(2);

/// The shortest time between two polls of a BMC job. Jobs take minutes, and keep their BMC busy.
const JOB_POLL_MIN: Duration = Duration::from_secs(1);

/// A wait for a power state without any reading in this last time gets this time once more. A
/// working BMC responds sooner, so the process was probably paused.
const UNOBSERVED_MAX: Duration = Duration::from_secs(10);

/// Returns the delay before the next power state poll. `waited` is the time that has passed since
/// the command, and `took` is the duration of the last poll, including its time in the queue.
///
/// The delay is at least 1/80 of `waited`. So a power change that takes three seconds is seen at
/// most 40 ms late, and waiting for one minute costs at most 370 polls.
///
/// The delay is also at least twice `took`. So a slow BMC spends at most a third of its time on
/// polls. And if ten thousand machines change their power state at once, the queue of BMC calls
/// makes `took` longer, so the machines are polled only as often as capacity allows.
fn poll_delay(waited: Duration, took: Duration) -> Duration {
    (waited / 80).max(took * 2).clamp(POLL_FIRST, POLL_MAX)
}

/// The timing of a call that may be repeated until a deadline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Poll {
    since: Mono,
    deadline: Mono,
    limit: Duration,
    next: PollNext,
}

#[derive(Clone, Copy, Debug)]
enum PollNext {
    At(Mono),
    InFlight(Ticket, Mono),
}

impl Poll {
    pub(super) fn new(now: Mono, first: Duration, limit: Duration) -> Self {
        Self {
            since: now,
            deadline: now + limit,
            limit,
            next: PollNext::At(now + first),
        }
    }

    pub(super) fn wake_at(self) -> Mono {
        match self.next {
            PollNext::At(at) => at.min(self.deadline),
            PollNext::InFlight(..) => self.deadline,
        }
    }

    /// Makes the next call due now, unless one is in flight.
    pub(super) fn hasten(&mut self, now: Mono) {
        if let PollNext::At(at) = &mut self.next {
            *at = now.min(*at);
        }
    }

    pub(super) fn is_due(self, now: Mono) -> bool {
        matches!(self.next, PollNext::At(at) if at <= now)
    }

    pub(super) fn awaits(self, ticket: Ticket) -> bool {
        matches!(self.next, PollNext::InFlight(expected, _) if expected == ticket)
    }

    pub(super) fn is_expired(self, now: Mono) -> bool {
        now >= self.deadline
    }

    /// Restarts the timeout after a sign of progress. It only limits the time without one.
    pub(super) fn extend(&mut self, now: Mono) {
        self.deadline = now + self.limit;
    }

    /// Extends the original deadline if the last read has long been due or in flight, and any
    /// deadline that has passed during a pause.
    fn extend_if_unobserved(&mut self, now: Mono) -> bool {
        let (PollNext::At(due) | PollNext::InFlight(_, due)) = self.next;
        let is_original = self.deadline == self.since + self.limit;
        let is_unobserved = is_original && now.since(due) >= UNOBSERVED_MAX
            || has_passed_in_stall(self.deadline, now);
        if is_unobserved {
            self.deadline = now + UNOBSERVED_MAX;
        }
        is_unobserved
    }

    /// Returns how far errors, which are retried for `retries`, can extend the deadline. That is
    /// never in the past, which would look like a pause.
    fn last_deadline(self, retries: Duration, now: Mono) -> Mono {
        (self.since + self.limit + retries).max(now)
    }

    pub(super) fn time_left(self, now: Mono) -> Duration {
        self.deadline.since(now)
    }

    pub(super) const fn limit(self) -> Duration {
        self.limit
    }

    /// Restarts the poll after `pause`, with its full time limit.
    fn restarted(self, now: Mono, pause: Duration) -> Self {
        Self {
            deadline: now + pause + self.limit,
            ..Self::new(now, pause, self.limit)
        }
    }

    pub(super) const fn is_in_flight(self) -> bool {
        matches!(self.next, PollNext::InFlight(..))
    }

    /// Returns how long the last call has taken.
    fn took(self, now: Mono) -> Duration {
        match self.next {
            PollNext::InFlight(_, at) => now.since(at),
            PollNext::At(_) => Duration::ZERO,
        }
    }
}

impl Work {
    fn keeps_lock(&self, ctx: &WorkContext<'_>) -> bool {
        let kind = self.kind.as_ref();
        kind.is_some_and(|kind| kind.keeps_lock(ctx.view(self.taken_over)))
    }

    /// Whether the work waits for the machine to be connected to its networks and volumes.
    pub(crate) const fn is_connecting(&self) -> bool {
        matches!(
            self.state,
            WorkState::Calling {
                call: Call::Provision(ProvisionCall::Connect(_)),
                ..
            }
        )
    }

    /// Whether the current call only tries a password.
    pub(crate) const fn tries_password(&self) -> bool {
        matches!(
            self.state,
            WorkState::Calling {
                call: Call::LogIn,
                ..
            }
        )
    }

    /// Makes the first attempt of the current call. A power state read reuses a fresh reading, or a
    /// read in flight, if there is one.
    pub(super) fn start_call(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        let now = ctx.now();
        if let WorkState::Calling {
            call: Call::ReadPower,
            poll,
            ..
        } = &mut self.state
        {
            if let Some(read) = ctx.contact.fresh_read(now) {
                return self.evaluate_response(CallResponse::Power(read), ctx);
            }
            if let Some(ticket) = ctx.contact.take_detached_read() {
                poll.next = PollNext::InFlight(ticket, now);
                return Transition::Wait;
            }
        }
        self.make_call(ctx)
    }

    pub(super) fn make_call(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        let now = ctx.now();
        let (call, poll) = match &mut self.state {
            WorkState::Calling { call, poll, .. } => (call.clone(), poll),
            WorkState::AwaitingPower { poll, .. } => (Call::ReadPower, poll),
            _ => return Transition::Wait,
        };
        self.stall.note_call(&call);
        poll.next = PollNext::InFlight(ctx.call(call), now);
        Transition::Wait
    }

    /// Handles the response to a call or a command of this work.
    pub(super) fn on_response(
        &mut self,
        result: Result<CallResponse, CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let now = ctx.now();
        if let Ok(CallResponse::Power(read)) = &result
            && let Some(error) = &read.uuid_error
        {
            self.warn(format!(
                "Could not check the identity of the machine: {error}"
            ));
        }
        match &mut self.state {
            WorkState::Revocation(revocation) => {
                let revocation = *revocation;
                self.on_revocation_result(revocation, result, ctx)
            }
            WorkState::Checking {
                check,
                on_failure,
                time_left,
                pending,
                ..
            } => {
                self.deadline = time_left.map_or(self.deadline, |left| now + left);
                let (check, on_failure, pending) = (*check, *on_failure, pending.clone());
                self.on_check_result(check, on_failure, pending, result, ctx)
            }
            WorkState::Sent { pending, .. } => {
                let pending = pending.clone();
                if matches!(pending.command, BmcCommand::Job(_)) {
                    self.last_response = result.as_ref().ok().cloned();
                }
                self.on_command_result(pending, result.map(drop), ctx)
            }
            WorkState::AwaitingPower { .. } => self.on_poll_result(result, ctx),
            WorkState::FinalPowerRead { changes, .. } => {
                let changes = std::mem::take(changes);
                self.close_after_final_read(result.ok(), changes, ctx)
            }
            WorkState::Calling {
                call,
                retries_errors,
                poll,
                ..
            } => match result {
                Ok(response) => self.evaluate_response(response, ctx),
                // Nothing is written yet, so the work goes on as if it had found no agent.
                Err(CallError::Provision(error))
                    if error.is_agent_gone && !self.has_heard_agent && is_first_request(call) =>
                {
                    self.warn(format!(
                        "The machine boots again, because its deploy agent is gone: {error}"
                    ));
                    self.apply_next(Next::Save(agent::revoke(ctx.view(self.taken_over))), ctx)
                }
                Err(CallError::Postponed(_)) => {
                    poll.next = PollNext::At(now + RETRY_AFTER);
                    Transition::Wait
                }
                Err(error)
                    if *retries_errors && (!needs_operator(&error) || self.keeps_lock(ctx)) =>
                {
                    self.schedule_next_call(error.to_string().into(), ctx)
                }
                Err(error) => match (self.delay_if_transient(&error, ctx), &mut self.state) {
                    (Some(pause), WorkState::Calling { poll, reason, .. }) => {
                        // If the call waits for something, errors must not extend that wait.
                        if reason.is_empty() {
                            *poll = poll.restarted(now, pause);
                        }
                        poll.next = PollNext::At(now + pause);
                        Transition::Wait
                    }
                    _ => self.fail(&error.to_string(), true, ctx),
                },
            },
            _ => Transition::Wait,
        }
    }

    /// Begins to poll for a power state.
    pub(super) fn await_power(&mut self, state: PowerState, limit: Duration, now: Mono) {
        self.state = WorkState::AwaitingPower {
            state,
            poll: Poll::new(now, POLL_FIRST, limit),
            last: None,
        };
    }

    /// Handles the result of a power state poll.
    fn on_poll_result(
        &mut self,
        result: Result<CallResponse, CallError>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let now = ctx.now();
        let WorkState::AwaitingPower { state, poll, .. } = &self.state else {
            return Transition::Wait;
        };
        let (state, mut poll) = (*state, *poll);
        let mut pause = poll_delay(now.since(poll.since), poll.took(now));
        if self.has_repeated_stop || ctx.node.has_power_error() && must_be_off(ctx.node).stands() {
            pause = pause.max(REPEATED_STOP_POLL);
        }
        let reading = match &result {
            Ok(CallResponse::Power(read)) => Some(read.power),
            _ => None,
        };
        let starts_slowly = matches!(&result, Ok(CallResponse::Power(read)) if read.starts_slowly);
        if state == PowerState::On && starts_slowly {
            self.extend_start(&mut poll, ctx);
        }
        // A machine that was not off all the time may have started and stopped by itself.
        let is_off = matches!(reading, Some(PowerReading::Off | PowerReading::PoweringOff));
        self.is_rebooting &= state == PowerState::Off || is_off || reading.is_none();
        self.repeat_start_at
            .take_if(|_| !is_off && !matches!(result, Err(CallError::Postponed(_))));
        if self
            .repeat_start_at
            .take_if(|at| *at <= now && reading == Some(PowerReading::Off))
            .is_some()
        {
            // A leak can have cut the power again, so the repeated start of a reboot is checked.
            self.is_rebooting = false;
            let limit = poll.time_left(now).max(START_SHOWS_WITHIN);
            return self.repeat(START, state, limit, ctx);
        }
        match result {
            Ok(_) if reading.is_some_and(|reading| state.is_reached(reading)) => {
                ctx.contact.started_at = (state == PowerState::On).then_some(now);
                return self.advance(ctx);
            }
            // A BMC can fail briefly while its machine changes state, so only an error that needs
            // an operator ends the wait.
            Err(error) if needs_operator(&error) => {
                return self.fail(&error.to_string(), false, ctx);
            }
            Err(error) if error.is_transient() => {
                // Extend the deadline: the machine may have reached the power state while its BMC
                // is not responding.
                self.retry_delay(&error, ctx);
                if let Some(retry) = &self.retry {
                    let last = poll.last_deadline(retry.duration(), now);
                    poll.deadline = poll.deadline.max(retry.deadline).min(last);
                }
            }
            Ok(_) => {
                if let Some(retry) = self.retry.take() {
                    // The BMC responds again after errors. The machine could not be observed
                    // meanwhile, so restart the timeout of the power change, up to an overall
                    // limit.
                    let last = poll.last_deadline(retry.duration(), now);
                    poll.deadline = last.min(now + poll.limit);
                }
            }
            Err(_) => {}
        }
        poll.next = PollNext::At(now + pause);
        self.state = WorkState::AwaitingPower {
            state,
            poll,
            last: reading,
        };
        Transition::Wait
    }

    /// Gives a start 2.5 times the usual timeout: the 150 s that Ironic allows an iLO 7, which
    /// first checks the firmware (its bug 2191068).
    fn extend_start(&mut self, poll: &mut Poll, ctx: &WorkContext<'_>) {
        let is_allowed = self
            .kind
            .as_ref()
            .is_some_and(|kind| kind.allows_slow_start());
        if is_allowed && !self.has_extended_start {
            let more = ctx.context.settings.change_timeout * 3 / 2;
            poll.limit += more;
            poll.deadline = poll.deadline + more;
            self.deadline = self.deadline + more;
            self.has_extended_start = true;
        }
    }

    /// Sends a power command again, and goes on waiting for `state`.
    pub(super) fn repeat(
        &mut self,
        command: BmcCommand,
        state: PowerState,
        limit: Duration,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        self.actions.push_front(Action::AwaitPower { state, limit });
        self.actions.push_front(Action::TrySend(command));
        self.advance(ctx)
    }

    /// Ends the wait for a power state at its deadline. `last` is the last reading.
    pub(super) fn on_power_timeout(
        &mut self,
        state: PowerState,
        last: Option<PowerReading>,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        if let WorkState::AwaitingPower { poll, .. } = &mut self.state {
            if poll.extend_if_unobserved(ctx.now()) {
                return Transition::Wait;
            }
            let limit = poll.limit;
            if self.awaits_shutdown {
                return self.on_shutdown_timeout(limit, ctx);
            }
        }
        let mut error = format!("Failed to set node power state to {state}.");
        match (state, last, &self.retry) {
            // Some BMCs report `PoweringOn` for minutes, until the machine has booted. Ironic
            // counts it as on from the start.
            (PowerState::On, Some(PowerReading::PoweringOn), _) => return self.advance(ctx),
            (PowerState::On, Some(PowerReading::Paused), _) => {
                error.push_str(" The BMC reports that the machine is paused: reboot it.");
            }
            (_, _, Some(retry)) => error = format!("{error} {}", retry.error),
            (_, _, None) => {}
        }
        self.fail(&error, false, ctx)
    }

    fn evaluate_response(
        &mut self,
        response: CallResponse,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        if let (CallResponse::Running(status), WorkState::Calling { poll, .. }) =
            (&response, &mut self.state)
        {
            poll.extend(ctx.now());
            return self.schedule_next_call(status.clone(), ctx);
        }
        let (WorkState::Calling { poll, call, .. }, Some(kind)) = (&self.state, self.kind.clone())
        else {
            return Transition::Wait;
        };
        if let Call::Provision(ProvisionCall::Agent(AgentCall::RunStep { .. })) = call {
            // The agent may switch the machine off next, before its next heartbeat.
            ctx.contact.record_running(ctx.context, true);
        }
        let is_preparing = matches!(
            self.state,
            WorkState::Calling {
                call: Call::Provision(ProvisionCall::PrepareRamdisk),
                ..
            }
        );
        if is_preparing || self.is_connecting() {
            // The response has no data for the `WorkKind` to evaluate.
            self.retry = None;
            return self.advance(ctx);
        }
        if let CallResponse::Power(read) = &response
            && let Some(Action::IfPower { on, off }) = self
                .actions
                .pop_front_if(|action| matches!(action, Action::IfPower { .. }))
        {
            let is_off = matches!(read.power, PowerReading::Off | PowerReading::PoweringOff);
            let chosen = if is_off { off } else { on };
            self.actions = chosen.into_iter().chain(self.actions.drain(..)).collect();
            return self.advance(ctx);
        }
        if let (CallResponse::Power(read), Some(&Action::ShutDown(limit))) =
            (&response, self.actions.front())
        {
            self.actions.pop_front();
            return self.begin_shutdown(read.power, limit, ctx);
        }
        let outcome = ActionResponse {
            response: &response,
            waited: ctx.now().since(poll.since),
            is_last: self.actions.is_empty(),
        };
        self.retry = None;
        let verdict = kind.on_response(ctx.view(self.taken_over), outcome);
        self.last_response = Some(response);
        match verdict {
            Ok(next) => self.apply_next(next, ctx),
            Err(reason) => self.schedule_next_call(reason, ctx),
        }
    }

    /// Schedules another attempt of the current call. `pending_reason` describes what has not
    /// happened yet.
    fn schedule_next_call(
        &mut self,
        pending_reason: Box<str>,
        ctx: &WorkContext<'_>,
    ) -> Transition {
        let now = ctx.now();
        let least = if self.is_connecting() {
            CONNECT_INTERVAL_MIN
        } else if matches!(
            self.state,
            WorkState::Calling {
                call: Call::ReadTask(_) | Call::ReadTasks | Call::ReadStorage,
                ..
            }
        ) || self.keeps_lock(ctx)
        {
            JOB_POLL_MIN
        } else {
            POLL_FIRST
        };
        if let WorkState::Calling {
            call, poll, reason, ..
        } = &mut self.state
        {
            *reason = pending_reason;
            // Poll often during a firmware upload: a BMC does not wait long for the last bytes of
            // an upload.
            let most = if call.is_about_upload() {
                JOB_POLL_MIN
            } else {
                CALL_INTERVAL_MAX
            };
            let pause = (now.since(poll.since) / 10).clamp(least, most);
            poll.next = PollNext::At(now + pause);
        }
        Transition::Wait
    }
}

/// Whether the call is the first that a work makes to an agent. It changes nothing.
const fn is_first_request(call: &Call) -> bool {
    matches!(
        call,
        Call::Provision(ProvisionCall::Agent(
            AgentCall::ListSteps(_) | AgentCall::ReadInventory
        ))
    )
}

const fn needs_operator(error: &CallError) -> bool {
    match error {
        CallError::Provision(error) => error.is_final,
        _ => {
            matches!(error.bmc(), Some(error) if matches!(error.class(), ErrorClass::NeedsOperator))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_pause_of_the_process_extends_a_wait_and_a_hanging_read_only_once() {
        let at = |seconds: u64| Mono(seconds * 1000);
        let mut poll = Poll::new(at(0), POLL_FIRST, Duration::from_secs(12));
        assert!(poll.extend_if_unobserved(at(12)));
        assert!(!poll.extend_if_unobserved(at(22)));
        assert!(poll.extend_if_unobserved(at(29)));
        assert!(!poll.is_expired(at(38)));
        // An error after that pause is no further pause.
        poll.next = PollNext::At(at(32));
        poll.deadline = poll.last_deadline(Duration::from_secs(12), at(31));
        assert!(!poll.extend_if_unobserved(at(31)));
    }

    #[test]
    fn a_fast_bmc_is_polled_often_and_a_slow_one_rarely() {
        let ms = Duration::from_millis;
        assert_eq!(poll_delay(ms(20), ms(3)), ms(20));
        assert_eq!(poll_delay(ms(3200), ms(3)), ms(40));
        assert_eq!(poll_delay(ms(3000), ms(400)), ms(800));
        assert_eq!(poll_delay(ms(60_000), ms(3)), ms(750));
        assert_eq!(poll_delay(ms(600_000), ms(9000)), ms(2000));
    }
}
