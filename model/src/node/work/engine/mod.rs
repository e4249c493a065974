//! The state machine that runs every kind of work, from fencing to the entry that releases the
//! lock.
//!
//! [`Work::go`] takes an event and returns what the node core has to do next ([`Turn`]). A command
//! is sent only after it has been announced, that is, committed to the Raft log.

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

/// The delay before a retry after a queue was full or a proposal has failed.
pub(in crate::node) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Whether steps must pause because an operator has put the node into maintenance. Maintenance for
/// a power fault does not count: baton sets it, and the work itself shows whether the BMC responds
/// again.
fn must_pause(node: &NodeRecord, kind: &IntentKind) -> bool {
    let state = node.provision_state;
    node.maintenance
        && node.fault != Some(Fault::Power)
        && matches!(kind, IntentKind::Provision { .. })
        && Flow::of(state).is_some()
        && (state.is_working() || state.is_waiting())
}

/// How often paused work checks whether the maintenance has ended.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Whether another conductor could continue the node's running work without loss. A draining
/// conductor hands such work over. It first finishes work that a takeover would fail or leave with
/// an unknown result.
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

/// An input of the `Work` state machine.
#[derive(Debug)]
pub(in crate::node) enum WorkEvent {
    /// The intent was committed, or was claimed from a previous holder.
    Begin,
    /// The timer may have expired.
    Wake,
    /// The result of a call or a command of this work.
    Answer(Result<Answer, ReadError>),
    /// The parent or child nodes have reached the requested power state, or one of them has failed.
    Relatives(Result<(), Box<str>>),
    /// The changes of `Transition::Save` were committed.
    Noted,
    /// A heartbeat of the deploy agent has brought new data, which these changes store.
    Called(Vec<NodeChange>),
    /// The deploy agent or the network service has called baton, as they do when they have finished
    /// something. The work should poll now.
    Nudged,
}

/// The result of handling a `WorkEvent`: the next action of the node core.
#[derive(Debug)]
pub(in crate::node) enum Turn {
    /// Wait for a response or for the timer.
    Wait,
    /// Propose these changes, and send `WorkEvent::Saved` once they are committed.
    Note(Vec<NodeChange>),
    /// Propose these changes, which end the work and release the lock.
    Close(Vec<NodeChange>),
}

/// The current state of a piece of work.
#[derive(Clone, Debug)]
enum Doing {
    /// Ending the BMC session that a command of a previous holder may still use.
    Fencing(Fencing),
    /// Repeating a call until the `WorkKind` accepts the response.
    Asking {
        call: Call,
        patient: bool,
        poll: Poll,
        why: Box<str>,
    },
    /// Polling for a power state.
    Awaiting { state: PowerState, poll: Poll },
    /// The next command is sent at `at`, once it has been announced for an open BMC session.
    Sending { at: Mono, errand: Errand },
    /// Reading the power state in order to open a BMC session for a command.
    Warming { ticket: Ticket, errand: Errand },
    /// A command is in flight.
    Sent { ticket: Ticket, errand: Errand },
    /// Saving that the BMC has accepted a command that must not be repeated.
    Accepted,
    /// Waiting for the parent or child nodes to be switched.
    Relatives(Ticket),
    /// Waiting for the first heartbeat of the deploy agent. `usual` is the longest recent boot time
    /// of similar machines.
    Expecting {
        since: Mono,
        until: Mono,
        usual: Option<Duration>,
    },
    /// Sleeping until this time.
    Settling(Mono),
    /// Waiting for the end of the maintenance, which is checked again at this time.
    Paused(Mono),
    /// The changes are proposed, and the updated record decides what comes next. A failed proposal
    /// is retried at `at`.
    Noting { at: Mono, changes: Vec<NodeChange> },
    /// The work has failed. Reading the power state, at most until `deadline`, before `changes` end
    /// the work.
    Parting {
        ticket: Ticket,
        until: Mono,
        changes: Vec<NodeChange>,
    },
    /// The last entry is proposed. A failed proposal is retried at `at`.
    Closing { at: Mono, changes: Vec<NodeChange> },
}

/// A running operation that holds the node's lock.
#[derive(Clone, Debug)]
pub(in crate::node) struct Work {
    pub(in crate::node) intent: IntentId,
    kind: Option<Arc<dyn WorkKind>>,
    taken_over: bool,
    steps: VecDeque<Step>,
    doing: Doing,
    deadline: Mono,
    /// Consecutive attempts to open a BMC session for the current command.
    sessions: u8,
    /// Set while the current action is retried after a transient error.
    trouble: Option<Trouble>,
    /// The last response to a call or to a job command.
    told: Option<Answer>,
    /// The HTTP status for the caller if the work fails.
    status: u16,
    /// The caller that waits for the end of the work, and then gets `outcome`.
    pub(in crate::node) asker: Option<Asker>,
    pub(in crate::node) outcome: Result<NodeAnswer, NodeError>,
}

