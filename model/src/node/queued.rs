//! A power change that is decided, and waits for its turn without a lock.
//!
//! The starts of a rack form one queue in the replicated state, in the order of the log. A node
//! takes the lock when it has been first for the start interval, and leaves the queue in the same
//! log entry. So the interval holds across conductors and takeovers, and no two clocks are compared.

use super::intent::IntentKind;
use super::power::{Caller, FAILED, PowerRequest};
use serde::{Deserialize, Serialize};

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Queued {
    /// The change.
    pub request: PowerRequest,
    /// The caller's timeout in seconds, which counts from the turn.
    pub timeout_s: Option<u32>,
    /// On whose behalf; `None` for a correction.
    pub caller: Option<Caller>,
    /// The rack in whose queue it waits; `None` if it is not paced.
    pub rack: Option<Box<str>>,
    /// Its place in the log. Filled in by `apply`.
    pub serial: u64,
}

/// What the cluster's state means for a node's [`Queued`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// This many starts of its rack come first, counted up to [`AHEAD_MAX`].
    Behind(u32),
    /// It is a correction, and an operator has held corrections since.
    Held,
}

/// A node further back looks again after this many intervals, so that a long queue costs little,
/// and one that is shortened by cancellations moves on within seconds.
pub const AHEAD_MAX: usize = 16;

impl Queued {
    /// The `last_error` of a change that is cancelled.
    pub(super) fn failure(&self, cause: &str) -> Box<str> {
        format!("{FAILED} to '{}': {cause}", self.request).into()
    }

    /// The work that carries it out.
    pub(super) const fn work(&self) -> IntentKind {
        IntentKind::Power {
            request: self.request,
            timeout_s: self.timeout_s,
            caller: self.caller,
        }
    }
}
