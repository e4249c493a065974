//! Shares expensive results between requests, so that many open dashboards cause no more load than
//! one.

use crate::cluster::scan::blocking;
use baton_model::state::{ClusterState, StateView};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// A smaller fleet is scanned for each request, which takes a few milliseconds.
const LARGE_FLEET_MIN: usize = 20_000;

/// The result of a scan is used this many times as long as the scan took. Each kind of scan then
/// needs at most 5 % of a core.
const LIFETIME_FACTOR: u32 = 20;

/// The limit for a scan that only seemed slow, for example because the host was suspended.
const LIFETIME_MAX: Duration = Duration::from_secs(60);

/// The last result, and when it expires.
#[derive(Default)]
pub(super) struct Cache<T>(Mutex<Option<(Arc<T>, Instant)>>);

impl<T> Cache<T> {
    /// Returns the last result, or else runs `fetch`, which returns a result and its lifetime.
    pub(super) async fn get(&self, fetch: impl Future<Output = (T, Duration)>) -> Arc<T> {
        // The lock is held during the fetch, so concurrent requests wait for its result.
        let mut cached = self.0.lock().await;
        if let Some((result, expiry)) = &*cached
            && Instant::now() < *expiry
        {
            return Arc::clone(result);
        }
        let (result, lifetime) = fetch.await;
        let result = Arc::new(result);
        *cached = Some((Arc::clone(&result), Instant::now() + lifetime));
        result
    }

    /// Makes the next request get a new result.
    pub(super) async fn clear(&self) {
        *self.0.lock().await = None;
    }

    /// Returns the result of `scan`. In a large fleet, it can be that of an earlier request.
    pub(super) async fn scan(
        &self,
        state: &StateView,
        scan: impl FnOnce(&ClusterState) -> T,
    ) -> Arc<T> {
        let timed = || {
            let (state, began) = (state.copy(), Instant::now());
            (scan(&state), lifetime(state.node_count(), began.elapsed()))
        };
        self.get(async { blocking(timed) }).await
    }
}

fn lifetime(nodes: usize, took: Duration) -> Duration {
    if nodes < LARGE_FLEET_MIN {
        return Duration::ZERO;
    }
    LIFETIME_MAX.min(took * LIFETIME_FACTOR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn requests_share_a_result_until_it_expires() {
        let (cache, second) = (Cache::default(), Duration::from_secs(1));
        let get = |result: u8| {
            cache.get(async move {
                sleep(second).await;
                (result, 3 * second)
            })
        };
        let (one, other) = tokio::join!(get(1), get(2));
        assert_eq!((*one, *other), (1, 1));
        sleep(2 * second).await;
        assert_eq!(*get(3).await, 1);
        sleep(second).await;
        assert_eq!(*get(4).await, 4);
        cache.clear().await;
        assert_eq!(*get(5).await, 5);
    }

    #[test]
    fn only_the_scan_of_a_large_fleet_is_reused() {
        let lifetime_s = |nodes, took_s| lifetime(nodes, Duration::from_secs(took_s)).as_secs();
        assert_eq!(lifetime_s(1000, 1), 0);
        assert_eq!(lifetime_s(1_000_000, 1), 20);
        assert_eq!(lifetime_s(1_000_000, 600), 60);
    }
}
