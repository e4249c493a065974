//! Wiring: connects the crates through the traits in `model::port`, and starts them in dependency
//! order.

use crate::prepare::{Misconfigured, Prepared};
use crate::runtimes::{Runtimes, node_threads};
use crate::state_report::Sources;
use crate::{clocks, directory_watch, host_facts};
use anyhow::Context as _;
use baton_actors::conductor::Placement;
use baton_actors::shared::Lease;
use baton_actors::{Conductor, Emergency, EmergencySetup, Feeds, Parts, Reboot, Settings};
use baton_api::{
    ApiOptions, ApiPorts, Changes, Listeners, MachineFiles, Notifications, Probes, Startup,
    export_traces,
};
use baton_bmc::client::BmcClient;
use baton_bmc::ipmi::{IpmiClient, IpmiSettings};
use baton_bmc::read_only::ReadOnly;
use baton_bmc::redfish::{RedfishClient, RedfishConfig};
use baton_bmc::vendor::Vendor;
use baton_cli::{ClientError, Observation};
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::peer::isolated::Isolated;
use baton_cluster::{Cluster, Storage};
use baton_config::Config;
use baton_config::sections::Login;
use baton_engine::EngineRules;
use baton_model::env::Env;
use baton_model::port::machine::Machines;
use baton_model::port::service::Service;
use baton_model::secret::Secret;
use baton_openstack::{ComputeOptions, ServiceLogin};
use baton_provision::conductor::Deployments;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;

