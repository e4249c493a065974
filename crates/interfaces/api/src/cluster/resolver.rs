//! [`Resolver`]: resolves the host names of BMCs, with a cache, because requests without a login
//! cause the lookups.

use futures_util::{StreamExt as _, stream};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How long a result is kept, also an empty one. The machines of a rack report within about this
/// time.
const CACHE_FOR: Duration = Duration::from_secs(60);
/// Maximum number of concurrent lookups. Each blocks a thread.
const IN_FLIGHT_MAX: usize = 32;

/// The addresses of recently resolved names.
#[derive(Default)]
pub(crate) struct Resolver(Mutex<BTreeMap<String, (Instant, Vec<IpAddr>)>>);

async fn resolve(name: String) -> (String, (Instant, Vec<IpAddr>)) {
    let addresses = baton_http::addresses_of(&name).await;
    (name, (Instant::now(), addresses))
}

impl Resolver {
    /// Returns those of `names` that have one of `addresses`.
    pub(crate) async fn having(&self, mut names: Vec<String>, addresses: &[IpAddr]) -> Vec<String> {
        // The lock is held during the lookups, so concurrent requests share their results.
        let mut cache = self.0.lock().await;
        cache.retain(|_, (at, _)| at.elapsed() < CACHE_FOR);
        let mut missing = names.clone();
        missing.retain(|name| !cache.contains_key(name));
        let lookups = stream::iter(missing).map(resolve);
        let mut lookups = lookups.buffer_unordered(IN_FLIGHT_MAX);
        while let Some((name, found)) = lookups.next().await {
            cache.insert(name, found);
        }
        names.retain(|name| {
            let known = cache.get(name);
            known.is_some_and(|(_, known)| known.iter().any(|one| addresses.contains(one)))
        });
        names
    }
}
