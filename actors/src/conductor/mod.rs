//! The conductor actor. It maintains the session of this process: the right to manage nodes, which
//! must be renewed continually. It also runs one node actor for each node that this conductor owns
//! (manages).
//!
//! After Raft log entries are applied, the conductor actor compares the nodes that the replicated
//! state assigns to this conductor with the running node actors, and starts or stops actors to
//! match. Taking over the nodes of a failed conductor uses the same mechanism. A node actor that
//! panics is rebuilt from the node record. If the conductor actor panics, the process exits.

mod backoff;
mod drain;
mod placement;
mod registry;
mod session;
#[cfg(test)]
mod tests;

pub use drain::{Drain, DrainUntilIdle};
pub use placement::Placement;
pub(crate) use registry::CHANGE_WAIT_MAX;
pub use registry::Registry;
pub use session::Stop;

use crate::feed::{ChangeFeed, Changed};
use crate::node::{Poke, Retire};
use crate::shared::Shared;
use crate::sync_pool::BlockLogin;
use crate::vital;
use actix::{Actor, ActorContext, Addr, AsyncContext, Context, Handler, Message, StreamHandler};
use backoff::SessionBackoff;
use baton_engine::node::FirstRead;
use baton_model::command::{Command, ConductorUp, EditNode, Session};
use baton_model::env::Mono;
use baton_model::ids::NodeId;
use baton_model::node::edit::NodeEdit;
use baton_model::node::record::NodeRecord;
use baton_model::port::vital::Vitals;
use baton_model::session::SessionPeriods;
use baton_model::state::{Attribute, ClusterState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;
use tokio::runtime;
use tokio::task::AbortHandle;

/// If a node actor panics this many times within [`REBUILD_WINDOW`], the cause evidently persists,
/// so the actor is not rebuilt at once. The node is put into maintenance so that an operator
/// notices.
const REBUILDS_MAX: usize = 4;

/// The period in which panics count towards [`REBUILDS_MAX`]. In ten minutes, even the least
/// frequent periodic task of a node runs twice.
const REBUILD_WINDOW: Duration = Duration::from_secs(600);

/// Node actors started per batch. A batch takes about 8 ms, and timers and other messages are
/// handled between batches: a conductor may have 100,000 actors to start.
const STARTS_MAX: usize = 1000;

/// The pause between two batches.
const START_PAUSE: Duration = Duration::from_millis(1);

/// Mailbox capacity. The messages are `NodeDied` reports, whose senders wait if the mailbox is
/// full.
const MAILBOX: usize = 1024;

/// The data that a conductor registers with the cluster when it starts a session.
#[derive(Clone, Debug)]
pub struct Profile {
    /// The host name of the conductor.
    pub host: Box<str>,
    /// The conductor group, in lower case.
    pub group: Box<str>,
    /// The rack in which the conductor runs.
    pub rack: Box<str>,
    /// Enabled hardware types.
    pub drivers: Vec<Box<str>>,
    /// The URL of the conductor's dashboard.
    pub page: Box<str>,
}

/// Supervises the nodes that this process owns.
pub struct ConductorActor {
    shared: Arc<Shared>,
    profile: Profile,
    periods: SessionPeriods,
    feed: Arc<ChangeFeed>,
    registry: Arc<Registry>,
    placement: Placement,
    generation: u64,
    /// For each node, the generation of its actor and the `serial` of its record. Each started
    /// actor gets the next generation number, so a late `NodeDied` from an earlier actor can be
    /// ignored. A changed `serial` shows that the node was deleted and created again.
    generations: BTreeMap<NodeId, (u64, u64)>,
    /// Whether `reconcile` has found the nodes that this conductor owns at startup. A node that is
    /// assigned later comes from another conductor.
    settled: bool,
    /// Set by `Drain` and `Stop`. No further session is started then.
    is_stopping: bool,
    deaths: BTreeMap<NodeId, Vec<Mono>>,
    /// Owned nodes whose actors are not started yet, and when the power state of each is first
    /// read.
    to_start: BTreeMap<NodeId, FirstRead>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
    /// The runtime for the task that renews the session.
    runtime: runtime::Handle,
    renewing: Option<AbortHandle>,
    backoff: SessionBackoff,
    /// When the next session may start, if other conductors manage the nodes meanwhile.
    next_session: Mono,
    /// Counts the attempts to renew the session. The renewal task increments the counter, and this
    /// actor resets it regularly. So a high count tells the renewal task that this actor is stuck.
    watchdog: Arc<AtomicU32>,
}

impl ConductorActor {
    /// Creates the actor. Once started, it begins its first session and renews it on `runtime`.
    #[must_use]
    pub fn new(
        shared: Arc<Shared>,
        profile: Profile,
        periods: SessionPeriods,
        feed: Arc<ChangeFeed>,
        registry: Arc<Registry>,
        placement: Placement,
        runtime: runtime::Handle,
    ) -> Self {
        Self {
            shared,
            profile,
            periods,
            feed,
            registry,
            placement,
            generation: 0,
            generations: BTreeMap::new(),
            settled: false,
            is_stopping: false,
            deaths: BTreeMap::new(),
            to_start: BTreeMap::new(),
            tasks: Vec::new(),
            renewing: None,
            backoff: SessionBackoff::default(),
            next_session: Mono::default(),
            watchdog: Arc::default(),
            runtime,
        }
    }

    /// Starts the actor on the current arbiter. The process exits if the actor ends.
    #[must_use]
    pub fn open(self, vitals: &Vitals) -> Addr<Self> {
        vital::start(vitals, "the conductor actor", MAILBOX, self)
    }

    fn conductor_up(&self) -> Command {
        Command::ConductorUp(ConductorUp {
            session: self.shared.lease.session(),
            host: self.profile.host.clone(),
            group: self.profile.group.clone(),
            rack: self.profile.rack.clone(),
            drivers: self.profile.drivers.clone(),
            version: env!("CARGO_PKG_VERSION").into(),
            page: self.profile.page.clone(),
        })
    }
}

impl Actor for ConductorActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.add_stream(self.feed.clone().changes());
        self.reset_watchdog(ctx);
        self.begin_session(ctx);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        self.stop_renewing();
        for task in self.tasks.drain(..) {
            task.abort();
        }
    }
}

