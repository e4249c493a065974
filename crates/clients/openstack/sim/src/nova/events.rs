//! The way of a `power-update` event from Nova's API to the record of its server.

use super::work::Work;
use super::{Record, Server};
use std::collections::{BTreeMap, VecDeque};
use uuid::Uuid;

/// An event that the API has accepted, with the copy of the server that it sends to nova-compute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueuedEvent {
    is_on: bool,
    copy: Record,
}

impl Server {
    /// Accepts `POWER_ON` or `POWER_OFF` at the API, which changes nothing yet.
    #[must_use]
    pub fn accept_event(&self, is_on: bool) -> QueuedEvent {
        let copy = self.record.clone();
        QueuedEvent { is_on, copy }
    }

    /// Applies or ignores an event, as `power_update` does. Returns false if the event has to wait
    /// for the server's lock.
    pub fn handle_event(&mut self, event: &QueuedEvent) -> bool {
        if self.work.as_ref().is_some_and(Work::holds_lock) {
            return false;
        }
        // Of the current record, only the task is checked, when the change is saved.
        if event.copy == Record::at_rest(!event.is_on) && self.record.task.is_none() {
            self.record = Record::at_rest(event.is_on);
        }
        true
    }
}

/// The accepted events that nova-compute has not handled yet, by request.
#[derive(Debug, Default)]
pub struct EventQueue(Vec<VecDeque<(Uuid, QueuedEvent)>>);

impl EventQueue {
    /// Adds the events of one request.
    pub fn push(&mut self, events: impl IntoIterator<Item = (Uuid, QueuedEvent)>) {
        self.0.push(events.into_iter().collect());
    }

    /// Handles the events of each request in turn, up to the first whose server is locked. Other
    /// requests do not wait for that one.
    pub fn run(&mut self, servers: &mut BTreeMap<Uuid, Server>) {
        self.0.retain_mut(|events| {
            while let Some((id, event)) = events.front() {
                let server = servers.get_mut(id);
                if server.is_some_and(|server| !server.handle_event(event)) {
                    return true;
                }
                events.pop_front();
            }
            false
        });
    }
}
