//! What all work has in common, from the fence to the entry that releases the lock.
//!
//! [`Work::go`] takes an event and says how the node core goes on ([`Turn`]). Nothing is sent before the log names it.

mod ask;
mod end;
mod fence;
mod retry;
mod send;

use super::{Contact, Next, NodeView, Step, WorkKind, by, lost, of_intent};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::ids::{IntentId, RequestId, Ticket};
use crate::machine::{Answer, Call};
use crate::node::early_end::Cause;
use crate::node::intent::IntentKind;
use crate::node::interface::{Asker, Context, Effect, Note, ReadError};
use crate::node::power::PowerState;
use crate::node::provision::{Takeover, Verb};
use crate::node::record::{Fault, NodeRecord};
use crate::node::steps::{Flow, Resume, after_takeover};
use crate::node::timeline::NodeTimeline;
use crate::pool::Priority;
use crate::port::node::{NodeAnswer, NodeError};
use ask::{POLL_FIRST, Poll};
use fence::Fencing;
use retry::Trouble;
use send::Errand;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// After something had no room or no log, how long to rest before the next try.
pub(in crate::node) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Whether steps wait because somebody works on the machine. The maintenance of a power fault is baton's own; the work itself shows
/// whether the BMC responds again.
fn must_pause(node: &NodeRecord, kind: &IntentKind) -> bool {
    let state = node.provision_state;
    node.maintenance
        && node.fault != Some(Fault::Power)
        && matches!(kind, IntentKind::Provision { .. })
        && Flow::of(state).is_some()
        && (state.is_working() || state.is_waiting())
}

/// How often a paused piece of work looks whether the maintenance is over.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Whether another conductor could carry on with the node's open work and lose nothing. While a conductor drains, such
/// work is handed over; what could only be failed or left in doubt is finished first.
#[must_use]
pub fn can_be_handed_over(node: &NodeRecord) -> bool {
    let Some(intent) = &node.intent else {
        return true;
    };
    let write = intent.write.as_ref();
    let is_certain = write.is_none_or(|write| write.command.is_repeatable() || write.accepted);
    let state = node.provision_state;
    let is_resumed = !matches!(intent.kind, IntentKind::Provision { .. })
        || state.at_takeover() != Takeover::Fail
        || Flow::of(state).is_some_and(|flow| after_takeover(node, flow) == Resume::GoOn);
    is_certain && is_resumed
}

/// What happens to a piece of work.
#[derive(Debug)]
pub(in crate::node) enum WorkEvent {
    /// Its intent is in the log, or was claimed.
    Begin,
    /// Time has passed.
    Wake,
    /// The machine answered what this work had asked or told it.
    Answer(Result<Answer, ReadError>),
    /// The machines that share its power are where they were to be, or one is not.
    Relatives(Result<(), Box<str>>),
    /// What it had noted is in the log.
    Noted,
    /// The deploy agent called, and this is new.
    Called(Vec<NodeChange>),
    /// The deploy agent or the network service called. They do so when they have finished something.
    Nudged,
}

/// How the node core goes on.
#[derive(Debug)]
pub(in crate::node) enum Turn {
    /// The work waits for an answer, or for time to pass.
    Wait,
    /// The work goes on once this is in the log.
    Note(Vec<NodeChange>),
    /// The work is over with the entry of these changes.
    Close(Vec<NodeChange>),
}

/// Where the work stands.
#[derive(Clone, Debug)]
enum Doing {
    /// Ending the session that a former holder's command may still use.
    Fencing(Fencing),
    /// Asking until the answer is the right one.
    Asking {
        call: Call,
        patient: bool,
        poll: Poll,
        why: Box<str>,
    },
    /// Polling for a power state.
    Awaiting { state: PowerState, poll: Poll },
    /// The next command leaves at this time, once it is announced in a session that is open.
    Sending { at: Mono, errand: Errand },
    /// Reading in order to have a session for a command.
    Warming { ticket: Ticket, errand: Errand },
    /// A command is on its way.
    Sent { ticket: Ticket, errand: Errand },
    /// The BMC took a command that must not be repeated, and that is being noted.
    Accepted,
    /// Waiting for the machines that share its power.
    Relatives(Ticket),
    /// Waiting for the call of the deploy agent, since and until then. `usual`: the longest that such machines took lately.
    Expecting {
        since: Mono,
        until: Mono,
        usual: Option<Duration>,
    },
    /// Letting time pass.
    Settling(Mono),
    /// Waiting for the end of the maintenance; looked at again at this time.
    Paused(Mono),
    /// These changes are on their way to the log, and decide what comes next; once more at this time.
    Noting { at: Mono, changes: Vec<NodeChange> },
    /// Reading how the machine was left, before these changes end the work; not for longer than until then.
    Parting {
        ticket: Ticket,
        until: Mono,
        changes: Vec<NodeChange>,
    },
    /// The end is on its way to the log; once more at this time.
    Closing { at: Mono, changes: Vec<NodeChange> },
}

