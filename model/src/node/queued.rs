//! A power change that is decided, and waits for its turn without a lock.
//!
//! The starts of a rack form one queue in the replicated state, in the order of the log. A node
//! takes the lock when it has been first for the start interval, and leaves the queue in the same
//! log entry. So the interval holds across conductors and takeovers, and no two clocks are
//! compared.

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
    /// Who requested the change; `None` for a correction.
    pub caller: Option<Caller>,
    /// The rack in whose queue it waits; `None` if it is not paced.
    pub rack: Option<Box<str>>,
    /// Its serial in the log. Filled in by `apply`.
    pub serial: u64,
}

/// The status of a node's [`Queued`] change in the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueueStatus {
    /// This many starts of its rack come first, counted up to [`AHEAD_MAX`].
    Behind(u32),
    /// The change is a correction, and an operator has held corrections since it was queued.
    Held,
}

/// A node further back checks again after this many intervals. A long queue thus costs little, and
/// a queue that cancellations have shortened moves on within seconds.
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
