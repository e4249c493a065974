//! The configuration options that decisions about a node depend on.

use super::CleaningRunbooks;
use crate::corrections::Limit;
use crate::hardware::{Enabled, Provided};
use crate::inspection::options::InspectionOptions;
use std::collections::BTreeMap;
use std::time::Duration;

/// The options of the state machine that decides what happens next with a node; see `[conductor]`
/// in the configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSettings {
    /// `sync_power_state_interval`; `None` switches power sync off.
    pub sync_interval: Option<Duration>,
    /// `power_state_sync_max_retries`
    pub sync_retries_max: u32,
    /// `force_power_state_during_sync`
    pub force: bool,
    /// The limits that keep power sync from powering many machines, or faulty machines, on or off.
    pub safeguards: Safeguards,
    /// `[redfish]event_streams`
    pub event_streams: bool,
    /// `[redfish]event_url`, without a trailing slash.
    pub event_url: Option<Box<str>>,
    /// `enable_health_monitoring`
    pub health: bool,
    /// `[sensor_data]interval`; `None` if sensors are read only on request.
    pub sensor_interval: Option<Duration>,
    /// `[sensor_data]enable_for_undeployed_nodes`
    pub sensors_of_undeployed: bool,
    /// `power_failure_recovery_interval`; `None` switches recovery off.
    pub recovery_interval: Option<Duration>,
    /// `[sync_pool]auth_breaker_open`: the time window in which refused BMC logins are counted, to
    /// avoid a lockout.
    pub login_window: Duration,
    /// `power_state_change_timeout`
    pub change_timeout: Duration,
    /// `soft_power_off_timeout`
    pub soft_timeout: Duration,
    /// `node_lock_wait`: how long a request waits for the lock before it gets Ironic's 409.
    pub lock_wait: Duration,
    /// `[nova]send_power_notifications` with a `[nova]` section present.
    pub notify: bool,
    /// `automated_clean`
    pub automated_clean: bool,
    /// `node_history`. As in Ironic, power sync clears `last_error` only if this is set.
    pub node_history: bool,
    /// How long a node may wait for its ramdisk or for an asynchronous step.
    pub waits: WaitLimits,
    /// `[inspector]`
    pub inspection: InspectionOptions,
    /// The drivers and interfaces that inspection rules can set.
    pub enabled: Enabled,
    /// Delay of every call of the fake power interface (`[fake]power_delay`).
    pub fake_delay: RandomDelay,
    /// How many times a change of the boot device is tried, and the pause between attempts.
    pub boot_tries: BootTries,
    /// From the vendor files: parts of `properties.vendor`, in lower case, of the machines that can
    /// lose a new UEFI boot entry if their BMC sets the disk as boot device.
    pub makers_without_disk_override: Vec<Box<str>>,
    /// The concurrency limits, and the maximum duration of a `wait` step.
    pub limits: Limits,
    /// Where machines and their BMCs fetch files from this conductor; `None` if they cannot.
    pub files_url: Option<Box<str>>,
    /// `[deploy]external_http_url`, which replaces `files_url` for BMCs.
    pub external_url: Option<Box<str>>,
    /// Whether conductors also serve those ISO images that a BMC could fetch from their own URLs.
    pub serves_isos: bool,
    /// The services and defaults that the configuration provides.
    pub provided: Provided,
    /// `fast_track`: leave the deploy agent running after cleaning and inspection, and use it again
    /// if its last heartbeat is no older than this. `None` if the agent is booted anew for each
    /// operation.
    pub fast_track: Option<Duration>,
    /// `allow_provisioning_in_maintenance`: steps pause while the node is in maintenance, and do
    /// not fail.
    pub pauses: bool,
    /// Priorities of clean steps, by `interface.step`, that replace those of the deploy agent.
    pub clean_priorities: BTreeMap<Box<str>, u32>,
    /// `verify_step_priority_override`
    pub verify_priorities: BTreeMap<Box<str>, u32>,
    /// `[redfish] enable_verify_bmc_clock`
    pub verifies_clock: bool,
    /// `poweroff_in_cleanfail`
    pub off_after_failed_cleaning: bool,
    /// `poweroff_in_servicefail`
    pub off_after_failed_service: bool,
    /// `automated_cleaning_step_source` and the runbooks; `None` if automated cleaning uses the
    /// steps of the drivers.
    pub cleaning_runbooks: Option<CleaningRunbooks>,
}

/// The limits of power sync; see `[conductor]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Safeguards {
    /// `power_corrections_max` and `power_corrections_window`: how many machines power sync may
    /// switch back to their recorded power state within a time window. `None` if `power_sync_brake`
    /// is off. Every machine is then switched back immediately, as in Ironic.
    pub limit: Option<Limit>,
    /// `power_on_interval_ms`
    pub start_interval: Duration,
    /// `pace_api_power_on`
    pub paces_requests: bool,
    /// `power_on_after_outage`
    pub starts_after_outage: bool,
    /// `bmc_update_timeout`; zero if baton does not ask the BMC for updates.
    pub update_timeout: Duration,
}