/// A piece of work.
#[derive(Clone, Debug)]
pub(in crate::node) struct Work {
    pub(in crate::node) intent: IntentId,
    kind: Option<Arc<dyn WorkKind>>,
    taken_over: bool,
    steps: VecDeque<Step>,
    doing: Doing,
    deadline: Mono,
    /// How often in a row it had to look for a session.
    sessions: u8,
    /// What keeps the present step from going on.
    trouble: Option<Trouble>,
    /// The last answer to a question.
    told: Option<Answer>,
    /// The status of the answer if it fails.
    status: u16,
    /// Who waits for the end, and what is said then.
    pub(in crate::node) asker: Option<Asker>,
    pub(in crate::node) outcome: Result<NodeAnswer, NodeError>,
}

/// What the engine works with.
pub(in crate::node) struct Hands<'a> {
    pub(in crate::node) node: &'a NodeRecord,
    pub(in crate::node) context: Context<'a>,
    pub(in crate::node) contact: &'a mut Contact,
    pub(in crate::node) out: &'a mut Vec<Effect>,
    pub(in crate::node) timeline: &'a NodeTimeline,
}

impl Hands<'_> {
    /// What the kind of work decides on.
    fn view(&self, taken_over: bool) -> NodeView<'_> {
        NodeView {
            node: self.node,
            context: self.context,
            seen: self.contact.reading(self.context.now),
            called: self.contact.called,
            taken_over,
        }
    }

    const fn now(&self) -> Mono {
        self.context.now
    }

    fn note(&mut self, note: Note) {
        self.out.push(Effect::Note(note));
    }

    fn call(&mut self, call: Call) -> Ticket {
        self.contact.call(call, Priority::User, self.out)
    }

    /// Whether anything may be done to the machine now.
    fn has_lease(&mut self) -> bool {
        let has = self.context.now < self.context.lease_until;
        if !has {
            self.note(Note::LeaseLost);
        }
        has
    }
}

impl Work {
    /// Work for the record's open intent, which this conductor holds. `asker` waits for its end.
    pub(in crate::node) fn new(intent: IntentId, taken_over: bool, asker: Option<Asker>) -> Self {
        Self {
            intent,
            kind: None,
            taken_over,
            steps: VecDeque::new(),
            doing: Doing::Settling(Mono(0)),
            deadline: Mono(u64::MAX),
            sessions: 0,
            trouble: None,
            told: None,
            status: 500,
            asker,
            outcome: Ok(NodeAnswer::Done),
        }
    }

    /// Goes on with what has happened.
    pub(in crate::node) fn go(&mut self, event: WorkEvent, hands: &mut Hands<'_>) -> Turn {
        match event {
            WorkEvent::Begin if hands.contact.must_fence(hands.node) => self.fence_first(hands),
            WorkEvent::Begin => self.start(hands),
            WorkEvent::Wake => self.wake(hands),
            WorkEvent::Answer(result) => self.answered(result, hands),
            WorkEvent::Relatives(Ok(())) => self.advance(hands),
            WorkEvent::Relatives(Err(why)) => self.fail(&why, false, hands),
            WorkEvent::Noted => self.noted(hands),
            WorkEvent::Called(mut changes) => {
                if let Doing::Expecting { since, .. } = self.doing {
                    let took = hands.now().since(since);
                    hands.note(Note::Booted { took });
                }
                if hands.node.provision_state.is_waiting() {
                    changes.push(by(Verb::Resume));
                }
                self.follow(Next::Note(changes), hands)
            }
            WorkEvent::Nudged => match &self.doing {
                Doing::Asking { poll, .. } if !poll.is_under_way() => self.ask(hands),
                _ => Turn::Wait,
            },
        }
    }

    /// Whether its outcome is decided, and only has to be stored.
    pub(in crate::node) const fn is_ending(&self) -> bool {
        matches!(self.doing, Doing::Parting { .. } | Doing::Closing { .. })
    }

