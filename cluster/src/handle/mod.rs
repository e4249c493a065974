//! [`Cluster`]: the handle through which the rest of baton uses a running member of the Raft
//! cluster.
//!
//! Any member accepts proposals (commands for the Raft log), linearizable reads and membership
//! changes. The member finds the leader and retries until the timeout. A retried proposal keeps its
//! id, so it is applied at most once.
//!
//! Invariant: a failure is reported as `Unavailable` only if the request was certainly not applied,
//! and as `Unknown` otherwise.

mod barrier;
mod leader;
mod local_records;
mod project_share;
mod proposals;
mod quota;
mod sessions;
mod window;

pub(crate) use self::barrier::WAITING_MAX as READERS_MAX;
pub(crate) use self::proposals::WAITING_MAX as PROPOSALS_MAX;

use self::barrier::Reader;
use self::proposals::{ProposalBudget, ProposalCaller, QueuedProposal};
use self::window::Window;
use crate::codec::level_of;
use crate::codec::peer::{MembershipChange, Request, Response};
use crate::codec::state::encode_proposal;
use crate::error::ClusterError;
use crate::kv::Store;
use crate::kv::writer::{Fatal, FatalSender};
use crate::peer::Local;
use crate::peer::transport::Transport;
use crate::peer_service::PeerService;
use crate::raft::core::Raft;
use crate::raft::log_limit::LogLimit;
use crate::raft::log_store::LogStore;
use crate::raft::network::Peers;
use crate::raft::types::{Member, RaftId};
use crate::raft::usage::Usage;
use crate::sessions::SessionBook;
use crate::storage::LockedStorage;
use crate::watch;
use baton_model::command::{Command, Proposal, ProposalId, Refusal, Reply};
use baton_model::deadlines;
use baton_model::env::Env;
use baton_model::ids::{ConductorId, StartCount};
use baton_model::level::{self, FLOOR};
use baton_model::node::edit::Refused;
use baton_model::planted::planted;
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{ChangeError, ProposeError, Proposer};
use baton_model::port::vital::Vitals;
use baton_model::state::StateView;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::error::Fatal as CoreFatal;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

/// Maximum size of an encoded proposal. The largest realistic proposal takes some tens of KiB: it
/// is a node record with its `driver_info` and a reference to a config drive.
pub const PROPOSAL_BYTES_MAX: usize = 1 << 20;

/// Delay between two leadership transfer requests. A lagging successor needs a few round trips to
/// catch up.
const TRANSFER_RETRY_DELAY: Duration = Duration::from_millis(200);

/// A running member. Clones refer to the same member.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) raft: Raft,
    pub(crate) local: Local,
    pub(crate) host_name: String,
    pub(crate) member: Member,
    pub(crate) view: StateView,
    pub(crate) log: LogStore,
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) service: Arc<PeerService>,
    pub(crate) peers: Peers,
    pub(crate) store: Store,
    pub(crate) fatal: FatalSender,
    pub(crate) tasks: TaskTracker,
    pub(crate) stop: CancellationToken,
    pub(crate) env: Env,
    pub(crate) request_timeout: Duration,
    pub(crate) outcome_timeout: Duration,
    pub(crate) window: Window,
    pub(crate) readers: mpsc::Sender<Reader>,
    pub(crate) proposals: mpsc::Sender<QueuedProposal>,
    pub(crate) proposal_budget: ProposalBudget,
    pub(crate) log_limit: LogLimit,
    pub(crate) usage: Arc<Usage>,
    pub(crate) quota_bytes: u64,
    pub(crate) vault: Arc<LockedStorage>,
    /// Why this member is read-only; see [`crate::read_only`].
    pub(crate) write_error: Option<Box<str>>,
    /// Reaches the other members even if this one is read-only.
    pub(crate) transport: Arc<dyn crate::peer::transport::Transport>,
    pub(crate) vitals: Vitals,
    /// Whether an operator wants this conductor to leave the cluster.
    pub(crate) leaving: watch::Sender<Leaving>,
}

/// The progress of an operator's request that this conductor leaves the cluster.
#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) enum Leaving {
    #[default]
    NotRequested,
    Requested,
    Ended(Result<(), ChangeError>),
}

impl Inner {
    /// Spawns a task that must run for as long as the member runs. The process exits if the task
    /// ends.
    pub(crate) fn start(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.tasks.spawn(self.vitals.keep(name, task));
    }
}

impl Drop for Inner {
    /// Marks the member as stopping, so that the end of its tasks is not reported as fatal.
    fn drop(&mut self) {
        self.vitals.stopping();
    }
}

