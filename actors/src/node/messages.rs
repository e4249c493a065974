//! The messages that a node actor receives.

use actix::Message;
use baton_model::ids::RequestId;
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse};

/// The node record may have changed. The actor reads it from the replicated state.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Poke;

/// Stops the actor, because the node has moved to another conductor or was deleted.
#[derive(Clone, Copy, Debug, Message)]
#[rtype(result = "()")]
pub struct Retire;

/// A request to do something with the node, such as a power action.
#[derive(Clone, Debug, Message)]
#[rtype(result = "Result<NodeResponse, NodeError>")]
pub struct HandleRequest {
    /// The API request's id.
    pub id: RequestId,
    /// The requested operation.
    pub request: NodeRequest,
}
