//! Assembles a conductor: its actors, the router that finds the conductor of a node, and the
//! reports on the freshness of power states. The binary and the simulation both use this code. They
//! differ only in the ports (implementations of the I/O traits) and settings that they pass.
//!
//! The startup order is: first the Raft member, which sends the changes of the replicated state to
//! the [`Feeds`], then the conductor, then the HTTP listeners.

use crate::conductor::{
    ConductorActor, Drain, DrainUntilIdle, Placement, Profile, Registry, Reloaded, Stop,
};
use crate::console::{Consoles, Copies};
use crate::feed::ChangeFeed;
use crate::notifier::{ConfigureOutbox, IsIdle, NotifierActor, NotifierView};
use crate::power_reports::PowerReporter;
use crate::probe;
use crate::router::Router;
use crate::shared::{BmcPorts, Lease, Shared};
use crate::sync_pool::{Configure, SyncPoolActor};
use actix::Addr;
use baton_config::Config;
use baton_config::sections::ConsoleSection;
use baton_model::endpoint::BlockPrefix;
use baton_model::env::Env;
use baton_model::ids::NodeId;
use baton_model::outbox::OutboxSettings;
use baton_model::port::BoxFuture;
use baton_model::port::provision::Provisioner;
use baton_model::settings::{NodeSettings, PoolSettings};

use baton_model::port::broker::SensorSink;
use baton_model::port::cluster::{ChangeSink, Proposer, Sessions};
use baton_model::port::compute::{Compute, Notifier};
use baton_model::port::console::ConsoleRequest;
use baton_model::port::emergency::PendingOff;
use baton_model::port::lease::LeaseCheck;
use baton_model::port::machine::Machines;
use baton_model::port::node::{EndedWork, NodeError, NodeGateway, NodeRequest, NodeResponse};
use baton_model::port::peer::{Forwarded, PeerHandler, Peers};
use baton_model::port::power::{PowerReportResult, PowerReports};
use baton_model::port::vital::Vitals;
use baton_model::session::SessionPeriods;
use baton_model::state::StateView;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc::Receiver;

/// Timeout for closing the BMC sessions at shutdown.
const LOGOUT_BUDGET: Duration = Duration::from_secs(3);

/// How long a drain (the handover of all nodes at shutdown) waits until the pending power events
/// are delivered to Nova or handed over. If the drain gives up, the conductor that takes over must
/// wait until this conductor's requests to Nova have timed out.
const EVENTS_WITHIN: Duration = Duration::from_secs(5);

/// Interval for checking whether the notifier is idle.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The queues that tell a conductor's actors which records have changed. The Raft member must be
/// started with the sinks from [`Feeds::sinks`].
#[derive(Default)]
pub struct Feeds {
    nodes: Arc<ChangeFeed>,
    events: Arc<ChangeFeed>,
}

impl Feeds {
    /// Returns the sinks that the state machine must notify of each change.
    #[must_use]
    pub fn sinks(&self) -> Vec<Arc<dyn ChangeSink>> {
        vec![self.nodes.clone(), self.events.clone()]
    }
}

/// The ports and fixed options from which a conductor is assembled.
pub struct Parts {
    /// The clock and the source of randomness.
    pub env: Env,
    /// The replicated state.
    pub state: StateView,
    /// The feeds that receive the changes of the replicated state.
    pub feeds: Feeds,
    /// Proposes changes of the replicated state.
    pub proposer: Arc<dyn Proposer>,
    /// Renews this conductor's session, its right to manage nodes, at the Raft leader.
    pub sessions: Arc<dyn Sessions>,
    /// Sends requests to other conductors.
    pub peers: Arc<dyn Peers>,
    /// Ends the process if a vital task or actor ends.
    pub vitals: Vitals,
    /// This conductor's right to act.
    pub lease: Arc<Lease>,
    /// The check that runs just before a command is sent to a BMC. It is either `lease` itself, or
    /// a wrapper around `lease` that observes the checks.
    pub last_check: Arc<dyn LeaseCheck>,
    /// The BMC client.
    pub bmc: Arc<dyn Machines>,
    /// The Nova client. Without it, power events are tracked but not sent.
    pub compute: Option<Arc<dyn Compute>>,
    /// How long a conductor session lasts without a renewal.
    pub periods: SessionPeriods,
    /// The prefix lengths by which BMC addresses are grouped into blocks (subnets).
    pub prefix: BlockPrefix,
    /// A power request from Nova is refused if it contradicts a power change that Nova has not been
    /// told about yet. This field limits how long such requests are refused.
    pub race_window: Duration,
    /// The options of serial consoles. With `None`, no console is opened.
    pub consoles: Option<ConsoleSection>,
    /// The threads of node actors.
    pub placement: Placement,
    /// The runtime for tasks that must not be delayed by a busy actor or by HTTP clients.
    pub runtime: Handle,
    /// The runtime for BMC calls and consoles.
    pub bmc_runtime: Handle,
}

