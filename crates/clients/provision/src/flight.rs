//! [`Flights`]: deduplicates concurrent tasks with the same key ("single flight").

use baton_model::port::BoxFuture;
use futures_util::FutureExt as _;
use futures_util::future::{Shared, WeakShared};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

type Flight<T> = BoxFuture<'static, T>;

/// Running tasks by key. Callers that join a running task share its result, whether success or
/// failure; a later caller starts a new task. A task is cancelled when its last caller is dropped.
pub(crate) struct Flights<K, T: Clone>(Mutex<BTreeMap<K, WeakShared<Flight<T>>>>);

impl<K, T: Clone> Default for Flights<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, T: Clone> Flights<K, T> {
    /// Joins the running task with this key, or starts one with `begin`.
    pub(crate) fn join(&self, key: K, begin: impl FnOnce() -> Flight<T>) -> Shared<Flight<T>> {
        let mut flights = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        flights.retain(|_, flight| flight.upgrade().is_some());
        let running = flights.get(&key).and_then(WeakShared::upgrade);
        if let Some(running) = running.filter(|running| running.peek().is_none()) {
            return running;
        }
        let flight = begin().shared();
        if let Some(weak) = flight.downgrade() {
            flights.insert(key, weak);
        }
        flight
    }

    /// Like [`Self::join`], but a task that this call starts continues without its callers.
    pub(crate) fn spawn(&self, key: K, begin: impl FnOnce() -> Flight<T>) -> Shared<Flight<T>>
    where
        T: Send + Sync + 'static,
    {
        let mut is_new = false;
        let flight = self.join(key, || {
            is_new = true;
            begin()
        });
        if is_new {
            tokio::spawn(flight.clone());
        }
        flight
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    #[tokio::test]
    async fn work_is_done_once_for_all_who_wait_and_again_for_who_comes_later() {
        let (flights, runs) = (Flights::<u8, u32>::default(), Arc::new(AtomicU32::new(0)));
        let begin = || -> Flight<u32> {
            let runs = Arc::clone(&runs);
            Box::pin(async move {
                tokio::task::yield_now().await;
                runs.fetch_add(1, Ordering::Relaxed)
            })
        };
        let (a, b) = (flights.join(1, begin), flights.join(1, begin));
        assert_eq!(tokio::join!(a, b), (0, 0));
        assert_eq!(flights.join(1, begin).await, 1);
        drop(flights.join(1, begin)); // nobody waits: it never runs
        assert_eq!(flights.join(1, begin).await, 2);
    }
}