    /// Whether another conductor can take it over at this moment: it only waits for the BMC, no command
    /// is on its way, and nobody waits for its outcome.
    pub(in crate::node) const fn can_be_interrupted(&self) -> bool {
        let waits_for_bmc = match &self.doing {
            Doing::Asking { call, .. } => !matches!(call, Call::Agent(_)),
            Doing::Fencing(_) | Doing::Awaiting { .. } => true,
            Doing::Sending { .. } | Doing::Warming { .. } => true,
            _ => false,
        };
        waits_for_bmc && self.asker.is_none()
    }

    /// Whether the first heartbeat of a deploy agent may redirect it now. While it restarts the
    /// machine, that heartbeat comes from an agent that is about to be stopped.
    pub(in crate::node) fn accepts_agent(&self, node: &NodeRecord) -> bool {
        match self.doing {
            Doing::Fencing(_) | Doing::Parting { .. } | Doing::Closing { .. } => false,
            Doing::Awaiting { .. } => self.steps.is_empty(),
            _ => node.provision_state.is_waiting(),
        }
    }

    /// The question or command whose answer has this ticket is this work's.
    pub(in crate::node) fn awaits(&self, ticket: Ticket) -> bool {
        match &self.doing {
            Doing::Fencing(Fencing::Asked { ticket: asked, .. })
            | Doing::Warming { ticket: asked, .. }
            | Doing::Sent { ticket: asked, .. }
            | Doing::Parting { ticket: asked, .. }
            | Doing::Relatives(asked) => *asked == ticket,
            Doing::Asking { poll, .. } | Doing::Awaiting { poll, .. } => poll.is_asked(ticket),
            Doing::Fencing(_)
            | Doing::Sending { .. }
            | Doing::Accepted
            | Doing::Expecting { .. }
            | Doing::Settling(_)
            | Doing::Paused(_)
            | Doing::Noting { .. }
            | Doing::Closing { .. } => false,
        }
    }

    /// What it had to note could not be stored; it is tried again at this time.
    pub(in crate::node) fn try_again_at(&mut self, later: Mono) {
        match &mut self.doing {
            Doing::Sending { at, .. } | Doing::Noting { at, .. } | Doing::Closing { at, .. } => {
                *at = later
            }
            // A note that is lost costs a later takeover some certainty, and nothing else.
            Doing::Accepted => self.doing = Doing::Settling(later),
            _ => {}
        }
    }

    /// What is said to whoever waited for the end, once that is in the log.
    pub(in crate::node) fn answer(&self) -> Option<Effect> {
        let answer = self.outcome.clone();
        self.asker.map(|asker| Effect::Answer { asker, answer })
    }

    /// What it waits for, for operators.
    pub(in crate::node) fn waiting_for(&self, now: Mono) -> Box<str> {
        let what = self.waits_for();
        match &self.trouble {
            Some(trouble) => format!("{what}{}", trouble.told(now)).into(),
            None => what,
        }
    }

    fn waits_for(&self) -> Box<str> {
        let text = match &self.doing {
            Doing::Fencing(Fencing::Waiting { .. }) => {
                "the timeout of a command of the former conductor"
            }
            Doing::Fencing(_) => "the BMC to close the session of the former conductor",
            Doing::Asking { why, .. } if !why.is_empty() => return why.clone(),
            Doing::Asking {
                call: Call::Agent(call),
                ..
            } => return format!("`{}` to finish", call.operation()).into(),
            Doing::Asking { call, .. } => {
                return format!("the response of the BMC to `{}`", call.operation()).into();
            }
            Doing::Warming { .. } => "the response of the BMC to a power state read",
            Doing::Sending { errand, .. } | Doing::Sent { errand, .. } => {
                return format!("the BMC to accept `{}`", errand.command).into();
            }
            Doing::Parting { .. } => "the response of the BMC to a last power state read",
            Doing::Accepted => "the commit of the BMC's response to a command",
            Doing::Awaiting { state, .. } => {
                return format!("the machine to be in state `{state}`").into();
            }
            Doing::Relatives(_) => "its parent node or child nodes to be switched",
            Doing::Expecting { usual, .. } => {
                let usual = usual.map(|usual| usual.as_secs());
                let usual = usual.map(|usual| format!("; such machines took up to {usual} s"));
                let usual = usual.unwrap_or_default();
                return format!(
                    "the machine to boot the ramdisk, and its deploy agent to send a heartbeat{usual}"
                )
                .into();
            }
            Doing::Settling(_) => "the machine to settle",
            Doing::Paused(_) => "the end of the maintenance",
            Doing::Noting { .. } => "the commit of the next step",
            Doing::Closing { .. } => "the commit of the outcome",
        };
        text.into()
    }

