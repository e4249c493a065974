//! Decides about a power request of Nova. Nova starts a machine only for a tenant, but its periodic
//! comparison stops machines by itself. So baton asks who is behind a stop (ADR 73).

use crate::cluster::{Change, Cluster};
use crate::http::call::Call;
use crate::http::error::ApiError;
use baton_model::command::Command;
use baton_model::node::power::{Caller, PowerCause, PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{Action, Facts, Initiator};
use baton_model::outbox::state_shown_to_nova;
use baton_model::port::compute::StopAuthor;

/// Returns the caller for which a request of Nova is carried out, or refuses the request.
pub(super) fn caller(
    cluster: &Cluster,
    node: &NodeRecord,
    request: PowerRequest,
    author: Option<StopAuthor>,
) -> Result<Caller, ApiError> {
    if author.is_none() && request.target() == PowerState::Off {
        check_race(cluster, node, request)?;
    }
    let facts = Facts {
        is_compute_stale: author.is_none() && !is_known_to_compute(cluster, node),
        ..Facts::default()
    };
    let verdict = facts.decide(node, Initiator::Compute, Action::Power(request));
    verdict.into_result()?;
    let is_tenant = author == Some(StopAuthor::Tenant)
        || request.target() == PowerState::Off && fell_silent_while_running(cluster, node);
    // Unlike Nova, a program has a power state of its own, so its request ends a hold.
    let ends_hold = is_tenant && node.is_held_expecting(PowerState::On);
    Ok(if ends_hold {
        Caller::Program
    } else {
        Caller::Compute
    })
}

/// Whether the BMC is silent, and has last shown the machine running. The comparison stops no such
/// server. Only the last power event tells whether Nova may have seen the machine off meanwhile.
fn fell_silent_while_running(cluster: &Cluster, node: &NodeRecord) -> bool {
    let state = cluster.state();
    let event = node.instance_uuid.and_then(|id| state.event_of(id));
    node.power_state.is_none()
        && cluster.notifier.is_sending()
        && event.is_none_or(|event| event.state == PowerState::On)
}

/// Returns who is behind the request, if it is a stop by Nova, and Nova says so.
pub(super) async fn author(
    cluster: &Cluster,
    call: &Call,
    node: &NodeRecord,
    request: PowerRequest,
) -> Option<StopAuthor> {
    let is_stop = request.target() == PowerState::Off && call.access.has_name_of_compute();
    let instance = node.instance_uuid.filter(|_| is_stop)?;
    let named = cluster.notifier.stop_author(instance).await;
    // No tenant can stop the server before Nova has the event, or the tenant has started it.
    named.or_else(|| corrects_server(cluster, node).then_some(StopAuthor::Comparison))
}

/// Whether Nova is shown "power off" after a stop by its comparison, until it has the event.
pub(super) fn corrects_server(cluster: &Cluster, node: &NodeRecord) -> bool {
    let state = cluster.state();
    let event = node.instance_uuid.and_then(|id| state.outbox_of(id));
    event.is_some_and(|event| {
        event.cause == PowerCause::Comparison && state_shown_to_nova(&state, event).is_some()
    })
}

/// Whether a stop by the comparison is sent to the machine. It is only if it repeats a stop that
/// somebody has requested.
pub(super) async fn obeys_comparison(
    cluster: &Cluster,
    node: &NodeRecord,
) -> Result<bool, ApiError> {
    let is_held = node.is_held_expecting(PowerState::Off);
    if node.power_state != Some(PowerState::Off) && !node.should_run() && !is_held {
        return Ok(true);
    } else if node.power_state != Some(PowerState::On) {
        return Ok(false);
    }
    tracing::info!(node = %node.id, "Nova's comparison has requested a stop; the machine stays on");
    let change = Change {
        nodes: Vec::new(),
        command: Command::ComparisonStop(node.id),
    };
    let what = format!("the power event of node {}", node.id);
    cluster.propose(None, what, &change).await?;
    if is_held {
        // Nova would repeat the request after 409, and lock its tenant out for minutes.
        return Err(ApiError::bad(format!(
            "Node {} stays in the state \"power on\" until an operator decides. See `baton corrections`.",
            node.id
        )));
    }
    Ok(false)
}

/// Whether Nova has recorded the node's power state.
fn is_known_to_compute(cluster: &Cluster, node: &NodeRecord) -> bool {
    let state = cluster.state();
    let event = node
        .instance_uuid
        .and_then(|instance| state.event_of(instance));
    event.is_some_and(|event| event.is_recorded() && Some(event.state) == node.power_state)
}

/// Refuses a stop that would undo a start that Nova has not processed yet.
fn check_race(cluster: &Cluster, node: &NodeRecord, request: PowerRequest) -> Result<(), ApiError> {
    let found = node
        .instance_uuid
        .and_then(|instance| cluster.notifier.contradiction(instance, request));
    let Some(found) = found else {
        return Ok(());
    };
    Err(ApiError::conflict(format!(
        "The request \"{request}\" of Nova for node {} contradicts a newer power change that Nova may not have processed yet: \
         the power state changed to \"{}\" by {} {} s ago. Please retry in some seconds, when Nova has processed the power event for \
         instance {}.",
        node.id,
        found.state,
        found.cause.as_str(),
        found.age.as_secs(),
        node.instance_uuid.unwrap_or_default(),
    )))
}
