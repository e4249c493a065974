//! The configuration of the Redfish client.

use baton_config::Config;
use baton_config::sections::RedfishSection;
use baton_model::driver::redfish::{RedfishAuth, TlsMinimum};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Minimum idle timeout of a connection. After a power command, baton reads the power state every
/// few seconds, and the connection should stay open between those reads.
const CONNECTION_IDLE_MIN: Duration = Duration::from_secs(30);
/// Maximum idle timeout of a connection. If a connection is idle for longer, freeing its memory on
/// the BMC matters more than saving a TLS handshake.
const CONNECTION_IDLE_MAX: Duration = Duration::from_secs(3600);

/// Settings of the Redfish client. Option names in brackets are Ironic's.
#[derive(Clone, Debug)]
pub struct RedfishConfig {
    /// The authentication type for nodes that do not set one (`[redfish]auth_type`).
    pub auth: RedfishAuth,
    /// The minimum TLS version for nodes that do not set one (`[redfish]tls_minimum_version`).
    pub tls_minimum: TlsMinimum,
    /// Timeout for establishing a TCP connection (`[redfish]connect_timeout`). The time limit of
    /// the whole call applies too, and can be shorter.
    pub connect_timeout: Duration,
    /// The CA file or directory for nodes with `redfish_verify_ca: true` (`[redfish]verify_ca`).
    /// `None` selects the CAs of the operating system.
    pub verify_ca: Option<Box<str>>,
    /// Maximum open connections. At the limit, an idle connection is closed for each new one.
    pub connections_max: usize,
    /// Maximum number of event streams. They count as connections, and get at most half of them.
    pub streams_max: usize,
    /// A connection unused for this long is closed.
    pub connection_idle: Duration,
    /// Maximum BMCs for which state is cached; by default the largest fleet.
    pub targets_max: usize,
    /// If a BMC is unused for this long, its session is closed and its cached state is dropped.
    pub target_idle: Duration,
}

impl Default for RedfishConfig {
    /// The defaults are sized for 100,000 BMCs that are each read once a minute. Each BMC's
    /// connection then stays open, even if one read is missed.
    fn default() -> Self {
        Self {
            auth: RedfishAuth::Auto,
            tls_minimum: TlsMinimum::V1_2,
            connect_timeout: Duration::from_secs(30),
            verify_ca: None,
            connections_max: 100_000,
            streams_max: 10_000,
            connection_idle: Duration::from_secs(150),
            targets_max: 1 << 20,
            target_idle: Duration::from_secs(1800),
        }
    }
}

impl RedfishConfig {
    /// Sets the idle timeout of connections to 2.5 times `interval`, the time between two reads of
    /// a BMC. A connection then stays open even if one read is missed.
    #[must_use]
    pub fn read_every(mut self, interval: Duration) -> Self {
        self.connection_idle =
            (interval.saturating_mul(5) / 2).clamp(CONNECTION_IDLE_MIN, CONNECTION_IDLE_MAX);
        self
    }
}

impl From<&Config> for RedfishConfig {
    fn from(config: &Config) -> Self {
        let redfish = Self::from(&config.redfish);
        match config.conductor.sync_power_state_interval {
            Some(interval) => redfish.read_every(interval),
            None => redfish,
        }
    }
}

impl From<&RedfishSection> for RedfishConfig {
    fn from(section: &RedfishSection) -> Self {
        // The pattern lists every field, so that adding an option without handling it here is a
        // compile error.
        let RedfishSection {
            auth_type,
            connect_timeout,
            connection_cache_size,
            event_streams_max,
            verify_ca,
            tls_minimum_version,
            // These options go into `NodeSettings`, and this client does not use them.
            event_streams: _,
            event_url: _,
            post_boot_retry_attempts: _,
            post_boot_retry_delay: _,
            // Not implemented yet.
            enable_verify_bmc_clock: _,
            boot_mode_config_timeout: _,
        } = section;
        Self {
            auth: *auth_type,
            tls_minimum: tls_minimum_version.unwrap_or(TlsMinimum::V1_2),
            connect_timeout: *connect_timeout,
            verify_ca: verify_ca.as_ref().map(|path| path.to_string_lossy().into()),
            connections_max: usize::try_from(*connection_cache_size).unwrap_or(usize::MAX),
            streams_max: usize::try_from(*event_streams_max).unwrap_or(usize::MAX),
            ..Self::default()
        }
    }
}

/// A duration, stored in whole milliseconds, that a configuration reload can change while the
/// client runs.
pub(super) struct Period(AtomicU64);

impl Period {
    pub(super) fn new(period: Duration) -> Self {
        let this = Self(AtomicU64::new(0));
        this.set(period);
        this
    }

    pub(super) fn set(&self, period: Duration) {
        let millis = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
        self.0.store(millis, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_outlive_a_missed_read_within_reason() {
        let idle = |seconds| {
            RedfishConfig::default()
                .read_every(Duration::from_secs(seconds))
                .connection_idle
        };
        assert_eq!(idle(60), Duration::from_secs(150));
        assert_eq!(idle(1), CONNECTION_IDLE_MIN);
        assert_eq!(idle(u64::MAX), CONNECTION_IDLE_MAX);
    }
}
