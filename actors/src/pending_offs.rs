//! The emergency power-offs that this conductor has not committed yet, and the suspension of its
//! lease while any conductor could have some. The module `emergency` uses both.

use baton_model::env::Mono;
use baton_model::ids::NodeId;
use baton_model::port::emergency::PendingOff;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// At most one power-off for each node.
#[derive(Default)]
pub(crate) struct PendingOffs {
    all: Mutex<BTreeMap<NodeId, PendingOff>>,
    pub(crate) added: Notify,
    /// Whether a reboot may have erased some, and is not in the log yet.
    pub(crate) may_be_lost: AtomicBool,
}

impl PendingOffs {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, PendingOff>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn list(&self) -> Vec<PendingOff> {
        self.lock().values().copied().collect()
    }

    /// Keeps the newer of two power-offs of a node: those of another conductor can arrive late.
    pub(crate) fn add(&self, offs: Vec<PendingOff>) {
        let mut all = self.lock();
        for off in offs {
            let kept = all.entry(off.node).or_insert(off);
            *kept = std::cmp::max_by_key(*kept, off, |one| one.at);
        }
        self.added.notify_one();
    }

    /// Removes `off`, unless a newer power-off has replaced it.
    pub(crate) fn remove(&self, off: PendingOff) {
        let mut all = self.lock();
        if all.get(&off.node) == Some(&off) {
            all.remove(&off.node);
        }
    }
}

/// Suspends the lease at its first renewal, and after each long gap between two renewals.
#[derive(Default)]
pub(crate) struct Suspension {
    /// The shortest gap that counts. While it is not set, the lease is never suspended.
    pub(crate) gap: OnceLock<Duration>,
    last_deadline: AtomicU64,
    /// The numbers of the last suspension that has begun, and of the last one that has ended.
    begun: AtomicU64,
    ended: AtomicU64,
    changed: Notify,
}

impl Suspension {
    /// Must be called before the lease is extended to `deadline`.
    pub(crate) fn on_renewal(&self, deadline: Mono) {
        let last = Mono(self.last_deadline.fetch_max(deadline.0, SeqCst));
        let is_after = |gap: &Duration| last == Mono(0) || deadline.since(last) >= *gap;
        if self.gap.get().is_some_and(is_after) {
            self.begun.fetch_add(1, SeqCst);
            self.changed.notify_one();
        }
    }

    /// Returns how long ago the lease has run out, or else the conductor has started.
    pub(crate) fn time_without_renewal(&self, now: Mono) -> Duration {
        now.since(Mono(self.last_deadline.load(SeqCst)))
    }

    pub(crate) fn is_active(&self) -> bool {
        self.begun.load(SeqCst) != self.ended.load(SeqCst)
    }

    /// Waits for a suspension, runs `check`, and ends that suspension, but no later one.
    pub(crate) async fn end_next_after(&self, check: impl Future<Output = ()>) {
        self.changed.notified().await;
        let number = self.begun.load(SeqCst);
        check.await;
        self.ended.store(number, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_start_and_each_long_gap_need_a_check_of_their_own_and_an_election_needs_none() {
        let suspension = Suspension::default();
        suspension.gap.get_or_init(|| Duration::from_millis(2500));
        suspension.on_renewal(Mono(400));
        assert!(suspension.is_active());
        let interrupted = async { suspension.on_renewal(Mono(9000)) };
        suspension.end_next_after(interrupted).await;
        assert!(suspension.is_active());
        suspension.end_next_after(async {}).await;
        suspension.on_renewal(Mono(10_500));
        assert!(!suspension.is_active());
    }
}
