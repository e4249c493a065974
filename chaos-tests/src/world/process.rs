//! One simulated conductor process: the production conductor with simulated I/O, on its own tokio
//! runtime with paused time.
//!
//! A separate runtime per process makes `kill -9` and `SIGSTOP` realistic. For `kill -9`, the
//! runtime is dropped, which ends every task at its current await. For `SIGSTOP`, the runtime is
//! not driven, which stops every task between two polls while time passes for the other processes.

use super::admin::{Endpoint, Files};
use super::blocking::BlockingThread;
use super::clock;
use super::net::{Host, Net};
use super::options::options;
use crate::compute::{Nova, NovaPort};
use crate::farm::{Farm, FarmPort, ProcessId};
use crate::flows::{Fleet, FleetPort};
use crate::oracle::{LossyFeed, Observer, Oracle};
use crate::plant::Plant;
use crate::settings;
use crate::slowness::planted;
use crate::trace::Trace;
use baton_actors::conductor::Placement;
use baton_actors::shared::Lease;
use baton_actors::{EmergencySetup, Feeds, Parts};
use baton_api::{ApiPorts, Changes, Policy};
use baton_cluster::kv::mem::MemDisk;
use baton_cluster::{Cluster, ClusterError};
use baton_config::Config;
use baton_engine::EngineRules;
use baton_flows::rng::Rng;
use baton_model::command::Session;
use baton_model::endpoint::BlockPrefix;
use baton_model::ids::{Epoch, NodeId};
use baton_model::machine::Call;
use baton_model::port::cluster::ChangeSink;
use baton_model::port::lease::{LeaseCheck, OwnLease as _};
use baton_model::state::StateView;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::{Handle, Runtime};
use tokio::task::LocalSet;
use tokio::time::Instant;
use uuid::Uuid;

/// The parts of a world that all its processes share.
#[derive(Clone)]
pub struct SharedParts {
    /// The network.
    pub net: Net,
    /// The machines that are only powered on and off.
    pub farm: Farm,
    /// The machines that run provisioning flows, such as cleaning and deployment.
    pub fleet: Fleet,
    /// Whether the conductors' option `fast_track` is on.
    pub fast_track: bool,
    /// The timeout of each waiting provision state.
    pub callback_timeout: Duration,
    /// If set, conductors have an admin endpoint, and keep their pending emergency power-offs here.
    /// Other runs go without, because building the routes slows down every start.
    pub admin_files: Option<Arc<TempDir>>,
    /// The option `race_window`.
    pub race_window: Duration,
    /// The option `read_back_after`.
    pub read_back: Option<Duration>,
    /// The compute service.
    pub nova: Nova,
    /// The history of all commits.
    pub oracle: Oracle,
    /// The trace of the run.
    pub trace: Trace,
    /// The deliberate bug that is enabled to test the checks, if any.
    pub plant: Plant,
    /// All hosts of the cluster.
    pub hosts: Vec<Host>,
}

/// The handles of a running conductor, for the simulated clients and the checks.
#[derive(Clone)]
pub struct Conductor {
    /// Its cluster member.
    pub cluster: Cluster,
    /// Its copy of the replicated state.
    pub state: StateView,
    /// Its actors, which handle requests for nodes.
    pub actors: baton_actors::Conductor,
    /// The deliberate bug that is enabled to test the checks, if any.
    pub plant: Plant,
    pub(super) endpoint: Option<Arc<Endpoint>>,
}

/// Returns the UUID of the Nova instance on a node. In the simulation, every node has an instance.
#[must_use]
pub const fn instance_of(node: NodeId) -> Uuid {
    node.0
}

type Started = Arc<Mutex<Option<Conductor>>>;

/// One simulated conductor process.
pub struct Process {
    runtime: Runtime,
    blocking: BlockingThread,
    local: Option<LocalSet>,
    started: Started,
    failed: Arc<AtomicBool>,
    begin: Instant,
    /// How far the process's own clock has advanced.
    lived_ms: u64,
}

