//! Executes one client request inside the process that received it.

use super::{ClientRequest, ClientResult};
use crate::farm::FIRST_PASSWORD;
use crate::plant::Plant;
use crate::world::process::{Conductor, instance_of};
use baton_flows::requests::power;
use baton_model::command::{Command, EditNode, Refusal, Reply};
use baton_model::hardware::{Enabled, Interfaces, compose};
use baton_model::ids::{NodeId, RequestId, WallMs};
use baton_model::json::Json;
use baton_model::node::edit::NodeEdit;
use baton_model::node::kept::Kept;
use baton_model::node::provision::Verb;
use baton_model::node::record::NodeRecord;
use baton_model::object::allocation::Allocate;
use baton_model::object::{Kind, Object, ObjectCommand};
use baton_model::port::cluster::ProposeError;
use baton_model::port::node::{Caller, NodeError, NodeRequest};
use uuid::Uuid;

/// The request ID of request `number`, as it is stored in a node's lock.
#[must_use]
pub fn request_id(number: u64) -> RequestId {
    RequestId(format!("req-{number}").into())
}

pub(super) async fn perform(
    conductor: &Conductor,
    node: NodeId,
    address: &str,
    number: u64,
    ask: ClientRequest,
) -> ClientResult {
    match ask {
        ClientRequest::Create => propose(conductor, create(node, address)).await,
        ClientRequest::Write(text) => {
            let edits = vec![NodeEdit::Keep(Kept::field("description", &text.into()))];
            propose(conductor, edit(node, edits)).await
        }
        ClientRequest::Release => {
            let edits = vec![
                NodeEdit::InstanceUuid(None),
                NodeEdit::AutomatedClean(Some(false)),
            ];
            propose(conductor, edit(node, edits)).await
        }
        ClientRequest::Corrections(command) => {
            propose(conductor, Command::Corrections(command)).await
        }
        ClientRequest::Allocate => {
            let allocate = Allocate {
                object: Object::new(Kind::Allocation, Uuid::from_u128(number.into()), WallMs(0)),
                choices: vec![node],
                backfill: None,
                failure: "".into(),
            };
            let command = ObjectCommand::Allocate(allocate.into());
            propose(conductor, Command::Object(command)).await
        }
        ClientRequest::PacedPower(request) => {
            let request = NodeRequest::PacedPower((request, None));
            request_work(conductor, node, number, request).await
        }
        ClientRequest::Edit(change) => propose(conductor, edit(node, vec![change])).await,
        ClientRequest::Read => match barrier(conductor).await {
            Ok(()) => {
                let state = conductor.state.read();
                let record = state.node(node);
                ClientResult::Value(record.and_then(|record| record.kept.text("description")))
            }
            Err(error) => ClientResult::Refused(error.to_string()),
        },
        ClientRequest::Manage | ClientRequest::Provide => {
            let request = NodeRequest::Provision {
                verb: if ask == ClientRequest::Manage {
                    Verb::Manage
                } else {
                    Verb::Provide
                },
                arguments: Json::EMPTY,
            };
            request_work(conductor, node, number, request).await
        }
        ClientRequest::Power(request) => {
            let request = power(request, Caller::Operator);
            request_work(conductor, node, number, request).await
        }
    }
}

const fn edit(node: NodeId, edits: Vec<NodeEdit>) -> Command {
    Command::NodeEdit(EditNode {
        node,
        expect: None,
        edits,
    })
}

fn create(node: NodeId, address: &str) -> Command {
    let mut record = NodeRecord::new(node, "ipmi".into(), WallMs(0));
    record.instance_uuid = Some(instance_of(node));
    record.name = Some(format!("machine-{address}").replace('.', "-").into());
    record.interfaces = compose(
        "ipmi",
        Some(node),
        &Interfaces::default(),
        &Enabled::default(),
    )
    .unwrap_or_default();
    record.driver_info = Json::parse(&format!(
        r#"{{"ipmi_address":"{address}","ipmi_username":"admin","ipmi_password":"{FIRST_PASSWORD}"}}"#
    ))
    .unwrap_or_default();
    Command::NodeCreate(Box::new(record))
}

/// Waits until this conductor has applied all Raft log entries that were committed before this
/// call.
async fn barrier(conductor: &Conductor) -> Result<(), ProposeError> {
    if conductor.plant == Plant::StaleReads {
        return Ok(());
    }
    conductor.cluster.linearizable().await
}

async fn propose(conductor: &Conductor, command: Command) -> ClientResult {
    match conductor.cluster.propose(command).await {
        Ok(Reply::Done { index, .. }) => ClientResult::Done(Some(index.0)),
        Ok(Reply::Refused(Refusal::Rule(refused))) => ClientResult::Refused(refused.text.into()),
        Ok(Reply::Refused(refusal)) => ClientResult::Refused(format!("{refusal:?}")),
        Err(ProposeError::Unavailable { reason }) => ClientResult::Refused(reason.into()),
        Err(ProposeError::Unknown { reason }) => ClientResult::Unknown(reason.into()),
    }
}

async fn request_work(
    conductor: &Conductor,
    node: NodeId,
    number: u64,
    request: NodeRequest,
) -> ClientResult {
    let nodes = conductor.actors.nodes();
    match nodes.request(node, request_id(number), request).await {
        Ok(_) => ClientResult::Done(None),
        Err(NodeError::Refused(refused)) => ClientResult::Refused(refused.text.into()),
        // The outcome is unknown: the node's conductor might have proposed the operation to the
        // Raft log before it lost the node or its access to the log.
        Err(error) => ClientResult::Unknown(error.to_string()),
    }
}
