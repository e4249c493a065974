//! The power events that the simulated compute service received, and the resulting server states.

use crate::nova::{self, Record};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use uuid::Uuid;

/// Maximum number of events that are kept; the oldest are dropped.
const RECEIVED_MAX: usize = 20_000;
/// Maximum number of servers: more than the machines of any test.
const SERVERS_MAX: usize = 500_000;

/// An accepted power event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ReceivedEvent {
    /// The sequence number of the event, from 1.
    pub number: u64,
    /// The number of the request that contained the event.
    pub request: u64,
    /// The server.
    pub server: Uuid,
    /// `POWER_ON` or `POWER_OFF`.
    pub tag: Box<str>,
}

/// A server as the service records it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Server {
    /// Whether it is active or stopped; unknown until the first event, and in other states.
    pub on: Option<bool>,
    /// The server's running task (Nova's `task_state`). While it is set, power events for the
    /// server have no effect.
    pub task: Option<Box<str>>,
    /// The number of accepted events.
    pub events: u64,
    #[serde(skip)]
    pub(super) model: nova::Server,
    /// Whether a test or an event has given it a state.
    #[serde(skip)]
    is_known: bool,
}

impl Server {
    /// Replaces its state. Without `on` and `vm_state`, it takes the state of its next event.
    pub(super) fn register(&mut self, registration: Registration) {
        let Registration {
            on,
            vm_state,
            task,
            user,
            ..
        } = registration;
        let mut record = on.map(Record::at_rest).unwrap_or_default();
        record.vm_state = vm_state.unwrap_or(record.vm_state);
        self.is_known = on.is_some() || vm_state.is_some();
        self.on = record.is_on().filter(|_| self.is_known);
        let action = nova::Action::Stop;
        if task.as_deref() == Some(action.task()) {
            self.model.last_action = Some(nova::RecordedAction { action, user });
        }
        self.task.clone_from(&task);
        self.model.record = Record { task, ..record };
    }

    fn handle_event(&mut self, is_on: bool) {
        // `baton dev` builds no servers, so a new one is in the state in which its event counts.
        if !self.is_known && self.task.is_none() {
            (self.model.record, self.is_known) = (Record::at_rest(!is_on), true);
        }
        let event = self.model.accept_event(is_on);
        self.model.handle_event(&event);
        self.on = self.model.record.is_on().filter(|_| self.is_known);
    }

    /// Returns its `vm_state`; `None` while nothing is known about it.
    pub(super) fn vm_state(&self) -> Option<nova::VmState> {
        self.is_known.then_some(self.model.record.vm_state)
    }
}

/// The body of `PUT /control/servers`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Registration {
    pub(super) id: Uuid,
    /// Sets `power_state`, and is the default for `vm_state`.
    pub(super) on: Option<bool>,
    pub(super) vm_state: Option<nova::VmState>,
    pub(super) task: Option<Box<str>>,
    /// Who has requested the task `powering-off`; by default the comparison.
    pub(super) user: Option<Box<str>>,
}

/// The received events, the server states and statistics.
#[derive(Debug, Default)]
pub struct Ledger {
    pub(super) received: VecDeque<ReceivedEvent>,
    pub(super) servers: BTreeMap<Uuid, Server>,
    pub(super) in_flight: BTreeMap<Uuid, u32>,
    /// The number of event requests.
    pub requests: u64,
    /// The number of accepted events.
    pub events: u64,
    /// The number of events that named the power state that their server already had: duplicates or
    /// unnecessary events.
    pub repeats: u64,
    /// The number of events whose server was also in another in-flight request. The order of such
    /// events is undefined.
    pub overlaps: u64,
    /// The largest number of servers in one request.
    pub largest: usize,
}

impl Ledger {
    /// Marks the servers of a request as in flight, and returns the request's number.
    pub(super) fn begin(&mut self, servers: &BTreeSet<Uuid>) -> u64 {
        self.requests += 1;
        self.largest = self.largest.max(servers.len());
        for server in servers {
            let count = self.in_flight.entry(*server).or_default();
            *count += 1;
            if *count > 1 {
                self.overlaps += 1;
            }
        }
        self.requests
    }

    pub(super) fn end(&mut self, servers: &BTreeSet<Uuid>) {
        for server in servers {
            if let Some(count) = self.in_flight.get_mut(server) {
                *count -= 1;
                if *count == 0 {
                    self.in_flight.remove(server);
                }
            }
        }
    }

    pub(super) fn record_event(&mut self, request: u64, server: Uuid, tag: &str, effect: bool) {
        self.events += 1;
        let known = self.servers.contains_key(&server);
        if known || self.servers.len() < SERVERS_MAX {
            let record = self.servers.entry(server).or_default();
            let on = tag == "POWER_ON";
            record.events += 1;
            self.repeats += u64::from(record.on == Some(on));
            if effect {
                record.handle_event(on);
            }
        }
        if self.received.len() == RECEIVED_MAX {
            self.received.pop_front();
        }
        self.received.push_back(ReceivedEvent {
            number: self.events,
            request,
            server,
            tag: tag.into(),
        });
    }

    /// The newest events, oldest first.
    pub fn received(&self) -> impl ExactSizeIterator<Item = &ReceivedEvent> {
        self.received.iter()
    }

    /// Returns the record of a server.
    #[must_use]
    pub fn server(&self, id: Uuid) -> Option<&Server> {
        self.servers.get(&id)
    }
}
