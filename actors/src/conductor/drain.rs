//! Draining: moves all nodes to other conductors while this conductor is still running.
//!
//! One Raft log entry gives each node a new owner (the conductor that manages the node). A running
//! operation, such as a power action, holds its node's lock and continues on this conductor. The
//! new owner waits for that lock as long as this conductor is alive.
//!
//! An operation that does not finish soon is handed over when this conductor proposes
//! `ConductorDown`. The new owner then logs this conductor out of the node's BMC and continues the
//! operation. Some operations cannot be handed over: the new owner would have to fail them or leave
//! them in an unknown state. Only for those operations, and for running downloads of images, does
//! the drain wait longer.
//!
//! A conductor without a substitute waits in the same way, but keeps its nodes and serves them.

use super::ConductorActor;
use crate::shared::Shared;
use actix::{Handler, Message, ResponseFuture};
use baton_engine::work::can_be_handed_over;
use baton_model::command::{Command, Session};
use baton_model::deadlines;
use baton_model::duration::millis;
use baton_model::node::intent::IntentKind;
use baton_model::port::lease::OwnLease as _;
use baton_model::state::Attribute;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long the drain lets operations finish on this conductor even though they could be handed
/// over. Most servers change their power state in less time.
const HANDOVER_GRACE: Duration = Duration::from_secs(5);

/// Interval at which the drain checks whether all work has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Hands all nodes over. The handler responds when the running operations have finished or can be
/// handed over, or when `grace_period` has passed.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Drain {
    /// How long to wait for work that no other conductor can finish (`graceful_shutdown_timeout`).
    pub grace_period: Duration,
}

impl Handler<Drain> for ConductorActor {
    type Result = ResponseFuture<()>;

    fn handle(
        &mut self,
        Drain {
            grace_period: patience,
        }: Drain,
        _: &mut Self::Context,
    ) -> Self::Result {
        self.is_stopping = true;
        Box::pin(drain(self.shared.clone(), patience))
    }
}

/// Hands all nodes over. The handler responds when all running operations have finished, or when
/// this conductor has lost its session and cannot finish them.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct DrainUntilIdle;

impl Handler<DrainUntilIdle> for ConductorActor {
    type Result = ResponseFuture<()>;

    fn handle(&mut self, _: DrainUntilIdle, _: &mut Self::Context) -> Self::Result {
        self.is_stopping = true;
        let shared = self.shared.clone();
        Box::pin(async move {
            let Some(session) = begin(&shared).await else {
                return;
            };
            let is_live = || shared.state.read().is_live(session);
            while is_live() && HeldLocks::of(&shared, session).count > 0 {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
    }
}

/// Whether no other conductor can manage all nodes of this one.
fn is_alone(shared: &Shared) -> bool {
    let (state, me) = (shared.state.read(), shared.lease.me());
    let own = state.conductor(me);
    own.is_some_and(|own| !state.has_substitute(me, &own.group, &own.drivers))
}

/// Gives each node a new owner, if there is one. Returns the session, unless the cluster cannot
/// confirm anything.
async fn begin(shared: &Shared) -> Option<Session> {
    let session = shared.lease.session();
    if is_alone(shared) && !shared.lease.remaining().is_zero() {
        return Some(session);
    }
    let command = Command::ConductorDraining(session);
    let result = commit_at_shutdown(shared, command).await;
    if let Err(error) = &result {
        tracing::warn!(
            error,
            "could not start the drain; the nodes move when the session expires"
        );
    }
    result.ok().map(|()| session)
}

/// Waits for the commit as long as the lease shows that a quorum responds. Without a quorum, no
/// conductor could take the nodes over.
pub(super) async fn commit_at_shutdown(shared: &Shared, command: Command) -> Result<(), String> {
    let mut proposal = shared.proposer.propose(command);
    let last = Instant::now() + deadlines::SLOW_COMMIT;
    loop {
        if let Ok(result) = timeout(deadlines::COMMIT_AT_SHUTDOWN, &mut proposal).await {
            return result.map(drop).map_err(|error| error.to_string());
        }
        if shared.lease.remaining().is_zero() || Instant::now() >= last {
            return Err("the cluster has not confirmed it in time".to_owned());
        }
    }
}

async fn drain(shared: Arc<Shared>, grace_period: Duration) {
    let Some(session) = begin(&shared).await else {
        return;
    };
    shared.downloads.postpone_new(&shared.state);
    let began = Instant::now();
    loop {
        let held = HeldLocks::of(&shared, session);
        let waited = began.elapsed();
        let done = held.count == 0
            || (held.can_be_handed_over && waited >= HANDOVER_GRACE.min(grace_period))
            || waited >= grace_period;
        if done {
            let (elapsed_ms, handed_over) = (millis(waited), held.count);
            if is_alone(&shared) {
                tracing::info!(
                    elapsed_ms,
                    handed_over,
                    "no other conductor can take the nodes"
                );
            } else {
                tracing::info!(
                    elapsed_ms,
                    handed_over,
                    "all nodes have moved to other conductors"
                );
            }
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Summary of the node locks that this conductor still holds.
struct HeldLocks {
    count: usize,
    can_be_handed_over: bool,
}

impl HeldLocks {
    fn of(shared: &Shared, session: Session) -> Self {
        let (now, state) = (shared.env.clock.wall(), shared.state.read());
        let mut held = Self {
            count: 0,
            can_be_handed_over: true,
        };
        for node in state.nodes_with(Attribute::Locked) {
            let lock = node.intent.as_ref();
            if let Some(lock) = lock.filter(|lock| lock.holder_session() == session) {
                // A conductor that keeps its nodes also begins power actions during the drain.
                let is_new = matches!(lock.kind, IntentKind::Power { .. })
                    && now.0.abs_diff(lock.since.0) < millis(HANDOVER_GRACE);
                held.count += 1;
                held.can_be_handed_over &=
                    can_be_handed_over(node) && !shared.downloads.is_running(node) && !is_new;
            }
        }
        held
    }
}