/// What a conductor may do with its machines.
pub(crate) enum Mode<'a> {
    Manage(Option<&'a std::path::Path>),
    /// It only reads them. The token lets the observation enroll them.
    Observe(&'a Observation, Secret<String>),
}

/// A running conductor process.
pub(crate) struct Process {
    pub(crate) cluster: Cluster,
    pub(crate) listeners: Listeners,
    pub(crate) machines: Arc<dyn Machines>,
    conductor: Conductor,
    emergency: Arc<Emergency>,
    redfish: RedfishClient,
    notifications: Arc<Notifications>,
    reloaded: watch::Sender<Arc<Config>>,
    is_draining: Arc<AtomicBool>,
}

/// Adds to the options what the vendor files say.
fn settings(config: &Config) -> Settings {
    let mut settings = Settings::from(config);
    settings.nodes.makers_without_disk_override = Vendor::makers_without_disk_override();
    settings
}

impl Process {
    /// Starts everything. The conductor's actors run on the calling thread, and the rest on
    /// `runtimes`.
    pub(crate) async fn start(
        config: &Config,
        mode: Mode<'_>,
        runtimes: &Runtimes,
    ) -> anyhow::Result<Self> {
        let (io, env) = (runtimes.io(), clocks::env());
        // Report configuration errors before anything is changed.
        let Prepared {
            compute,
            services,
            drives,
            certificates,
            policy,
            broker,
            mut options,
        } = Prepared::new(config, &env).context(Misconfigured)?;
        for warning in policy.warnings() {
            tracing::warn!(warning, "warning about the configuration");
        }
        if let Mode::Observe(..) = mode {
            // The records, and so the passwords of BMCs, never leave this process.
            options.storage = Storage::Memory(MemDisk::default());
            options.transport = Arc::new(Isolated);
        }
        let notifications = Arc::new(Notifications::start(config, &env, broker, io));
        let file = match mode {
            Mode::Manage(file) => file.map(ToOwned::to_owned),
            Mode::Observe(..) => None,
        };
        let feeds = Feeds::default();
        let changes = Arc::new(Changes::default());
        let mut sinks = feeds.sinks();
        if let Mode::Observe(observation, _) = &mode {
            sinks.push(observation.shown.clone());
        }
        sinks.push(changes.clone());
        sinks.push(notifications.clone());
        let startup = Startup::begin(config.admin.listen, certificates, Probes::start());
        let startup = on(io, async { Ok(startup.await) }).await?;
        let cluster = Box::pin(Cluster::start(options, env.clone(), sinks));
        let cluster = on(runtimes.raft(), async { Ok(cluster.await?) }).await?;
        let env = cluster.env();
        let bmc = start_bmc(config, &env, runtimes.bmc()).await?;
        let redfish = bmc.redfish().clone();
        let (bmc, observer, shown): (Arc<dyn Machines>, _, _) = match mode {
            Mode::Manage(_) => (Arc::new(bmc), None, cluster.state()),
            Mode::Observe(observation, token) => {
                let gate = Arc::new(ReadOnly::new(bmc));
                let shown = observation.shown.follow(cluster.state(), changes.clone());
                (observation.measure(gate), Some(token), shown)
            }
        };
        let (member, state, vitals) =
            (Arc::new(cluster.clone()), cluster.state(), cluster.vitals());
        let lease = Arc::new(Lease::new(env.clone(), state.clone(), cluster.conductor()));
        let reboot = Reboot::detect(config, &lease);
        let emergency = EmergencySetup::load(config, &lease);
        let parts = Parts {
            env: env.clone(),
            state: state.clone(),
            feeds,
            proposer: member.clone(),
            sessions: member.clone(),
            peers: member.clone(),
            placement: Placement::threads(node_threads(), &vitals),
            vitals,
            last_check: lease.clone(),
            lease: lease.clone(),
            bmc: bmc.clone(),
            compute,
            periods: config.session_periods(),
            prefix: config.block_prefix(),
            race_window: config.notifier.race_window,
            consoles: Some(config.console.clone()),
            runtime: runtimes.raft().clone(),
            bmc_runtime: runtimes.bmc().clone(),
        };
        let conductor = Conductor::start(parts, settings(config));
        let power_off = emergency.start(
            &conductor,
            member.clone(),
            &cluster.vitals(),
            runtimes.bmc(),
        );
        if let Some(reboot) = reboot {
            let cluster = cluster.clone();
            let have_others_majority = async move { cluster.find_majority().await.is_some() };
            io.spawn(reboot.commit(&conductor, have_others_majority));
        }
        let (nodes, runtime) = (conductor.nodes(), io.clone());
        let deployments = if cluster.is_read_only() {
            let emergency = power_off.clone();
            io.spawn(
                cluster
                    .clone()
                    .exit_when_writable(move || emergency.clone().prepare_exit()),
            );
            None
        } else {
            Deployments::open(config, &env, state, nodes, &EngineRules, services, runtime)
                .map_err(anyhow::Error::msg)
                .context(Misconfigured)?
        };
        if let Some(deployments) = &deployments {
            deployments.start(cluster.conductor(), member.clone(), lease.clone());
            conductor.set_provisioner(Arc::new(deployments.clone()));
            let deployments = deployments.clone();
            redfish.set_firmware(move |address| deployments.clone().firmware(address));
        }
        let images = deployments.clone().map(|images| Arc::new(images) as _);
        let files = deployments.map(|deployments| {
            MachineFiles::new(runtimes.files().clone(), move |peer, request| {
                let deployments = deployments.clone();
                async move { deployments.serve(peer, &request).await }
            })
        });
        conductor.set_sensor_sink(notifications.clone());
        let (reloaded, current) = watch::channel(Arc::new(config.clone()));
        io.spawn(directory_watch::run(cluster.clone(), current.clone()));
        let running = baton_api::RunningConfig { current, file };
        io.spawn(host_facts::report(cluster.clone(), running.clone()));
        io.spawn(export_traces(config.clone(), conductor.ended()));
        let ports = ApiPorts {
            env,
            state: shown,
            changes,
            proposer: member.clone(),
            cluster: member.clone(),
            members: member.clone(),
            peers: Some(member.clone()),
            logs: Some(crate::recent_logs::reader(config)),
            config: Some(running),
            departure: member,
            nodes: conductor.nodes(),
            lease,
            notifier: conductor.notifier(),
            power: conductor.power(),
            machines: bmc.clone(),
            observer,
            records: Arc::new(cluster.clone()),
            power_off: power_off.clone(),
            drives: Arc::new(drives),
            images,
            rules: &EngineRules,
            policy,
        };
        let (config, metrics) = (config.clone(), notifications.metrics());
        let listeners =
            async move { Ok(Listeners::open(&config, startup, ports, files, metrics).await?) };
        Ok(Self {
            cluster,
            listeners: on(io, listeners).await?,
            machines: bmc,
            conductor,
            emergency: power_off,
            redfish,
            notifications,
            reloaded,
            is_draining: Arc::default(),
        })
    }

    /// Applies reloaded options. `tests/it/installation/live.rs` repeats the three `from(config)`
    /// conversions below, to check that together they cover every reloadable option.
    pub(crate) fn reload(&self, config: &Config) {
        self.reloaded.send_replace(Arc::new(config.clone()));
        self.conductor.reload(settings(config));
        self.listeners.set_options(ApiOptions::from(config));
        self.redfish.set_periods(&RedfishConfig::from(config));
    }

    pub(crate) fn report_sources(&self) -> Sources {
        Sources {
            cluster: self.cluster.clone(),
            lease: self.conductor.lease().clone(),
            power: self.conductor.power(),
            is_draining: self.is_draining.clone(),
        }
    }

    fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Relaxed);
        self.listeners.set_stopping();
    }

    /// Hands the nodes over to other conductors. `timeout` limits the wait for running operations
    /// that no other conductor could finish.
    pub(crate) async fn drain(&self, timeout: Duration) {
        self.begin_drain();
        self.conductor.drain(timeout).await;
    }

    /// Hands the nodes over to other conductors, and waits for all running operations.
    pub(crate) async fn drain_until_idle(&self) {
        self.begin_drain();
        self.conductor.drain_until_idle().await;
    }

    /// Stops gracefully: drains, stops accepting requests, ends this conductor's session in the
    /// cluster, logs out of the BMCs and closes the Raft log. Also leaves the cluster, if an
    /// operator has asked for that.
    pub(crate) async fn stop(mut self, drain_timeout: Duration) -> anyhow::Result<()> {
        self.cluster.vitals().stopping();
        self.drain(drain_timeout).await;
        if self.cluster.is_leaving() {
            // The operator waits at the admin endpoint for the outcome.
            self.listeners.close_except_admin().await;
            self.conductor.stop().await;
            self.notifications.stop().await;
            let left = self.cluster.leave().await;
            self.listeners.close().await;
            return Ok(left?);
        }
        self.listeners.close().await;
        self.conductor.stop().await;
        self.notifications.stop().await;
        self.emergency.shut_down().await;
        self.cluster.shutdown().await;
        Ok(())
    }
}

