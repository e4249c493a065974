//! Requests of users: checked, queued while the lock is held, opened as intents.

use super::lock::purpose_of;
use super::login::Login;
use super::suspend::suspends;
use super::{Asker, Context, Effect, NodeCore, Note, Phase, QUEUE_MAX, Rules, Then, check_request};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::hardware::PowerDriver;
use crate::ids::{ConductorId, Epoch, Incarnation, IntentId, RequestId};
use crate::machine::Call;
use crate::node::early_end;
use crate::node::edit::Refused;
use crate::node::intent::{BmcWrite, Intent, IntentKind};
use crate::node::provision::{ProvisionState, Verb};
use crate::node::record::NodeRecord;
use crate::node::steps;
use crate::node::unfinished;
use crate::node::work::{self, NodeView, WorkKind};
use crate::pool::Priority;
use crate::port::node::{NodeAnswer, NodeError, NodeRequest};
use std::collections::VecDeque;
use std::time::Duration;

/// How long a power request waits for a first read before its intent is opened without what that read would tell. On a
/// management network a BMC answers within a few milliseconds; one that does not must not keep the caller waiting.
const LOOK_FIRST: Duration = Duration::from_millis(100);

/// A conductor whose request got no answer repeats it for as long as it may wait for the lock, and some seconds more.
const REPEATED_WITHIN: Duration = Duration::from_secs(30);

/// A request that waits for the lock.
#[derive(Clone, Debug)]
pub(super) struct Waiting {
    asker: Asker,
    id: RequestId,
    request: NodeRequest,
    since: Mono,
    /// When it gives up and gets 409.
    pub(super) until: Mono,
    /// Whether it is a reason to try a refused login again: the BMC has refused none since it was made.
    retries_login: bool,
}

impl NodeCore {
    pub(super) fn on_request(
        &mut self,
        context: Context<'_>,
        asker: Asker,
        id: RequestId,
        request: NodeRequest,
        out: &mut Vec<Effect>,
    ) {
        match request {
            NodeRequest::Inspect => {
                let live = NodeAnswer::Live(self.live(context.now));
                out.push(Effect::Answer {
                    asker,
                    answer: Ok(live),
                });
            }
            NodeRequest::SyncNow => {
                if matches!(self.phase, Phase::Idle) {
                    self.due = context.now;
                }
                out.push(Effect::Answer {
                    asker,
                    answer: Ok(NodeAnswer::Accepted),
                });
            }
            // The actor has the console, and answers before the core is asked.
            NodeRequest::Console(_) => {
                let answer = Err(Refused::no_console(self.record.id).into());
                out.push(Effect::Answer { asker, answer });
            }
            // It is for conductors that have no actor for the node.
            NodeRequest::Probe(_) => {
                let answer = Err(NodeError::NotOwner(None));
                out.push(Effect::Answer { asker, answer });
            }
            NodeRequest::Ask(inquiry) => self.ask_for(context, asker, inquiry, out),
            NodeRequest::Heartbeat(heartbeat) => self.on_heartbeat(context, asker, &heartbeat, out),
            NodeRequest::Seen(what) => {
                self.timeline.see(context.wall, what);
                self.look_at_networks(context, out);
                let answer = Ok(NodeAnswer::Accepted);
                out.push(Effect::Answer { asker, answer });
            }
            NodeRequest::Power { .. }
            | NodeRequest::PacedPower(_)
            | NodeRequest::Provision { .. }
            | NodeRequest::Command(_)
            | NodeRequest::Connect(_) => {
                if self.record.requests.contains(&id) {
                    // Its answer was lost on the way; the work was, or is, under way.
                    let answer = Ok(NodeAnswer::Accepted);
                    out.push(Effect::Answer { asker, answer });
                } else if !context.is_owner {
                    // The owner carries it out, once its lock is free.
                    // An owner of the release before would not resume a step that has to run to its end.
                    let is_resumed = context.level >= unfinished::LEVEL
                        || !matches!(
                            request,
                            NodeRequest::Provision {
                                verb: Verb::Abort,
                                ..
                            }
                        )
                        || steps::end_later(&self.record).is_none();
                    if suspends(&request, context.level)
                        && is_resumed
                        && self.check(context, &request).is_ok()
                    {
                        self.suspend(context, out);
                    }
                    let answer = Err(NodeError::NotOwner(None));
                    out.push(Effect::Answer { asker, answer });
                } else if let Err(refused) = self.check(context, &request) {
                    out.push(Effect::Answer {
                        asker,
                        answer: Err(refused.into()),
                    });
                } else if self.queue.len() >= QUEUE_MAX {
                    out.push(self.lock_refused(&request));
                    let answer = Err(Refused::locked(self.record.id, context.host).into());
                    out.push(Effect::Answer { asker, answer });
                } else {
                    if let Some(purpose) = purpose_of(&self.record, &request) {
                        out.push(Effect::Note(Note::LockWanted { purpose }));
                    }
                    self.queue.push_back(Waiting {
                        asker,
                        id,
                        request,
                        since: context.now,
                        until: context.now + context.knobs.lock_wait,
                        retries_login: true,
                    });
                    // A scheduled read yields to a user: its answer only refreshes what is known.
                    match self.phase {
                        Phase::Reading { ticket, .. } => {
                            self.contact.leave(ticket);
                            self.phase = Phase::Idle;
                        }
                        Phase::Confirming { .. } => self.phase = Phase::Idle,
                        Phase::Idle
                        | Phase::Looking { .. }
                        | Phase::Proposing { .. }
                        | Phase::Working(_) => {}
                    }
                }
            }
        }
    }

