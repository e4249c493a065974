//! The clean-up *mark*: a flag in `driver_internal_info` which says that the node's networks and
//! volumes have to be cleaned up.
//!
//! If work ends early, the Raft log entry that records its end also sets the mark. The mark stays
//! until the clean-up has succeeded (`work/clean_up.rs`).

use super::provision::ProvisionState;
use super::ramdisk;
use super::record::NodeRecord;
use crate::hardware::{PowerDriver, Provided};
use crate::json::Json;

/// The key in `driver_internal_info`.
const PENDING: &str = "network_cleanup_pending";

pub(crate) fn has_commanded(node: &NodeRecord) -> bool {
    let intent = node.intent.as_ref();
    intent.is_some_and(|intent| intent.write.is_some())
}

/// Whether the current work on this node may have changed its machine. If not, the clean-up leaves
/// the machine alone, because an operating system could still be running on it.
pub fn is_touched(node: &NodeRecord) -> bool {
    use ProvisionState::{Deleting, Deploying, Unrescuing};
    let state = node.provision_state;
    // With `disable_power_off`, unrescuing and a deployment without the agent do not begin with a
    // BMC command. Their first effect is a request to Neutron, which `has_commanded` does not
    // detect.
    let connects_first = state == Unrescuing || state == Deploying && ramdisk::is_live(node);
    has_commanded(node)
        || ramdisk::may_still_be_running(node)
        || state.is_waiting()
        || state == Deleting
        || node.disable_power_off && connects_first
}

/// Whether the recorded power state may be wrong because of the work on this node.
pub fn may_have_switched(node: &NodeRecord) -> bool {
    (has_commanded(node) || ramdisk::may_still_be_running(node)) && PowerDriver::of(node).has_bmc()
}

/// Whether the machine's networks or volumes would need a clean-up if the work on this node ended
/// now.
pub fn is_needed(node: &NodeRecord, provided: Provided) -> bool {
    is_touched(node) && provided.connects(node)
}

/// Whether the node has the mark.
pub fn is_marked(info: &Json) -> bool {
    info.text().contains(PENDING) && info.to_map().contains_key(PENDING)
}

/// Whether the node is marked, and no work needs the machine's current networks.
#[must_use]
pub fn is_due(node: &NodeRecord) -> bool {
    let state = node.provision_state;
    (state.is_failed() || state.is_stable()) && is_marked(&node.driver_internal_info)
}

/// `driver_internal_info` with the mark, or without it.
pub fn marked(info: &Json, is_pending: bool) -> Json {
    if is_marked(info) == is_pending {
        return info.clone();
    }
    let mut info = info.to_map();
    if is_pending {
        info.insert(PENDING.to_owned(), true.into());
    } else {
        info.remove(PENDING);
    }
    Json::from_map(&info)
}