/// Gives the commands that read Ironic the conductor's client of Keystone.
pub(crate) fn keystone(login: &Login) -> Result<Arc<dyn Service>, ClientError> {
    let client = ComputeOptions::from_login(login).and_then(ServiceLogin::new);
    Ok(Arc::new(client.map_err(ClientError::because(
        "the credentials for Keystone are unusable",
    ))?))
}

/// Runs a future on another runtime and waits for it here.
async fn on<T: Send + 'static>(
    runtime: &Handle,
    future: impl Future<Output = anyhow::Result<T>> + Send + 'static,
) -> anyhow::Result<T> {
    runtime
        .spawn(future)
        .await
        .context("a startup task panicked")?
}

async fn start_bmc(config: &Config, env: &Env, runtime: &Handle) -> anyhow::Result<BmcClient> {
    Vendor::check().context("could not parse the built-in vendor files")?;
    let redfish = RedfishConfig::from(config);
    let entropy = env.entropy.clone();
    let ipmi = IpmiSettings::from(&config.ipmi);
    on(runtime, async move {
        let ipmi =
            IpmiClient::start(&ipmi, &*entropy).context("could not open UDP sockets for BMCs")?;
        Ok(BmcClient::new(redfish, Arc::new(ipmi)))
    })
    .await
}
