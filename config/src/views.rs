//! Converts the configuration to the settings types of the crate `model`, with one function per
//! type.
//!
//! Production and simulation use the same functions, so an option has the same meaning in both.

use crate::config::Config;
use crate::option::raw::Raw;
use crate::sections::{
    CinderSection, CleaningStepSource, DownloadSource, GlanceSection, Login, LogsBackend,
    NeutronSection, SwiftSection,
};
use baton_model::corrections::Limit;
use baton_model::disks::{CleaningSteps, ERASE_STEP, Separation};
use baton_model::endpoint::BlockPrefix;
use baton_model::hardware::{Enabled, Provided, Slot};
use baton_model::machine::BootMode;
use baton_model::outbox::OutboxSettings;
use baton_model::session::SessionPeriods;
use baton_model::settings::{
    BootTries, CleaningRunbooks, Limits, NodeSettings, PoolSettings, RandomDelay, Safeguards,
    WaitLimits,
};
use std::collections::BTreeMap;
use std::time::Duration;

fn base_url(url: &str) -> Box<str> {
    url.trim_end_matches('/').into()
}

fn priorities(steps: &BTreeMap<String, u32>) -> impl Iterator<Item = (Box<str>, u32)> {
    steps
        .iter()
        .map(|(name, priority)| (name.as_str().into(), *priority))
}

impl Config {
    /// The hardware types and interfaces that nodes may use.
    #[must_use]
    pub fn enabled(&self) -> Enabled {
        let mut enabled = Enabled {
            types: self
                .default
                .enabled_hardware_types
                .iter()
                .map(|name| name.as_str().into())
                .collect(),
            interfaces: [].into(),
            defaults: [].into(),
        };
        for slot in Slot::ALL {
            let name = slot.as_str();
            if let Raw::List(names) = self.get("DEFAULT", &format!("enabled_{name}_interfaces")) {
                enabled
                    .interfaces
                    .insert(slot, names.iter().filter_map(boxed).collect());
            }
            if let Some(name) = boxed(&self.get("DEFAULT", &format!("default_{name}_interface"))) {
                enabled.defaults.insert(slot, name);
            }
        }
        enabled
    }

    /// Whether power events are sent to Nova.
    #[must_use]
    pub const fn notifies_compute(&self) -> bool {
        let nova = &self.nova;
        nova.send_power_notifications
            && (nova.auth_url.is_some() || nova.endpoint_override.is_some())
    }

    /// Returns the settings of the node core, the state machine that decides what happens next with
    /// a node.
    #[must_use]
    pub fn node_settings(&self) -> NodeSettings {
        let conductor = &self.conductor;
        let sensors = &self.sensor_data;
        NodeSettings {
            sync_interval: conductor.sync_power_state_interval,
            sync_retries_max: conductor.power_state_sync_max_retries,
            makers_without_disk_override: Vec::new(),
            force: conductor.force_power_state_during_sync,
            safeguards: Safeguards {
                limit: conductor.power_sync_brake.then(|| Limit {
                    max: conductor.power_corrections_max,
                    window_ms: u64::try_from(conductor.power_corrections_window.as_millis())
                        .unwrap_or(u64::MAX),
                }),
                start_interval: conductor.power_on_interval_ms,
                paces_requests: conductor.pace_api_power_on,
                starts_after_outage: conductor.power_on_after_outage,
                update_timeout: conductor.bmc_update_timeout,
            },
            event_streams: self.redfish.event_streams,
            event_url: self.redfish.event_url.as_deref().map(base_url),
            health: conductor.enable_health_monitoring,
            sensor_interval: (sensors.send_sensor_data && sensors.enable_for_nodes)
                .then_some(sensors.interval),
            sensors_of_undeployed: sensors.enable_for_undeployed_nodes,
            recovery_interval: conductor.power_failure_recovery_interval,
            login_window: self.sync_pool.auth_breaker_open,
            change_timeout: conductor.power_state_change_timeout,
            soft_timeout: conductor.soft_power_off_timeout,
            lock_wait: conductor.node_lock_wait,
            notify: self.notifies_compute(),
            automated_clean: conductor.automated_clean,
            node_history: conductor.node_history,
            waits: WaitLimits {
                deploy: conductor.deploy_callback_timeout,
                clean: conductor.clean_callback_timeout,
                inspect: conductor.inspect_wait_timeout,
                rescue: conductor.rescue_callback_timeout,
                service: conductor.service_callback_timeout,
            },
            inspection: self.inspector.options(),
            enabled: self.enabled(),
            fake_delay: RandomDelay {
                shortest: self.fake.power_delay.shortest,
                longest: self.fake.power_delay.longest,
            },
            boot_tries: BootTries {
                max: self.redfish.post_boot_retry_attempts,
                pause: self.redfish.post_boot_retry_delay,
            },
            limits: self.limits(),
            files_url: self.files_url(),
            external_url: self.external_http_url(),
            serves_isos: self.deploy.ramdisk_image_download_source == DownloadSource::Local,
            provided: self.provided(),
            pauses: self.conductor.allow_provisioning_in_maintenance,
            fast_track: self
                .deploy
                .fast_track
                .then_some(self.deploy.fast_track_timeout),
            clean_priorities: self.clean_priorities(),
            verify_priorities: priorities(&conductor.verify_step_priority_override).collect(),
            verifies_clock: self.redfish.enable_verify_bmc_clock,
            off_after_failed_cleaning: conductor.poweroff_in_cleanfail,
            off_after_failed_service: conductor.poweroff_in_servicefail,
            cleaning_runbooks: self.cleaning_runbooks(),
        }
    }

