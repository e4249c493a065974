//! `PUT /v1/nodes/{node}/states/power` and `PUT …/management/inject_nmi`, which the node's
//! conductor carries out.

use super::compute_power::{self, ComputeRequest, Evidence, Outcome, Sender};
use super::states_location;
use crate::cluster::{Change, Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::command::Command;
use baton_model::machine::{BmcCommand, PowerAction};
use baton_model::node::edit::Refused;
use baton_model::node::power::{PowerRequest, show};
use baton_model::node::record::NodeRecord;
use baton_model::port::node::{Caller, NodeRequest};
use serde_json::Value;
use std::sync::Arc;

/// Maximum `timeout` of a soft power request, in seconds. A day is more than any operating system
/// takes to shut down.
const TIMEOUT_S_MAX: u64 = 86_400;

/// Appended to the error message for an unknown target.
const KNOWN_REQUESTS: &str =
    "Valid power states: power on, power off, rebooting, soft power off, soft rebooting.";

/// Handles `PUT …/states/power`.
pub(crate) async fn set(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&["target", "timeout"])?;
    let target = arguments.text("target")?;
    let node = cluster.node(&call).await?;
    // Validates in Ironic's order: version, timeout, target, node state.
    let request = PowerRequest::parse(target);
    let given = arguments.get("timeout");
    if given.is_some() || request.is_some_and(PowerRequest::is_soft) {
        call.require_version(27)?;
    }
    let timeout_s = timeout(given)?;
    let request = request.ok_or_else(|| {
        let refused = Refused::in_state(node.id, target, show(node.power_state));
        ApiError::bad(format!("{refused} {KNOWN_REQUESTS}"))
    })?;
    change(&cluster, &call, &node, request, timeout_s, Source::Api).await?;
    Ok(Reply::accepted(Some(&states_location(&call))))
}

/// Where a power request comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    Api,
    /// A fleet operation, whose machines are started one after another.
    Fleet(Caller),
    Emergency,
    Fence,
}

/// Has the node's conductor change the power state.
pub(crate) async fn change(
    cluster: &Cluster,
    call: &Call,
    node: &NodeRecord,
    request: PowerRequest,
    timeout_s: Option<u32>,
    source: Source,
) -> Result<(), ApiError> {
    let sender = compute_sender(call, source);
    let mut caller = match source {
        Source::Fence => Caller::Fence,
        Source::Emergency => Caller::Emergency,
        Source::Api | Source::Fleet(_) if call.is_metal3 => Caller::Program,
        Source::Api if sender.is_some() => Caller::Program,
        Source::Api => Caller::Operator,
        Source::Fleet(caller) => caller,
    };
    let mut present = None;
    if let Some(sender) = sender {
        let request = ComputeRequest {
            power: request,
            sender,
            is_direct: source == Source::Api,
            ordinary_caller: caller,
        };
        let (outcome, record) = ask_and_decide(cluster, node, request).await?;
        match outcome {
            Outcome::Obey(decided) => caller = decided,
            Outcome::Accept => return Ok(()),
            Outcome::Refuse(refused) => return Err(refused.into()),
        }
        present = record;
    }
    let node = present.as_deref().unwrap_or(node);
    let is_paced = source != Source::Api && caller == Caller::Operator;
    let work = if is_paced {
        NodeRequest::PacedPower((request, timeout_s))
    } else {
        NodeRequest::Power {
            request,
            timeout_s,
            caller,
        }
    };
    cluster.work(call, node, work).await
}

/// Returns why the request may come from Nova.
fn compute_sender(call: &Call, source: Source) -> Option<Sender> {
    let is_service = call.access.is_service() || call.is_nova;
    match source {
        Source::Emergency | Source::Fence => None,
        _ if call.access.is_compute() => Some(Sender::ComputeUser),
        _ if call.access.has_name_of_compute() => Some(Sender::UsualName),
        Source::Api => is_service.then_some(Sender::Service),
        Source::Fleet(_) => None,
    }
}

/// Asks Nova about a request, and stores the event that the decision demands. Also returns the
/// record on which the decision rests, because Nova can take most of a minute to respond.
async fn ask_and_decide(
    cluster: &Cluster,
    node: &NodeRecord,
    request: ComputeRequest,
) -> Result<(Outcome, Option<Arc<NodeRecord>>), ApiError> {
    let notifier = &cluster.notifier;
    let server = request.server_to_ask_about(node);
    let author = match server {
        Some(server) => notifier.stop_author(server).await,
        None => None,
    };
    let present = server.and_then(|_| cluster.state().node(node.id).cloned());
    let node = present.as_deref().unwrap_or(node);
    let contradiction = |instance| notifier.contradiction(instance, request.power);
    let evidence = Evidence {
        // The node can have got another server during the wait.
        author: author.filter(|_| node.instance_uuid == server),
        contradiction: node.instance_uuid.and_then(contradiction),
        sends_events: notifier.is_sending(),
    };
    let decision = compute_power::decide(&cluster.state(), node, request, evidence);
    if decision.corrects_server {
        tracing::info!(node = %node.id, "Nova's comparison has requested a stop; the machine stays on");
        let change = Change {
            nodes: Vec::new(),
            command: Command::ComparisonStop(node.id),
        };
        let what = format!("the power event of node {}", node.id);
        cluster.propose(None, what, &change).await?;
    }
    Ok((decision.outcome, present))
}

/// Sends the machine a diagnostic interrupt.
pub(crate) async fn inject_nmi(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let empty = call.body.iter().all(u8::is_ascii_whitespace)
        || matches!(call.json()?, Value::Object(map) if map.is_empty());
    if !empty {
        return Err(ApiError::bad(
            "Unexpected arguments: inject_nmi takes an empty object",
        ));
    }
    let node = cluster.node(&call).await?;
    let nmi = BmcCommand::Power(PowerAction::Nmi);
    cluster.send(&call, &node, nmi).await?;
    Ok(Reply::done(None))
}

fn timeout(value: Option<&Value>) -> Result<Option<u32>, ApiError> {
    let Some(value) = value else {
        return Ok(None);
    };
    let seconds = match value {
        Value::Number(number) => number.as_u64(),
        Value::String(text) => text.trim().parse().ok(),
        Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
    };
    seconds
        .filter(|seconds| (1..=TIMEOUT_S_MAX).contains(seconds))
        .and_then(|seconds| u32::try_from(seconds).ok())
        .map(Some)
        .ok_or_else(|| {
            let shown: String = value.to_string().chars().take(64).collect();
            ApiError::bad(format!(
                "timeout has to be positive integer of seconds, at most {TIMEOUT_S_MAX}, not {shown}"
            ))
        })
}
