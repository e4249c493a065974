//! Spreads the *starts* (power-ons) in a rack over time. A start waits in the rack's queue, and
//! begins one *start interval* after it has become first in that queue. See
//! [`baton_model::node::queued`].

use super::{AfterCommit, NodeCore};
use crate::interface::{Context, Effect, LogEvent};
use crate::work;
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::hardware::PowerDriver;
use baton_model::node::error_info::ErrorKind;
use baton_model::node::power::{Caller, PowerState};
use baton_model::node::queued::{QueueStatus, Queued};
use baton_model::port::node::NodeRequest;

/// How often per start interval the second node in a queue checks whether it has become first. On
/// average the node notices that half a check period late. With ten checks, that is a twentieth of
/// the interval, so the queue is 5 % slower.
const CHECKS_PER_INTERVAL: u32 = 10;

impl NodeCore {
    /// Returns the queue entry if the request has to wait for its turn in the rack.
    pub(super) fn paced(&self, context: Context<'_>, request: &NodeRequest) -> Option<Queued> {
        let node = &self.record;
        let (request, timeout_s, caller) = match *request {
            NodeRequest::PacedPower((request, timeout_s)) => (request, timeout_s, Caller::Operator),
            NodeRequest::Power {
                request,
                timeout_s,
                caller,
            } if context.settings.safeguards.paces_requests || caller == Caller::Fleet => {
                (request, timeout_s, caller)
            }
            _ => return None,
        };
        let is_paced = request.target() == PowerState::On
            && PowerDriver::of(node).has_bmc()
            // A request from a child node to its parent is not queued: the child has already waited
            // for its own turn.
            && caller != Caller::Relative
            // Do not queue in a waiting provision state such as `clean wait`: the waiting operation
            // takes the node's lock again as soon as the request has been served.
            && !node.provision_state.is_waiting();
        is_paced.then(|| Queued {
            request,
            timeout_s,
            caller: Some(caller),
            rack: Some(node.rack()),
            serial: 0,
        })
    }

    /// Tracks since when the node is first in its queue.
    pub(super) fn track_queue_position(&mut self, context: Context<'_>) {
        let since = self.first_since.unwrap_or(context.now);
        self.first_since = (context.turn == Some(QueueStatus::Behind(0))).then_some(since);
    }

    /// Returns when the queued power change is allowed to begin, or when to check its position
    /// again.
    pub(super) fn turn_due(&self, context: Context<'_>) -> Option<Mono> {
        let queued = self.record.queued.as_ref()?;
        let interval = context.settings.safeguards.start_interval;
        Some(match context.turn? {
            QueueStatus::Behind(0) if queued.rack.is_some() => self.first_since? + interval,
            QueueStatus::Behind(0) | QueueStatus::Held => context.now,
            QueueStatus::Behind(1) => context.now + interval / CHECKS_PER_INTERVAL,
            QueueStatus::Behind(ahead) => context.now + interval * (ahead - 1),
        })
    }

    /// Begins the queued power change if it is due. Returns whether a change is queued, even if
    /// that change is not due yet. The caller then skips power sync, so a read from a slow BMC
    /// cannot delay the queue.
    pub(super) fn take_turn(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        let Some(queued) = self.record.queued.as_deref() else {
            return false;
        };
        if self.turn_due(context).is_none_or(|due| due > context.now) {
            return true;
        }
        let queued = queued.clone();
        let expected = queued.request.target();
        let is_correction = queued.caller.is_none();
        let has_fault = is_correction && self.blocking_fault(context, expected).is_some();
        if context.turn == Some(QueueStatus::Held) || has_fault {
            let change = self.correction(context, expected, None);
            self.propose_if_unchanged(vec![change], out);
            return true;
        }
        let waits_for_parent = context.parent.is_some_and(|parent| parent.is_starting);
        if is_correction && waits_for_parent && queued.rack.is_some() {
            // Power sync does not start a child until its parent is on, so queue the start again.
            let requeue = vec![NodeChange::Queue(Some(queued))];
            self.first_since = None;
            self.propose_if_unchanged(requeue, out);
            return true;
        }
        if let Some(caller) = queued.caller {
            let request = NodeRequest::Power {
                request: queued.request,
                timeout_s: queued.timeout_s,
                caller,
            };
            if let Err(refused) = self.check(context, &request) {
                self.cancel_turn(&refused.text, out);
                return true;
            }
        }
        self.switch(context, &queued, out);
        true
    }

    /// Removes a queued change that is no longer allowed, and stores the reason in `last_error`.
    pub(super) fn cancel_turn(&mut self, cause: &str, out: &mut Vec<Effect>) {
        let error = self.record.queued.as_ref().map(|one| one.failure(cause));
        let mut changes = vec![NodeChange::Queue(None)];
        changes.extend(error.map(|error| NodeChange::error(ErrorKind::Power, &error)));
        self.propose_if_unchanged(changes, out);
    }

    /// Takes the node's lock and begins a power change for which no caller awaits a response.
    fn switch(&mut self, context: Context<'_>, change: &Queued, out: &mut Vec<Effect>) {
        let is_correction = change.caller.is_none();
        if is_correction {
            let recorded = change.request.target();
            let actual = recorded.opposite();
            out.push(Effect::Log(LogEvent::Forcing { actual, recorded }));
        }
        let kind = change.work();
        let purpose = kind.purpose();
        out.push(Effect::Log(LogEvent::LockRequested { purpose }));
        self.lock_requested_at = context.now;
        let mut changes = self.open_intent(context, kind, &work::of_queued(change), None);
        if change.caller.is_some_and(Caller::is_emergency) {
            // The error of a stop holds until its repetition has succeeded.
            changes.retain(|change| *change != NodeChange::LastError(None));
        }
        let then = AfterCommit::Start {
            caller: None,
            is_awaited: !is_correction,
        };
        self.propose(Some(self.record.revision), changes, then, out);
    }
}
