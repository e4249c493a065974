//! The part of `apply` (which executes Raft log entries) that changes the outbox. The outbox has
//! one power event per instance, which tells Nova that the machine was powered on or off.
//!
//! The *owner* of a node is the conductor that manages it. The `sender` of an event is the
//! conductor that sends it, identified by its session in the cluster. An event is *in doubt* if an
//! earlier request to Nova could still be in flight. A *dead* event (dead letter) could not be
//! delivered, and waits for an operator.

use super::Entry;
use crate::command::{
    ClaimEvents, DecideDeadLetters, Decision, EventDone, EventOutcome, Refusal, ReleaseEvents,
    Reply, Session,
};
use crate::ids::{Incarnation, NodeId};
use crate::level::Feature;
use crate::node::power::{PowerCause, PowerState};
use crate::node::record::NodeRecord;
use crate::outbox::{
    DeadReason, Delivery, EventStatus, OutboxEvent, WAITING_MAX, state_shown_to_nova,
};
use crate::state::Change;
use uuid::Uuid;

impl Entry<'_> {
    /// Stores a new event for the instance, replacing the previous one. `record` is the node after
    /// the change.
    pub(super) fn enqueue_event(&mut self, mut event: OutboxEvent, record: &NodeRecord) {
        let former = self.state.event_of(event.instance);
        // If Nova has not received the previous event, the two events are merged: `before` is set
        // to the power state that Nova still assumes.
        if let Some(unheard) = former.and_then(|former| state_shown_to_nova(self.state, former))
            && event.cause != PowerCause::Comparison
        {
            event.before = Some(unheard);
        }
        if !self.state.has(Feature::PowerStateBeforeEvent) {
            event.before = None;
        }
        match former.filter(|former| former.is_waiting() || former.in_doubt) {
            // A request to Nova for this instance may be in flight, so keep the conductor that sent
            // it as the sender.
            Some(former) => event.sender = former.sender,
            None => {
                // The proposer can be a draining conductor that holds the node's lock but is no
                // longer its owner. The event is sent by the owner in any case.
                event.sender = self.state.owner_session(record).unwrap_or(event.sender);
                if self.state.outbox_len() >= WAITING_MAX {
                    let reason = DeadReason::NoRoom;
                    event.status = EventStatus::Dead {
                        at: self.at,
                        reason,
                    };
                }
            }
        }
        self.touch(Change::Outbox(event.instance));
        self.state.put_event(event);
    }

    /// Whether a request of Nova has to replace an event that hides the machine's state. Nova would
    /// otherwise store the hidden state as the result of its own request.
    pub(super) fn ends_hiding(&self, record: &NodeRecord) -> bool {
        let event = record.instance_uuid.and_then(|id| self.state.event_of(id));
        self.state.has(Feature::ComparisonStops)
            && event.is_some_and(|event| state_shown_to_nova(self.state, event).is_some())
    }

    /// If the machine should run, stores the event that makes its server active (ADR 73). Otherwise
    /// only notes that Nova has not applied the last event.
    pub(super) fn comparison_stop(&mut self, node: NodeId) -> Result<Reply, Refusal> {
        let record = self.record(node)?;
        let is_on = record.power_state == Some(PowerState::On);
        let Some(instance) = record.instance_uuid.filter(|_| is_on) else {
            return Ok(self.done());
        };
        if record.should_run() {
            let event = OutboxEvent {
                seq: self.position.serial(),
                node,
                instance,
                state: PowerState::On,
                cause: PowerCause::Comparison,
                at: self.at,
                // If the node has no owner, its next one claims the event.
                sender: Session {
                    conductor: self.by,
                    incarnation: Incarnation(0),
                },
                status: EventStatus::Waiting,
                in_doubt: false,
                before: Some(PowerState::Off),
            };
            self.enqueue_event(event, &record);
        } else if let Some(event) = self
            .state
            .event_of(instance)
            .filter(|one| one.is_recorded())
        {
            let (at, how) = (self.at, Delivery::Unconfirmed);
            self.put_event(OutboxEvent {
                status: EventStatus::Delivered { at, how },
                ..event.clone()
            });
        }
        Ok(self.done())
    }

    pub(super) fn events_done(&mut self, events: &[EventDone]) -> Reply {
        for done in events {
            let is_open = |event: &&OutboxEvent| {
                event.is_waiting()
                    || event.is_unconfirmed() && self.state.has(Feature::ComparisonStops)
            };
            let Some(event) = self.state.event_of(done.instance).filter(is_open) else {
                continue;
            };
            if event.seq != done.seq {
                continue;
            }
            if !self.is_on(event.node, event.instance) {
                self.remove_event(done.instance);
                continue;
            }
            let at = self.at;
            let status = match done.outcome {
                EventOutcome::Accepted => {
                    let event = event.clone();
                    self.put_event(OutboxEvent {
                        before: None,
                        ..event
                    });
                    continue;
                }
                EventOutcome::Delivered(how) => EventStatus::Delivered { at, how },
                EventOutcome::Rejected(code) => EventStatus::Dead {
                    at,
                    reason: DeadReason::Code(code),
                },
            };
            self.put_event(OutboxEvent {
                status,
                // If another conductor has become the sender in the meantime, its request for this
                // event could still be in flight.
                in_doubt: done.in_doubt || event.sender.conductor != self.by,
                ..event.clone()
            });
        }
        self.done()
    }

    pub(super) fn claim_events(&mut self, claim: &ClaimEvents) -> Result<Reply, Refusal> {
        let session = claim.session;
        if !self.state.is_live(session) {
            return Err(Refusal::SessionOver);
        }
        for instance in &claim.instances {
            let Some(event) = self.state.outbox_of(*instance) else {
                continue;
            };
            let owner = self
                .state
                .node(event.node)
                .and_then(|node| self.state.owner(node));
            if owner == Some(session.conductor) && event.sender != session {
                self.put_event(OutboxEvent {
                    sender: session,
                    ..event.clone()
                });
            }
        }
        Ok(self.done())
    }

    pub(super) fn release_events(&mut self, release: &ReleaseEvents) -> Reply {
        for (instance, seq) in &release.events {
            let Some(event) = self.state.outbox_of(*instance) else {
                continue;
            };
            let owner = self
                .state
                .node(event.node)
                .and_then(|node| self.state.owner_session(node));
            if let Some(owner) = owner
                && event.seq == *seq
                && event.sender == release.session
                && owner != release.session
            {
                self.put_event(OutboxEvent {
                    sender: owner,
                    ..event.clone()
                });
            }
        }
        self.done()
    }

    pub(super) fn decide_dead_letters(&mut self, command: &DecideDeadLetters) -> Reply {
        for instance in &command.instances {
            let Some(event) = self.state.event_of(*instance).filter(|one| one.is_dead()) else {
                continue;
            };
            match command.decision {
                Decision::Drop => self.remove_event(*instance),
                Decision::Resend => {
                    let owner = self
                        .state
                        .node(event.node)
                        .and_then(|node| self.state.owner_session(node));
                    self.put_event(OutboxEvent {
                        seq: self.position.serial(),
                        // Make the owner the sender, unless the event is in doubt. If the event is
                        // not in doubt, Nova has responded, so the previous sender has no request
                        // in flight.
                        sender: owner.filter(|_| !event.in_doubt).unwrap_or(event.sender),
                        status: EventStatus::Waiting,
                        in_doubt: false,
                        ..event.clone()
                    });
                }
            }
        }
        self.done()
    }

    /// Removes the events of a deleted node, because the node no longer has an owner that could
    /// send them.
    pub(super) fn forget_events_of(&mut self, node: NodeId) {
        for instance in self.state.instances_with_events(node) {
            self.remove_event(instance);
        }
    }

    /// Removes the event of an instance that has left its node, if the event is delivered or dead.
    /// A waiting event stays and is still sent.
    pub(super) fn forget_settled(&mut self, instance: Uuid) {
        let settled = |event: &&OutboxEvent| !event.is_waiting();
        if self.state.event_of(instance).filter(settled).is_some() {
            self.touch(Change::Outbox(instance));
            self.state.remove_event(instance);
        }
    }

    fn is_on(&self, node: NodeId, instance: Uuid) -> bool {
        self.state
            .node(node)
            .is_some_and(|record| record.instance_uuid == Some(instance))
    }

    /// Stores an event. Unlike `touch`, this function does not check whether `changes` already
    /// lists the event, because that would be slow for commands that name many instances. The check
    /// is not needed: after a command has changed an event, the event no longer meets the command's
    /// condition, so it is not changed twice.
    fn put_event(&mut self, event: OutboxEvent) {
        self.changes.push(Change::Outbox(event.instance));
        self.state.put_event(event);
    }

    fn remove_event(&mut self, instance: Uuid) {
        self.changes.push(Change::Outbox(instance));
        self.state.remove_event(instance);
    }
}
