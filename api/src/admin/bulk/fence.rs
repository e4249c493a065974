//! Fencing for cluster managers such as Pacemaker: an emergency power-off that baton does not undo.
//!
//! The power-off ends what has begun on the node. Maintenance stops what would begin later:
//! rollouts and bulk actions skip the node, and its conductor refuses requests that would start it.

use super::forward::Forwarder;
use super::{Admin, emergency, power, wait};
use axum::http::Method;
use baton_model::ids::NodeId;
use baton_model::node::emergency::{FENCED, is_fenced, obstacle};
use baton_model::node::held::HoldReason;
use baton_model::node::power::PowerRequest;
use baton_model::node::provision::ProvisionState::{CleanFailed, ServiceFailed};
use baton_model::node::record::{Fault, NodeRecord};
use serde_json::{Value, json};

/// Sets maintenance, and powers the machine off. The maintenance outlasts a failed power-off,
/// because the cluster manager may then cut the power with another device.
pub(super) async fn fence(admin: &Admin, api: &Forwarder, id: NodeId) -> Result<(), String> {
    let node = wait::current(admin, id).await?;
    // This comes first, because maintenance would interrupt a firmware step.
    if let Some(obstacle) = obstacle(&node) {
        return Err(obstacle.to_owned());
    }
    // The maintenance of a power fault ends by itself.
    if !node.maintenance || node.fault == Some(Fault::Power) {
        let sent = api.send(Method::PUT, id, "maintenance", json!({"reason": FENCED}));
        sent.await.map_err(|refusal| refusal.text)?;
    }
    emergency::switch_off(admin, api, id).await
}

/// Ends the maintenance that [`fence`] has set, and powers the machine on.
pub(super) async fn unfence(admin: &Admin, api: &Forwarder, id: NodeId) -> Result<(), String> {
    let node = wait::current(admin, id).await?;
    if is_fenced(&node) && !needs_operator(&node) {
        let sent = api.send(Method::DELETE, id, "maintenance", Value::Null);
        sent.await.map_err(|refusal| refusal.text)?;
    } else if node.maintenance {
        // A technician might be working inside the machine.
        return Err("the node is in a maintenance that only an operator can end".to_owned());
    }
    power::switch(admin, api, &node, PowerRequest::On).await
}

/// Whether baton may have had a reason of its own for maintenance since the node was fenced.
fn needs_operator(node: &NodeRecord) -> bool {
    matches!(node.provision_state, CleanFailed | ServiceFailed)
        || node.unfinished.job
        || node.is_held_for(HoldReason::Restore)
}
