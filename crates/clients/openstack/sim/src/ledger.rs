//! The power events that the simulated compute service received, and the resulting server states.

use serde::Serialize;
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
    /// Whether it is on; unknown until the first event.
    pub on: Option<bool>,
    /// The server's running task (Nova's `task_state`). While it is set, power events for the
    /// server have no effect.
    pub task: Option<Box<str>>,
    /// The number of accepted events.
    pub events: u64,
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
            if effect && record.task.is_none() {
                record.on = Some(on);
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