/// The settings that can be reloaded while a conductor runs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The settings of the state machines that manage the nodes.
    pub nodes: NodeSettings,
    /// The rate and concurrency limits of the sync pool, which schedules all calls to BMCs.
    pub pool: PoolSettings,
    /// The settings for sending power events.
    pub outbox: OutboxSettings,
    /// The data that the conductor registers with the cluster.
    pub profile: Profile,
    /// A power state counts as stale if it was last read longer ago than this.
    pub stale_after: Duration,
}

impl From<&Config> for Settings {
    fn from(config: &Config) -> Self {
        let types = config.default.enabled_hardware_types.iter();
        Self {
            nodes: config.node_settings(),
            pool: config.pool_settings(),
            outbox: config.outbox_settings(),
            profile: Profile {
                host: config.host().into(),
                group: config.conductor.conductor_group.as_str().into(),
                rack: config.conductor.rack.as_str().into(),
                drivers: types.map(|name| name.as_str().into()).collect(),
                page: config.admin.url().into(),
            },
            stale_after: config.stale_after(),
        }
    }
}

/// A running conductor. Clones refer to the same conductor.
#[derive(Clone)]
pub struct Conductor {
    pub(crate) shared: Arc<Shared>,
    registry: Arc<Registry>,
    router: Arc<Router>,
    power: Arc<PowerReporter>,
    bmc: Arc<dyn Machines>,
    events: Arc<NotifierView>,
    actor: Addr<ConductorActor>,
    notifier: Addr<NotifierActor>,
}

impl Conductor {
    /// Starts the conductor. Node actors and the sync pool run on the threads of
    /// `parts.placement`, all other actors on the current thread.
    #[must_use]
    pub fn start(parts: Parts, settings: Settings) -> Self {
        let Parts {
            env,
            state,
            feeds,
            proposer,
            sessions,
            peers,
            vitals,
            lease,
            last_check,
            bmc,
            compute,
            periods,
            prefix,
            race_window,
            consoles,
            placement,
            runtime,
            bmc_runtime,
        } = parts;
        let Settings {
            nodes,
            pool,
            outbox,
            profile,
            stale_after,
        } = settings;
        #[cfg(feature = "testkit")]
        let bmc = crate::held_writes::holdable(bmc);
        let me = lease.me();
        let pool = SyncPoolActor::new(
            pool,
            env.clone(),
            bmc.clone(),
            last_check,
            bmc_runtime.clone(),
        )
        // On a thread of the node actors, so that their messages need not wake another thread.
        .open(&vitals, |start| placement.run(0, start));
        let lock_wait = nodes.lock_wait;
        let shared = Arc::new(Shared::new(
            env.clone(),
            state.clone(),
            proposer,
            sessions,
            lease,
            profile.host.clone(),
            pool,
            prefix,
            Arc::new(nodes),
        ));
        let registry = Arc::new(Registry::new(state.clone(), feeds.nodes.clone()));
        let router = Router::new(
            me,
            state.clone(),
            peers.clone(),
            registry.clone(),
            lock_wait,
        );
        let router = Arc::new(router);
        shared.set_gateway(router.clone());
        shared.peers.get_or_init(|| peers.clone());
        shared.bmc_ports.get_or_init(|| BmcPorts {
            machines: bmc.clone(),
            runtime: bmc_runtime.clone(),
            limit: Default::default(),
        });
        let copies = consoles.map_or_else(Weak::new, |options| {
            let copies = Arc::new(Copies::new(&options, me, state.clone(), peers.clone()));
            let (lease, host) = (shared.lease.clone(), shared.host.clone());
            let all = Consoles::new(
                options,
                env.clone(),
                lease,
                host,
                bmc.clone(),
                copies.clone(),
                bmc_runtime,
            );
            shared.consoles.get_or_init(|| Arc::new(all));
            Arc::downgrade(&copies)
        });
        let power = PowerReporter::new(shared.clone(), peers.clone(), stale_after);
        let power = Arc::new(power);
        runtime.spawn(PowerReporter::watch(Arc::downgrade(&power)));
        let actor = ConductorActor::new(
            shared.clone(),
            profile,
            periods,
            feeds.nodes,
            registry.clone(),
            placement,
            runtime.clone(),
        )
        .open(&vitals);
        let events = NotifierView::new(env, state, race_window, compute.clone());
        let events = Arc::new(events);
        let notifier = NotifierActor::new(
            shared.clone(),
            compute,
            feeds.events,
            events.clone(),
            outbox,
            runtime,
        )
        .open(&vitals);
        peers.set_handler(Arc::new(PeerRequestHandler {
            nodes: registry.clone(),
            shared: Arc::downgrade(&shared),
            power: Arc::downgrade(&power),
            copies,
        }));
        Self {
            shared,
            registry,
            router,
            power,
            bmc,
            events,
            actor,
            notifier,
        }
    }

    /// Returns the gateway that routes each node request to the conductor that manages the node.
    #[must_use]
    pub fn nodes(&self) -> Arc<dyn NodeGateway> {
        self.router.clone()
    }

    /// Sets the provisioner, through which node actors make the calls that do not go to a BMC.
    pub fn set_provisioner(&self, provisioner: Arc<dyn Provisioner>) {
        self.shared.set_provisioner(provisioner);
    }

