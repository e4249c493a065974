//! What all actors of one conductor share: its ports, options, session and lease.

use crate::console::Consoles;
use crate::sync_pool::SyncPoolActor;
use actix::Addr;
use baton_model::boot_times::BootTimes;
use baton_model::command::Session;
use baton_model::env::{Env, Mono};
use baton_model::freshness::Freshness;
use baton_model::ids::{ConductorId, Epoch, Incarnation, NodeId};
use baton_model::machine::{Call, SensorCounts, SensorDigest};
use baton_model::node::core::Knobs;
use baton_model::pool::BlockPrefix;
use baton_model::port::agent::Agents;
use baton_model::port::broker::SensorSink;
use baton_model::port::cluster::{Proposer, Sessions};
use baton_model::port::lease::{LeaseCheck, OwnLease};
use baton_model::port::node::{EndedWork, NodeGateway};
use baton_model::port::peer::Peers;
use baton_model::state::StateView;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;
use tokio::sync::mpsc::{self, Receiver, Sender};

/// Ended work that nobody has fetched yet; what comes on top is not told.
const ENDED_MAX: usize = 1000;

/// The lease of this conductor: until when it may act, and in which life. Read by every node core and, once more, where
/// a packet leaves.
pub struct Lease {
    env: Env,
    state: StateView,
    me: ConductorId,
    incarnation: AtomicU64,
    until: AtomicU64,
}

impl Lease {
    /// A lease that holds nothing yet.
    #[must_use]
    pub const fn new(env: Env, state: StateView, me: ConductorId) -> Self {
        Self {
            env,
            state,
            me,
            incarnation: AtomicU64::new(0),
            until: AtomicU64::new(0),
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

    /// Until when this conductor may act.
    #[must_use]
    pub fn until(&self) -> Mono {
        Mono(self.until.load(Ordering::Acquire))
    }

    /// A new life begins.
    pub fn begin(&self, incarnation: Incarnation) {
        self.until.store(0, Ordering::Release);
        self.incarnation.store(incarnation.0, Ordering::Release);
    }

    /// A renewal was granted.
    pub fn extend(&self, until: Mono) {
        self.until.fetch_max(until.0, Ordering::AcqRel);
    }

    /// The session is over; nothing more may be done.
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
    fn may_leave(&self, node: NodeId, epoch: Epoch, call: &Call) -> bool {
        if !call.needs_lease() {
            return true;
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
                        Call::Send { command, session } => {
                            record.unfenced.is_none()
                                && intent.write.as_ref().is_some_and(|write| {
                                    write.command == *command && write.session == *session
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

/// The ports and options that a node actor works with.
pub struct Shared {
    /// Time and chance.
    pub env: Env,
    /// The replicated state.
    pub state: StateView,
    /// How it is changed.
    pub proposer: Arc<dyn Proposer>,
    /// How this conductor stays alive.
    pub sessions: Arc<dyn Sessions>,
    /// This conductor's right to act.
    pub lease: Arc<Lease>,
    /// The name of this conductor.
    pub host: Box<str>,
    /// The sync pool.
    pub pool: Addr<SyncPoolActor>,
    /// How addresses are grouped into blocks.
    pub prefix: BlockPrefix,
    knobs: RwLock<Arc<Knobs>>,
    freshness: Mutex<Freshness>,
    boot_times: Mutex<BootTimes>,
    sensors: Mutex<BTreeMap<NodeId, SensorDigest>>,
    sensor_counts: Mutex<SensorCounts>,
    pub(crate) sensor_sink: OnceLock<Arc<dyn SensorSink>>,
    /// Machines that power sync has switched.
    pub(crate) corrected: AtomicU64,
    gateway: OnceLock<Arc<dyn NodeGateway>>,
    agents: OnceLock<Arc<dyn Agents>>,
    pub(crate) consoles: OnceLock<Arc<Consoles>>,
    pub(crate) peers: OnceLock<Arc<dyn Peers>>,
    ended: OnceLock<Sender<EndedWork>>,
}

impl Shared {
    /// Puts it together.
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
        knobs: Arc<Knobs>,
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
            knobs: RwLock::new(knobs),
            freshness: Mutex::new(Freshness::new()),
            boot_times: Mutex::default(),
            sensors: Mutex::default(),
            sensor_counts: Mutex::default(),
            sensor_sink: OnceLock::new(),
            corrected: AtomicU64::new(0),
            gateway: OnceLock::new(),
            agents: OnceLock::new(),
            consoles: OnceLock::new(),
            peers: OnceLock::new(),
            ended: OnceLock::new(),
        }
    }

    /// The way to other nodes, wherever they are owned. It is built on the actors, so it comes after them; the first stands.
    pub fn set_gateway(&self, gateway: Arc<dyn NodeGateway>) {
        drop(self.gateway.set(gateway));
    }

    /// The way to other nodes, once there is one.
    #[must_use]
    pub fn gateway(&self) -> Option<Arc<dyn NodeGateway>> {
        self.gateway.get().cloned()
    }

    /// The way into machines. Whoever makes it tells the nodes what he sees, so it comes after them; the first stands.
    pub fn set_agents(&self, agents: Arc<dyn Agents>) {
        drop(self.agents.set(agents));
    }

    /// The way into machines, if this conductor has one.
    #[must_use]
    pub fn agents(&self) -> Option<Arc<dyn Agents>> {
        self.agents.get().cloned()
    }

    /// Tells of all work that ends from now on, to whoever asks first.
    #[must_use]
    pub fn ended(&self) -> Receiver<EndedWork> {
        let (tell, hear) = mpsc::channel(ENDED_MAX);
        drop(self.ended.set(tell));
        hear
    }

    /// Some work has ended. If somebody wants to know of it and keeps up, `work` tells it.
    pub fn tell_ended(&self, work: impl FnOnce() -> EndedWork) {
        if let Some(Ok(place)) = self.ended.get().map(Sender::try_reserve) {
            place.send(work());
        }
    }

    /// The options as they are now.
    #[must_use]
    pub fn knobs(&self) -> Arc<Knobs> {
        self.knobs
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// How fresh the nodes owned here are. Held for a microsecond at a time.
    pub fn freshness(&self) -> MutexGuard<'_, Freshness> {
        self.freshness
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The last periodic sensor readings of the nodes owned here.
    pub fn sensors(&self) -> MutexGuard<'_, BTreeMap<NodeId, SensorDigest>> {
        self.sensors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// What reads of sensors have brought.
    pub fn sensor_counts(&self) -> MutexGuard<'_, SensorCounts> {
        self.sensor_counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// How long machines take to boot. Held for a microsecond at a time.
    pub fn boot_times(&self) -> MutexGuard<'_, BootTimes> {
        self.boot_times
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// New options, from a reload.
    pub fn set_knobs(&self, knobs: Arc<Knobs>) {
        *self.knobs.write().unwrap_or_else(PoisonError::into_inner) = knobs;
    }
}
