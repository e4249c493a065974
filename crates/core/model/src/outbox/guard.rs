//! The race guard, which keeps Nova from undoing a power change before Nova has been notified of
//! that change.
//!
//! Nova periodically compares its records with the machines, and stops the machine of a stopped
//! server. baton asks Nova who is behind a stop (ADR 73). These two measures need no response:
//!
//! - Nova is shown the previous state until it has accepted the event ([`state_shown_to_nova`]).
//! - Every conductor notes on its own clock when it learned of an undelivered start. For a limited
//!   time from then, the conductor refuses a stop whose author is unknown.
//!
//! Changes that Nova expects are not guarded ([`is_expected`]). For example, a user must be able to
//! stop a server right after its deployment has powered it on.

use crate::env::Mono;
use crate::node::power::{PowerCause, PowerRequest, PowerState};
use crate::object::history::work_at;
use crate::outbox::OutboxEvent;
use crate::state::ClusterState;
use std::collections::BTreeMap;
use std::time::Duration;
use uuid::Uuid;

/// How long Nova's contradicting requests are still refused after Nova has acknowledged the event.
/// Nova hands the event to another of its processes, which takes a moment to record it.
pub const SETTLING: Duration = Duration::from_secs(5);

/// Whether Nova requested the operation that made this power change. Nova deploys, rescues and
/// removes instances itself, and expects the resulting power changes. It does not expect those of
/// service steps, which operators request.
#[must_use]
pub fn is_expected(state: &ClusterState, event: &OutboxEvent) -> bool {
    event.cause == PowerCause::Step
        && state.node(event.node).is_some_and(|node| {
            let work = work_at(state, node, event.seq);
            ["deploying", "rescue", "unprovision"].contains(&&*work)
        })
}

/// Returns the power state to show to Nova until Nova receives `event`; `None` if there is nothing
/// to hide. If Nova saw the new state before the event, it would record that state, undo the
/// change, and ignore the event as redundant (`compute/manager.py`, `_sync_instance_power_state`
/// and `_is_state_valid_for_power_update_event`).
#[must_use]
pub fn state_shown_to_nova(state: &ClusterState, event: &OutboxEvent) -> Option<PowerState> {
    let is_unexpected =
        event.is_waiting() && event.cause != PowerCause::Compute && !is_expected(state, event);
    event.before.filter(|_| is_unexpected)
}

/// A power change that Nova has not processed yet, and that a request from Nova would undo.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Contradiction {
    /// The state that the machine went to.
    pub state: PowerState,
    /// The cause of the change.
    pub cause: PowerCause,
    /// How long ago this conductor learned of the change.
    pub age: Duration,
}

#[derive(Clone, Copy, Debug)]
struct TrackedChange {
    seq: u64,
    state: PowerState,
    cause: PowerCause,
    since: Mono,
    acknowledged: Option<Mono>,
}

/// Tracks each undelivered power event, until [`SETTLING`] after its acknowledgement.
#[derive(Clone, Debug, Default)]
pub struct RaceGuard {
    changes: BTreeMap<Uuid, TrackedChange>,
    // The acknowledged changes by time, so that pruning visits only the expired ones.
    acknowledged: BTreeMap<(Mono, Uuid), u64>,
}

impl RaceGuard {
    /// Updates the guard with the current event of this instance.
    pub fn update(&mut self, now: Mono, instance: Uuid, event: Option<&OutboxEvent>) {
        self.prune(now);
        match event.filter(|event| event.is_waiting()) {
            Some(event) => {
                let known = self.changes.get(&instance);
                if known.is_none_or(|known| known.seq != event.seq) {
                    let noted = TrackedChange {
                        seq: event.seq,
                        state: event.state,
                        cause: event.cause,
                        since: now,
                        acknowledged: None,
                    };
                    self.changes.insert(instance, noted);
                }
            }
            None => {
                if let Some(noted) = self.changes.get_mut(&instance)
                    && noted.acknowledged.is_none()
                {
                    noted.acknowledged = Some(now);
                    self.acknowledged.insert((now, instance), noted.seq);
                }
            }
        }
    }

    fn prune(&mut self, now: Mono) {
        while let Some(((at, instance), seq)) = self
            .acknowledged
            .first_key_value()
            .map(|(key, seq)| (*key, *seq))
        {
            if now.since(at) < SETTLING {
                break;
            }
            self.acknowledged.remove(&(at, instance));
            if self
                .changes
                .get(&instance)
                .is_some_and(|noted| noted.seq == seq && noted.acknowledged.is_some())
            {
                self.changes.remove(&instance);
            }
        }
    }

    /// Clears the guard after the whole replicated state was replaced.
    pub fn reset(&mut self) {
        *self = Self::default();
    }

    /// Returns the power change that Nova's `request` would undo, if the change is younger than
    /// `window` and Nova has not processed it yet. Changes that Nova requested itself are not
    /// returned. `event` is the instance's current event in the replicated state, which can be
    /// newer than the change that this guard has tracked.
    #[must_use]
    pub fn contradiction(
        &self,
        now: Mono,
        instance: Uuid,
        event: Option<&OutboxEvent>,
        request: PowerRequest,
        window: Duration,
    ) -> Option<Contradiction> {
        if let Some(event) = event.filter(|event| event.is_waiting())
            && self
                .changes
                .get(&instance)
                .is_none_or(|noted| noted.seq != event.seq)
        {
            let contradicts = event.cause != PowerCause::Compute && event.state != request.target();
            return contradicts.then_some(Contradiction {
                state: event.state,
                cause: event.cause,
                age: Duration::ZERO,
            });
        }
        let noted = self.changes.get(&instance)?;
        let over = noted
            .acknowledged
            .is_some_and(|at| now.since(at) >= SETTLING);
        let age = now.since(noted.since);
        let contradicts = noted.cause != PowerCause::Compute && noted.state != request.target();
        (contradicts && !over && age < window).then_some(Contradiction {
            state: noted.state,
            cause: noted.cause,
            age,
        })
    }
}
