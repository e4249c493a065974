//! The state that all actors of one conductor share: ports (the traits through which the actors
//! reach other components), options, session and lease.

use crate::console::Consoles;
use crate::downloads::Downloads;
use crate::pending_offs::{PendingOffs, Suspension};
use crate::sensor_table::SensorTable;
use crate::sync_pool::SyncPoolActor;
use actix::Addr;
use baton_engine::boot_times::BootTimes;
use baton_engine::freshness::Freshness;
use baton_engine::node::EventLimit;
use baton_model::command::Session;
use baton_model::endpoint::BlockPrefix;
use baton_model::env::{Env, Mono};
use baton_model::ids::{ConductorId, Epoch, Incarnation, NodeId, WallMs};
use baton_model::machine::{BmcCommand, Call, PowerAction, SensorCounts};
use baton_model::node::provision::ProvisionState;
use baton_model::node::verdict::{Facts, Verdict};
use baton_model::port::broker::SensorSink;
use baton_model::port::cluster::{Proposer, Sessions};
use baton_model::port::lease::{LeaseCheck, OwnLease};
use baton_model::port::machine::Machines;
use baton_model::port::node::{EndedWork, NodeGateway};
use baton_model::port::peer::Peers;
use baton_model::port::power::LiveProblem;
use baton_model::port::provision::Provisioner;
use baton_model::settings::NodeSettings;
use baton_model::state::StateView;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{self, Receiver, Sender};

/// Capacity of the channel that reports finished work, such as a power action or a deployment.
/// Further reports are dropped while the channel is full.
const ENDED_MAX: usize = 1000;

/// The lease of this conductor: its current session, and the deadline until which it is allowed to
/// act. A session is the right to manage nodes, and is renewed at the Raft leader. The lease is
/// checked twice: by the state machine of each node, and again just before a call is sent to a BMC.
pub struct Lease {
    env: Env,
    state: StateView,
    me: ConductorId,
    incarnation: AtomicU64,
    until: AtomicU64,
    pub(crate) pending_offs: PendingOffs,
    pub(crate) suspension: Suspension,
}

impl Lease {
    /// Creates an expired lease without a session.
    #[must_use]
    pub fn new(env: Env, state: StateView, me: ConductorId) -> Self {
        Self {
            env,
            state,
            me,
            incarnation: AtomicU64::new(0),
            until: AtomicU64::new(0),
            pending_offs: PendingOffs::default(),
            suspension: Suspension::default(),
        }
    }

    /// This conductor.
    #[must_use]
    pub const fn me(&self) -> ConductorId {
        self.me
    }

    /// The present session.
    #[must_use]
    pub fn session(&self) -> Session {
        let incarnation = Incarnation(self.incarnation.load(Ordering::Acquire));
        Session {
            conductor: self.me,
            incarnation,
        }
    }

    /// Returns the deadline until which this conductor is allowed to act.
    #[must_use]
    pub fn until(&self) -> Mono {
        let until = self.until.load(Ordering::Acquire);
        Mono(if self.suspension.is_active() {
            0
        } else {
            until
        })
    }

    /// Whether this conductor has emergency power-offs to commit, or a reboot in their place.
    pub(crate) fn has_pending_offs(&self) -> bool {
        !self.pending_offs.lock().is_empty() || self.pending_offs.may_be_lost.load(Ordering::SeqCst)
    }

    /// Starts a new session. The lease is expired until the first renewal.
    pub fn begin(&self, incarnation: Incarnation) {
        self.until.store(0, Ordering::Release);
        self.incarnation.store(incarnation.0, Ordering::Release);
    }

    /// Extends the lease after a successful renewal.
    pub fn extend(&self, until: Mono) {
        self.suspension.on_renewal(until);
        self.until.fetch_max(until.0, Ordering::AcqRel);
    }

    /// Expires the lease, because the session has ended.
    pub fn end(&self) {
        self.until.store(0, Ordering::Release);
    }
}

impl OwnLease for Lease {
    fn remaining(&self) -> Duration {
        self.until().since(self.env.clock.now())
    }
}

