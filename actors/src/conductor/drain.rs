//! Draining: moves all nodes to other conductors while this conductor is still running.
//!
//! One Raft log entry gives each node a new owner (the conductor that manages the node). Work that
//! is running, such as a power action, finishes on this conductor: the new owner waits as long as
//! the conductor that holds the node's lock is alive. Work that does not finish soon is handed over
//! when this conductor proposes `ConductorDown`; the new owner then ends this conductor's BMC
//! session and continues the work. The drain waits longer only for work that cannot be handed over,
//! because the new owner would have to fail the work or leave it in an unknown state.

use super::ConductorActor;
use crate::shared::Shared;
use actix::{Handler, Message, ResponseFuture};
use baton_engine::work::can_be_handed_over;
use baton_model::command::{Command, Session};
use baton_model::duration::millis;
use baton_model::state::StateView;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long the drain waits for work to finish here even though the work could be handed over. Most
/// servers change their power state in less time.
const HANDOVER_GRACE: Duration = Duration::from_secs(5);

/// Timeout for committing the Raft log entry that starts the drain or ends the conductor's session.
/// Waiting longer would not help: without a quorum, no conductor can take the nodes over.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Interval at which the drain checks whether all work has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Hands all nodes over. The handler responds when no remaining work needs this conductor.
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
        Box::pin(drain(self.shared.clone(), patience))
    }
}

async fn drain(shared: Arc<Shared>, grace_period: Duration) {
    let session = shared.lease.session();
    let command = Command::ConductorDraining(session);
    match timeout(COMMIT_TIMEOUT, shared.proposer.propose(command)).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => {
            tracing::warn!(%error, "could not start the drain; the nodes move when the session expires");
            return;
        }
        Err(_) => {
            tracing::warn!(
                "the drain was not confirmed in time; the nodes move when the session expires"
            );
            return;
        }
    }
    let began = Instant::now();
    loop {
        let held = HeldLocks::of(&shared.state, session);
        let waited = began.elapsed();
        let done = held.count == 0
            || (held.can_be_handed_over && waited >= HANDOVER_GRACE.min(grace_period))
            || waited >= grace_period;
        if done {
            let elapsed_ms = millis(waited);
            tracing::info!(
                elapsed_ms,
                handed_over = held.count,
                "all nodes have moved to other conductors"
            );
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
    fn of(state: &StateView, session: Session) -> Self {
        let state = state.read();
        let mut held = Self {
            count: 0,
            can_be_handed_over: true,
        };
        for node in state.nodes() {
            let ours = node
                .intent
                .as_ref()
                .is_some_and(|intent| intent.holder_session() == session);
            if ours {
                held.count += 1;
                held.can_be_handed_over &= can_be_handed_over(node);
            }
        }
        held
    }
}
