//! Makes the calls of a piece of work, polls the power state, and handles the responses.

use super::{Doing, Hands, RETRY_AFTER, Turn, Work};
use crate::env::Mono;
use crate::ids::Ticket;
use crate::machine::{AgentCall, Answer, BmcCommand, Call, ErrorClass, PowerRead, PowerReading};
use crate::node::interface::ReadError;
use crate::node::power::PowerState;
use crate::node::work::{Step, StepAnswer};
use std::time::Duration;

/// The delay before the first poll while waiting for a power state.
pub(super) const POLL_FIRST: Duration = Duration::from_millis(20);

/// The longest time between two polls of the power state.
const POLL_MAX: Duration = Duration::from_secs(2);

/// The longest time between two polls of anything else: a table of BIOS settings is expensive to
/// read.
const ASK_MAX: Duration = Duration::from_secs(10);

/// The shortest time between two attempts to connect a machine to its networks. Each attempt makes
/// several requests to a service that all machines share.
const CONNECT_AGAIN: Duration = Duration::from_secs(2);

/// The shortest time between two polls of a BMC job. Jobs take minutes, and keep their BMC busy.
const JOB_AGAIN: Duration = Duration::from_secs(1);

/// Returns the delay before the next power state poll. `waited` is the time since the command, and
/// `took` is the duration of the last poll, including its time in the queue.
///
/// The delay is at least 1/80 of `waited`: if the machine takes three seconds, the change is seen
/// at most 40 ms late, and one minute costs at most 370 polls. It is also at least twice `took`: a
/// slow BMC spends at most a third of its time on polls, and ten thousand machines that are
/// switched at once are polled as often as capacity allows.
fn poll_again(waited: Duration, took: Duration) -> Duration {
    (waited / 80).max(took * 2).clamp(POLL_FIRST, POLL_MAX)
}

/// The timing of a call that may be repeated until a deadline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Poll {
    since: Mono,
    until: Mono,
    limit: Duration,
    next: PollNext,
}

#[derive(Clone, Copy, Debug)]
enum PollNext {
    At(Mono),
    Asked(Ticket, Mono),
}

impl Poll {
    pub(super) fn new(now: Mono, first: Duration, limit: Duration) -> Self {
        Self {
            since: now,
            until: now + limit,
            limit,
            next: PollNext::At(now + first),
        }
    }

    pub(super) fn wake_at(self) -> Mono {
        match self.next {
            PollNext::At(at) => at.min(self.until),
            PollNext::Asked(..) => self.until,
        }
    }

    pub(super) fn is_due(self, now: Mono) -> bool {
        matches!(self.next, PollNext::At(at) if at <= now)
    }

    pub(super) fn is_asked(self, ticket: Ticket) -> bool {
        matches!(self.next, PollNext::Asked(asked, _) if asked == ticket)
    }

    pub(super) fn is_over(self, now: Mono) -> bool {
        now >= self.until
    }

    pub(super) const fn limit(self) -> Duration {
        self.limit
    }

    /// Restarts the poll after `pause`, with its full time limit.
    fn anew(self, now: Mono, pause: Duration) -> Self {
        Self {
            until: now + pause + self.limit,
            ..Self::new(now, pause, self.limit)
        }
    }

    pub(super) const fn is_under_way(self) -> bool {
        matches!(self.next, PollNext::Asked(..))
    }

    /// Returns how long the last call has taken.
    fn took(self, now: Mono) -> Duration {
        match self.next {
            PollNext::Asked(_, at) => now.since(at),
            PollNext::At(_) => Duration::ZERO,
        }
    }
}

impl Work {
    /// Whether the work waits for the machine to be connected to its networks and volumes.
    pub(in crate::node) const fn connects(&self) -> bool {
        matches!(
            self.doing,
            Doing::Asking {
                call: Call::Agent(AgentCall::Connect(_)),
                ..
            }
        )
    }

