//! One conductor's view of the replicated outbox, which holds the power events that Nova has not
//! received yet. The view says which events the conductor has to send, take over (*claim*) or hand
//! over.
//!
//! A *session* is one period of a conductor's right to manage nodes. Each event records one session
//! as its *sender*. A conductor *owns* the nodes that it manages.

use baton_model::command::Session;
use baton_model::outbox::{OutboxEvent, state_shown_to_nova};
use baton_model::port::compute::PowerUpdate;
use baton_model::state::ClusterState;
use uuid::Uuid;

/// A waiting event, as one conductor sees it.
#[derive(Clone, Copy, Debug)]
pub struct EventView<'a> {
    /// The event.
    pub event: &'a OutboxEvent,
    /// This conductor's duty for the event.
    pub duty: EventDuty,
    /// Whether the event hides the machine's state, and the cluster can end that before the
    /// read-back.
    pub is_hiding: bool,
}

/// What one conductor has to do with an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventDuty {
    /// Send it: this conductor owns the node, and this session is the recorded sender.
    Send,
    /// Hand it over: this session is the recorded sender, but another conductor owns the node.
    HandOver,
    /// Wait: this conductor owns the node, but the recorded sender is still alive and will hand the
    /// event over.
    Await,
    /// Claim it: the sender's session has ended.
    Claim,
    /// This conductor must not send the event. If it has already sent the event and Nova has
    /// accepted it, the conductor still records that outcome.
    Elsewhere,
}

/// The waiting event of `instance`, and what the conductor with the session `me` has to do with it.
#[must_use]
pub fn event_view(state: &ClusterState, me: Session, instance: Uuid) -> Option<EventView<'_>> {
    let event = state.outbox_of(instance)?;
    let owner = state.owner(state.node(event.node)?);
    let is_mine = event.sender == me;
    let part = match owner {
        Some(owner) if owner == me.conductor && is_mine => EventDuty::Send,
        Some(owner) if owner == me.conductor && state.is_live(event.sender) => EventDuty::Await,
        Some(owner) if owner == me.conductor => EventDuty::Claim,
        Some(_) if is_mine => EventDuty::HandOver,
        // If the node has no owner, there is nobody to hand the event over to.
        Some(_) | None => EventDuty::Elsewhere,
    };
    Some(EventView {
        event,
        duty: part,
        is_hiding: state_shown_to_nova(state, event).is_some(),
    })
}

/// Whether the session `me` is live and still the sender of every event of the batch. A conductor
/// that has lost a node finds that the event has another sender, or is gone.
#[must_use]
pub fn may_send(state: &ClusterState, me: Session, batch: &[PowerUpdate]) -> bool {
    let is_mine = |update: &PowerUpdate| {
        state
            .outbox_of(update.instance)
            .is_some_and(|event| event.sender == me)
    };
    state.is_live(me) && batch.iter().all(is_mine)
}
