//! Assembles a member: storage, peer connections, the Raft instance, the peer server, and their
//! background tasks.

use crate::codec::peer::Process;
use crate::error::ClusterError;
use crate::handle::{Cluster, Inner};
use crate::health::Health;
use crate::health::clock::ClusterClock;
use crate::kv::writer::FatalSender;
use crate::lease::LeaderLease;
use crate::options::{Compaction, Options, Timing};
use crate::peer::Local;
use crate::peer::incarnations::{PeerProcesses, PeerRequirements};
use crate::peer::isolated::Isolated;
use crate::peer::link::Dialer;
use crate::peer::server::Server;
use crate::peer::transport::Listener;
use crate::peer_service::{AppliedGuard, PeerService};
use crate::raft::core::Raft;
use crate::raft::log_limit::{LimitedHandler, LogLimit};
use crate::raft::log_store::LogStore;
use crate::raft::maintenance;
use crate::raft::network::Peers;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Member, RaftId, Runtime};
use crate::sessions::{SessionBook, starts_of};
use crate::storage::{Opened, Retirement};
use crate::{repair, watch};
use baton_model::deadlines;
use baton_model::duration::millis;
use baton_model::env::Env;
use baton_model::ids::{ConductorId, StartCount};
use baton_model::level::LEVEL;
use baton_model::port::cluster::ChangeSink;
use baton_model::port::vital::Vitals;
use baton_model::state::StateView;
use openraft::error::{InitializeError, RaftError};
use openraft::{Config, SnapshotPolicy};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

/// Maximum number of entries in one `AppendEntries` request. In normal operation far fewer are
/// pending: 64 concurrent writers produce at most 64 entries at a time. The limit is higher so that
/// a lagging follower catches up quickly.
const MESSAGE_ENTRIES_MAX: u64 = 1024;