    // --- Time -------------------------------------------------------------------------------------

    /// When it wants to be woken.
    pub(in crate::node) fn wake_at(&self, now: Mono) -> Mono {
        let at = match &self.doing {
            Doing::Fencing(fencing) => fencing.wake_at(),
            Doing::Asking { poll, .. } | Doing::Awaiting { poll, .. } => poll.wake_at(),
            Doing::Sending { at, .. }
            | Doing::Expecting { until: at, .. }
            | Doing::Settling(at)
            | Doing::Paused(at)
            | Doing::Noting { at, .. } => *at,
            // It has failed: its deadline does not count any more.
            Doing::Parting { until, .. } => return (*until).max(now),
            // It has ended, and has no deadline any more.
            Doing::Closing { at, .. } => return (*at).max(now),
            Doing::Warming { .. } | Doing::Sent { .. } | Doing::Accepted | Doing::Relatives(_) => {
                self.deadline
            }
        };
        at.min(self.deadline).max(now)
    }

    fn wake(&mut self, hands: &mut Hands<'_>) -> Turn {
        let now = hands.now();
        if let Doing::Closing { at, changes } = &self.doing {
            return if *at <= now {
                Turn::Close(changes.clone())
            } else {
                Turn::Wait
            };
        }
        if let Doing::Parting { until, changes, .. } = &self.doing {
            return if *until <= now {
                let changes = changes.clone();
                self.part(None, changes, hands)
            } else {
                Turn::Wait
            };
        }
        if now >= self.deadline {
            let error = match &self.trouble {
                Some(trouble) => trouble.error.to_string(),
                None => "the operation exceeded its deadline".to_owned(),
            };
            return self.fail(&error, false, hands);
        }
        match &self.doing {
            Doing::Fencing(fencing) => self.fence(*fencing, hands),
            Doing::Awaiting { state, poll } if poll.is_over(now) => {
                let mut error = format!("Failed to set node power state to {state}.");
                if let Some(trouble) = &self.trouble {
                    error = format!("{error} {}", trouble.error);
                }
                self.fail(&error, false, hands)
            }
            Doing::Asking {
                call, poll, why, ..
            } if poll.is_over(now) => {
                let error = if why.is_empty() {
                    let (operation, limit) = (call.operation(), poll.limit().as_secs());
                    format!("`{operation}` was not finished within its limit of {limit} s")
                } else {
                    let minutes = poll.limit().as_secs() / 60;
                    format!("{why} (after {minutes} minutes)")
                };
                self.fail(&error, false, hands)
            }
            Doing::Asking { poll, .. } | Doing::Awaiting { poll, .. } if poll.is_due(now) => {
                self.ask(hands)
            }
            Doing::Sending { at, .. } if *at <= now => self.send(hands),
            Doing::Expecting { until, .. } if *until <= now => {
                let seen = hands.timeline.last(hands.context.wall);
                let next = self.kind.clone().map_or(Next::GoOn, |kind| {
                    kind.silent(hands.view(self.taken_over), &seen)
                });
                self.follow(next, hands)
            }
            Doing::Settling(at) if *at <= now => self.advance(hands),
            Doing::Paused(at) if *at <= now => self.start(hands),
            Doing::Noting { at, changes } if *at <= now => Turn::Note(changes.clone()),
            _ => Turn::Wait,
        }
    }

    // --- Steps ------------------------------------------------------------------------------------

    /// Begins what the record says: after the fence, and whenever a note has changed it.
    fn start(&mut self, hands: &mut Hands<'_>) -> Turn {
        let Some(intent) = &hands.node.intent else {
            return Turn::Wait;
        };
        if self.kind.is_none() {
            self.deadline = hands.now() + Duration::from_secs(u64::from(intent.limit_s));
        }
        let Some(kind) = of_intent(&intent.kind, hands.node.provision_state) else {
            return self.close(Vec::new(), hands);
        };
        self.kind = Some(kind.clone());
        if self.taken_over
            && matches!(intent.kind, IntentKind::Provision { .. })
            && hands.node.provision_state.at_takeover() == Takeover::Fail
            && let Some(why) = kind.lost(hands.node)
        {
            let error = lost(hands.node, hands.context.host, &why);
            return self.fail_with(Cause::Takeover, &error, hands);
        }
        if must_pause(hands.node, &intent.kind) {
            return self.pause(hands);
        }
        let next = kind.begin(hands.view(self.taken_over));
        self.follow(next, hands)
    }