impl LeaseCheck for Lease {
    fn may_send(&self, node: NodeId, epoch: Epoch, call: &Call) -> bool {
        if !call.needs_lease() {
            return true;
        }
        // Once an emergency power-off is committed, the node's conductor sends it, with the lock.
        if let Call::Send { command, .. } = call
            && self.pending_offs.lock().contains_key(&node)
        {
            return *command == BmcCommand::Power(PowerAction::Off);
        }
        if self.env.clock.now() >= self.until() {
            return false;
        }
        let session = self.session();
        let state = self.state.read();
        let holds = state.node(node).is_some_and(|record| {
            record.epoch == epoch
                && record.intent.as_ref().is_some_and(|intent| {
                    let announced = match call {
                        // An emergency power-off does not wait until it can be announced.
                        Call::Send { command, .. } if record.stale_write.is_some() => {
                            *command == BmcCommand::Power(PowerAction::Off)
                                && intent.kind.is_hard_power_off()
                        }
                        Call::Send { command, session } => {
                            // The command may have waited in the sync pool since its last check.
                            Facts::default().decide_command(record, command) == Verdict::Go
                                && !(command.is_start() && state.possible_stop(record).is_some())
                                && intent.write.as_ref().is_some_and(|write| {
                                    command.is_stored_as(&write.command)
                                        && write.session == *session
                                })
                        }
                        _ => true,
                    };
                    announced
                        && intent.holder == session.conductor
                        && intent.incarnation == session.incarnation
                })
        });
        holds && state.is_live(session)
    }
}

/// What the node actors of a conductor use beside the sync pool: for Redfish events, and to resolve
/// the names of BMCs.
pub(crate) struct BmcPorts {
    pub(crate) machines: Arc<dyn Machines>,
    /// The runtime for connections to BMCs.
    pub(crate) runtime: Handle,
    pub(crate) limit: Mutex<EventLimit>,
}

/// The ports and options that a node actor works with.
pub struct Shared {
    /// The clock and the source of randomness.
    pub env: Env,
    /// The replicated state.
    pub state: StateView,
    /// Proposes changes of the replicated state.
    pub proposer: Arc<dyn Proposer>,
    /// Starts and renews this conductor's sessions.
    pub sessions: Arc<dyn Sessions>,
    /// This conductor's right to act.
    pub lease: Arc<Lease>,
    /// The name of this conductor.
    pub host: Box<str>,
    /// The actor that schedules all calls to BMCs.
    pub pool: Addr<SyncPoolActor>,
    /// The prefix lengths by which BMC addresses are grouped into blocks (subnets).
    pub prefix: BlockPrefix,
    settings: RwLock<Arc<NodeSettings>>,
    freshness: Mutex<Freshness>,
    boot_times: Mutex<BootTimes>,
    sensors: Mutex<SensorTable>,
    problems: Mutex<BTreeMap<NodeId, (WallMs, LiveProblem)>>,
    sensor_counts: Mutex<SensorCounts>,
    pub(crate) sensor_sink: OnceLock<Arc<dyn SensorSink>>,
    /// How many times power sync has powered a machine on or off to restore its recorded power
    /// state.
    pub(crate) corrected: AtomicU64,
    /// How many times a node has entered each failed state.
    pub(crate) failures: BTreeMap<ProvisionState, AtomicU64>,
    pub(crate) downloads: Downloads,
    gateway: OnceLock<Arc<dyn NodeGateway>>,
    provisioner: OnceLock<Arc<dyn Provisioner>>,
    pub(crate) consoles: OnceLock<Arc<Consoles>>,
    pub(crate) bmc_ports: OnceLock<BmcPorts>,
    pub(crate) peers: OnceLock<Arc<dyn Peers>>,
    ended: OnceLock<Sender<EndedWork>>,
}

