//! Resolves host names of BMCs with the operating system's resolver, and caches the addresses
//! briefly.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long an address is cached. The operating system's resolver has its own caches, which use the
/// TTL of the DNS record. But every call of that resolver occupies a blocking thread. Without the
/// cache here, polling many BMCs would need such a thread for every IPMI call.
const CACHE_TTL: Duration = Duration::from_secs(30);
/// Maximum number of cached names. A full cache is cleared, which only costs new lookups.
const NAMES_MAX: usize = 131_072;

/// A cache of resolved host names.
#[derive(Default)]
pub(super) struct Resolver {
    names: Mutex<HashMap<Box<str>, (IpAddr, Instant)>>,
}

impl Resolver {
    /// Returns the address if `host` is an IP address or is cached.
    pub(super) fn cached(&self, host: &str) -> Option<IpAddr> {
        if let Ok(address) = host.parse() {
            return Some(address);
        }
        let names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        let (address, until) = names.get(host)?;
        (Instant::now() < *until).then_some(*address)
    }

    /// Resolves `host` with the system resolver and caches the result.
    pub(super) async fn resolve(&self, host: &str) -> io::Result<IpAddr> {
        let address = tokio::net::lookup_host((host, 0))
            .await?
            .next()
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the name has no address"))?
            .ip();
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        if names.len() >= NAMES_MAX {
            names.clear();
        }
        names.insert(host.into(), (address, Instant::now() + CACHE_TTL));
        Ok(address)
    }

    /// Forgets a name, for instance because its BMC moved.
    pub(super) fn forget(&self, host: &str) {
        self.names
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(host);
    }
}
