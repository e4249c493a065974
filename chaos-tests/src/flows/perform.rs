//! Performs one request of a simulated user inside the conductor process that has received the
//! request.

use crate::world::process::Conductor;
use baton_engine::work::early_end;
use baton_flows::judge::Promised::Maintenance;
use baton_flows::judge::Request;
use baton_model::command::{Command, Reply};
use baton_model::ids::{NodeId, RequestId};
use baton_model::node::edit::NodeEdit;
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse};

/// An action of a user.
#[derive(Clone, Debug)]
pub(super) enum Action {
    /// A request to the conductor that manages the node.
    Request(NodeRequest),
    /// The creation of a node, or an edit that is based on the revision of the node that the user
    /// has read.
    Propose(Box<Command>),
    BreakLock,
}

impl Action {
    /// Returns what the manual says that it does.
    pub(super) fn meaning(&self) -> Request {
        match self {
            Self::Request(request) => request.into(),
            Self::Propose(command) => match &**command {
                Command::NodeEdit(edit) => match edit.edits[..] {
                    [NodeEdit::Maintenance { on: true, .. }] => Request::Protect(Maintenance),
                    [NodeEdit::Maintenance { .. }] => Request::EndMaintenance,
                    _ => Request::Other,
                },
                _ => Request::Other,
            },
            Self::BreakLock => Request::BreakLock,
        }
    }
}

/// Why an action was not done.
pub(super) enum Failure {
    /// The user should retry, as after HTTP 409.
    Conflict(String),
    /// The same after HTTP 503 or a missing response. The attempt can still take effect.
    Unknown(String),
    Refused(String),
}

pub(super) async fn perform(
    conductor: &Conductor,
    node: NodeId,
    id: RequestId,
    action: Action,
) -> Result<(), Failure> {
    match action {
        Action::Request(request) => request_node(conductor, node, id, request).await.map(drop),
        Action::Propose(command) => propose(conductor, *command).await,
        Action::BreakLock => break_lock(conductor, node).await,
    }
}

async fn request_node(
    conductor: &Conductor,
    node: NodeId,
    id: RequestId,
    request: NodeRequest,
) -> Result<NodeResponse, Failure> {
    let nodes = conductor.actors.nodes();
    let result = nodes.request(node, id, request).await;
    result.map_err(|error| match error {
        NodeError::Refused(refused) if refused.status != 409 => {
            Failure::Refused(refused.text.into())
        }
        NodeError::Refused(refused) => Failure::Conflict(refused.text.into()),
        other => Failure::Unknown(other.to_string()),
    })
}

async fn propose(conductor: &Conductor, command: Command) -> Result<(), Failure> {
    match conductor.cluster.propose(command).await {
        Ok(Reply::Done { .. }) => Ok(()),
        Ok(Reply::Refused(refusal)) => Err(Failure::Refused(format!("{refusal:?}"))),
        Err(error) => Err(Failure::Unknown(error.to_string())),
    }
}

/// Breaks a node's lock as the admin API does: the resulting state of the node is computed from
/// this conductor's copy of the record.
async fn break_lock(conductor: &Conductor, node: NodeId) -> Result<(), Failure> {
    let command = {
        let state = conductor.state.read();
        let record = state.node(node);
        record.and_then(|record| early_end::break_lock(&state, record, "it hangs"))
    };
    let command = command.ok_or_else(|| Failure::Refused("that lock is gone".to_owned()))?;
    propose(conductor, Command::LockBreak(command)).await
}