impl Default for Safeguards {
    fn default() -> Self {
        Self {
            limit: Some(Limit {
                max: 5,
                window_ms: 600_000,
            }),
            start_interval: Duration::from_millis(500),
            paces_requests: false,
            starts_after_outage: false,
            update_timeout: Duration::from_secs(7200),
        }
    }
}

/// A random delay with a triangular distribution in which shorter delays are likelier, like
/// Ironic's `[fake]*_delay`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct RandomDelay {
    /// The lower bound.
    pub shortest: Duration,
    /// The upper bound; equal to `shortest` for a fixed delay.
    pub longest: Duration,
}

impl RandomDelay {
    /// Maps a uniformly random number to a delay.
    #[must_use]
    pub fn sample(self, random: u64) -> Duration {
        /// The resolution of the random number. With about two million steps, one step is shorter
        /// than the resolution of any timer that uses the delay.
        const STEPS: u32 = 1 << 21;
        let step = u32::try_from(random % u64::from(STEPS)).unwrap_or(0);
        let left = f64::from(STEPS - step) / f64::from(STEPS);
        let width = self.longest.saturating_sub(self.shortest);
        self.longest - width.mul_f64(left.sqrt())
    }
}

/// Retries for setting the boot device of a Redfish BMC that temporarily refuses it; see
/// `[redfish]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BootTries {
    /// `post_boot_retry_attempts`
    pub max: u32,
    /// `post_boot_retry_delay`: the shortest pause, which grows up to sixfold.
    pub pause: Duration,
}

impl Default for BootTries {
    fn default() -> Self {
        Self {
            max: 6,
            pause: Duration::from_secs(5),
        }
    }
}

impl BootTries {
    /// Returns the pause after `tries` attempts, or `None` after the last attempt. The pause is 1
    /// s, 2 s, 4 s and so on, but at least `pause` and at most six times `pause`.
    #[must_use]
    pub fn pause_after(self, tries: u32) -> Option<Duration> {
        let grown = Duration::from_secs(1 << tries.saturating_sub(1).min(16));
        (tries < self.max).then(|| grown.clamp(self.pause, self.pause * 6))
    }
}

/// The limits of cleaning, deployment and `wait` steps; see `[conductor]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// `max_conductor_wait_step_seconds`
    pub wait_step_seconds: u32,
    /// `max_concurrent_deploy`
    pub concurrent_deploy: u32,
    /// `max_concurrent_clean`
    pub concurrent_clean: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            wait_step_seconds: 30,
            concurrent_deploy: 250,
            concurrent_clean: 50,
        }
    }
}

/// The time limits of the provision states that wait for the machine; `None` means no limit. Hold
/// states, such as `clean hold`, wait for a user and have no limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitLimits {
    /// `deploy_callback_timeout`
    pub deploy: Option<Duration>,
    /// `clean_callback_timeout`
    pub clean: Option<Duration>,
    /// `inspect_wait_timeout`
    pub inspect: Option<Duration>,
    /// `rescue_callback_timeout`
    pub rescue: Option<Duration>,
    /// `service_callback_timeout`
    pub service: Option<Duration>,
}

impl Default for WaitLimits {
    fn default() -> Self {
        let half_an_hour = Some(Duration::from_secs(1800));
        Self {
            deploy: half_an_hour,
            clean: half_an_hour,
            inspect: half_an_hour,
            rescue: half_an_hour,
            service: half_an_hour,
        }
    }
}

impl Default for NodeSettings {
    fn default() -> Self {
        Self {
            sync_interval: Some(Duration::from_secs(120)),
            sync_retries_max: 3,
            makers_without_disk_override: Vec::new(),
            force: true,
            safeguards: Safeguards::default(),
            event_streams: true,
            event_url: None,
            health: true,
            sensor_interval: None,
            sensors_of_undeployed: false,
            recovery_interval: Some(Duration::from_secs(300)),
            login_window: Duration::from_secs(900),
            change_timeout: Duration::from_secs(60),
            soft_timeout: Duration::from_secs(600),
            lock_wait: Duration::from_secs(10),
            notify: false,
            automated_clean: true,
            node_history: true,
            waits: WaitLimits::default(),
            inspection: InspectionOptions::default(),
            enabled: Enabled::default(),
            fake_delay: RandomDelay::default(),
            boot_tries: BootTries::default(),
            limits: Limits::default(),
            files_url: None,
            external_url: None,
            serves_isos: false,
            provided: Provided::default(),
            fast_track: None,
            pauses: true,
            clean_priorities: BTreeMap::new(),
            verify_priorities: BTreeMap::new(),
            verifies_clock: false,
            off_after_failed_cleaning: false,
            off_after_failed_service: false,
            cleaning_runbooks: None,
        }
    }
}
