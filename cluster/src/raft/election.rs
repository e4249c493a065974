//! [`Election`]: gives an election the time that slow disks need.
//!
//! An election takes several syncs in sequence, and openraft starts the next one after a fixed
//! timeout. So a member that has stored a vote neither requests nor grants a pre-vote for a
//! multiple of the time that this took. If a majority is slow, every quorum has such a member. If
//! only a minority is, the others elect without it.

use baton_model::deadlines;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The next message can wait for another member's sync in progress, its vote, and the new leader's
/// record of the result.
const SYNCS: u32 = 3;

/// The election in which this member has last voted. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Election(Arc<Mutex<Option<Instant>>>);

impl Election {
    pub(crate) const RUNNING: &str = "the last election is still waiting for slow disks";

    fn deadline(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn on_vote_stored(&self, took: Duration) {
        *self.deadline() = Some(Instant::now() + (took * SYNCS).min(deadlines::VOTE));
    }

    /// A commit shows that there is a leader.
    pub(super) fn on_commit(&self) {
        *self.deadline() = None;
    }

    pub(crate) fn is_running(&self) -> bool {
        self.deadline()
            .is_some_and(|deadline| Instant::now() < deadline)
    }
}