impl Shared {
    /// Creates the shared state. Ports that depend on the actors are set later.
    #[must_use]
    #[expect(
        clippy::too_many_arguments,
        reason = "the composition root hands in each port once"
    )]
    pub fn new(
        env: Env,
        state: StateView,
        proposer: Arc<dyn Proposer>,
        sessions: Arc<dyn Sessions>,
        lease: Arc<Lease>,
        host: Box<str>,
        pool: Addr<SyncPoolActor>,
        prefix: BlockPrefix,
        settings: Arc<NodeSettings>,
    ) -> Self {
        Self {
            env,
            state,
            proposer,
            sessions,
            lease,
            host,
            pool,
            prefix,
            settings: RwLock::new(settings),
            freshness: Mutex::new(Freshness::new()),
            boot_times: Mutex::default(),
            sensors: Mutex::default(),
            problems: Mutex::default(),
            sensor_counts: Mutex::default(),
            sensor_sink: OnceLock::new(),
            corrected: AtomicU64::new(0),
            failures: ProvisionState::failed()
                .map(|state| (state, AtomicU64::new(0)))
                .collect(),
            downloads: Downloads::default(),
            gateway: OnceLock::new(),
            provisioner: OnceLock::new(),
            consoles: OnceLock::new(),
            bmc_ports: OnceLock::new(),
            peers: OnceLock::new(),
            ended: OnceLock::new(),
        }
    }

    /// Sets the gateway for requests to other nodes. The gateway depends on the actors, so it
    /// cannot be passed to `new`. Only the first call has an effect.
    pub fn set_gateway(&self, gateway: Arc<dyn NodeGateway>) {
        drop(self.gateway.set(gateway));
    }

    /// Returns the gateway for requests to other nodes, once it is set.
    #[must_use]
    pub fn gateway(&self) -> Option<Arc<dyn NodeGateway>> {
        self.gateway.get().cloned()
    }

    /// Sets the provisioner, which makes the calls that do not go to a BMC. The provisioner sends
    /// its observations to the node actors, so it cannot be passed to `new`. Only the first call
    /// has an effect.
    pub fn set_provisioner(&self, provisioner: Arc<dyn Provisioner>) {
        drop(self.provisioner.set(provisioner));
    }

    /// Returns the provisioner, if this conductor has one.
    #[must_use]
    pub fn provisioner(&self) -> Option<Arc<dyn Provisioner>> {
        self.provisioner.get().cloned()
    }

    /// Returns a channel that reports each operation, such as a power action, that ends from now
    /// on. If this method is called again, the later channels get no reports.
    #[must_use]
    pub fn ended(&self) -> Receiver<EndedWork> {
        let (sender, receiver) = mpsc::channel(ENDED_MAX);
        drop(self.ended.set(sender));
        receiver
    }

    /// Reports a finished operation. The closure `work` builds the report, and is called only if
    /// there is a receiver and its channel is not full.
    pub fn report_ended(&self, work: impl FnOnce() -> EndedWork) {
        if let Some(Ok(permit)) = self.ended.get().map(Sender::try_reserve) {
            permit.send(work());
        }
    }

    /// Returns the current node settings.
    #[must_use]
    pub fn settings(&self) -> Arc<NodeSettings> {
        self.settings
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Locks the data on how recently the power states of this conductor's nodes were confirmed by
    /// their BMCs. The caller must not keep the guard for longer than about a microsecond.
    pub fn freshness(&self) -> MutexGuard<'_, Freshness> {
        self.freshness
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the latest periodic sensor readings of the nodes that this conductor manages.
    pub(crate) fn sensors(&self) -> MutexGuard<'_, SensorTable> {
        self.sensors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the problems that the records of this conductor's nodes do not show, each with the
    /// time when it began.
    pub(crate) fn problems(&self) -> MutexGuard<'_, BTreeMap<NodeId, (WallMs, LiveProblem)>> {
        self.problems.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the counters of sensor reads.
    pub fn sensor_counts(&self) -> MutexGuard<'_, SensorCounts> {
        self.sensor_counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the statistics of boot durations. The caller must not keep the guard for longer than
    /// about a microsecond.
    pub fn boot_times(&self) -> MutexGuard<'_, BootTimes> {
        self.boot_times
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the node settings after a reload.
    pub fn set_settings(&self, settings: Arc<NodeSettings>) {
        *self
            .settings
            .write()
            .unwrap_or_else(PoisonError::into_inner) = settings;
    }
}