impl Process {
    /// Starts conductor `host` for the `boot`-th time from its disk.
    #[must_use]
    pub fn start(
        shared: &SharedParts,
        host: Host,
        boot: u64,
        disk: MemDisk,
        randomness: Rng,
    ) -> Self {
        let blocking = BlockingThread::default();
        let runtime = blocking
            .builder()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without I/O needs nothing of the system");
        let local = LocalSet::new();
        let started = Started::default();
        let failed = Arc::new(AtomicBool::new(false));
        let (around, outcome, over) = (shared.clone(), started.clone(), failed.clone());
        local.spawn_local(async move {
            let trace = around.trace.clone();
            match assemble(around, host, boot, disk, randomness).await {
                Ok(conductor) => {
                    trace.log(format_args!("conductor {host} has started"));
                    *outcome.lock().unwrap_or_else(PoisonError::into_inner) = Some(conductor);
                }
                Err(error) => {
                    trace.log(format_args!("conductor {host} could not start: {error}"));
                    over.store(true, Ordering::Relaxed);
                }
            }
        });
        let begin = {
            let _entered = runtime.enter();
            Instant::now()
        };
        Self {
            runtime,
            blocking,
            local: Some(local),
            started,
            failed,
            begin,
            lived_ms: 0,
        }
    }

    /// The conductor, once it has started.
    #[must_use]
    pub fn conductor(&self) -> Option<Conductor> {
        self.started().clone()
    }

    fn started(&self) -> MutexGuard<'_, Option<Conductor>> {
        self.started.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the process has to exit: it could not start, or its store has failed.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        let fatal = |conductor: &Conductor| conductor.cluster.fatal().borrow().is_some();
        self.failed.load(Ordering::Relaxed) || self.started().as_ref().is_some_and(fatal)
    }

    /// Whether the process has failed because the cluster no longer counts it as a member.
    #[must_use]
    pub fn was_expelled(&self) -> bool {
        let fatal = self
            .conductor()
            .and_then(|conductor| conductor.cluster.fatal().borrow().clone());
        fatal.is_some_and(|fatal| fatal.expelled)
    }

    /// Returns the conductor's session with the cluster, and the time left on its lease: how much
    /// longer, by its own clock, the conductor believes that it is allowed to manage nodes.
    #[must_use]
    pub fn lease(&self) -> Option<(Session, Duration)> {
        let started = self.started();
        let lease = started.as_ref()?.actors.lease();
        let _entered = self.runtime.enter();
        Some((lease.session(), lease.remaining()))
    }

    /// Runs a task in the process.
    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        if let Some(local) = &self.local {
            local.spawn_local(task);
        }
    }

    /// Runs the process for `span_ms` of its own time.
    pub fn run_for(&mut self, span_ms: u64) {
        self.lived_ms += span_ms;
        let until = self.begin + Duration::from_millis(self.lived_ms);
        if let Some(local) = &self.local {
            let span = async { tokio::time::sleep_until(until).await };
            self.runtime.block_on(local.run_until(span));
        }
    }

    /// Advances the process's clock by `span_ms` in one jump, as after a pause.
    pub fn skip(&mut self, span_ms: u64) {
        self.lived_ms += span_ms;
        if let Some(local) = &self.local {
            let missed = async { tokio::time::advance(Duration::from_millis(span_ms)).await };
            self.runtime.block_on(local.run_until(missed));
        }
    }
}

impl Drop for Process {
    /// Drops every task at its current await.
    fn drop(&mut self) {
        // The runtime waits for its threads.
        self.blocking.run();
        let _entered = self.runtime.enter();
        drop(self.started().take());
        drop(self.local.take());
    }
}

/// Wraps the check of the conductor's lease (its right to act), which runs right before a command
/// is sent to a BMC. The wrapper passes the node's epoch to the simulated machine, which records it
/// with the command. The epoch is a number that increases when another conductor takes over the
/// node.
struct RecordingLeaseCheck {
    lease: Arc<Lease>,
    port: Arc<FarmPort>,
    plant: Plant,
}

impl LeaseCheck for RecordingLeaseCheck {
    fn may_send(&self, node: NodeId, epoch: Epoch, call: &Call) -> bool {
        if call.needs_lease() {
            self.port.about_to_write(node, epoch);
        }
        self.plant == Plant::SkipLeaseCheck || self.lease.may_send(node, epoch, call)
    }
}

