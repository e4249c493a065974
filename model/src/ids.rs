//! Newtypes for all ids and counters, so that they cannot be mixed up.

use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

/// The UUID of a managed machine; Ironic's `node.uuid`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct NodeId(pub Uuid);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

macro_rules! counted {
    ($($(#[$doc:meta])* $name:ident;)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl $name {
            /// Returns the next value. Saturates, which takes 584 years at one increment per
            /// nanosecond.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.0)
            }
        }
    )*};
}

counted! {
    /// A conductor: one process of the cluster, and its Raft participant id.
    ConductorId;
    /// Numbers the sessions of a conductor. Each session has a higher one, so a late message of an
    /// earlier session is recognised.
    Incarnation;
    /// How often a conductor's process has been started, this start included.
    StartCount;
    /// The fencing number of a node. It increases when a different owner first acts and when a lock
    /// is broken.
    Epoch;
    /// The version of a replicated record; each change increases it.
    Revision;
    /// Identifies one pending request or action of an actor, so that a late response is recognised.
    Ticket;
    /// The position of an entry in the Raft log.
    LogIndex;
    /// One open or closed intent of a node (the exclusive lock); unique per node.
    IntentId;
    /// A wall-clock instant in milliseconds since the Unix epoch, used for timestamps in records.
    WallMs;
}

/// The position of a proposal in the log: its entry, and its offset among the proposals of that
/// entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Position {
    /// The index of the log entry.
    pub index: LogIndex,
    /// The offset in the entry, from 0, below [`Position::PLACES`].
    pub place: u8,
}

impl Position {
    /// Limit of proposals per entry. The offset must fit into 64 bits beside the index, and a group
    /// commit of this size already makes the cost per proposal negligible.
    pub const PLACES: usize = 1 << u8::BITS;

    /// Returns a number that is unique to this proposal and increases along the log.
    #[must_use]
    pub const fn serial(self) -> u64 {
        (self.index.0 << u8::BITS) | self.place as u64
    }
}

impl From<LogIndex> for Position {
    fn from(index: LogIndex) -> Self {
        Self { index, place: 0 }
    }
}

/// The id of one API request, `req-<uuid>`; replaying a request with the same id does nothing
/// twice.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct RequestId(pub Box<str>);

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One session of a conductor: its id and session number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Session {
    /// The id of the conductor.
    pub conductor: ConductorId,
    /// The number of the session.
    pub incarnation: Incarnation,
}
