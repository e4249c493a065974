//! User requests: validates them, and takes the node's lock for each.
//!
//! An *intent* is the lock as it is stored in the node record, and *work* is the operation that
//! runs under the lock. The *owner* is the conductor that manages the node.

use super::login::LoginStatus;
use super::queue::QueuedRequest;
use super::{AfterCommit, NodeCore, Phase, check_request};
use crate::interface::{CallerId, Context, Effect};
use crate::pool::Priority;
use crate::work::{self, NodeView, Rules, WorkKind, early_end};
use baton_model::command::NodeChange;
use baton_model::deadlines;
use baton_model::hardware::PowerDriver;
use baton_model::ids::{ConductorId, Epoch, Incarnation, IntentId, RequestId};
use baton_model::machine::Call;
use baton_model::node::edit::Refused;
use baton_model::node::intent::{BmcWrite, Intent, IntentKind};
use baton_model::node::login_purpose::Purpose;
use baton_model::node::power::Caller;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse};
use baton_model::timeline::Entry;
use std::time::Duration;

/// A power request begins with a read of the power state, the *initial read*. This is how long the
/// request waits for that read before it takes the lock without the result. On a management network
/// a BMC responds within a few milliseconds; a slower BMC must not keep the caller waiting.
const INITIAL_READ_TIMEOUT: Duration = Duration::from_millis(100);

/// How long after its wait for the lock a request can still be retried: the router follows it, and
/// then a fleet operation can send it once more.
const RETRY_MARGIN: Duration = deadlines::OUTCOME.saturating_mul(3);

impl NodeCore {
    pub(super) fn on_request(
        &mut self,
        context: Context<'_>,
        caller: CallerId,
        id: RequestId,
        request: NodeRequest,
        out: &mut Vec<Effect>,
    ) {
        let (guard, request) = match request {
            NodeRequest::Guarded(guarded) => (Some(Box::new(guarded.0)), guarded.1),
            other => (None, other),
        };
        let (action, request) = match request {
            NodeRequest::Attributed(attributed) => (Some(Box::new(attributed.0)), attributed.1),
            other => (None, other),
        };
        match request {
            NodeRequest::Guarded(_) | NodeRequest::Attributed(_) => {
                out.push(Effect::refuse(
                    caller,
                    Refused::new(400, "A request has at most one guard and one user."),
                ));
            }
            NodeRequest::Inspect => {
                let response = Ok(NodeResponse::Live(self.live(context.now)));
                out.push(Effect::Respond { caller, response });
            }
            NodeRequest::SyncNow => {
                if matches!(self.phase, Phase::Idle) || self.is_extra_read() {
                    self.due = context.now;
                }
                out.push(Effect::accept(caller));
            }
            NodeRequest::IgnoreUpdate => out.push(match self.contact.updates.blocking() {
                Some(task) => {
                    self.contact.updates.ignore();
                    let message = format!("an operator has overridden the task {task}");
                    self.timeline.add(context.wall, Entry::plain(message));
                    Effect::accept(caller)
                }
                None => {
                    let text = format!(
                        "No power change of node {} has met a task that still runs.",
                        self.record.id
                    );
                    Effect::refuse(caller, Refused::new(409, text))
                }
            }),
            // The actor manages the console and handles these requests before they reach the core.
            NodeRequest::Console(_) => {
                out.push(Effect::refuse(caller, Refused::no_console(self.record.id)));
            }
            // The actor turns the events of the current subscription into `Input::Event`.
            NodeRequest::Event(_) => out.push(Effect::refuse(caller, Refused::no_subscription())),
            // A probe asks a conductor other than the owner whether it reaches the BMC. Such a
            // conductor normally has no actor for the node, so the core does not serve probes.
            NodeRequest::Probe(_) => out.push(Effect::refuse(caller, NodeError::NotOwner(None))),
            NodeRequest::Ask(call) => self.query_for_caller(context, caller, call, out),
            NodeRequest::Heartbeat(heartbeat) => {
                self.on_heartbeat(context, caller, &heartbeat, out)
            }
            // No supported version sends this.
            NodeRequest::Seen(text) => self.on_observed(context, caller, Entry::plain(text), out),
            NodeRequest::Observed(entry) => self.on_observed(context, caller, entry, out),
            NodeRequest::Power { .. }
            | NodeRequest::PacedPower(_)
            | NodeRequest::Provision { .. }
            | NodeRequest::Command(_)
            | NodeRequest::Connect(_)
            | NodeRequest::Password(_)
            | NodeRequest::EarlyBoot(_) => {
                if self.record.requests.contains(&id) {
                    // This is a retry after a lost response. The work has already been started.
                    out.push(Effect::accept(caller));
                } else if !context.is_owner {
                    // The new owner can handle the request only when the lock is free. So if this
                    // conductor's work is in a waiting state such as `clean wait`, suspend the
                    // work, which releases the lock.
                    if self.check(context, &request).is_ok() {
                        self.suspend(out);
                    }
                    out.push(Effect::refuse(caller, NodeError::NotOwner(None)));
                } else if let Err(refused) = self.check(context, &request) {
                    out.push(Effect::refuse(caller, refused));
                } else {
                    let waiting = QueuedRequest {
                        caller,
                        id,
                        request,
                        guard,
                        action,
                        since: context.now,
                        deadline: context.now + context.settings.lock_wait,
                        retries_login: true,
                    };
                    self.enqueue(context, waiting, out);
                }
            }
        }
    }

