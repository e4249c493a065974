//! Runs the power request of a bulk action (one action on many nodes) on one machine, and waits for
//! the result.

use super::Admin;
use super::forward::{Forwarder, Refusal};
use super::wait::{RETRY_INTERVAL, until_applied};
use axum::http::Method;
use baton_model::ids::NodeId;
use baton_model::node::power::{FAILED, PowerCause, PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout for the power change of one machine; large servers need minutes for a restart.
const LIMIT: Duration = Duration::from_secs(900);

/// Sends the power request and waits for the result. `planned` is the node record as it was when
/// the bulk action started, so it can be out of date.
pub(super) async fn switch(
    admin: &Admin,
    api: &Forwarder,
    planned: &NodeRecord,
    request: PowerRequest,
) -> Result<(), String> {
    let now = admin.ports.state.read().node(planned.id).cloned();
    if let Some(now) = now {
        if now.maintenance && !planned.maintenance {
            return Err("the node was set to maintenance after this action began".to_owned());
        }
        let was_stopped = now.power_state == Some(PowerState::Off)
            && now.power_source != planned.power_source
            && now
                .power_source
                .is_some_and(|source| source.cause == PowerCause::User);
        let is_stopping =
            now.target_power_state == Some(PowerState::Off) && now.intent != planned.intent;
        if (was_stopped || is_stopping) && request.target() == PowerState::On {
            return Err("a user has switched the machine off after this action began".to_owned());
        }
    }
    let sent = send(api, planned.id, request).await;
    sent.map_err(|refusal| refusal.text)?;
    outcome(admin, api, planned.id, request).await
}

pub(super) async fn send(
    api: &Forwarder,
    node: NodeId,
    request: PowerRequest,
) -> Result<(), Refusal> {
    let body = json!({"target": request.as_str()});
    let sent = api.send(Method::PUT, node, "states/power", body).await;
    sent.map(drop)
}

/// Waits until an accepted power request has ended. The result is read from the Bare Metal API, for
/// two reasons: the API waits for a Raft read barrier, so its data is current, and it shows
/// `last_error` only to authorized callers.
pub(super) async fn outcome(
    admin: &Admin,
    api: &Forwarder,
    node: NodeId,
    request: PowerRequest,
) -> Result<(), String> {
    let ended = async {
        loop {
            match api.send(Method::GET, node, "states", Value::Null).await {
                Ok(states) if states["target_power_state"].is_null() => return Ok(states),
                Err(refusal) if refusal.status.is_client_error() => return Err(refusal.text),
                Ok(_) => {}
                // Server errors are retried: the power action continues during a Raft election.
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
            // If the node was deleted, the next response says so.
            drop(until_applied(admin, node, |now| now.target_power_state.is_none()).await);
        }
    };
    let late = |_| format!("timed out after {} minutes", LIMIT.as_secs() / 60);
    let states = timeout(LIMIT, ended).await.map_err(late)??;
    let has_state = states["power_state"] == request.target().as_str();
    match states["last_error"].as_str() {
        // When the BMC does not respond, the node record keeps its old power state. So a matching
        // state alone does not prove success.
        Some(error) if !has_state || error.starts_with(FAILED) => Err(error.to_owned()),
        _ if has_state => Ok(()),
        _ => Err(format!("the machine is in state {}", states["power_state"])),
    }
}