    /// Makes the first attempt of the current call. A power state read reuses a fresh reading, or a
    /// read in flight, if there is one.
    pub(super) fn ask_first(&mut self, hands: &mut Hands<'_>) -> Turn {
        let now = hands.now();
        if let Doing::Asking {
            call: Call::ReadPower,
            poll,
            ..
        } = &mut self.doing
        {
            if let Some(power) = hands.contact.reading(now) {
                let session = hands.contact.session(now);
                return self.heard(Answer::Power(PowerRead::new(power, session)), hands);
            }
            if let Some(ticket) = hands.contact.take() {
                poll.next = PollNext::Asked(ticket, now);
                return Turn::Wait;
            }
        }
        self.ask(hands)
    }

    pub(super) fn ask(&mut self, hands: &mut Hands<'_>) -> Turn {
        let now = hands.now();
        let (call, poll) = match &mut self.doing {
            Doing::Asking { call, poll, .. } => (call.clone(), poll),
            Doing::Awaiting { poll, .. } => (Call::ReadPower, poll),
            _ => return Turn::Wait,
        };
        poll.next = PollNext::Asked(hands.call(call), now);
        Turn::Wait
    }

    /// Handles the response to a call or a command of this work.
    pub(super) fn answered(
        &mut self,
        result: Result<Answer, ReadError>,
        hands: &mut Hands<'_>,
    ) -> Turn {
        let now = hands.now();
        match &mut self.doing {
            Doing::Fencing(fencing) => {
                let until = fencing.until();
                self.session_ended(until, result.map(drop), hands)
            }
            Doing::Warming { .. } => self.warmed(result.map(drop), hands),
            Doing::Sent { errand, .. } => {
                let errand = errand.clone();
                if matches!(errand.command, BmcCommand::Job(_)) {
                    self.told = result.as_ref().ok().cloned();
                }
                self.sent(errand, result.map(drop), hands)
            }
            Doing::Awaiting { .. } => self.polled(result, hands),
            Doing::Parting { changes, .. } => {
                let changes = std::mem::take(changes);
                self.part(result.ok(), changes, hands)
            }
            Doing::Asking { patient, poll, .. } => match result {
                Ok(answer) => self.heard(answer, hands),
                Err(ReadError::NoRoom(_)) => {
                    poll.next = PollNext::At(now + RETRY_AFTER);
                    Turn::Wait
                }
                Err(error)
                    if *patient
                        && (!needs_operator(&error)
                            || self.kind.as_ref().is_some_and(|kind| {
                                kind.keeps_lock(hands.view(self.taken_over))
                            })) =>
                {
                    self.ask_again(error.to_string().into(), hands)
                }
                Err(error) => {
                    let pause = error.may_pass().then(|| self.bear(&error, hands)).flatten();
                    match (pause, &mut self.doing) {
                        (Some(pause), Doing::Asking { poll, .. }) => {
                            *poll = poll.anew(now, pause);
                            Turn::Wait
                        }
                        _ => self.fail(&error.to_string(), true, hands),
                    }
                }
            },
            _ => Turn::Wait,
        }
    }

    /// Handles the result of a power state poll.
    fn polled(&mut self, result: Result<Answer, ReadError>, hands: &mut Hands<'_>) -> Turn {
        let now = hands.now();
        let Doing::Awaiting { state, poll } = &self.doing else {
            return Turn::Wait;
        };
        let (state, mut poll) = (*state, *poll);
        let pause = poll_again(now.since(poll.since), poll.took(now));
        match result {
            Ok(Answer::Power(read)) if PowerState::from_reading(read.power) == Some(state) => {
                return self.advance(hands);
            }
            // A BMC may fail briefly while its machine changes state, so only an error that needs
            // an operator ends the wait.
            Err(error) if needs_operator(&error) => {
                return self.fail(&error.to_string(), false, hands);
            }
            Err(error) if error.may_pass() => {
                // Extend the deadline: the machine may have switched while its BMC does not
                // respond.
                self.bear(&error, hands);
                if let Some(trouble) = &self.trouble {
                    let last = poll.since + poll.limit + trouble.patience();
                    poll.until = poll.until.max(trouble.until).min(last);
                }
            }
            Ok(_) => {
                if let Some(trouble) = self.trouble.take() {
                    // The machine could not be observed meanwhile, so restart its timeout, up to an
                    // overall limit.
                    let last = poll.since + poll.limit + trouble.patience();
                    poll.until = last.min(now + poll.limit);
                }
            }
            Err(_) => {}
        }
        poll.next = PollNext::At(now + pause);
        self.doing = Doing::Awaiting { state, poll };
        Turn::Wait
    }

