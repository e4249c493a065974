//! The messages that a node actor receives.

use actix::Message;
use baton_model::ids::RequestId;
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse};

/// The node record may have changed. The actor reads it from the replicated state.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Poke;

/// Stops the actor: the node has another owner or was deleted.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Retire;

/// A request for work.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<NodeResponse, NodeError>")]
pub struct HandleRequest {
    /// The API request's id.
    pub id: RequestId,
    /// The requested operation.
    pub request: NodeRequest,
}
