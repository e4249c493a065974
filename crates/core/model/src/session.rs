//! Sessions: which conductors are alive, decided without a wall clock. A conductor may manage nodes
//! only while it has a session.
//!
//! A conductor renews its session with the Raft leader, and each side times the session on its own
//! monotonic clock. `ttl` is the session period, and `margin` is a fifth of it. The conductor stops
//! acting at `ttl - margin` after it *sent* its last successful renewal. The leader declares the
//! conductor dead at `ttl + margin` after it *received* that renewal. Between these times lies a
//! gap of `2 * margin`, or 40 % of `ttl`, in which nobody acts on the conductor's nodes. So this is
//! safe as long as the two clocks drift apart by less than that gap within one `ttl`.

use crate::env::Mono;
use std::time::Duration;

/// The periods of sessions; the same on every conductor.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionPeriods {
    /// How long a renewal holds (`[cluster]session_ttl_ms`).
    pub ttl: Duration,
}

impl SessionPeriods {
    /// The margin is a fifth of the period, to allow for scheduling pauses and clock drift.
    const MARGIN_PARTS: u32 = 5;

    /// Returns the periods of a session that the leader has extended.
    #[must_use]
    pub fn extended(self, extension: Duration) -> Self {
        Self {
            ttl: self.ttl + extension,
        }
    }

    /// The safety margin by which the conductor shortens the period and the leader extends it.
    #[must_use]
    pub fn margin(self) -> Duration {
        self.ttl / Self::MARGIN_PARTS
    }

    /// Returns until when the conductor is allowed to act after a renewal that it sent at `sent`.
    #[must_use]
    pub fn holder_until(self, sent: Mono) -> Mono {
        sent + self.ttl.saturating_sub(self.margin())
    }

    /// How often to renew: four tries fit into a period, so that one lost packet costs nothing.
    #[must_use]
    pub fn renew_every(self) -> Duration {
        self.ttl / 4
    }

    /// How long the leader waits after it has received a renewal.
    #[must_use]
    pub fn grace(self) -> Duration {
        self.ttl + self.margin()
    }
}