    /// Returns the limits on provisioning work.
    #[must_use]
    pub fn limits(&self) -> Limits {
        let conductor = &self.conductor;
        let wait_step = conductor.max_conductor_wait_step_seconds.as_secs();
        Limits {
            wait_step_seconds: u32::try_from(wait_step).unwrap_or(u32::MAX),
            concurrent_deploy: conductor.max_concurrent_deploy,
            concurrent_clean: conductor.max_concurrent_clean,
        }
    }

    /// Returns which resources and services the configuration provides to all nodes, such as a
    /// default kernel.
    #[must_use]
    pub fn provided(&self) -> Provided {
        let conductor = &self.conductor;
        let disallowed = &conductor.disallowed_deployment_boot_modes;
        Provided {
            skips_cleaning: !conductor.automated_clean,
            separation: self.separation(),
            cleaning: match self.cleaning_runbooks() {
                Some(all) if !all.required && all.default.is_none() => CleaningSteps::HYBRID,
                Some(_) => CleaningSteps::RUNBOOK,
                None => CleaningSteps::of(
                    &self.clean_priorities(),
                    self.deploy.enable_nvme_secure_erase,
                ),
            },
            kernel: conductor.deploy_kernel.is_some()
                || !conductor.deploy_kernel_by_arch.is_empty(),
            ramdisk: conductor.deploy_ramdisk.is_some()
                || !conductor.deploy_ramdisk_by_arch.is_empty(),
            images: self.image_login().is_some(),
            networks: self.network_login().is_some() && self.deploy.listen.is_some(),
            volumes: self.volume_login().is_some() && self.deploy.listen.is_some(),
            unmanaged_boot: !self.inspector.require_managed_boot && self.deploy.listen.is_some(),
            rewires_running: self.neutron.allow_disabling_power_off,
            kexec: self.deploy.kexec,
            disallows_bios: disallowed.contains(&BootMode::Bios),
            disallows_uefi: disallowed.contains(&BootMode::Uefi),
            switches: self.ironic_networking.switch_config_file.is_some()
                && self.deploy.listen.is_some(),
        }
    }

    /// Returns the login for the image service: that of `[glance]`, or else the credentials of
    /// `[nova]` with the endpoint options of `[glance]`.
    #[must_use]
    pub fn image_login(&self) -> Option<Login> {
        self.login_or_novas(self.glance.login(), &GlanceSection::default().login())
    }

    /// Returns the login for Swift, chosen as in `image_login`; `None` if baton does not call
    /// Swift.
    #[must_use]
    pub fn swift_login(&self) -> Option<Login> {
        let login = self.login_or_novas(self.swift.login(), &SwiftSection::default().login());
        login.filter(|_| self.stores_in_swift() || self.reads_swift_account())
    }

    pub(crate) fn stores_in_swift(&self) -> bool {
        self.agent.deploy_logs_storage_backend == LogsBackend::Swift
            || self.deploy.configdrive_use_object_store && self.s3.bucket_url.is_none()
    }

    /// Whether `[glance]` leaves a part of temporary URLs to the account of `[swift]`.
    #[must_use]
    pub fn reads_swift_account(&self) -> bool {
        let glance = &self.glance;
        self.signs_image_urls()
            && (glance.swift_endpoint_url.is_none()
                || glance.swift_account.is_none()
                || glance.swift_temp_url_key.is_none())
    }

    /// Whether machines can get temporary URLs of the images that Glance stores in Swift.
    #[must_use]
    pub fn signs_image_urls(&self) -> bool {
        self.agent.image_download_source == DownloadSource::Swift
            || self.glance.swift_temp_url_key.is_some()
    }