// --- Changed -------------------------------------------------------------------------------------

impl StreamHandler<Changed> for ConductorActor {
    fn handle(&mut self, _: Changed, ctx: &mut Self::Context) {
        let mut touched = self.feed.take();
        if touched.replaced {
            touched.nodes.extend(self.registry.nodes());
            let state = self.shared.state.read();
            let refused = state.nodes_with(Attribute::LoginRefused);
            touched.nodes.extend(refused.map(|node| node.id));
        }
        if touched.everything {
            self.reconcile(touched.nodes, ctx);
        } else {
            for node in touched.nodes {
                self.reconcile_node(node, ctx);
            }
        }
        self.registry.reconciled(touched.everything);
    }
}

/// Whether the node's actor should run on this conductor. It should if this conductor owns the
/// node. It also should if this conductor still holds the node's lock (`intent`), so that the
/// running operation can finish here while the new owner waits.
fn is_ours(state: &ClusterState, node: &NodeRecord, session: Session) -> bool {
    let holds = node
        .intent
        .as_ref()
        .is_some_and(|intent| intent.holder_session() == session);
    holds || state.owner(node) == Some(session.conductor)
}

impl ConductorActor {
    /// Starts and stops node actors to match the nodes assigned to this conductor, checking every
    /// node. Needed when a conductor joins or leaves, or a Raft snapshot replaces the state.
    fn reconcile(&mut self, mut to_check: BTreeSet<NodeId>, ctx: &mut Context<Self>) {
        let session = self.shared.lease.session();
        let first = if self.settled {
            FirstRead::Soon
        } else {
            FirstRead::WithinInterval
        };
        let is_starting = !self.to_start.is_empty();
        let state = self.shared.state.copy();
        let live = state.is_live(session);
        if !live && state.conductor(session.conductor).is_some() {
            self.shared.lease.end();
        }
        // Both are ordered by UUID, so one pass finds the nodes that lack an actor or have lost it.
        let mut actors = self.registry.nodes().into_iter().peekable();
        for node in state
            .nodes()
            .filter(|node| live && is_ours(&state, node, session))
        {
            to_check.extend(std::iter::from_fn(|| actors.next_if(|id| *id < node.id)));
            if actors.next_if_eq(&node.id).is_none() {
                self.to_start.entry(node.id).or_insert(first);
            } else if node.intent.is_some() {
                // The conductor that holds the lock may have died, so the actor must check again.
                to_check.insert(node.id);
            }
        }
        to_check.extend(actors);
        self.settled |= live;
        // Start missing actors first, because their nodes are unmanaged until then.
        if !is_starting {
            self.start_batch(ctx);
        }
        for node in to_check {
            self.reconcile_node(node, ctx);
        }
    }