    /// Starts the first valid queued request. Returns `false` if there is none.
    pub(super) fn serve_waiting(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        while let Some(waiting) = self.queue.pop_front() {
            // The node may have changed while the request waited.
            if let Err(refused) = self.check(context, &waiting.request) {
                out.push(Effect::refuse(waiting.caller, refused));
                continue;
            }
            if waiting.is_emergency() {
                // A read notices a lost BMC session within 2 s, and a command only at its timeout.
                self.contact.forget();
            }
            if self.needs_initial_read(context, &waiting) {
                let priority = if waiting.is_emergency() {
                    Priority::Emergency
                } else {
                    Priority::User
                };
                let ticket = self.contact.call(Call::ReadPower, priority, out);
                self.contact.detach_read(ticket);
                let deadline = context.now + INITIAL_READ_TIMEOUT;
                let waiting = Box::new(waiting);
                self.phase = Phase::InitialRead { waiting, deadline };
                return true;
            }
            self.start_request(context, waiting, out);
            if !matches!(self.phase, Phase::Idle) {
                return true;
            }
        }
        false
    }

    /// Takes the lock after the initial read has returned or timed out.
    pub(super) fn end_initial_read(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let Phase::InitialRead { waiting, .. } = std::mem::take(&mut self.phase) else {
            return;
        };
        if self.record.intent.is_some() {
            // Other work has taken the lock meanwhile, so the request returns to the queue.
            self.queue.push_front(*waiting);
            return;
        }
        match self.check(context, &waiting.request) {
            Ok(()) => self.start_request(context, *waiting, out),
            Err(refused) => out.push(Effect::refuse(waiting.caller, refused)),
        }
    }

    /// Whether to read the power state before the lock is proposed. A power request needs a reading
    /// before its first command. It also needs an open BMC session, because the Raft log entry that
    /// takes the lock records which session will send the command. One read before the proposal
    /// provides both.
    fn needs_initial_read(&self, context: Context<'_>, waiting: &QueuedRequest) -> bool {
        let needs_session = matches!(
            waiting.request,
            NodeRequest::Power { .. } | NodeRequest::PacedPower(_) | NodeRequest::Command(_)
        ) && self.paced(context, &waiting.request).is_none();
        // If the BMC has refused a login, skip the read: such a login is retried only after the
        // Raft log entry that takes the lock has been committed.
        needs_session
            && PowerDriver::of(&self.record).has_bmc()
            && self.record.login_refused.is_none()
            && self.contact.reading(context.now).is_none()
    }

    pub(super) fn check(&self, context: Context<'_>, request: &NodeRequest) -> Result<(), Refused> {
        let rules = Rules {
            allows_unmanaged: context.settings.inspection.allows_unmanaged,
            parent: context.parent,
            wait_step_max: Some(context.settings.limits.wait_step_seconds),
            provided: work::steps::handover::provided(context.settings, &self.record),
        };
        check_request(&self.record, request, rules)?;
        self.check_no_update(request)
    }