    /// Returns the login for the network service, chosen as in `image_login`; `None` if `[neutron]`
    /// configures no login and names no network.
    #[must_use]
    pub fn network_login(&self) -> Option<Login> {
        let neutron = &self.neutron;
        let own = neutron.login();
        let networks = [
            &neutron.provisioning_network,
            &neutron.cleaning_network,
            &neutron.inspection_network,
            &neutron.rescuing_network,
            &neutron.servicing_network,
        ];
        let is_wanted = own.is_set() || networks.iter().any(|network| network.is_some());
        let default = NeutronSection::default().login();
        is_wanted
            .then(|| self.login_or_novas(own, &default))
            .flatten()
    }

    /// Returns the login for the block storage service, chosen as in `image_login`.
    #[must_use]
    pub fn volume_login(&self) -> Option<Login> {
        self.login_or_novas(self.cinder.login(), &CinderSection::default().login())
    }

    fn login_or_novas(&self, own: Login, default: &Login) -> Option<Login> {
        let nova = self.nova.login();
        if own.is_set() {
            return Some(own);
        }
        nova.auth_url.is_some().then(|| Login {
            service_type: own.service_type,
            service_name: own.service_name,
            region_name: own.region_name.or(nova.region_name),
            valid_interfaces: if own.valid_interfaces == default.valid_interfaces {
                nova.valid_interfaces
            } else {
                own.valid_interfaces
            },
            endpoint_override: own.endpoint_override,
            cafile: own.cafile.or(nova.cafile),
            // A key belongs to its certificate.
            keyfile: if own.certfile.is_some() {
                own.keyfile
            } else {
                nova.keyfile
            },
            certfile: own.certfile.or(nova.certfile),
            insecure: own.insecure || nova.insecure,
            timeout: if own.timeout == default.timeout {
                nova.timeout
            } else {
                own.timeout
            },
            ..nova
        })
    }

    /// Returns the URL at which machines fetch files from this conductor, without a trailing slash.
    #[must_use]
    pub fn files_url(&self) -> Option<Box<str>> {
        let listen = self.deploy.listen?;
        let url = self.deploy.http_url.as_deref();
        Some(url.map_or_else(|| format!("http://{listen}").into(), base_url))
    }

    /// Returns the directory of the image cache.
    #[must_use]
    pub fn image_directory(&self) -> std::path::PathBuf {
        let named = self.pxe.instance_master_path.clone();
        named.unwrap_or_else(|| self.cluster.data_dir.join("images"))
    }

    /// Returns `deploy.external_http_url` without a trailing slash.
    #[must_use]
    pub fn external_http_url(&self) -> Option<Box<str>> {
        self.deploy.external_http_url.as_deref().map(base_url)
    }

    /// Returns `deploy.external_callback_url` without a trailing slash.
    #[must_use]
    pub fn external_callback_url(&self) -> Option<Box<str>> {
        self.deploy.external_callback_url.as_deref().map(base_url)
    }

    /// `baton setup` writes the priority 0 for the operator's own machines. Elsewhere, it is the
    /// site's choice for all.
    fn separation(&self) -> Separation {
        let never_overwrites =
            self.clean_priorities().get(ERASE_STEP) == Some(&0) && !self.default.site_defaults;
        if never_overwrites || !self.conductor.erase_between_projects {
            Separation::Off
        } else if self.nova.auth_url.is_some() || self.nova.endpoint_override.is_some() {
            Separation::WithNova
        } else {
            Separation::On
        }
    }

    fn clean_priorities(&self) -> BTreeMap<Box<str>, u32> {
        let step = |name: &str, priority: Option<u32>| Some((name.into(), priority?));
        let deploy = &self.deploy;
        let of_deploy = [
            step("deploy.erase_devices", deploy.erase_devices_priority),
            step(
                "deploy.erase_devices_metadata",
                deploy.erase_devices_metadata_priority,
            ),
        ];
        let others = priorities(&self.conductor.clean_step_priority_override);
        of_deploy.into_iter().flatten().chain(others).collect()
    }

    /// The runbooks of automated cleaning; `None` if the site uses none.
    #[must_use]
    pub fn cleaning_runbooks(&self) -> Option<CleaningRunbooks> {
        let conductor = &self.conductor;
        let source = conductor.automated_cleaning_step_source;
        let boxed = |text: &String| text.as_str().into();
        let by_class = conductor
            .automated_cleaning_runbook_by_resource_class
            .iter();
        (source != CleaningStepSource::Autogenerated).then(|| CleaningRunbooks {
            required: source == CleaningStepSource::Runbook,
            default: conductor.automated_cleaning_runbook.as_ref().map(boxed),
            by_class: by_class
                .map(|(class, runbook)| (boxed(class), boxed(runbook)))
                .collect(),
            from_node: conductor.automated_cleaning_runbook_from_node,
            checks_traits: conductor.automated_cleaning_runbook_validate_traits,
        })
    }