    /// Starts one batch of the pending node actors, and schedules the next batch.
    fn start_batch(&mut self, ctx: &mut Context<Self>) {
        let next = self.to_start.keys().take(STARTS_MAX);
        for node in next.copied().collect::<Vec<_>>() {
            self.reconcile_node(node, ctx);
        }
        if !self.to_start.is_empty() {
            ctx.run_later(START_PAUSE, Self::start_batch);
        }
    }

    fn reconcile_node(&mut self, node: NodeId, ctx: &mut Context<Self>) {
        let session = self.shared.lease.session();
        let first = self.to_start.remove(&node);
        let (record, barred) = {
            let state = self.shared.state.read();
            let record = state.node(node);
            let ours = record
                .filter(|record| state.is_live(session) && is_ours(&state, record, session))
                .cloned();
            // If the node belongs to another conductor and its BMC has refused the login, tell the
            // local sync pool (the scheduler of BMC calls), because a node of this conductor may
            // use the same BMC.
            let elsewhere =
                record.filter(|record| ours.is_none() && record.login_refused.is_some());
            (ours, elsewhere.cloned())
        };
        if let Some(bar) = barred.and_then(|record| BlockLogin::of(&record, self.shared.prefix))
            && self.shared.pool.try_send(bar).is_err()
        {
            tracing::debug!(%node, "could not notify the sync pool of a login that another conductor reported as \
                refused: queue full");
        }
        // A node that was deleted and created again counts as a new machine, and the revision
        // numbers of its record start over. So its old actor is stopped.
        let is_recreated = record.as_ref().is_some_and(|record| {
            let known = self.generations.get(&node);
            known.is_some_and(|(_, serial)| *serial != record.serial)
        });
        if is_recreated {
            self.retire(node);
        }
        // The registry returns a fresh clone of the address, and actix lets each clone send one
        // message even if the mailbox is full. So `try_send` fails only if the actor has died, and
        // then a `NodeDied` is pending.
        match (record, self.registry.get(node)) {
            (Some(_), Some(actor)) => drop(actor.try_send(Poke)),
            (Some(record), None) => {
                if !self.is_given_up(node) {
                    // `detour` lists conductors that cannot reach the BMC. The node may have just
                    // moved here from one of them, so read its power state soon.
                    let moved = record.detour.as_ref().map(|_| FirstRead::Soon);
                    let first = first.or(moved).unwrap_or(FirstRead::WithinInterval);
                    self.start_node(record, first, ctx);
                }
            }
            (None, Some(_)) => self.retire(node),
            (None, None) => {}
        }
    }

    fn retire(&mut self, node: NodeId) {
        if let Some(actor) = self.registry.remove(node) {
            drop(actor.try_send(Retire));
        }
        self.generations.remove(&node);
        self.deaths.remove(&node);
    }

