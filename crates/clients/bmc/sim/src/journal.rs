//! The power journal of a simulated machine. It records each power command with its sender, and
//! each edge (an actual change of the power) with its cause.
//!
//! Tests use the journal to prove that no unrequested edge occurred. The journal is a ring buffer
//! that drops old entries, so it also keeps a total count of edges, [`Journal::edges`]. If a test
//! has read fewer edges than that count, the test has missed an edge.

use crate::ring::Ring;
use baton_model::env::Mono;
use baton_model::machine::PowerAction;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::Arc;

/// The channel through which a command or power change reached the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Via {
    /// An IPMI session.
    Ipmi,
    /// A Redfish request.
    Redfish,
    /// The simulator's control endpoint, as an ordinary command with the machine's own delays.
    Control,
    /// The power button or a shutdown by the operating system: immediate, and without the
    /// conductor's knowledge.
    BehindTheBack,
}

/// The source of a command or power change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The channel.
    pub via: Via,
    /// The BMC user, where there is one.
    pub user: Option<Arc<str>>,
    /// The id of the BMC session, if there is one. The id is never zero.
    pub session: Option<u32>,
    /// The client's address.
    pub remote: Option<SocketAddr>,
}

impl Origin {
    /// The origin of a change made at the machine itself, without the BMC.
    pub const BEHIND_THE_BACK: Self = Self {
        via: Via::BehindTheBack,
        user: None,
        session: None,
        remote: None,
    };
}

/// A change of the machine's power. A reset or an NMI also counts as an edge, because it disrupts
/// the running software.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Edge {
    /// Off to on.
    On,
    /// On to off.
    Off,
    /// Restarted while on.
    Reset,
    /// Diagnostic interrupt while on.
    Nmi,
}

/// The result of a power command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The command causes an edge, now or after the machine's delay.
    Started,
    /// The machine is already in the requested power state, or is changing to that state; nothing
    /// happens.
    AlreadyThere,
    /// The machine is off, and the command requires it to be on.
    NeedsPower,
    /// The BMC acknowledged the command, but nothing happens (an injected fault, or an operating
    /// system that ignores the soft-off).
    Ignored,
    /// The BMC refused the command.
    Refused,
    /// The BMC refused the command temporarily.
    Busy,
}

/// An event in the journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalEvent {
    /// A command arrived.
    Command(PowerAction, Outcome),
    /// The power changed.
    Edge(Edge),
}

/// One line of the journal with its time and origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The sequence number of this entry in the machine's journal, starting at 1.
    pub seq: u64,
    /// When the event happened, on the simulator's clock. For an edge, this is when the power
    /// changed, not when the change was requested.
    pub at: Mono,
    /// The command or edge.
    pub event: JournalEvent,
    /// The source of the event.
    pub origin: Origin,
}

/// A ring buffer of the newest entries, with counters that also include the dropped entries.
#[derive(Clone, Debug)]
pub struct Journal {
    ring: Ring<Entry>,
    edges: u64,
}

impl Journal {
    /// Creates an empty journal that keeps the last `capacity` entries. Allocates nothing yet.
    #[must_use]
    pub const fn new(capacity: u16) -> Self {
        Self {
            ring: Ring::new(capacity),
            edges: 0,
        }
    }

    /// Appends an entry, and drops the oldest one if the journal is full.
    pub fn write(&mut self, at: Mono, event: JournalEvent, origin: Origin) {
        self.edges += u64::from(matches!(event, JournalEvent::Edge(_)));
        self.ring.push(|seq| Entry {
            seq,
            at,
            event,
            origin,
        });
    }

    /// The entries that are still stored and whose sequence number is greater than `after`, oldest
    /// first.
    pub fn after(&self, after: u64) -> impl Iterator<Item = &Entry> {
        self.ring.after(after)
    }

    /// The edges that are still stored, oldest first.
    pub fn kept_edges(&self) -> impl Iterator<Item = (&Entry, Edge)> {
        self.after(0).filter_map(|entry| match entry.event {
            JournalEvent::Edge(edge) => Some((entry, edge)),
            JournalEvent::Command(..) => None,
        })
    }

    /// How many entries were ever written.
    #[must_use]
    pub const fn written(&self) -> u64 {
        self.ring.written()
    }

    /// How many edges there ever were.
    #[must_use]
    pub const fn edges(&self) -> u64 {
        self.edges
    }

    /// How many commands ever arrived.
    #[must_use]
    pub const fn commands(&self) -> u64 {
        self.written() - self.edges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_outlive_the_ring() {
        let mut journal = Journal::new(2);
        for at in 0..5 {
            journal.write(
                Mono(at),
                JournalEvent::Edge(Edge::On),
                Origin::BEHIND_THE_BACK,
            );
        }
        journal.write(
            Mono(9),
            JournalEvent::Command(PowerAction::On, Outcome::AlreadyThere),
            Origin::BEHIND_THE_BACK,
        );
        assert_eq!(
            (journal.edges(), journal.commands(), journal.written()),
            (5, 1, 6)
        );
        assert_eq!(
            journal.after(0).map(|e| e.seq).collect::<Vec<_>>(),
            vec![5, 6]
        );
        assert_eq!(journal.kept_edges().count(), 1);
    }
}