impl Cluster {
    /// Starts the tasks that watch and serve a member.
    pub(crate) fn new(
        inner: Inner,
        readers: mpsc::Receiver<Reader>,
        proposals: mpsc::Receiver<QueuedProposal>,
    ) -> Self {
        let inner = Arc::new(inner);
        let (me, stop) = (Arc::downgrade(&inner), &inner.stop);
        let core = watch_core(inner.raft.clone(), inner.fatal.clone(), stop.clone());
        inner.start("the consensus core's watch", core);
        let reads = barrier::serve(me.clone(), readers, stop.clone());
        inner.start("the queue of reads", reads);
        let writes = proposals::serve(me.clone(), proposals, stop.clone());
        inner.start("the queue of proposals", writes);
        inner.start("the watch over sessions", sessions::watch(me));
        Self(inner)
    }

    /// Returns the monitor of the vital tasks, which are the tasks that must run for as long as the
    /// process runs. If such a task ends, the failure is published in [`Cluster::fatal`].
    #[must_use]
    pub fn vitals(&self) -> Vitals {
        self.0.vitals.clone()
    }

    pub(crate) fn session_book(&self) -> Arc<SessionBook> {
        self.0.service.sessions.clone()
    }

    pub(crate) const fn from_inner(inner: Arc<Inner>) -> Self {
        Self(inner)
    }

    pub(crate) const fn inner(&self) -> &Arc<Inner> {
        &self.0
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.0.raft
    }

    pub(crate) fn local(&self) -> Local {
        self.0.local
    }

    pub(crate) fn transport(&self) -> Arc<dyn Transport> {
        self.0.peers.transport()
    }

    pub(crate) fn store(&self) -> &Store {
        &self.0.store
    }

    /// The id of this conductor.
    #[must_use]
    pub fn conductor(&self) -> ConductorId {
        ConductorId(self.0.local.id)
    }

    /// How often this conductor was started, including the current start.
    #[must_use]
    pub fn starts(&self) -> StartCount {
        self.0.local.process.starts
    }

    /// The clock and random source for the rest of the conductor. Its wall clock is the median of
    /// all members' clocks.
    #[must_use]
    pub fn env(&self) -> Env {
        self.0.env.clone()
    }

    /// The cluster's id.
    #[must_use]
    pub fn cluster_id(&self) -> Uuid {
        self.0.local.cluster
    }

    /// This conductor's host name.
    #[must_use]
    pub fn host_name(&self) -> &str {
        &self.0.host_name
    }

