//! Maps each node that this conductor owns (manages) to the address of the node's actor, for
//! delivering requests.

use crate::feed::ChangeFeed;
use crate::node::{HandleRequest, NodeActor};
use actix::Addr;
use baton_model::ids::{NodeId, RequestId, Revision};
use baton_model::port::BoxFuture;
use baton_model::port::node::{NodeError, NodeGateway, NodeRequest, NodeResponse};
use baton_model::state::StateView;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

/// The longest wait of a request for a change that is usually on its way, such as the start of the
/// actor of a new node. After this time, the owner of the node is looked up again.
pub(crate) const CHANGE_WAIT_MAX: Duration = Duration::from_millis(50);

/// The actors of the nodes owned here.
pub struct Registry {
    state: StateView,
    actors: RwLock<BTreeMap<NodeId, Addr<NodeActor>>>,
    /// The changes that the conductor actor has yet to handle.
    feed: Arc<ChangeFeed>,
    /// Signals that the conductor actor has handled changes.
    reconciled: Notify,
    /// The same, but only if a conductor has come or gone.
    reassigned: Notify,
}

impl Registry {
    /// An empty registry.
    #[must_use]
    pub const fn new(state: StateView, feed: Arc<ChangeFeed>) -> Self {
        Self {
            state,
            actors: RwLock::new(BTreeMap::new()),
            feed,
            reconciled: Notify::const_new(),
            reassigned: Notify::const_new(),
        }
    }

    /// The actor of a node, if it is owned here.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<Addr<NodeActor>> {
        self.actors
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .get(&node)
            .cloned()
    }

    /// How many nodes are owned here.
    #[must_use]
    pub fn len(&self) -> usize {
        self.actors
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .len()
    }

    /// Whether no node is owned here.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn insert(&self, node: NodeId, actor: Addr<NodeActor>) {
        self.actors
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(node, actor);
    }

    pub(super) fn remove(&self, node: NodeId) -> Option<Addr<NodeActor>> {
        self.actors
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&node)
    }

    /// The nodes owned here.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.actors
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .keys()
            .copied()
            .collect()
    }

    /// Wakes the requests that wait for the conductor actor.
    pub(super) fn reconciled(&self, has_reassigned: bool) {
        self.reconciled.notify_waiters();
        if has_reassigned {
            self.reassigned.notify_waiters();
        }
    }

    /// Waits until a conductor has come or gone, or until `deadline`.
    pub(crate) async fn reassigned(&self, deadline: Instant) {
        timeout_at(deadline, self.reassigned.notified()).await.ok();
    }

    /// Waits briefly until the local state has the node at revision `seen` or later, and returns
    /// whether it has.
    pub async fn reaches_revision(&self, node: NodeId, seen: Revision) -> bool {
        let has_it = || {
            self.state
                .read()
                .node(node)
                .filter(|node| node.revision >= seen)
                .map(drop)
        };
        self.wait_for(has_it).await.is_some()
    }

    /// Returns the actor of a node. If it has none yet, it is started ahead of all others.
    async fn actor(&self, node: NodeId) -> Option<Addr<NodeActor>> {
        if let Some(actor) = self.get(node) {
            return Some(actor);
        }
        self.feed.touch(node);
        self.wait_for(|| self.get(node)).await
    }

    /// Waits at most `CHANGE_WAIT_MAX` until `find` finds something.
    async fn wait_for<T>(&self, find: impl Fn() -> Option<T>) -> Option<T> {
        let found = async {
            loop {
                let reconciled = self.reconciled.notified();
                if let Some(found) = find() {
                    return found;
                }
                self.feed.expedite();
                reconciled.await;
            }
        };
        timeout(CHANGE_WAIT_MAX, found).await.ok()
    }

    /// Returns `NotOwner` with the conductor that manages the node, if there is one.
    ///
    /// It is possible that the caller found the node but this conductor does not know it. Either
    /// this conductor has not yet applied the Raft log entry that creates the node, or the caller
    /// has not yet applied the entry that deletes the node. In both cases the caller looks the node
    /// up again.
    fn not_owner(&self, node: NodeId) -> NodeError {
        let state = self.state.read();
        NodeError::NotOwner(state.node(node).and_then(|record| state.owner(record)))
    }
}

impl NodeGateway for Registry {
    fn request(
        &self,
        node: NodeId,
        id: RequestId,
        request: NodeRequest,
    ) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        Box::pin(async move {
            let Some(actor) = self.actor(node).await else {
                return Err(self.not_owner(node));
            };
            match actor.send(HandleRequest { id, request }).await {
                Ok(response) => response,
                // The actor has just stopped or panicked; a retry reaches the actor that replaces
                // it.
                Err(_) => Err(NodeError::Unknown(
                    format!("node {node} is being handed over").into(),
                )),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a new node whose Raft log entry all conductors except this one have applied.
    #[tokio::test]
    async fn a_node_that_is_not_known_here_yet_is_looked_for_again() {
        let registry = Registry::new(StateView::default(), Arc::default());
        let node = NodeId(uuid::Uuid::from_u128(7));
        let request = NodeRequest::SyncNow;
        let answer = registry
            .request(node, RequestId("req-1".into()), request)
            .await;
        assert!(matches!(answer, Err(NodeError::NotOwner(None))));
    }
}