    /// The BMC refused a login. Requests that wait already knew no more than the one that was made, and BMCs lock accounts
    /// after a few.
    pub(super) fn login_was_refused(&mut self) {
        for waiting in &mut self.queue {
            waiting.retries_login = false;
        }
    }

    /// Whether a request is queued for which waiting work releases its lock.
    pub(super) fn is_lock_wanted(&self, context: Context<'_>) -> bool {
        let mut queued = self.queue.iter();
        queued.any(|waiting| suspends(&waiting.request, context.level))
    }

    /// Answers those who have waited long enough.
    pub(super) fn expire_waiting(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let waits = |waiting: &Waiting| waiting.until > context.now;
        if self.queue.iter().all(waits) {
            return;
        }
        let (waiting, over) = self.queue.drain(..).partition::<VecDeque<_>, _>(waits);
        self.queue = waiting;
        for waiting in over {
            out.push(self.lock_refused(&waiting.request));
            let answer = Err(Refused::locked(self.record.id, context.host).into());
            out.push(Effect::Answer {
                asker: waiting.asker,
                answer,
            });
        }
    }

    /// The node is no longer owned here: whoever waits for its lock waits at the new owner.
    pub(super) fn dismiss_waiting(&mut self, out: &mut Vec<Effect>) {
        out.extend(self.queue.drain(..).map(|waiting| Effect::Answer {
            asker: waiting.asker,
            answer: Err(NodeError::NotOwner(None)),
        }));
    }

    /// Starts the first waiting request; false if nobody waits.
    pub(super) fn serve_waiting(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        while let Some(waiting) = self.queue.pop_front() {
            if self.record.requests.contains(&waiting.id) {
                out.push(Effect::Answer {
                    asker: waiting.asker,
                    answer: Ok(NodeAnswer::Accepted),
                });
                continue;
            }
            // The node may have changed while the request waited.
            if let Err(refused) = self.check(context, &waiting.request) {
                out.push(Effect::Answer {
                    asker: waiting.asker,
                    answer: Err(refused.into()),
                });
                continue;
            }
            if self.looks_first(context, &waiting) {
                let ticket = self.contact.call(Call::ReadPower, Priority::User, out);
                self.contact.leave(ticket);
                let until = context.now + LOOK_FIRST;
                self.phase = Phase::Looking { waiting, until };
                return true;
            }
            self.open(context, waiting, out);
            if !matches!(self.phase, Phase::Idle) {
                return true;
            }
        }
        false
    }

    /// The first read was answered or takes too long: open the intent with what is known.
    pub(super) fn end_of_look(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let Phase::Looking { waiting, .. } = std::mem::take(&mut self.phase) else {
            return;
        };
        if self.record.intent.is_some() {
            // Somebody else's work is open now; wait for the lock like everybody.
            self.queue.push_front(waiting);
            return;
        }
        match self.check(context, &waiting.request) {
            Ok(()) => self.open(context, waiting, out),
            Err(refused) => out.push(Effect::Answer {
                asker: waiting.asker,
                answer: Err(refused.into()),
            }),
        }
    }

    /// A power request needs a read before its first command, and a session that the intent's entry names. Reading
    /// before the entry is proposed gets both at the cost of the read alone.
    fn looks_first(&self, context: Context<'_>, waiting: &Waiting) -> bool {
        let needs_session = matches!(
            waiting.request,
            NodeRequest::Power { .. } | NodeRequest::PacedPower(_) | NodeRequest::Command(_)
        ) && self.paced(context, &waiting.request).is_none();
        // A refused login is tried again once the intent says why.
        needs_session
            && PowerDriver::of(&self.record).has_bmc()
            && self.record.login_refused.is_none()
            && self.contact.reading(context.now).is_none()
    }

