//! The counters of the Redfish client.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters since the client was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RedfishStats {
    /// Requests sent.
    pub requests: u64,
    /// Connections made.
    pub connections: u64,
    /// Full TLS handshakes, without session resumption.
    pub handshakes_full: u64,
    /// TLS handshakes that resumed an earlier session.
    pub handshakes_resumed: u64,
    /// Redfish sessions opened.
    pub logins: u64,
    /// Redfish sessions that this client has closed.
    pub logouts: u64,
    /// Connections open now.
    pub connections_open: u64,
    /// BMCs for which state is cached now.
    pub targets: u64,
}

/// The running counts behind [`RedfishStats`].
#[derive(Default)]
pub(super) struct Counters {
    pub(super) requests: AtomicU64,
    pub(super) connections: AtomicU64,
    pub(super) handshakes_full: AtomicU64,
    pub(super) handshakes_resumed: AtomicU64,
    pub(super) logins: AtomicU64,
    pub(super) logouts: AtomicU64,
}

impl Counters {
    /// Increments a counter.
    pub(super) fn add(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }
}
