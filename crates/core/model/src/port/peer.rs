//! Requests between conductors that are not part of Raft. `baton-cluster` transports them;
//! `baton-actors` sends and handles them. The *owner* of a node is the conductor that manages it.

use super::BoxFuture;
use super::emergency::PendingOff;
use super::node::{NodeError, NodeRequest, NodeResponse};
use super::power::PowerReportResult;
use crate::ids::{ConductorId, NodeId, RequestId, Revision};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// A request that is forwarded to the owner of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forwarded {
    /// The node.
    pub node: NodeId,
    /// The request's id. The owner carries out a request only once, even if it receives the same id
    /// again.
    pub id: RequestId,
    /// The request itself.
    pub request: NodeRequest,
    /// The revision of the node that the sender has seen. Without it, an owner that lags behind in
    /// the Raft log could decide on an older record.
    pub seen: Revision,
}

/// The error of a request to another conductor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerCallError {
    /// The peer has not seen the request: trying again is safe.
    #[error("the request was not sent: {reason}")]
    NotSent {
        /// The cause of the failure.
        reason: String,
    },
    /// The peer may have acted on it.
    #[error("no response: {reason}")]
    Unknown {
        /// The cause of the failure.
        reason: String,
    },
}

/// Sends requests to other conductors. `limit` is the timeout of each request.
pub trait Peers: Send + Sync {
    /// Forwards a request to the conductor `to`, which owns the node, and waits for its response.
    fn forward(
        &self,
        to: ConductorId,
        request: Forwarded,
        limit: Duration,
    ) -> BoxFuture<'_, Result<Result<NodeResponse, NodeError>, PeerCallError>>;

    /// Requests the power report of the conductor `of`. The report lists the `worst` nodes whose
    /// power state has gone unconfirmed the longest.
    fn power_report(
        &self,
        of: ConductorId,
        worst: u32,
        limit: Duration,
    ) -> BoxFuture<'_, Result<PowerReportResult, PeerCallError>>;

    /// Calls [`PeerHandler::add_pending_offs`] on the conductor `to`.
    fn add_pending_offs(
        &self,
        to: ConductorId,
        offs: Vec<PendingOff>,
        limit: Duration,
    ) -> BoxFuture<'_, Result<(), PeerCallError>>;

    /// Sets the handler for incoming requests; only the first call has an effect. Until a handler
    /// is set, peers get the response that this conductor is starting.
    fn set_handler(&self, handler: Arc<dyn PeerHandler>);
}

/// Handles requests of other conductors. The caller may have timed out already.
pub trait PeerHandler: Send + Sync {
    /// Takes a request for a node that is owned here.
    fn forwarded(&self, request: Forwarded) -> BoxFuture<'_, Result<NodeResponse, NodeError>>;

    /// This conductor's power report.
    fn power_report(&self, worst: u32) -> BoxFuture<'_, PowerReportResult>;

    /// Takes power-offs that another conductor carries out without a majority. Until they are
    /// committed, this conductor sends no other command to their machines.
    fn add_pending_offs(&self, offs: Vec<PendingOff>);
}
