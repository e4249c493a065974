//! One conductor's view of the replicated outbox: which events it has to send, claim or hand over.

use baton_model::command::Session;
use baton_model::outbox::OutboxEvent;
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
}

/// What one conductor has to do with an event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventDuty {
    /// Send it: this conductor owns the node, and this session is the recorded sender.
    Send,
    /// Hand it over: this session is the recorded sender, but another conductor owns the node.
    HandOver,
    /// Wait until its live sender hands it over.
    Await,
    /// Claim it: the sender's session has ended.
    Claim,
    /// Only record the outcome, if Nova has already accepted it from this conductor.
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
        // Without an owner nobody could take it.
        Some(_) | None => EventDuty::Elsewhere,
    };
    Some(EventView { event, duty: part })
}

/// Whether this session is still the sender of every event of the batch. A stale owner finds
/// another sender, or no event.
#[must_use]
pub fn may_send(state: &ClusterState, me: Session, batch: &[PowerUpdate]) -> bool {
    let is_mine = |update: &PowerUpdate| {
        state
            .outbox_of(update.instance)
            .is_some_and(|event| event.sender == me)
    };
    state.is_live(me) && batch.iter().all(is_mine)
}