    fn start_node(&mut self, record: Arc<NodeRecord>, first: FirstRead, ctx: &mut Context<Self>) {
        self.generation = self.generation.wrapping_add(1);
        let (node, generation, serial) = (record.id, self.generation, record.serial);
        let died = ctx.address().downgrade().recipient();
        let actor = self
            .placement()
            .start(self.shared.clone(), record, first, generation, died);
        self.generations.insert(node, (generation, serial));
        self.registry.insert(node, actor);
    }
}

// --- NodeDied ------------------------------------------------------------------------------------

/// A node actor panicked.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub(crate) struct NodeDied {
    node: NodeId,
    generation: u64,
}

impl Handler<NodeDied> for ConductorActor {
    type Result = ();

    fn handle(&mut self, died: NodeDied, ctx: &mut Self::Context) {
        let NodeDied { node, generation } = died;
        let known = self.generations.get(&node);
        if known.is_none_or(|(known, _)| *known != generation) {
            return;
        }
        self.generations.remove(&node);
        self.registry.remove(node);
        let now = self.shared.env.clock.now();
        let deaths = self.deaths.entry(node).or_default();
        deaths.retain(|at| now.since(*at) < REBUILD_WINDOW);
        deaths.push(now);
        let count = deaths.len();
        tracing::error!(%node, attempt = count, attempts_max = REBUILDS_MAX, "a node actor panicked; see the panic above");
        if self.is_given_up(node) {
            self.quarantine(node, ctx);
        } else {
            self.reconcile_node(node, ctx);
        }
    }
}

impl ConductorActor {
    fn is_given_up(&self, node: NodeId) -> bool {
        let now = self.shared.env.clock.now();
        self.deaths.get(&node).is_some_and(|deaths| {
            let recent = deaths
                .iter()
                .filter(|at| now.since(**at) < REBUILD_WINDOW)
                .count();
            recent >= REBUILDS_MAX
        })
    }

    /// Puts the node into maintenance, and starts the node's actor again after `REBUILD_WINDOW`.
    /// Only an operator can end this maintenance.
    fn quarantine(&mut self, node: NodeId, ctx: &mut Context<Self>) {
        let reason = format!(
            "Internal error: managing node {node} failed {REBUILDS_MAX} times within {} s on conductor {}; see its \
             log. baton tries again after that time.",
            REBUILD_WINDOW.as_secs(),
            self.profile.host
        );
        let edit = NodeEdit::Maintenance {
            on: true,
            reason: Some(reason.into()),
        };
        let command = Command::NodeEdit(EditNode {
            node,
            expect: None,
            edits: vec![edit],
        });
        let proposer = self.shared.proposer.clone();
        self.tasks.retain(|task| !task.is_finished());
        self.tasks.push(actix_rt::spawn(async move {
            if let Err(error) = proposer.propose(command).await {
                tracing::error!(%node, %error, "could not set the node to maintenance");
            }
        }));
        ctx.run_later(REBUILD_WINDOW, move |actor, ctx| {
            actor.reconcile_node(node, ctx);
        });
    }
}

// --- Reload --------------------------------------------------------------------------------------

/// The options were reloaded: each node actor recalculates its schedule, and a changed conductor
/// group is proposed to the cluster.
#[derive(Clone, Debug, Message)]
#[rtype(result = "()")]
pub struct Reloaded(pub Profile);

impl Handler<Reloaded> for ConductorActor {
    type Result = ();

    fn handle(&mut self, Reloaded(profile): Reloaded, ctx: &mut Self::Context) {
        let moved = self.profile.group != profile.group;
        self.profile = profile;
        if moved {
            self.announce_again(ctx);
        }
        for node in self.registry.nodes() {
            self.reconcile_node(node, ctx);
        }
    }
}

impl ConductorActor {
    fn end(&mut self, ctx: &mut Context<Self>) {
        for node in self.registry.nodes() {
            if let Some(actor) = self.registry.remove(node) {
                drop(actor.try_send(Retire));
            }
        }
        ctx.stop();
    }
}
