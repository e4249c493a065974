//! The planted bugs that only a slow cluster shows.

use crate::plant::Plant;
use crate::settings::SESSIONS;
use baton_cluster::Cluster;
use baton_model::command::Session;
use baton_model::deadlines;
use baton_model::ids::{Incarnation, NodeId, RequestId};
use baton_model::port::BoxFuture;
use baton_model::port::cluster::{ProposeError, RenewError, Sessions};
use baton_model::port::node::{NodeError, NodeGateway, NodeRequest, NodeResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Implements `Plant::GiveUpEarly`.
pub(crate) struct ImpatientGateway(pub(crate) Arc<dyn NodeGateway>);

impl NodeGateway for ImpatientGateway {
    fn request(
        &self,
        node: NodeId,
        id: RequestId,
        request: NodeRequest,
    ) -> BoxFuture<'_, Result<NodeResponse, NodeError>> {
        let response = timeout(deadlines::SEND, self.0.request(node, id, request));
        Box::pin(async { response.await.map_err(|_| NodeError::unavailable("late"))? })
    }
}

/// Returns the sessions of `cluster`, with the planted bug if it concerns them.
pub(crate) fn sessions(cluster: Cluster, plant: Plant) -> Arc<dyn Sessions> {
    let error = match plant {
        Plant::DropLateRenewals => RenewError::Unavailable("late".into()),
        Plant::GiveUpSessions => RenewError::Over,
        _ => return Arc::new(cluster),
    };
    Arc::new(ImpatientSessions(cluster, error))
}

struct ImpatientSessions(Cluster, RenewError);

impl Sessions for ImpatientSessions {
    fn renew(&self, session: Session) -> BoxFuture<'_, Result<Duration, RenewError>> {
        let renewed = timeout(SESSIONS.ttl / 2, self.0.renew(session));
        Box::pin(async { renewed.await.map_err(|_| self.1.clone())? })
    }

    fn next_incarnation(&self) -> BoxFuture<'_, Result<Incarnation, ProposeError>> {
        self.0.next_incarnation()
    }

    fn ready(&self) -> BoxFuture<'_, ()> {
        self.0.ready()
    }
}