    fn heard(&mut self, answer: Answer, hands: &mut Hands<'_>) -> Turn {
        if let (Answer::Running(what), Doing::Asking { poll, .. }) = (&answer, &mut self.doing) {
            // The operation is still running. The timeout only limits the time without a response.
            poll.until = hands.now() + poll.limit;
            return self.ask_again(what.clone(), hands);
        }
        let (Doing::Asking { poll, .. }, Some(kind)) = (&self.doing, self.kind.clone()) else {
            return Turn::Wait;
        };
        if self.connects() {
            // The response has no data for the `WorkKind` to evaluate.
            self.trouble = None;
            return self.advance(hands);
        }
        if let Answer::Power(read) = &answer
            && let Some(Step::IfPower { on, off }) = self
                .steps
                .pop_front_if(|step| matches!(step, Step::IfPower { .. }))
        {
            let is_off = matches!(read.power, PowerReading::Off | PowerReading::PoweringOff);
            let chosen = if is_off { off } else { on };
            self.steps = chosen.into_iter().chain(self.steps.drain(..)).collect();
            return self.advance(hands);
        }
        let heard = StepAnswer {
            answer: &answer,
            waited: hands.now().since(poll.since),
            is_last: self.steps.is_empty(),
        };
        self.trouble = None;
        let verdict = kind.heard(hands.view(self.taken_over), heard);
        self.told = Some(answer);
        match verdict {
            Ok(next) => self.follow(next, hands),
            Err(why) => self.ask_again(why, hands),
        }
    }

    /// Schedules another attempt of the current call. `pending_reason` describes what has not
    /// happened yet.
    fn ask_again(&mut self, wrong: Box<str>, hands: &Hands<'_>) -> Turn {
        let now = hands.now();
        let least = if self.connects() {
            CONNECT_AGAIN
        } else if matches!(
            self.doing,
            Doing::Asking {
                call: Call::ReadTask(_) | Call::ReadStorage,
                ..
            }
        ) || self
            .kind
            .as_ref()
            .is_some_and(|kind| kind.keeps_lock(hands.view(self.taken_over)))
        {
            JOB_AGAIN
        } else {
            POLL_FIRST
        };
        if let Doing::Asking {
            call, poll, why, ..
        } = &mut self.doing
        {
            *why = wrong;
            // A BMC does not wait long for the last bytes of an upload.
            let most = if call.is_about_upload() {
                JOB_AGAIN
            } else {
                ASK_MAX
            };
            let pause = (now.since(poll.since) / 10).clamp(least, most);
            poll.next = PollNext::At(now + pause);
        }
        Turn::Wait
    }
}

const fn needs_operator(error: &ReadError) -> bool {
    match error {
        ReadError::Agent(error) => error.is_final,
        _ => {
            matches!(error.bmc(), Some(error) if matches!(error.class(), ErrorClass::NeedsOperator))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_are_close_for_a_quick_bmc_and_leave_a_slow_one_in_peace() {
        let ms = Duration::from_millis;
        assert_eq!(poll_again(ms(20), ms(3)), ms(20));
        assert_eq!(poll_again(ms(3200), ms(3)), ms(40));
        assert_eq!(poll_again(ms(3000), ms(400)), ms(800));
        assert_eq!(poll_again(ms(60_000), ms(3)), ms(750));
        assert_eq!(poll_again(ms(600_000), ms(9000)), ms(2000));
    }
}