    /// `host:port` by which peers reach this member.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.0.member.address
    }

    /// The replicated state as applied on this member, which may lag behind the leader's state; see
    /// [`Cluster::linearizable`].
    #[must_use]
    pub fn state(&self) -> StateView {
        self.0.view.clone()
    }

    /// Returns a receiver for the index of the last Raft log entry that this member has applied.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.0.applied.clone()
    }

    /// Returns a receiver that becomes `Some` when storage, Raft or another vital task has failed
    /// permanently. The process must then exit.
    #[must_use]
    pub fn fatal(&self) -> watch::Receiver<Option<Fatal>> {
        self.0.fatal.subscribe()
    }

    /// Waits until the process has to exit, and returns the reason.
    pub async fn failed(&self) -> Fatal {
        let mut fatal = self.fatal();
        if let Ok(found) = fatal.wait_for(Option::is_some).await
            && let Some(fatal) = &*found
        {
            return fatal.clone();
        }
        std::future::pending().await
    }

    /// The leader, if this member knows one.
    #[must_use]
    pub fn leader(&self) -> Option<ConductorId> {
        self.leader_id().map(ConductorId)
    }

    fn leader_id(&self) -> Option<RaftId> {
        let leader = self.0.raft.metrics().borrow_watched().current_leader;
        leader.filter(|_| self.0.write_error.is_none())
    }

    // --- Proposals -------------------------------------------------------------------------------

    /// Proposes `command` and waits until it is applied on this member.
    ///
    /// # Errors
    /// [`ProposeError::Unavailable`] if the command was certainly not applied,
    /// [`ProposeError::Unknown`] otherwise.
    pub async fn propose(&self, command: Command) -> Result<Reply, ProposeError> {
        // A new cluster, a restored backup and the data of an old release begin below the level
        // that all commands assume. It does not wait for all members, because one may be dead.
        if !level::is_supported(self.0.view.read().level()) {
            let raised = Box::pin(self.commit(Command::RaiseLevel(FLOOR))).await;
            // Whatever has become of that entry, `command` was not proposed.
            raised.map_err(
                |(ProposeError::Unavailable { reason } | ProposeError::Unknown { reason })| {
                    unavailable(reason)
                },
            )?;
        }
        self.commit(command).await
    }

    async fn commit(&self, command: Command) -> Result<Reply, ProposeError> {
        let inner = &*self.0;
        let started = Instant::now();
        let deadline = started + inner.request_timeout;
        let slot = timeout_at(deadline, inner.window.enter())
            .await
            .map_err(|_| unavailable("too many changes in progress"))?;
        let proposal = Proposal {
            id: ProposalId {
                conductor: self.conductor(),
                starts: inner.local.process.starts,
                seq: slot.seq,
            },
            at: inner.env.clock.wall(),
            command,
        };
        let frame = encode_proposal(&proposal).map_err(|error| unavailable(error.to_string()))?;
        let (needed, level) = (level_of(&frame), inner.view.read().level());
        if needed > level {
            return Err(unavailable(format!(
                "this change needs feature level {needed}, and a conductor runs a version of level {level}; upgrade it first"
            )));
        }
        if frame.len() > PROPOSAL_BYTES_MAX {
            return Err(unavailable(format!(
                "the change takes {} bytes, at most {PROPOSAL_BYTES_MAX} are allowed",
                frame.len()
            )));
        }
        let reservations = inner.proposal_budget.reserve(frame.len(), deadline).await?;
        let record_bytes = match quota::check(&inner.view, &proposal.command, inner.limit_reached())
        {
            Ok(bytes) => bytes,
            Err(refused) => return Ok(Reply::Refused(Refusal::Rule(refused))),
        };
        let stopping = "this conductor is stopping";
        let (outcome, receiver) = oneshot::channel();
        let waiting = QueuedProposal {
            frame,
            record_bytes,
            deadline,
            caller: ProposalCaller {
                outcome,
                slot,
                reservations,
            },
        };
        inner
            .proposals
            .send(waiting)
            .await
            .map_err(|_| unavailable(stopping))?;
        let (index, reply) = receiver.await.map_err(|_| unknown(stopping))??;
        let mut applied = inner.applied.clone();
        // The leader has applied the entry; wait until this member has applied it too.
        timeout_at(
            (started + inner.outcome_timeout).max(Instant::now() + inner.request_timeout),
            applied.wait_for(|applied| *applied >= index),
        )
        .await
        .map_err(|_| unknown("the change was made, but this conductor has not received it yet"))?
        .map_err(|_| unknown("it was made, but this conductor is stopping"))?;
        Ok(reply)
    }

    // --- Reads -----------------------------------------------------------------------------------

    /// Waits until this member has applied everything that was committed before this call.
    ///
    /// # Errors
    /// [`ProposeError::Unavailable`] if no leader confirmed the commit index in time.
    pub async fn linearizable(&self) -> Result<(), ProposeError> {
        let (reader, outcome) = oneshot::channel();
        self.0
            .readers
            .try_send(reader)
            .map_err(|_| unavailable("too many reads are waiting"))?;
        outcome
            .await
            .unwrap_or_else(|_| Err(unavailable("this conductor is stopping")))
    }

    /// Gets a read index from the leader, which confirms it with a quorum, and waits until that
    /// index is applied locally.
    pub(crate) async fn read_round(&self) -> Result<(), ProposeError> {
        let inner = &*self.0;
        let deadline = Instant::now() + inner.request_timeout;
        let response = self
            .call_leader(inner.request_timeout, &Request::ReadIndex)
            .await
            // A read has no side effects, so its failure is never `Unknown`.
            .map_err(|failure| unavailable(failure.reason))?;
        let Response::ReadIndex(index) = response else {
            return Err(unavailable(format!(
                "unexpected response from the leader: {response:?}"
            )));
        };
        let mut applied = inner.applied.clone();
        match timeout_at(deadline, applied.wait_for(|applied| *applied >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(unavailable("this conductor is stopping")),
            Err(_) => Err(unavailable("this conductor lags behind the leader")),
        }
    }

    // --- Membership ------------------------------------------------------------------------------

    /// Changes the Raft membership. Works on any member.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] or [`ClusterError::Unconfirmed`].
    pub fn change_membership(
        &self,
        change: MembershipChange,
    ) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            self.call_leader(deadlines::MEMBERSHIP, &Request::Membership(change))
                .await?;
            Ok(())
        })
    }

    /// Transfers leadership to `to` and waits until the transfer is complete. Works on any member.
    ///
    /// # Errors
    /// [`ClusterError::Refused`] if `to` is not a voter, [`ClusterError::Unconfirmed`] if it did
    /// not become the leader.
    pub fn transfer_leader(&self, to: ConductorId) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move { self.transfer_and_wait(to.0, self.0.request_timeout).await })
    }

    async fn transfer_and_wait(&self, to: RaftId, limit: Duration) -> Result<(), ClusterError> {
        let deadline = Instant::now() + limit;
        let mut metrics = self.0.raft.metrics();
        while self.leader_id() != Some(to) {
            // A transfer request is cheap, but does not always succeed, so it is repeated until
            // leadership has moved.
            let left = deadline.saturating_duration_since(Instant::now());
            self.call_leader(left, &Request::HandOver(to)).await?;
            let pause = deadline.min(Instant::now() + TRANSFER_RETRY_DELAY);
            let moved = async {
                while metrics.borrow_watched().current_leader != Some(to) {
                    if metrics.changed().await.is_err() {
                        return;
                    }
                }
            };
            if timeout_at(pause, moved).await.is_err() && Instant::now() >= deadline {
                return Err(ClusterError::Unconfirmed {
                    detail: format!("conductor {to} did not take over in time"),
                });
            }
        }
        Ok(())
    }

    // --- Shutdown --------------------------------------------------------------------------------

    /// Shuts down gracefully: transfers leadership, stops Raft, closes the connections, and syncs
    /// the store.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let inner = &*self.0;
            inner.vitals.stopping();
            if self.leader_id() == Some(inner.local.id)
                && let Some(successor) = self.successor()
                && let Err(error) = self
                    .transfer_and_wait(successor, deadlines::TRANSFER_AT_SHUTDOWN)
                    .await
            {
                tracing::info!(%error, "stopping as the leader without a successor; the other conductors will elect one");
            }
            // Persist the state machine. A failure is harmless, because the state can be rebuilt
            // from the log; persisting only saves the next start from applying the entries again.
            drop(
                inner
                    .raft
                    .with_state_machine(|machine| Box::pin(machine.persist()))
                    .await,
            );
            inner.stop.cancel();
            // The only possible error is a panic in openraft, which `watch_core` has already
            // published.
            drop(inner.raft.shutdown().await);
            inner.tasks.close();
            inner.tasks.wait().await;
            inner.store.close().await;
        })
    }

    /// Returns the other voter with the highest replicated log index.
    fn successor(&self) -> Option<RaftId> {
        let metrics = self.0.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        metrics
            .membership_config
            .voter_ids()
            .filter(|id| *id != self.0.local.id)
            .max_by_key(|id| {
                let matched = replication.get(id).copied().flatten();
                matched.map(|log_id| log_id.index)
            })
    }
}

