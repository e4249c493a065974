//! The requests that wait for a node's lock. They are served in order, but an emergency power-off
//! comes first.

use super::lock::purpose_of;
use super::{AfterCommit, NodeCore, Phase, QUEUE_MAX};
use crate::interface::{CallerId, Context, Effect, LogEvent};
use crate::work::{Work, WorkEvent};
use baton_model::command::UserAction;
use baton_model::env::Mono;
use baton_model::ids::RequestId;
use baton_model::node::edit::Refused;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::port::node::{NodeError, NodeRequest};
use baton_model::rollout::Guard;
use std::collections::VecDeque;

/// A request that waits for the lock.
#[derive(Clone, Debug)]
pub(super) struct QueuedRequest {
    pub(super) caller: CallerId,
    pub(super) id: RequestId,
    pub(super) request: NodeRequest,
    pub(super) guard: Option<Box<Guard>>,
    pub(super) action: Option<Box<UserAction>>,
    pub(super) since: Mono,
    /// When the request times out with 409.
    pub(super) deadline: Mono,
    /// Whether this request is a reason to retry a refused BMC login. Becomes `false` if the BMC
    /// refuses a login while the request waits.
    pub(super) retries_login: bool,
}

impl QueuedRequest {
    pub(super) const fn is_emergency(&self) -> bool {
        matches!(
            self.request,
            NodeRequest::Power {
                caller: Caller::Emergency | Caller::Fence,
                ..
            }
        )
    }
}

impl NodeCore {
    pub(super) fn enqueue(
        &mut self,
        context: Context<'_>,
        waiting: QueuedRequest,
        out: &mut Vec<Effect>,
    ) {
        // A full queue has room for one emergency power-off.
        if self.queue.len() >= QUEUE_MAX && (!waiting.is_emergency() || self.is_emergency_waiting())
        {
            return self.refuse_as_locked(context, &waiting, out);
        }
        if let Some(purpose) = purpose_of(&self.record, &waiting.request) {
            out.push(Effect::Log(LogEvent::LockRequested { purpose }));
        }
        if let NodeRequest::Power { request, .. } | NodeRequest::PacedPower((request, _)) =
            waiting.request
            && !request.is_reboot()
        {
            self.contact.forget_reading_of(request.target());
        }
        // Stop waiting for a read of lower priority. The response to that read then only refreshes
        // the cached reading.
        match std::mem::take(&mut self.phase) {
            Phase::Reading { ticket, .. } => self.contact.detach_read(ticket),
            Phase::Confirming { .. } => {}
            Phase::InitialRead { waiting: older, .. }
                if waiting.is_emergency() && !older.is_emergency() =>
            {
                self.queue.push_front(*older);
            }
            other => self.phase = other,
        }
        if waiting.is_emergency() {
            self.cancel_starts(out);
            if let Phase::Working(work)
            | Phase::Proposing {
                then: AfterCommit::ContinueWork(work),
                ..
            } = &mut self.phase
            {
                work.hasten_stop(context.now);
            }
            self.queue.push_front(waiting);
        } else {
            self.queue.push_back(waiting);
        }
    }

    /// Refuses the waiting requests that would start the machine after a newer emergency power-off.
    fn cancel_starts(&mut self, out: &mut Vec<Effect>) {
        let node = &self.record;
        self.queue.retain(|older| {
            let is_cancelled = older.request.asks_for_start();
            if is_cancelled {
                let text = format!(
                    "An emergency power-off of node {} has cancelled this request.",
                    node.id
                );
                // Clients would repeat the request after 409 or 503.
                out.push(Effect::refuse(older.caller, Refused::new(412, text)));
            }
            !is_cancelled
        });
    }

    pub(super) fn is_emergency_waiting(&self) -> bool {
        self.queue.front().is_some_and(QueuedRequest::is_emergency)
    }

