//! The emergency power-off of one machine: ends the operation that is running on its node by
//! breaking (forcibly removing) the node's lock, then powers the machine off.
//!
//! The power-off request also cancels a queued power-on, and the power change that a pending
//! clean-up would make. Power sync then keeps the machine off.

use super::super::locks::break_current;
use super::forward::{Forwarder, Refusal};
use super::{Admin, power};
use axum::http::{Method, StatusCode};
use baton_model::ids::NodeId;
use baton_model::level::Feature;
use baton_model::node::emergency::obstacle;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::PowerRequest;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest;
use serde_json::json;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The reason given in `last_error` of an interrupted operation.
const REASON: &str = "emergency power-off";

/// Maximum number of power requests. With [`RETRY_AFTER`] between them, the attempts outlast a Raft
/// election and the takeover of the node by another conductor.
const ATTEMPTS_MAX: u32 = 10;

/// The pause between attempts. It is also the interval for breaking the node's lock again while a
/// power request waits: the clean-up after an interrupted operation can take the lock too.
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub(super) async fn switch_off(admin: &Admin, api: &Forwarder, node: NodeId) -> Result<(), String> {
    let api = &api.for_emergency();
    let mut attempt = 1;
    while let Err(refusal) = request(admin, api, node).await? {
        let is_final = matches!(
            refusal.status,
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND
        );
        if is_final || attempt == ATTEMPTS_MAX {
            return Err(refusal.text);
        }
        attempt += 1;
        sleep(RETRY_AFTER).await;
    }
    power::outcome(admin, api, node, PowerRequest::Off).await
}

/// Sends the power-off request. Until the API responds, repeatedly ends any operation that holds
/// the node's lock. The outer error is the reason why the machine must not be powered off. The
/// inner error is a refusal by the API.
async fn request(
    admin: &Admin,
    api: &Forwarder,
    node: NodeId,
) -> Result<Result<(), Refusal>, String> {
    let mut sent = pin!(power::send(api, node, PowerRequest::Off));
    loop {
        end_work(admin, api, node).await?;
        if let Ok(response) = timeout(RETRY_AFTER, &mut sent).await {
            return Ok(response);
        }
    }
}

/// Whether the node is locked by an operation other than a hard power-off.
fn is_in_the_way(node: &NodeRecord) -> bool {
    node.intent.as_ref().is_some_and(|intent| {
        !matches!(intent.kind, IntentKind::Power { request, .. } if request == PowerRequest::Off)
    })
}

/// Ends the operation that is running on the node. A failure to end it is not returned here: the
/// API then refuses the power request and gives the reason.
async fn end_work(admin: &Admin, api: &Forwarder, id: NodeId) -> Result<(), String> {
    let may_switch =
        |node: &NodeRecord| api.may(&admin.ports.policy, "baremetal:node:set_power_state", node);
    // A firmware job can begin at any moment. So `break_current` evaluates this condition on a
    // revision of the node record, and breaks the lock only if the record still has that revision.
    let may_break =
        |node: &NodeRecord| is_in_the_way(node) && obstacle(node).is_none() && may_switch(node);
    drop(break_current(admin, id, REASON, may_break).await);
    let Some(node) = admin.ports.state.read().node(id).cloned() else {
        return Ok(());
    };
    if let Some(obstacle) = obstacle(&node) {
        return Err(obstacle.to_owned());
    }
    // An ordinary power-off keeps its lock, because fencing could take longer than it does. But it
    // must not wait for an update.
    let level = admin.ports.state.read().level();
    if Feature::UpdateWait.is_in(level)
        && node.is_locked()
        && !is_in_the_way(&node)
        && may_switch(&node)
    {
        drop(timeout(RETRY_AFTER, admin.request(id, NodeRequest::IgnoreUpdate)).await);
    }
    // While some conductors run an older version (below feature level 3), a node stays in
    // `clean wait` after its lock is broken. Power requests are refused in that state, so abort the
    // cleaning.
    if node.provision_state == ProvisionState::CleanWait && !node.is_locked() {
        let abort = json!({"target": "abort"});
        drop(api.send(Method::PUT, id, "states/provision", abort).await);
    }
    Ok(())
}
