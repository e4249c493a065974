//! Maps each node that this conductor owns (manages) to the address of the node's actor, for
//! delivering requests.

use crate::node::{HandleRequest, NodeActor};
use actix::Addr;
use baton_model::ids::{NodeId, RequestId, Revision};
use baton_model::port::BoxFuture;
use baton_model::port::node::{NodeError, NodeGateway, NodeRequest, NodeResponse};
use baton_model::state::StateView;
use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

/// The actors of the nodes owned here.
pub struct Registry {
    state: StateView,
    actors: RwLock<BTreeMap<NodeId, Addr<NodeActor>>>,
}

impl Registry {
    /// An empty registry.
    #[must_use]
    pub const fn new(state: StateView) -> Self {
        Self {
            state,
            actors: RwLock::new(BTreeMap::new()),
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

    /// Whether the local state has the node at revision `seen` or later.
    #[must_use]
    pub fn has_revision(&self, node: NodeId, seen: Revision) -> bool {
        let state = self.state.read();
        state.node(node).is_some_and(|node| node.revision >= seen)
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
            let Some(actor) = self.get(node) else {
                return Err(self.not_owner(node));
            };
            match actor.send(HandleRequest { id, request }).await {
                Ok(response) => response,
                // The actor has just stopped or panicked; a retry reaches the actor that replaces
                // it.
                Err(_) => Err(NodeError::unavailable(format!(
                    "node {node} is being handed over"
                ))),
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
        let registry = Registry::new(StateView::default());
        let node = NodeId(uuid::Uuid::from_u128(7));
        let request = NodeRequest::SyncNow;
        let answer = registry
            .request(node, RequestId("req-1".into()), request)
            .await;
        assert!(matches!(answer, Err(NodeError::NotOwner(None))));
    }
}
