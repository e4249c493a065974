//! For baton 0.2.0, whose `BreakLock` has no `outcome`, so that `apply` decides on the clean-up.
//! This rule must not change: all versions have to compute the same records from the log.

use crate::hardware::NetworkInterface;
use crate::json::Json;
use crate::level::Feature;
use crate::node::cleanup;
use crate::node::provision::ProvisionState;
use crate::node::ramdisk::Ramdisk;
use crate::node::record::NodeRecord;
use crate::state::ClusterState;

/// Returns `driver_internal_info` with the clean-up mark, if breaking the node's lock sets it.
pub(crate) fn marked_info(state: &ClusterState, node: &NodeRecord) -> Option<Json> {
    let is_touched = cleanup::has_commanded(node)
        || Ramdisk::of(node).is_some()
        || node.provision_state == ProvisionState::Deleting;
    let is_connected =
        node.interfaces.network != NetworkInterface::Noop || node.interfaces.has_volumes();
    (state.has(Feature::BrokenLockCleanUp) && is_touched && is_connected)
        .then(|| cleanup::marked(&node.driver_internal_info, true))
}