fn raft_config(
    cluster: Uuid,
    timing: Timing,
    compaction: Compaction,
    may_lead: bool,
) -> Result<Arc<Config>, ClusterError> {
    let config = Config {
        cluster_name: cluster.to_string(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: millis(timing.election_max),
        enable_elect: may_lead,
        enable_pre_vote: Some(true),
        // A restarted leader does not campaign at once: it waits for a timeout and a pre-vote.
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(false),
        max_payload_entries: MESSAGE_ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(compaction.snapshot_every),
        // `LogLimit` purges the log.
        max_in_snapshot_log_to_keep: u64::MAX,
        install_snapshot_timeout: millis(deadlines::SNAPSHOT_INSTALL),
        // Reconnect to a restarted peer within half a second.
        backoff: Some("50ms 100ms 200ms ...500ms".to_owned()),
        ..Config::default()
    };
    config
        .validate()
        .map(Arc::new)
        .map_err(|error| ClusterError::Options {
            detail: error.to_string(),
        })
}

/// Returns a function that gives this member's minimum requirements for a peer. The peer must
/// support the cluster's feature level (version of the data format). Its start count (how often it
/// was started) must not be below the last known one. And its log must reach the last index that it
/// acknowledged.
fn peer_requirements(
    raft: Raft,
    view: StateView,
) -> impl Fn(RaftId) -> PeerRequirements + Send + Sync {
    move |id| {
        let metrics = raft.metrics();
        let metrics = metrics.borrow();
        let confirmed = metrics.replication.as_ref().and_then(|all| all.get(&id));
        let state = view.read();
        PeerRequirements {
            level: state.level(),
            starts: state
                .conductor(ConductorId(id))
                .map_or(StartCount(0), |record| starts_of(record.incarnation)),
            log_end: confirmed
                .copied()
                .flatten()
                .map_or(0, |log_id| log_id.index),
        }
    }
}

/// Starts a member on a loaded storage. `sinks` are notified of every change of the replicated
/// state.
pub(crate) async fn assemble(
    options: Options,
    env: Env,
    sinks: Vec<Arc<dyn ChangeSink>>,
    listener: Box<dyn Listener>,
    opened: Opened,
) -> Result<Cluster, ClusterError> {
    let member = options.member()?;
    let Options {
        host_name,
        storage: _,
        transport,
        listen: _,
        address: _,
        entry: _,
        timing,
        compaction,
        quota_bytes,
        sessions,
        request_timeout,
        outcome_timeout,
        voter_lost_after: _,
        keys: _,
    } = options;
    let clock = Arc::new(ClusterClock::new(env.clock));
    let env = Env {
        clock: clock.clone(),
        entropy: env.entropy,
    };
    let (identity, write_error) = (opened.identity.clone(), opened.write_error.clone());
    let can_write = write_error.is_none();
    let config = raft_config(identity.cluster, timing, compaction, can_write)?;
    let fatal = FatalSender::new();
    let (log_end, applied_before) = (opened.log_end(), opened.applied());
    let (store, log, state, vault) = Opened::start(opened, fatal.clone())?;
    let retirement = Retirement::new(&vault, fatal.clone());
    let state_machine = StateMachine::new(state, store.clone(), sinks)
        .notifying(identity.conductor, identity.starts);
    let (view, applied) = (state_machine.view(), state_machine.applied());

    let tasks = TaskTracker::new();
    let stop = CancellationToken::new();
    let local = Local {
        cluster: identity.cluster,
        id: identity.conductor.0,
        process: Process {
            starts: identity.starts,
            nonce: env.entropy.next_u64(),
            log_end,
            level: LEVEL,
        },
    };
    let processes = Arc::new(PeerProcesses::default());
    let dialer = Arc::new(Dialer {
        transport: if can_write {
            transport.clone()
        } else {
            Arc::new(Isolated)
        },
        local,
        host: host_name.clone(),
        processes: processes.clone(),
        member_lookup: OnceLock::new(),
        retirement: Some(retirement.clone()),
        runtime: tokio::runtime::Handle::current(),
        tasks: tasks.clone(),
        stop: stop.clone(),
    });
    // The id of the first snapshot transfer. Its upper 32 bits are the number of times that this
    // conductor was started, so the ids differ from those that its earlier processes used.
    let first_transfer = identity.starts.0 << 32;
    let lease = Arc::new(LeaderLease::new(timing.election_max, env.clock.clone()));
    let log_store = LogStore::new(log, store.clone());
    let election = log_store.election.clone();
    let peers = Peers::new(dialer.clone(), first_transfer, lease.clone(), election);
    let book = SessionBook::new(sessions, lease, env.clone(), view.clone(), applied.clone());
    let usage = state_machine.usage();
    let health = Health::new(
        clock,
        store.clone(),
        usage.clone(),
        quota_bytes,
        applied.clone(),
        timing.election_max,
    );
    let answers = Arc::new(PeerService::new(
        (local, host_name.clone(), store.clone()),
        identity.founders.clone(),
        peers.clone(),
        Arc::new(book),
        Arc::new(health),
        processes.clone(),
        AppliedGuard {
            before: applied_before,
            retirement: retirement.clone(),
        },
    ));
    let log_limit = LogLimit::new(log_store.clone(), quota_bytes);
    let server = Server {
        transport: transport.clone(),
        handler: Arc::new(LimitedHandler(log_limit.clone(), answers.clone())),
        tasks: tasks.clone(),
        stop: stop.clone(),
        refused: Mutex::default(),
    };
    // Before Raft starts, because it applies the stored log, which can need a damaged value.
    let members = state_machine.image().meta.last_membership;
    let repairing = repair::run(answers.clone(), store.clone(), members);
    tasks.spawn(stop.clone().run_until_cancelled_owned(repairing));
    let log = log_store.clone();
    let core = Raft::new(local.id, config, peers.clone(), log_store, state_machine);
    // All randomness in openraft derives from this seed.
    let started = Runtime::scope(env.entropy.next_u64(), core).await;
    let raft = match started {
        Ok(raft) => raft,
        Err(error) => {
            stop.cancel();
            store.close().await;
            return Err(ClusterError::Core {
                attempt: "start",
                detail: error.to_string(),
            });
        }
    };
    answers.raft.set(raft.clone()).ok();
    let (readers, waiting_readers) = mpsc::channel(crate::handle::READERS_MAX);
    let (proposals, waiting_proposals) = mpsc::channel(crate::handle::PROPOSALS_MAX);
    let core = raft.clone();
    let known = move |id: RaftId| {
        let metrics = core.metrics();
        let metrics = metrics.borrow();
        metrics.membership_config.get_node(&id).cloned()
    };
    dialer.member_lookup.set(Box::new(known)).ok();
    processes.set_requirements(peer_requirements(raft.clone(), view.clone()));
    let failed = fatal.clone();
    let vitals = Vitals::new(move |what| failed.report(what));
    let compacting = log_limit.clone().compact(
        raft.clone(),
        peers.clone(),
        compaction.keep,
        usage.clone(),
        applied.clone(),
    );
    tasks.spawn(stop.clone().run_until_cancelled_owned(compacting));
    let maintaining = maintenance::run(
        raft.clone(),
        store.clone(),
        log.clone(),
        usage.clone(),
        answers.health.clone(),
    );
    tasks.spawn(stop.clone().run_until_cancelled_owned(maintaining));
    let cluster = Cluster::new(
        Inner {
            raft,
            local,
            host_name,
            member,
            view,
            log,
            applied,
            service: answers,
            peers,
            store,
            fatal,
            tasks,
            stop,
            env,
            request_timeout,
            outcome_timeout,
            window: Default::default(),
            readers,
            proposals,
            proposal_budget: Default::default(),
            log_limit,
            usage,
            quota_bytes,
            vault,
            write_error,
            transport,
            vitals,
            leaving: watch::Sender::new(Default::default()),
        },
        waiting_readers,
        waiting_proposals,
    );
    if !can_write {
        return Ok(cluster);
    }
    cluster.start_health_checks();
    let founders = identity.founders.into_iter();
    let founders = founders.map(|(id, founder)| (id, founder.member)).collect();
    if let Err(error) = cluster.initialize_membership(founders).await {
        cluster.shutdown().await;
        return Err(error);
    }
    // Only now: a founder that has voted cannot write the first membership, so it would know no
    // member until a leader reaches it.
    let serving = async move { drop(server.run(listener).await) };
    let serving = cluster.vitals().keep("the listener for peers", serving);
    cluster.inner().tasks.spawn(serving);
    Ok(cluster)
}

impl Cluster {
    /// If `founders` is not empty, writes them as the initial Raft membership, unless the log
    /// already has one. Then, if this member is the only voter, starts an election immediately.
    async fn initialize_membership(
        &self,
        founders: BTreeMap<RaftId, Member>,
    ) -> Result<(), ClusterError> {
        let raft = self.raft();
        let core = |attempt: &'static str, detail: String| ClusterError::Core { attempt, detail };
        if !founders.is_empty() {
            match raft.initialize(founders).await {
                // `NotAllowed` means that an earlier process has initialized the log.
                Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
                Err(error) => return Err(core("write the first membership", error.to_string())),
            }
        }
        let initialized = raft
            .with_raft_state(|state| state.membership_state.effective().voter_ids().count() > 0)
            .await
            .map_err(|error| core("start", error.to_string()))?;
        if !initialized {
            // A new member receives the membership, including itself, from the leader.
            return Ok(());
        }
        // openraft's metrics lag behind the Raft state. Wait until the metrics show the membership,
        // because callers read it from there.
        let mut metrics = raft.metrics();
        let alone = loop {
            let voters: Vec<RaftId> = {
                let metrics = metrics.borrow_and_update();
                metrics.membership_config.voter_ids().collect()
            };
            if !voters.is_empty() {
                break voters == [self.local().id];
            }
            if metrics.changed().await.is_err() {
                return Err(core("start", "it stopped at once".to_owned()));
            }
        };
        if alone {
            raft.trigger()
                .elect(false)
                .await
                .map_err(|error| core("stand for election", error.to_string()))?;
        }
        Ok(())
    }
}
