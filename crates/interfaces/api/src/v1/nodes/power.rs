//! `PUT /v1/nodes/{node}/states/power` and `PUT …/management/inject_nmi`, which the node's
//! conductor carries out.

use super::{compute_power, states_location};
use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::machine::{BmcCommand, PowerAction};
use baton_model::node::edit::Refused;
use baton_model::node::power::{PowerRequest, show};
use baton_model::node::record::NodeRecord;
use baton_model::port::compute::StopAuthor;
use baton_model::port::node::{Caller, NodeRequest};
use serde_json::Value;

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
    let author = match source {
        Source::Api => compute_power::author(cluster, call, node, request).await,
        Source::Fleet(_) | Source::Emergency | Source::Fence => None,
    };
    // Nova can take seconds to respond.
    let current = author.and_then(|_| cluster.state().node(node.id).cloned());
    let node = current.as_deref().unwrap_or(node);
    if author == Some(StopAuthor::Comparison)
        && !compute_power::obeys_comparison(cluster, node).await?
    {
        return Ok(());
    }
    let caller = if source == Source::Fence {
        Caller::Fence
    } else if source == Source::Emergency {
        Caller::Emergency
    } else if call.access.is_compute()
        || call.access.has_name_of_compute() && compute_power::corrects_server(cluster, node)
        || node.held.is_some() && source == Source::Api && may_be_compute(call)
    {
        compute_power::caller(cluster, node, request, author)?
    } else if call.is_metal3 || source == Source::Api && may_be_compute(call) {
        Caller::Program
    } else if let Source::Fleet(caller) = source {
        caller
    } else {
        Caller::Operator
    };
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

/// Whether the caller looks like Nova by its role or user name. This guess protects held nodes and
/// leaking machines even if `[notifier] compute_user` is not set. A node is held if its machine is
/// in an unexpected power state and baton waits for an operator's decision.
fn may_be_compute(call: &Call) -> bool {
    call.access.is_service() || call.user.as_deref() == Some("nova")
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