    /// Sets the sink for periodic sensor readings. Only the first call has an effect.
    pub fn set_sensor_sink(&self, sink: Arc<dyn SensorSink>) {
        drop(self.shared.sensor_sink.set(sink));
    }

    /// Returns a channel that reports each operation, such as a power action, that ends from now
    /// on. If this method is called again, the later channels get no reports.
    #[must_use]
    pub fn ended(&self) -> Receiver<EndedWork> {
        self.shared.ended()
    }

    /// Returns the reports on the freshness of power states, of this and the other conductors.
    #[must_use]
    pub fn power(&self) -> Arc<dyn PowerReports> {
        self.power.clone()
    }

    /// Returns the view of the power events that Nova has not received yet.
    #[must_use]
    pub fn notifier(&self) -> Arc<dyn Notifier> {
        self.events.clone()
    }

    /// This conductor's right to act.
    #[must_use]
    pub fn lease(&self) -> &Arc<Lease> {
        &self.shared.lease
    }

    /// Whether this conductor runs an actor for the node.
    #[must_use]
    pub fn has_actor(&self, node: NodeId) -> bool {
        self.registry.get(node).is_some()
    }

    /// Applies reloaded settings.
    pub fn reload(&self, settings: Settings) {
        let Settings {
            nodes,
            pool,
            outbox,
            profile,
            stale_after,
        } = settings;
        self.router.set_lock_wait(nodes.lock_wait);
        self.shared.set_settings(Arc::new(nodes));
        self.power.set_stale_after(stale_after);
        let pool = self.shared.pool.try_send(Configure(pool));
        let outbox = self.notifier.try_send(ConfigureOutbox(outbox));
        if pool.is_err() || outbox.is_err() || self.actor.try_send(Reloaded(profile)).is_err() {
            tracing::warn!("could not apply the new options: queue full; send SIGHUP again");
        }
    }

    /// Hands all nodes and the pending power events over to other conductors. `grace_period` limits
    /// the wait for operations that no other conductor could finish. Node requests are still
    /// accepted, and forwarded to the conductors that took over.
    pub fn drain(&self, grace_period: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(error) = self.actor.send(Drain { grace_period }).await {
                tracing::error!(%error, "the conductor actor had already stopped");
            }
            let idle = async {
                while matches!(self.notifier.send(IsIdle).await, Ok(false)) {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
            };
            if tokio::time::timeout(EVENTS_WITHIN, idle).await.is_err() {
                tracing::warn!(
                    "Nova has not responded yet; the next conductors will send the events again"
                );
            }
        })
    }

    /// Hands all nodes over, and waits without a time limit for all running operations.
    pub async fn drain_until_idle(&self) {
        if let Err(error) = self.actor.send(DrainUntilIdle).await {
            tracing::error!(%error, "the conductor actor had already stopped");
        }
    }

    /// Ends this conductor's session (its right to manage nodes) and logs out of the BMCs.
    pub fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(error) = self.actor.send(Stop).await {
                tracing::error!(%error, "the conductor actor had already stopped");
            }
            self.bmc.close(LOGOUT_BUDGET).await;
        })
    }
}

/// Handles requests from other conductors. The Raft member owns this handler, and the actors refer
/// to the member, so the handler uses weak references to avoid a cycle.
struct PeerRequestHandler {
    nodes: Arc<Registry>,
    shared: Weak<Shared>,
    power: Weak<PowerReporter>,
    copies: Weak<Copies>,
}

impl PeerHandler for PeerRequestHandler {
    fn forwarded(&self, forwarded: Forwarded) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        let Forwarded {
            node,
            id,
            request,
            seen,
        } = forwarded;
        Box::pin(async move {
            // The caller has seen this revision of the node record. `NotOwner` makes it retry.
            if !self.nodes.reaches_revision(node, seen).await {
                return Err(NodeError::NotOwner(None));
            }
            match request {
                NodeRequest::Probe(is_urgent) => {
                    let shared = self.shared.upgrade().ok_or(NodeError::NotOwner(None))?;
                    let reach = probe::run(&shared, node, is_urgent).await;
                    Ok(NodeResponse::Probed(reach.unwrap_or_default()))
                }
                NodeRequest::Console(ConsoleRequest::Copy(request)) => {
                    let copies = self.copies.upgrade();
                    let response = copies.and_then(|copies| copies.handle_request(node, request));
                    response
                        .map(NodeResponse::Console)
                        .ok_or(NodeError::NotOwner(None))
                }
                request => self.nodes.request(node, id, request).await,
            }
        })
    }

    fn add_pending_offs(&self, offs: Vec<PendingOff>) {
        if let Some(shared) = self.shared.upgrade() {
            shared.lease.pending_offs.add(offs);
        }
    }

    fn power_report(&self, worst: u32) -> BoxFuture<'_, PowerReportResult> {
        let power = self.power.upgrade();
        Box::pin(async move {
            match power {
                Some(power) => power.report_for_peer(worst).await,
                None => Err("it is stopping".into()),
            }
        })
    }
}
