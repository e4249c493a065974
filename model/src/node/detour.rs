//! The conductors that do not get a node because they cannot reach its BMC (ADR 40).

use crate::ids::WallMs;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The feature level from which conductors try each other's BMCs.
pub const LEVEL: u32 = 3;

/// A route that has worked for a day is not flapping.
const FORGET_AFTER_MS: u64 = 24 * 3_600_000;

/// With the default options, a route that fails again and again is tried every 80 minutes.
const DOUBLINGS_MAX: u8 = 4;

/// The conductors that a node avoids. It stays in the record when the node returns, to count the
/// moves.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Detour {
    /// Their host names, each with the time of the move. Another conductor reached the BMC then.
    pub avoided: Vec<(Box<str>, WallMs)>,
    /// How often the node has moved for this reason, with less than a day between two moves.
    pub moves: u8,
    /// When it moved last.
    pub moved_at: WallMs,
}

impl Detour {
    /// Whether the conductor of this name is avoided.
    #[must_use]
    pub fn avoids(&self, host: &str) -> bool {
        self.avoided.iter().any(|(avoided, _)| &**avoided == host)
    }

    /// Returns a copy that no longer avoids `host`, which reaches the BMC again.
    #[must_use]
    pub fn without(&self, host: &str) -> Self {
        let mut next = self.clone();
        next.avoided.retain(|(avoided, _)| &**avoided != host);
        next
    }

    /// Returns the detour after a move from `failed`, which cannot reach the BMC, to `succeeded`.
    #[must_use]
    pub fn after_move(&self, failed: &str, succeeded: &str, now: WallMs) -> Self {
        let is_recent = now.0.abs_diff(self.moved_at.0) < FORGET_AFTER_MS;
        let mut next = self.without(failed).without(succeeded);
        next.avoided.push((failed.into(), now));
        next.moves = if is_recent { self.moves } else { 0 }.saturating_add(1);
        next.moved_at = now;
        next
    }

    /// The time between two probes of an avoided conductor. It doubles with each move.
    #[must_use]
    pub fn probe_interval(&self, shortest: Duration) -> Duration {
        shortest.saturating_mul(1 << self.moves.saturating_sub(1).min(DOUBLINGS_MAX))
    }
}
