//! Finds the machines that an earlier run of a deployment has reached, and that the filter
//! `image!=` therefore leaves out.

use crate::admin::Admin;
use crate::admin::error::AdminError;
use crate::admin::select::{FieldReader, Matcher};
use crate::http::identity::Identity;
use baton_model::node::provision::ProvisionState::{Active, DeployFailed, Deploying, WaitCallBack};
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::sync::Arc;

/// Returns the nodes that a selector leaves out, but would match without `image!=`, sorted by name.
/// A node whose deployment runs or has failed counts as `active`, which it was meant to be.
pub(super) fn left_out(
    admin: &Admin,
    caller: &Identity,
    state: &ClusterState,
    select: &str,
) -> Result<Vec<Arc<NodeRecord>>, AdminError> {
    let terms = select.split_whitespace();
    let (of_image, others): (Vec<_>, Vec<_>) = terms.partition(|term| term.starts_with("image!="));
    if of_image.is_empty() {
        return Ok(Vec::new());
    }
    let reader = || FieldReader::new(&admin.ports.policy, caller);
    let whole = Matcher::of_request(select, state, reader())?;
    let wider = Matcher::of_request(&others.join(" "), state, reader())?;
    let now = admin.ports.env.clock.wall();
    let matches_as_active = |node: &NodeRecord| {
        let mut active = node.clone();
        active.provision_state = Active;
        wider.matches(state, &active, now)
    };
    let is_left_out = |node: &&Arc<NodeRecord>| {
        let is_unfinished = matches!(
            node.provision_state,
            Deploying | WaitCallBack | DeployFailed
        );
        (wider.matches(state, node, now) || is_unfinished && matches_as_active(node))
            && !whole.matches(state, node, now)
    };
    let mut nodes = Vec::from_iter(state.nodes().filter(is_left_out).cloned());
    nodes.sort_by_cached_key(|node| node.label());
    Ok(nodes)
}

/// Checks that the job is done, if a deployment has no machine left.
pub(super) fn check_finished(left_out: &[Arc<NodeRecord>]) -> Result<(), AdminError> {
    let has_failed =
        |node: &&Arc<NodeRecord>| node.provision_state == DeployFailed && !node.maintenance;
    left_out.iter().find(has_failed).map_or(Ok(()), |node| {
        Err(AdminError::conflict(format!(
            "The deployment of {} has failed, and the selector leaves it out. Select `state=active,deploy-failed`, or set maintenance on it.",
            node.label()
        )))
    })
}