    pub(super) fn check(&self, context: Context<'_>, request: &NodeRequest) -> Result<(), Refused> {
        let rules = Rules {
            allows_unmanaged: context.knobs.inspection.allows_unmanaged,
            parent: context.parent,
            wait_step_max: Some(context.knobs.limits.wait_step_seconds),
            provided: context.knobs.provided,
        };
        check_request(&self.record, request, rules)
    }

    /// The request has its turn: one entry says so, takes the lock, and announces the first command where that is known.
    fn open(&mut self, context: Context<'_>, waiting: Waiting, out: &mut Vec<Effect>) {
        let Waiting {
            asker,
            id,
            request,
            retries_login,
            since,
            ..
        } = waiting;
        self.lock_wanted = since;
        if retries_login && self.record.login_refused.is_some() && self.has_login_to_spare(context)
        {
            self.login = Login::Doubtful;
        }
        let mut changes = vec![self.carry_out(context, &id)];
        let mut then = Then::Answer { asker };
        if let Some(queued) = self.paced(context, &request) {
            changes.extend([NodeChange::Queue(Some(queued)), NodeChange::LastError(None)]);
        } else if let Some((kind, work)) = work::of_request(&self.record, &request) {
            changes.extend(self.open_intent(context, kind, &*work, Some(id)));
            then = Then::Start {
                asker: Some(asker),
                is_awaited: work.is_awaited(),
            };
        }
        let mut expect = None;
        if let NodeRequest::Provision { verb, .. } = request {
            expect = Some(self.record.revision);
            match moves(&self.record, verb, context) {
                Ok(moves) => changes.extend(moves),
                Err(refused) => {
                    let answer = Err(refused.into());
                    out.push(Effect::Answer { asker, answer });
                    return;
                }
            }
        }
        self.propose(expect, changes, then, out);
    }

    /// Notes that a request is carried out, and whether those before it can still be repeated.
    fn carry_out(&mut self, context: Context<'_>, id: &RequestId) -> NodeChange {
        let before = std::mem::replace(&mut self.last_request, context.now);
        let repeated_within = context.knobs.lock_wait + REPEATED_WITHIN;
        NodeChange::Asked {
            id: id.clone(),
            alone: context.now.since(before) > repeated_within,
        }
    }

    /// What takes the lock for this work.
    pub(super) fn open_intent(
        &self,
        context: Context<'_>,
        kind: IntentKind,
        work: &dyn WorkKind,
        request: Option<RequestId>,
    ) -> Vec<NodeChange> {
        let opening = work.opening(NodeView {
            node: &self.record,
            context,
            seen: self.contact.reading(context.now),
            called: self.contact.called,
            taken_over: false,
        });
        let session = self.contact.session(context.now);
        let write = opening
            .first
            .zip(session)
            .filter(|_| self.record.unfenced.is_none())
            .map(|(command, session)| BmcWrite {
                session,
                command,
                accepted: false,
            });
        let mut changes = vec![self.intent(context, kind, opening.limit, request, write)];
        changes.extend(opening.changes);
        changes
    }

    pub(super) fn intent(
        &self,
        context: Context<'_>,
        kind: IntentKind,
        limit: Duration,
        request: Option<RequestId>,
        write: Option<BmcWrite>,
    ) -> NodeChange {
        NodeChange::OpenIntent(Box::new(Intent {
            kind,
            since: context.wall,
            limit_s: u32::try_from(limit.as_secs()).unwrap_or(u32::MAX),
            request,
            write,
            // Filled in by `apply`.
            id: IntentId(0),
            holder: ConductorId(0),
            incarnation: Incarnation(0),
            epoch: Epoch(0),
        }))
    }
}

/// How a verb moves the provision state.
fn moves(node: &NodeRecord, verb: Verb, context: Context<'_>) -> Result<Vec<NodeChange>, Refused> {
    let by = |verb, target| NodeChange::Provision { verb, target };
    Ok(match verb {
        Verb::Abort => early_end::abort(node, context.environment())?,
        // Manual cleaning ends where it began.
        Verb::Clean => vec![by(verb, Some(ProvisionState::Manageable))],
        // Nothing outside has to report before the steps go on.
        Verb::Unhold => vec![by(verb, None), by(Verb::Resume, None)],
        _ => vec![by(verb, None)],
    })
}