    /// Somebody works on the machine, so no step begins.
    fn pause(&mut self, hands: &mut Hands<'_>) -> Turn {
        if !hands.context.knobs.pauses {
            return self.fail("the node was set to maintenance", false, hands);
        }
        // Its time begins anew afterwards.
        self.kind = None;
        self.deadline = Mono(u64::MAX);
        self.doing = Doing::Paused(hands.now() + LOOK_EVERY);
        Turn::Wait
    }

    fn follow(&mut self, next: Next, hands: &mut Hands<'_>) -> Turn {
        match next {
            Next::GoOn => self.advance(hands),
            Next::Do(steps) => {
                self.steps = steps.into();
                self.advance(hands)
            }
            Next::Note(changes) => {
                self.doing = Doing::Noting {
                    at: Mono(u64::MAX),
                    changes: changes.clone(),
                };
                Turn::Note(changes)
            }
            Next::Done(changes) => self.close(changes, hands),
            Next::Fail(error) => self.fail_by(Cause::Failure, &error, false, hands),
        }
    }

    /// Takes the next step.
    fn advance(&mut self, hands: &mut Hands<'_>) -> Turn {
        let now = hands.now();
        self.trouble = None;
        match self.steps.pop_front() {
            Some(step @ (Step::Send(_) | Step::Try(_))) => {
                let is_optional = matches!(step, Step::Try(_));
                if let Step::Send(command) | Step::Try(command) = step {
                    let errand = Errand::new(command, is_optional);
                    self.doing = Doing::Sending { at: now, errand };
                }
                return self.send(hands);
            }
            Some(Step::Ask {
                call,
                limit,
                patient,
            }) => {
                self.doing = Doing::Asking {
                    call,
                    patient,
                    poll: Poll::new(now, Duration::ZERO, limit),
                    why: Box::default(),
                };
                return self.ask_first(hands);
            }
            Some(branch @ Step::IfPower { .. }) => {
                // It stays in front until the answer has chosen its steps.
                self.steps.push_front(branch);
                self.steps.push_front(Step::ask(Call::ReadPower));
                return self.advance(hands);
            }
            Some(Step::Then(next)) => return self.follow(next, hands),
            Some(Step::Settle(span)) if span.is_zero() => return self.advance(hands),
            Some(Step::Expect(span)) => {
                self.doing = Doing::Expecting {
                    since: now,
                    until: now + span,
                    usual: hands.context.usual_boot,
                };
            }
            Some(Step::Settle(span)) => self.doing = Doing::Settling(now + span),
            Some(Step::Await { state, limit }) => {
                let poll = Poll::new(now, POLL_FIRST, limit);
                self.doing = Doing::Awaiting { state, poll };
            }
            Some(Step::Relatives {
                whom,
                request,
                limit,
                number,
            }) => {
                let ticket = hands.contact.ticket();
                self.doing = Doing::Relatives(ticket);
                // The same at whoever resumes this work, so that nobody is switched twice.
                let id = format!("req-{}-{}-{number}", hands.node.id, self.intent).into();
                hands.out.push(Effect::SwitchRelatives {
                    ticket,
                    whom,
                    id: RequestId(id),
                    request,
                    limit,
                });
            }
            None => {
                let Some(kind) = self.kind.clone() else {
                    return self.close(Vec::new(), hands);
                };
                let next = kind.end(hands.view(self.taken_over), self.told.take());
                return self.follow(next, hands);
            }
        }
        Turn::Wait
    }

    // --- The log ----------------------------------------------------------------------------------

    /// What was to be noted is in the log.
    fn noted(&mut self, hands: &mut Hands<'_>) -> Turn {
        match self.doing {
            Doing::Sending { .. } => self.send(hands),
            Doing::Accepted => self.advance(hands),
            Doing::Noting { .. } => {
                // From here on it is this conductor's own work.
                self.taken_over = false;
                self.start(hands)
            }
            _ => Turn::Wait,
        }
    }
}