    fn refuse_as_locked(
        &self,
        context: Context<'_>,
        waiting: &QueuedRequest,
        out: &mut Vec<Effect>,
    ) {
        out.push(self.lock_refused(&waiting.request));
        let refused = Refused::locked(self.record.id, context.host);
        out.push(Effect::refuse(waiting.caller, refused));
    }

    /// Stops queued requests from retrying a login that the BMC has just refused. The requests were
    /// made before the refusal, so they do not suggest that someone has fixed the login, and BMCs
    /// lock accounts after a few attempts.
    pub(super) fn login_was_refused(&mut self) {
        for waiting in &mut self.queue {
            waiting.retries_login = false;
        }
    }

    /// Whether the lock is held for an emergency power-off, or for a hard power-off that has an
    /// emergency power-off behind it. That one is not broken, because it does the same.
    pub(super) fn is_urgent(&self) -> bool {
        self.record.has_emergency_lock()
            || self.running_power_request() == Some(PowerRequest::Off)
                && self.is_emergency_waiting()
    }

    fn running_power_request(&self) -> Option<PowerRequest> {
        match self.record.intent.as_ref()?.kind {
            IntentKind::Power { request, .. } => Some(request),
            _ => None,
        }
    }

    /// Ends the wait of a soft power request or for a shutdown, if a hard power-off is queued or a
    /// stop is overdue: a system that hangs ignores the power button. Returns whether it did.
    pub(super) fn replace_soft_request(
        &mut self,
        context: Context<'_>,
        out: &mut Vec<Effect>,
    ) -> bool {
        let is_hard_off = |waiting: &QueuedRequest| {
            matches!(
                waiting.request,
                NodeRequest::Power {
                    request: PowerRequest::Off,
                    ..
                } | NodeRequest::PacedPower((PowerRequest::Off, _))
            )
        };
        let (event, only_waits): (_, fn(&Work) -> bool) = match self
            .running_power_request()
            .is_some_and(PowerRequest::is_soft)
        {
            true => (
                WorkEvent::Interrupted("a hard power-off has replaced it"),
                Work::awaits_power,
            ),
            false => (WorkEvent::PowerOffQueued, Work::is_shutting_down),
        };
        if (self.queue.iter().any(is_hard_off) || self.is_quick_read_due(context))
            && let Some(work) = self.phase.take_work_if(only_waits)
        {
            self.drive_work(context, work, event, out);
            return true;
        }
        false
    }

    /// Whether the proposal that accepts a request is waiting. A queued request can be a retry of
    /// that one, so it must not time out before the outcome is known.
    pub(super) const fn is_accepting(&self) -> bool {
        matches!(&self.phase, Phase::Proposing { then, .. } if then.caller().is_some())
    }

    /// Accepts the queued requests that are retries of an accepted one.
    pub(super) fn accept_retries(&mut self, out: &mut Vec<Effect>) {
        self.queue.retain(|waiting| {
            let is_retry = self.record.requests.contains(&waiting.id);
            out.extend(is_retry.then(|| Effect::accept(waiting.caller)));
            !is_retry
        });
    }

    /// Responds with 409 to the queued requests whose deadline has passed.
    pub(super) fn expire_waiting(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        let waits = |waiting: &QueuedRequest| waiting.deadline > context.now;
        if self.is_accepting() || self.queue.iter().all(waits) {
            return;
        }
        let (waiting, expired) = self.queue.drain(..).partition::<VecDeque<_>, _>(waits);
        self.queue = waiting;
        for waiting in expired {
            self.refuse_as_locked(context, &waiting, out);
        }
    }

    /// Responds with `NotOwner` to all queued requests, so that they are retried at the new owner.
    pub(super) fn dismiss_waiting(&mut self, out: &mut Vec<Effect>) {
        for waiting in self.queue.drain(..) {
            out.push(Effect::refuse(waiting.caller, NodeError::NotOwner(None)));
        }
    }
}
