//! Ensures that a switch port is used by one node at a time.
//!
//! Two Ironic ports can name the same switch port in `local_link_connection`, for example after
//! recabling. So baton checks for another user of the switch port before it changes a switch.

use crate::ids::NodeId;
use crate::node::record::NodeRecord;
use crate::object::Object;
use crate::state::ClusterState;

/// Returns another node that has a port on the same switch port as `port`, and that is deployed or
/// in a transitional provision state. A parent node and its children, such as a server and its DPU,
/// share their cables and do not count as other users for each other.
#[must_use]
pub fn other_user(state: &ClusterState, node: &NodeRecord, port: &Object) -> Option<NodeId> {
    let family = |node: &NodeRecord| node.parent_node.unwrap_or(node.id);
    let is_in_use = |node: &NodeRecord| {
        let state = node.provision_state;
        state.is_deployed() || state.is_working() || state.is_waiting()
    };
    state
        .objects()
        .with_same_cable(port)
        .filter_map(|other| state.node(other.node?))
        .find(|other| family(other) != family(node) && is_in_use(other))
        .map(|other| other.id)
}
