//! Lets API requests wait for node locks. A node is locked while an operation, such as a power
//! action, runs on it.

use super::changes::Changes;
use crate::http::error::ApiError;
use baton_model::ids::NodeId;
use baton_model::node::edit::Refused;
use baton_model::node::intent::LOCK_LOG;
use baton_model::node::record::NodeRecord;
use baton_model::state::StateView;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

/// Maximum number of requests that wait for node locks at once. Each occupies a connection and
/// memory for its body. Further requests for a locked node get 409 immediately, and clients retry
/// them.
const WAITERS_MAX: usize = 1024;

/// Lets requests wait until nodes are unlocked.
pub(super) struct Locks {
    state: StateView,
    changes: Arc<Changes>,
    waiters: Semaphore,
}

impl Locks {
    pub(super) fn new(state: StateView, changes: Arc<Changes>) -> Self {
        Self {
            state,
            changes,
            waiters: Semaphore::new(WAITERS_MAX),
        }
    }

    /// Whether one of the nodes is locked.
    pub(super) fn is_held(&self, nodes: &[NodeId]) -> bool {
        self.held(nodes).is_some()
    }

    /// Waits until none of the nodes is locked.
    ///
    /// # Errors
    /// Ironic's 409 at the deadline.
    pub(super) async fn until_free(
        &self,
        nodes: &[NodeId],
        deadline: Instant,
    ) -> Result<(), ApiError> {
        self.until(deadline, || self.held(nodes)).await
    }

    /// Waits until the node is unlocked or its provision state differs from that in `node`. The new
    /// state could be a wait state, such as `clean wait`. In a wait state a user is allowed to
    /// abort the operation although the node is still locked, so there is no need to wait longer.
    ///
    /// # Errors
    /// Ironic's 409 at the deadline.
    pub(super) async fn until_moved(
        &self,
        node: &NodeRecord,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let stays = || {
            let now = self.state.read().node(node.id)?.provision_state;
            (now == node.provision_state).then_some(())
        };
        let held = || stays().and_then(|()| self.held(&[node.id]));
        self.until(deadline, held).await
    }

    async fn until(
        &self,
        deadline: Instant,
        held: impl Fn() -> Option<Held> + Send + Sync,
    ) -> Result<(), ApiError> {
        let permit = self.waiters.try_acquire();
        while let Some(Held { node, .. }) = held() {
            let is_free = || held().is_none_or(|now| now.node != node).then_some(());
            let freed = self.changes.until(node, is_free);
            if permit.is_err() || timeout_at(deadline, freed).await.is_err() {
                return held().map_or(Ok(()), |held| Err(held.refuse()));
            }
        }
        Ok(())
    }

    fn held(&self, nodes: &[NodeId]) -> Option<Held> {
        let state = self.state.read();
        nodes.iter().find_map(|id| {
            let intent = state.node(*id)?.lock_against_edits(state.level())?;
            Some(Held {
                node: *id,
                host: state.host_of(intent.holder),
                purpose: intent.kind.purpose(),
            })
        })
    }
}

/// A locked node, the host of the conductor that holds the lock, and the purpose of the lock.
struct Held {
    node: NodeId,
    host: Box<str>,
    purpose: &'static str,
}

impl Held {
    /// Returns Ironic's 409, and logs the line that Ironic operators search for.
    fn refuse(self) -> ApiError {
        let (node, conductor, held_for) = (self.node, &*self.host, self.purpose);
        tracing::debug!(
            target: LOCK_LOG, %node, purpose = "node update", held_for, conductor,
            "NodeLocked: the node is locked by this conductor"
        );
        Refused::locked(node, &self.host).into()
    }
}