/// The parts of the node core that the engine uses while it handles one event.
pub(in crate::node) struct Hands<'a> {
    pub(in crate::node) node: &'a NodeRecord,
    pub(in crate::node) context: Context<'a>,
    pub(in crate::node) contact: &'a mut Contact,
    pub(in crate::node) out: &'a mut Vec<Effect>,
    pub(in crate::node) timeline: &'a NodeTimeline,
}

impl Hands<'_> {
    /// Returns the read-only inputs for the decisions of a `WorkKind`.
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

    /// Whether this conductor may still act on the machine. Logs an event if not.
    fn has_lease(&mut self) -> bool {
        let has = self.context.now < self.context.lease_until;
        if !has {
            self.note(Note::LeaseLost);
        }
        has
    }
}

impl Work {
    /// Creates the work for the record's open intent, which this conductor holds. `caller` waits
    /// for the end of the work.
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

    /// Handles one event.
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

    /// Whether the outcome is decided and only has to be stored.
    pub(in crate::node) const fn is_ending(&self) -> bool {
        matches!(self.doing, Doing::Parting { .. } | Doing::Closing { .. })
    }

    /// Whether another conductor can take the work over right now: it only waits for the BMC, no
    /// command is in flight, and no caller waits for the outcome.
    pub(in crate::node) const fn can_be_interrupted(&self) -> bool {
        let waits_for_bmc = match &self.doing {
            Doing::Asking { call, .. } => !matches!(call, Call::Agent(_)),
            Doing::Fencing(_) | Doing::Awaiting { .. } => true,
            Doing::Sending { .. } | Doing::Warming { .. } => true,
            _ => false,
        };
        waits_for_bmc && self.asker.is_none()
    }

    /// Whether the work accepts the first heartbeat of a deploy agent now. While the work restarts
    /// the machine, a heartbeat comes from an agent that is about to be stopped.
    pub(in crate::node) fn accepts_agent(&self, node: &NodeRecord) -> bool {
        match self.doing {
            Doing::Fencing(_) | Doing::Parting { .. } | Doing::Closing { .. } => false,
            Doing::Awaiting { .. } => self.steps.is_empty(),
            _ => node.provision_state.is_waiting(),
        }
    }

    /// Whether the work waits for the response with this ticket.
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

    /// Schedules the retry of a failed proposal.
    pub(in crate::node) fn try_again_at(&mut self, later: Mono) {
        match &mut self.doing {
            Doing::Sending { at, .. } | Doing::Noting { at, .. } | Doing::Closing { at, .. } => {
                *at = later
            }
            // Do not retry: without this entry, a later takeover is only less certain whether the
            // command was executed.
            Doing::Accepted => self.doing = Doing::Settling(later),
            _ => {}
        }
    }

    /// Returns the response for the waiting caller, if any, to be sent once the last entry is
    /// committed.
    pub(in crate::node) fn answer(&self) -> Option<Effect> {
        let answer = self.outcome.clone();
        self.asker.map(|asker| Effect::Answer { asker, answer })
    }

    /// Describes what the work is waiting for, for operators.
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

    // ---
    // Time -------------------------------------------------------------------------------------

    /// Returns when the timer must fire next.
    pub(in crate::node) fn wake_at(&self, now: Mono) -> Mono {
        let at = match &self.doing {
            Doing::Fencing(fencing) => fencing.wake_at(),
            Doing::Asking { poll, .. } | Doing::Awaiting { poll, .. } => poll.wake_at(),
            Doing::Sending { at, .. }
            | Doing::Expecting { until: at, .. }
            | Doing::Settling(at)
            | Doing::Paused(at)
            | Doing::Noting { at, .. } => *at,
            // The work has already failed, so its overall deadline no longer applies.
            Doing::Parting { until, .. } => return (*until).max(now),
            // The work has ended, so its overall deadline no longer applies.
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

    // ---
    // Actions ----------------------------------------------------------------------------------

    /// Plans the next actions from the record. Called after fencing, and each time the work has
    /// saved its progress.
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

    /// Pauses the work during maintenance, or fails it if pausing is disabled.
    fn pause(&mut self, hands: &mut Hands<'_>) -> Turn {
        if !hands.context.knobs.pauses {
            return self.fail("the node was set to maintenance", false, hands);
        }
        // Clearing `kind` makes `start` set a new deadline after the pause.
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

    /// Starts the next action, or calls `WorkKind::end` if none is left.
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
                // The branch stays at the front of the queue until the response selects its
                // actions.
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
                // A conductor that resumes this work derives the same request id, so no machine is
                // switched twice.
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

    // ---
    // Proposals --------------------------------------------------------------------------------

    /// Continues after the proposed changes were committed.
    fn noted(&mut self, hands: &mut Hands<'_>) -> Turn {
        match self.doing {
            Doing::Sending { .. } => self.send(hands),
            Doing::Accepted => self.advance(hands),
            Doing::Noting { .. } => {
                // The record now reflects this conductor's own progress, not that of a previous
                // holder.
                self.taken_over = false;
                self.start(hands)
            }
            _ => Turn::Wait,
        }
    }
}
