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
            /// Returns the next value. It saturates at `u64::MAX`, which would take 584 years to
            /// reach at one increment per nanosecond.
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
    /// The number of a conductor's session (its right to manage nodes, which expires unless
    /// renewed). Each new session has a higher number, so a late message of an earlier session is
    /// recognised.
    Incarnation;
    /// How often a conductor's process has been started, this start included.
    StartCount;
    /// The epoch of a node: changes that are proposed with an older number are refused. It
    /// increases when a different conductor first changes the node, when a conductor takes over the
    /// node's lock, and when an administrator forcibly releases that lock.
    Epoch;
    /// The version of a replicated record; each change increases it.
    Revision;
    /// Identifies one pending request or action of an actor, so that a late response is recognised.
    Ticket;
    /// The position of an entry in the Raft log.
    LogIndex;
    /// Identifies one acquisition of a node's exclusive lock (an `Intent`). It is unique per node.
    IntentId;
    /// A wall-clock instant in milliseconds since the Unix epoch, used for timestamps in records.
    WallMs;
}

/// The position of a proposal (a requested change) in the Raft log. One log entry can contain
/// several proposals, so the position is the entry's index and an offset within the entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Position {
    /// The index of the log entry.
    pub index: LogIndex,
    /// The offset in the entry, from 0, below [`Position::PLACES`].
    pub place: u8,
}

impl Position {
    /// The maximum number of proposals in one log entry. `serial` packs the index and the offset
    /// into 64 bits, of which the offset gets 8. A batch of 256 proposals already makes the cost
    /// per proposal negligible.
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

/// Parses a UUID that a client sent. Only the hyphenated form is accepted. Otherwise a name that
/// consists of 32 hex digits would be mistaken for a UUID.
#[must_use]
pub fn parse_uuid(text: &str) -> Option<Uuid> {
    (text.len() == 36)
        .then(|| Uuid::try_parse(text).ok())
        .flatten()
}

/// Whether a text can be a resource name: 1 to 255 of RFC 3986's unreserved characters.
#[must_use]
pub fn is_name(text: &str) -> bool {
    (1..=255).contains(&text.len())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~'))
}

/// The id of one API request, `req-<uuid>`. A retry with the same id is not executed again.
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

/// Returns the id of the Glance image that `source` names, if any. The id is either the whole text,
/// as Nova writes it, or comes after `glance://`.
#[must_use]
pub fn glance_id(source: &str) -> Option<Uuid> {
    let id = source.strip_prefix("glance://").unwrap_or(source);
    Uuid::parse_str(id.trim()).ok()
}
