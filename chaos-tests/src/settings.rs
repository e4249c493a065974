//! The options of simulated conductors: the defaults, with timers so short that they fire many
//! times in a run of half a minute.

use crate::plant::Plant;
use crate::world::net::Host;
use baton_actors::Settings;
use baton_actors::conductor::Profile;
use baton_model::outbox::OutboxSettings;
use baton_model::session::SessionPeriods;
use baton_model::settings::{NodeSettings, PoolSettings, Safeguards};
use std::time::Duration;

/// The lifetime of a conductor's session with the cluster, the same as the production default.
pub const SESSIONS: SessionPeriods = SessionPeriods {
    ttl: Duration::from_millis(500),
};

/// The number of Raft log entries between two snapshots. A run writes a few hundred entries, so
/// members that were down have to install snapshots.
pub const SNAPSHOT_EVERY: u64 = 60;

/// The number of Raft log entries that are kept although a snapshot covers them.
pub const LOGS_KEPT: u64 = 20;

/// The interval at which power sync reads the power state of a machine.
pub const SYNC_INTERVAL: Duration = Duration::from_secs(3);

/// How long a request to the compute service may take.
pub const COMPUTE_LIMIT: Duration = Duration::from_secs(2);

/// `race_window` in runs with nova-compute: the production default.
pub(crate) const RACE_WINDOW: Duration = Duration::from_secs(600);

/// `read_back_after` in half of the runs with nova-compute, as in `baton dev`.
pub(crate) const READ_BACK_AFTER: Duration = Duration::from_secs(2);

/// The shortest timeout of a waiting provision state, such as `clean wait`. It is enough for
/// several boots of the machine, even if another conductor takes over the node during each boot.
pub const CALLBACK_TIMEOUT: Duration = Duration::from_secs(30);

/// The same for runs with slowness: as in production, it is far longer than a stall.
pub(crate) const LONG_CALLBACK_TIMEOUT: Duration = Duration::from_secs(180);

/// With `fast_track`, a running deploy agent is reused if it has contacted the conductor within
/// this time.
const FAST_TRACK_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a login that a BMC refused is counted as a recent failure: a fifth of the production
/// default.
const LOGIN_WINDOW: Duration = Duration::from_secs(180);

/// The settings of the conductor of `host`.
#[must_use]
pub fn conductor(
    name: &str,
    host: Host,
    plant: Plant,
    fast_track: bool,
    callback_timeout: Duration,
) -> Settings {
    Settings {
        nodes: baton_flows::nodes::settings(nodes(plant, fast_track), callback_timeout),
        pool: pool(),
        outbox: outbox(),
        profile: Profile {
            host: name.into(),
            group: "".into(),
            rack: format!("rack-{host}").into(),
            drivers: vec!["ipmi".into(), "redfish".into()],
            page: "".into(),
        },
        stale_after: SYNC_INTERVAL * 3,
    }
}

/// Returns the settings for sending power events to the compute service. A conductor that takes
/// over the sending first waits for `handover_wait`. The reason is that the previous sender can
/// start a request until its session expires, and that request can then take until its timeout.
fn outbox() -> OutboxSettings {
    OutboxSettings {
        backoff_max: Duration::from_secs(2),
        handover_wait: COMPUTE_LIMIT + SESSIONS.ttl + Duration::from_millis(500),
        ..OutboxSettings::default()
    }
}

fn nodes(plant: Plant, fast_track: bool) -> NodeSettings {
    let mut safeguards = Safeguards::default();
    safeguards.limit.take_if(|_| plant == Plant::NoBrake);
    NodeSettings {
        safeguards,
        sync_interval: Some(SYNC_INTERVAL).filter(|_| plant != Plant::NoSync),
        recovery_interval: Some(Duration::from_secs(4)),
        change_timeout: Duration::from_secs(12),
        soft_timeout: Duration::from_secs(15),
        lock_wait: Duration::from_secs(3),
        login_window: LOGIN_WINDOW,
        notify: true,
        fast_track: fast_track.then_some(FAST_TRACK_TIMEOUT),
        ..NodeSettings::default()
    }
}

/// Returns the settings for calls to BMCs. With two seconds between power commands, a reboot lasts
/// long enough for another conductor to take over in the middle of it.
fn pool() -> PoolSettings {
    PoolSettings {
        write_interval: Duration::from_secs(2),
        read_timeout_initial: Duration::from_secs(2),
        read_timeout_min: Duration::from_secs(1),
        read_timeout_max: Duration::from_secs(3),
        write_timeout_min: Duration::from_secs(2),
        write_timeout_max: Duration::from_secs(4),
        probe_timeout: Duration::from_secs(1),
        probe_backoff_min: Duration::from_secs(1),
        probe_backoff_max: Duration::from_secs(4),
        user_probe_interval: Duration::from_secs(1),
        auth_backoff: LOGIN_WINDOW,
        ..PoolSettings::default()
    }
    .clamped()
}
