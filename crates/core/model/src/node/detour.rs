//! *Detours*: if a node's conductor cannot reach the BMC but another conductor can, the node
//! *moves* to the other conductor and *avoids* the first one (ADR 40).

use crate::ids::WallMs;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// After a day without a move, the count of moves starts again: a network route that has worked
/// that long is not flapping.
const FORGET_AFTER_MS: u64 = 24 * 3_600_000;

/// The maximum number of times that the probe interval doubles. Four doublings make it 16 times as
/// long: 80 minutes with the default options.
const DOUBLINGS_MAX: u8 = 4;

/// The conductors that a node avoids because they cannot reach its BMC. The value stays in the
/// record when no conductor is avoided any more, to keep the count of moves.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Detour {
    /// The host names of the avoided conductors, each with the time when the node moved away from
    /// it. At that time, another conductor could reach the BMC.
    pub avoided: Vec<(Box<str>, WallMs)>,
    /// The number of recent moves of the node. The count restarts after a day without a move.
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

    /// Returns the time between two probes that check whether an avoided conductor reaches the BMC
    /// again. It starts at `shortest` and doubles with each further move.
    #[must_use]
    pub fn probe_interval(&self, shortest: Duration) -> Duration {
        shortest.saturating_mul(1 << self.moves.saturating_sub(1).min(DOUBLINGS_MAX))
    }
}
