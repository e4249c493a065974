//! A power change that has been accepted, and waits for its turn without holding the node's lock.
//!
//! The machines of a rack are powered on one after the other, with a minimum *start interval*
//! between two of them. The pending power-ons (*starts*) of a rack form one queue in the replicated
//! state, in the order of the Raft log. When a node has been first in the queue for one interval,
//! it takes its lock and leaves the queue in the same log entry. So the interval is kept even if
//! the nodes have different conductors or change their conductor, and no two clocks are compared.

use super::intent::IntentKind;
use super::power::{Caller, FAILED, PowerRequest};
use serde::{Deserialize, Serialize};

/// A power change that waits in the queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Queued {
    /// The change.
    pub request: PowerRequest,
    /// The caller's timeout in seconds, counted from when the change leaves the queue.
    pub timeout_s: Option<u32>,
    /// Who requested the change; `None` for a correction, with which power sync restores the
    /// recorded state.
    pub caller: Option<Caller>,
    /// The rack in whose queue the change waits; `None` if it need not wait for other machines.
    pub rack: Option<Box<str>>,
    /// The position in the Raft log at which the change was queued (`Position::serial`). It is
    /// filled in when the log entry is applied.
    pub serial: u64,
}

/// The status of a node's [`Queued`] change in the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueueStatus {
    /// The number of starts that are ahead of this change in its rack's queue, capped at
    /// [`AHEAD_MAX`].
    Behind(u32),
    /// The change is a correction, and an operator has held corrections since it was queued.
    Held,
}

/// The most starts that are counted ahead of a node in the queue. A node that is further back
/// checks its position again after this number of start intervals. So a long queue costs little,
/// and if cancellations shorten the queue, its nodes notice within seconds.
pub const AHEAD_MAX: usize = 16;

impl Queued {
    /// The `last_error` of a change that is cancelled.
    pub fn failure(&self, cause: &str) -> Box<str> {
        format!("{FAILED} to '{}': {cause}", self.request).into()
    }

    /// The work that carries it out.
    pub const fn work(&self) -> IntentKind {
        IntentKind::Power {
            request: self.request,
            timeout_s: self.timeout_s,
            caller: self.caller,
        }
    }
}