    /// The age after which a power state counts as stale.
    #[must_use]
    pub fn stale_after(&self) -> Duration {
        let conductor = &self.conductor;
        if !conductor.power_state_stale_after.is_zero() {
            return conductor.power_state_stale_after;
        }
        let intervals = 3;
        conductor
            .sync_power_state_interval
            .map_or(Duration::MAX, |interval| interval * intervals)
    }

    /// Returns the settings for sending power events to Nova.
    ///
    /// After another conductor has taken a node over, a power event from the previous conductor can
    /// still be on its way to Nova. So the new conductor waits for `handover_wait` before it sends
    /// the node's pending event. `handover_wait` is the sum of three times: the timeout of a
    /// request to Nova, the duration of a conductor's session (its lease on its nodes), and 2 s in
    /// case a Raft replica lags.
    #[must_use]
    pub fn outbox_settings(&self) -> OutboxSettings {
        let notifier = &self.notifier;
        let lag = Duration::from_secs(2);
        OutboxSettings {
            batch_max: count(notifier.batch_max),
            batch_wait: notifier.batch_wait_ms,
            requests_max: count(notifier.requests_max),
            handover_wait: self.nova.timeout + self.cluster.session_ttl_ms + lag,
            read_back: Some(notifier.read_back_after).filter(|after| !after.is_zero()),
            repeats_max: notifier.read_back_repeats,
            ..OutboxSettings::default()
        }
    }

    /// Returns the duration of a conductor's session, which is its lease on the nodes that it
    /// manages.
    #[must_use]
    pub const fn session_periods(&self) -> SessionPeriods {
        SessionPeriods {
            ttl: self.cluster.session_ttl_ms,
        }
    }

    /// Returns the settings of the sync pool, which schedules all calls to BMCs. Settings without
    /// an option keep their defaults.
    #[must_use]
    pub fn pool_settings(&self) -> PoolSettings {
        let pool = &self.sync_pool;
        let per_worker = 16;
        let packets = u64::from(pool.packets_per_second);
        PoolSettings {
            limit_initial: count(self.conductor.sync_power_state_workers) * per_worker,
            limit_min: count(pool.in_flight_min),
            limit_max: count(pool.in_flight_max),
            user_reserve: count(pool.user_reserve),
            suspects_max: count(pool.suspects_max),
            block_max: count(pool.in_flight_per_block),
            block_suspects_max: count(pool.suspects_per_block),
            queue_max: count(pool.queue_max),
            packets_per_second: packets,
            packets_burst: packets,
            write_interval: self.ipmi.min_command_interval,
            read_timeout_initial: pool.read_timeout,
            read_timeout_min: pool.read_timeout_min,
            read_timeout_max: pool.read_timeout_max,
            open_after: pool.breaker_failures,
            probe_backoff_min: pool.breaker_open,
            probe_backoff_max: pool.breaker_open_max,
            auth_backoff: pool.auth_breaker_open,
            ..PoolSettings::default()
        }
        .clamped()
    }

    /// Returns the prefix lengths by which BMC addresses are grouped into blocks (usually racks),
    /// each with its own limit of concurrent calls.
    #[must_use]
    pub const fn block_prefix(&self) -> BlockPrefix {
        BlockPrefix {
            v4: self.sync_pool.block_prefix_ipv4,
            v6: self.sync_pool.block_prefix_ipv6,
        }
    }
}

fn count(option: u32) -> usize {
    usize::try_from(option).unwrap_or(usize::MAX)
}

fn boxed(raw: &Raw) -> Option<Box<str>> {
    if let Raw::Text(text) = raw {
        Some(text.as_str().into())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_that_borrows_its_login_keeps_its_timeout_and_its_trust() {
        let mut config = Config::default();
        config.nova.auth_url = Some("https://identity.example".into());
        config.nova.timeout = std::time::Duration::from_secs(1);
        assert_eq!(config.volume_login().unwrap().timeout, config.nova.timeout);
        (config.cinder.timeout, config.cinder.insecure) = (config.nova.timeout * 7, true);
        let login = config.volume_login().unwrap();
        assert_eq!(
            (login.timeout, login.insecure),
            (config.cinder.timeout, true)
        );
    }

    #[test]
    fn the_defaults_of_the_table_are_those_of_model() {
        let config = Config::default();
        assert_eq!(config.enabled(), Enabled::default());
        let mut settings = config.node_settings();
        // Ignore `cpu_capabilities`, whose defaults differ. Only the hook `cpu-capabilities` reads
        // the option, and that hook is not enabled by default.
        settings.inspection.cpu_capabilities.clear();
        assert_eq!(settings, NodeSettings::default());
        assert_eq!(config.block_prefix(), BlockPrefix::default());
        assert_eq!(config.pool_settings(), PoolSettings::default());
        assert_eq!(config.outbox_settings(), OutboxSettings::default());
    }
}
