//! Machines that an allocation has claimed. A deployment takes one that the operator names alone,
//! or selects by its allocation.

use crate::kinds::selector_names_only;
use baton_model::node::provision::ProvisionState::{DeployFailed, Error};
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::rollout::Deployment;
use baton_model::state::ClusterState;
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// Whether a node has an instance, apart from the mere claim of an allocation.
pub(super) fn has_system(node: &NodeRecord) -> bool {
    let state = node.provision_state;
    let is_unused = state.is_vacant() && !matches!(state, DeployFailed | Error);
    node.has_instance() && !(is_unused && node.allocation_uuid.is_some())
}

/// Whether a node has an allocation whose machine this deployment takes.
pub(super) fn is_taken(node: &NodeRecord, wanted: &Deployment) -> bool {
    let allocation = node.allocation_uuid;
    allocation.is_some_and(|allocation| wanted.allocations.contains(&allocation))
}

/// Whether a node has an instance, apart from the claim of an allocation that [`is_taken`].
pub(super) fn has_instance(node: &NodeRecord, wanted: &Deployment) -> bool {
    has_system(node) || node.has_instance() && !is_taken(node, wanted)
}

/// Whether a node has an instance, apart from the claim of an allocation if the selector names it.
#[must_use]
pub fn is_in_use(node: &NodeRecord, select: &str) -> bool {
    has_system(node) || node.has_instance() && !means_allocation(select, node)
}

/// Whether a selector cannot have taken the machine of an allocation by mistake.
fn means_allocation(select: &str, node: &NodeRecord) -> bool {
    let filter = node
        .allocation_uuid
        .map(|id| format!("allocation_uuid={id}"));
    selector_names_only(select, node) || filter.is_some_and(|filter| select.trim() == filter)
}

/// Whether a reinstallation has undeployed the node under its present allocation.
fn is_between_images(state: &ClusterState, node: &NodeRecord) -> bool {
    let claim = node.allocation_uuid;
    let claim = claim.and_then(|id| state.objects().get(Kind::Allocation, id));
    claim.is_some_and(|claim| node.provision_updated_at > Some(claim.created_at))
        && node.expects_image()
}

/// Returns the allocations whose machines a deployment takes: those that the selector names, and
/// those whose system it `overwrites`, because they outlast its undeployment.
#[must_use]
pub fn allocations(
    state: &ClusterState,
    nodes: &[Arc<NodeRecord>],
    select: &str,
    overwrites: bool,
) -> BTreeSet<Uuid> {
    let taken = |node: &Arc<NodeRecord>| {
        let allocation = node.allocation_uuid?;
        let is_reinstalled = overwrites && (has_system(node) || is_between_images(state, node));
        (is_reinstalled || means_allocation(select, node)).then_some(allocation)
    };
    nodes.iter().filter_map(taken).collect()
}

/// Names the allocation of a node, for a preview.
pub(super) fn describe(state: &ClusterState, node: &NodeRecord) -> Option<String> {
    let name = allocation_name(state, node)?;
    Some(format!("it belongs to the allocation {name}; "))
}

/// Returns the name of a node's allocation, or else its UUID.
#[must_use]
pub fn allocation_name(state: &ClusterState, node: &NodeRecord) -> Option<String> {
    let id = node.allocation_uuid?;
    let name = state.objects().get(Kind::Allocation, id)?.name.as_deref();
    Some(name.map_or_else(|| id.to_string(), str::to_owned))
}