    /// Refuses a program's power change that would wait for a known update. Nova does not read
    /// `last_error`, so it would report a change that has timed out as a success.
    fn check_no_update(&self, request: &NodeRequest) -> Result<(), Refused> {
        let node = &self.record;
        if let NodeRequest::Power {
            request,
            caller: Caller::Compute | Caller::Program,
            ..
        } = request
            && (request.is_reboot() || node.power_state != Some(request.target()))
            && self.contact.updates.is_blocking()
        {
            let reason = format!(
                "its BMC runs a task, which may write firmware. Wait for its end, or override it \
                 with `baton ignore-update {}`",
                node.id
            );
            return Err(Refused::power_change(node.id, &reason));
        }
        Ok(())
    }

    /// Starts a request. A single Raft log entry records the request's id, takes the lock, and
    /// records the first BMC command if that command is already known.
    fn start_request(
        &mut self,
        context: Context<'_>,
        waiting: QueuedRequest,
        out: &mut Vec<Effect>,
    ) {
        let purpose = if waiting.is_emergency() {
            Purpose::Emergency
        } else {
            Purpose::Request
        };
        let (caller, id, request) = (waiting.caller, waiting.id, waiting.request);
        self.lock_requested_at = waiting.since;
        if waiting.retries_login
            && self.record.login_refused.is_some()
            && self.has_login_to_spare(context, purpose)
        {
            self.login = LoginStatus::RetryAllowed;
        }
        let mut changes = vec![self.record_request_id(context, &id)];
        changes.extend(waiting.guard.map(NodeChange::Guard));
        changes.extend(waiting.action.map(NodeChange::UserAction));
        let mut then = AfterCommit::Respond { caller };
        if let Some(queued) = self.paced(context, &request) {
            changes.extend([NodeChange::Queue(Some(queued)), NodeChange::LastError(None)]);
        } else if let Some((kind, work)) = work::of_request(&self.record, &request) {
            changes.extend(self.open_intent(context, kind, &*work, Some(id)));
            then = AfterCommit::Start {
                caller: Some(caller),
                is_awaited: work.is_awaited(),
            };
        }
        let mut expect = None;
        if let NodeRequest::Provision { verb, .. } = request {
            expect = Some(self.record.revision);
            match transitions_of(&self.record, verb, context) {
                Ok(moves) => changes.extend(moves),
                Err(refused) => return out.push(Effect::refuse(caller, refused)),
            }
        }
        self.propose(expect, changes, then, out);
    }

    /// Returns the change that records the request id for deduplication. Earlier ids are dropped if
    /// their requests can no longer be retried.
    fn record_request_id(&mut self, context: Context<'_>, id: &RequestId) -> NodeChange {
        let before = std::mem::replace(&mut self.last_request, context.now);
        let retry_window = context.settings.lock_wait + RETRY_MARGIN;
        NodeChange::Asked {
            id: id.clone(),
            alone: context.now.since(before) > retry_window,
        }
    }

    /// Returns the changes that take the lock for this work.
    pub(super) fn open_intent(
        &self,
        context: Context<'_>,
        kind: IntentKind,
        work: &dyn WorkKind,
        request: Option<RequestId>,
    ) -> Vec<NodeChange> {
        let opening = work.lock_entry(NodeView {
            node: &self.record,
            context,
            reading: self.contact.reading(context.now),
            last_heartbeat: self.contact.last_heartbeat,
            boot: None,
            password_stage: self.password_stage(),
            taken_over: false,
        });
        let session = self.contact.session(context.now);
        let write = opening
            .first
            .zip(session)
            .filter(|_| self.record.stale_write.is_none())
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
            // The Raft state machine fills in the remaining fields.
            id: IntentId(0),
            holder: ConductorId(0),
            incarnation: Incarnation(0),
            epoch: Epoch(0),
        }))
    }
}

/// Returns the provision state transitions that a verb causes.
fn transitions_of(
    node: &NodeRecord,
    verb: Verb,
    context: Context<'_>,
) -> Result<Vec<NodeChange>, Refused> {
    let by = |verb, target| NodeChange::Provision { verb, target };
    Ok(match verb {
        Verb::Abort => early_end::abort(node, context.environment())?,
        // Manual cleaning ends where it began.
        Verb::Clean => vec![by(verb, Some(ProvisionState::Manageable))],
        // After `Unhold` the steps continue without waiting for an external callback, so `Resume`
        // is applied at once.
        Verb::Unhold => vec![by(verb, None), by(Verb::Resume, None)],
        _ => vec![by(verb, None)],
    })
}