/// The reason why `call_leader` failed.
pub(crate) struct Failure {
    /// Whether the request may have been carried out nevertheless.
    pub(crate) maybe_applied: bool,
    /// Trying again would not help.
    pub(crate) refused: bool,
    pub(crate) reason: String,
}

/// The error for a proposal or read that had no effect.
fn unavailable(reason: impl Into<Box<str>>) -> ProposeError {
    let reason = reason.into();
    ProposeError::Unavailable { reason }
}

/// The error for a proposal that may have been applied.
fn unknown(reason: impl Into<Box<str>>) -> ProposeError {
    let reason = reason.into();
    ProposeError::Unknown { reason }
}

impl From<Failure> for ProposeError {
    fn from(failure: Failure) -> Self {
        if failure.maybe_applied {
            unknown(failure.reason)
        } else {
            unavailable(failure.reason)
        }
    }
}

impl From<Failure> for ClusterError {
    fn from(failure: Failure) -> Self {
        let detail = failure.reason;
        if failure.refused {
            Self::Refused { detail }
        } else {
            Self::Unconfirmed { detail }
        }
    }
}

/// Reports a fatal error if the Raft instance stops without having been shut down.
async fn watch_core(raft: Raft, fatal: FatalSender, stop: CancellationToken) {
    let mut metrics = raft.metrics();
    loop {
        let state = metrics.borrow_watched().running_state.clone();
        if let Err(error) = state {
            if !(stop.is_cancelled() || matches!(error, CoreFatal::Stopped)) {
                fatal.report(format!("the consensus core stopped: {error}"));
            }
            return;
        }
        let changed = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = metrics.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
    }
}

impl Proposer for Cluster {
    fn propose(&self, command: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
        Box::pin(Self::propose(self, command))
    }

    fn barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
        if planted("stale-reads") {
            return Box::pin(std::future::ready(Ok(())));
        }
        Box::pin(self.linearizable())
    }

    fn check_share(&self, project: &str, command: Option<&Command>) -> Result<(), Refused> {
        project_share::check(&self.0, project, command)
    }
}