async fn assemble(
    shared: SharedParts,
    host: Host,
    boot: u64,
    disk: MemDisk,
    mut randomness: Rng,
) -> Result<Conductor, ClusterError> {
    let skew_ms = randomness.below(5000);
    let env = clock::env(shared.trace.now(), skew_ms, randomness.child("entropy"));
    let feeds = Feeds::default();
    let observer = Arc::new(Observer::new(host, shared.oracle.clone(), shared.plant));
    let mut sinks: Vec<Arc<dyn ChangeSink>> = vec![observer.clone()];
    for feed in feeds.sinks() {
        sinks.push(match shared.plant {
            Plant::DeafFeed => Arc::new(LossyFeed(feed)),
            _ => feed,
        });
    }
    let changes = Arc::new(Changes::default());
    sinks.push(changes.clone());
    let name = format!("conductor-{host}");
    let options = options(&shared.net, &shared.hosts, host, &name, disk);
    let cluster = Box::pin(Cluster::start(options, env, sinks)).await?;
    let env = cluster.env();
    shared.oracle.record_member(cluster.conductor(), host);
    let (me, state) = (cluster.conductor(), cluster.state());
    observer.attach(state.clone());

    let port = Arc::new(FarmPort::new(shared.farm.clone(), host, boot, shared.plant));
    let machines = Arc::new(FleetPort {
        fleet: shared.fleet.clone(),
        farm: port.clone(),
        me: ProcessId { host, boot },
        plant: shared.plant,
    });
    let lease = Arc::new(Lease::new(env.clone(), state.clone(), me));
    let emergency = shared.admin_files.as_ref().map(|files| {
        let mut config = Config::default();
        config.cluster.data_dir = files.path().join(&name);
        std::fs::create_dir_all(&config.cluster.data_dir).expect("a temporary directory");
        EmergencySetup::load(&config, &lease)
    });
    let mut nova = NovaPort::new(
        shared.nova.clone(),
        ProcessId { host, boot },
        state.clone(),
        shared.plant,
    );
    nova.reads_back = shared.read_back.is_some();
    let parts = Parts {
        consoles: None,
        env,
        state: state.clone(),
        feeds,
        proposer: Arc::new(cluster.clone()),
        sessions: planted::sessions(cluster.clone(), shared.plant),
        peers: Arc::new(cluster.clone()),
        vitals: cluster.vitals(),
        lease: lease.clone(),
        last_check: Arc::new(RecordingLeaseCheck {
            lease: lease.clone(),
            port,
            plant: shared.plant,
        }),
        bmc: machines.clone(),
        compute: Some(Arc::new(nova)),
        periods: settings::SESSIONS,
        prefix: BlockPrefix::default(),
        race_window: shared.race_window,
        placement: Placement::Here,
        runtime: Handle::current(),
        bmc_runtime: Handle::current(),
    };
    let mut settings = settings::conductor(
        &name,
        host,
        shared.plant,
        shared.fast_track,
        shared.callback_timeout,
    );
    settings.outbox.read_back = shared.read_back;
    let provided = settings.nodes.provided;
    let actors = baton_actors::Conductor::start(parts, settings);
    actors.set_provisioner(machines.clone());
    let endpoint = emergency.map(|emergency| {
        let (member, vitals) = (Arc::new(cluster.clone()), cluster.vitals());
        let ports = ApiPorts {
            observer: None,
            peers: Some(member.clone()),
            logs: None,
            config: None,
            env: cluster.env(),
            state: state.clone(),
            changes,
            proposer: member.clone(),
            cluster: member.clone(),
            members: member.clone(),
            departure: member.clone(),
            records: member.clone(),
            power_off: emergency.start(&actors, member, &vitals, &Handle::current()),
            nodes: actors.nodes(),
            lease: lease.clone(),
            notifier: actors.notifier(),
            power: actors.power(),
            machines,
            drives: Arc::new(Files),
            images: Some(Arc::new(Files)),
            rules: &EngineRules,
            policy: Policy::default(),
        };
        Arc::new(Endpoint::start(ports, provided, shared.plant))
    });
    if shared.plant == Plant::SkipLeaseCheck {
        tokio::task::spawn_local(async move {
            loop {
                lease.extend(baton_model::env::Mono(u64::MAX));
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
    }
    Ok(Conductor {
        cluster,
        state,
        actors,
        endpoint,
        plant: shared.plant,
    })
}
