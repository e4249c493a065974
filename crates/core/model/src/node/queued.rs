//! A power change that has been accepted, and waits for its turn without holding the node's lock.
//!
//! The machines of a rack are powered on one after the other, with a minimum *start interval*
//! between two machines. The pending power-ons (*starts*) of a rack form one queue in the
//! replicated state, in the order of the Raft log. When a node has been first in the queue for one
//! interval, a single log entry locks the node and removes it from the queue. Only then does the
//! interval of the next node begin. So the interval is kept even if the nodes have different
//! conductors or change their conductor, and the clocks of two conductors are never compared.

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
    /// Who requested the change. `None` marks a *correction*: power sync switches the machine back
    /// to its recorded power state.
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
    /// The change is a correction by power sync, and an operator suspended all corrections after
    /// this one was queued.
    Held,
}

/// The maximum number of starts that are counted ahead of a node in the queue. A node that is
/// further back checks its position again after this number of start intervals. The cap keeps
/// counting cheap in a long queue. It is low enough that nodes notice within seconds when
/// cancellations have shortened the queue.
pub const AHEAD_MAX: usize = 16;

impl Queued {
    /// The `last_error` of a change that is cancelled.
    pub fn failure(&self, cause: &str) -> Box<str> {
        format!("{FAILED} to '{}': {cause}", self.request).into()
    }

    /// Returns the operation that carries out the change, as it is recorded in the node's lock.
    pub const fn work(&self) -> IntentKind {
        IntentKind::Power {
            request: self.request,
            timeout_s: self.timeout_s,
            caller: self.caller,
        }
    }
}
