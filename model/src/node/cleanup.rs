//! The mark of a node whose networks and volumes have to be cleaned up.
//!
//! Work ends early in many ways: an error, an abort, a broken lock, a takeover. Whichever it is, the entry that moves the node sets the
//! mark. It stays until a conductor has done the work of `work/connect.rs`.

use super::provision::ProvisionState;
use super::ramdisk::Ramdisk;
use super::record::NodeRecord;
use crate::json::Json;

/// The key in `driver_internal_info`.
const PENDING: &str = "network_cleanup_pending";

/// Whether the work on this node would leave something behind if it ended now. Work that has not touched the machine leaves a
/// system alone that may still run there.
pub(crate) fn would_be_needed(node: &NodeRecord) -> bool {
    let state = node.provision_state;
    let has_commanded = node
        .intent
        .as_ref()
        .is_some_and(|intent| intent.write.is_some());
    let is_touched = has_commanded
        || Ramdisk::of(node).is_some()
        || state.is_waiting()
        || state == ProvisionState::Deleting;
    is_touched && (&*node.interfaces.network != "noop" || node.interfaces.has_volumes())
}

/// Whether it is marked, and no later work needs the machine where it is.
pub(super) fn is_due(node: &NodeRecord) -> bool {
    let state = node.provision_state;
    is_marked(&node.driver_internal_info)
        && (state.is_failed()
            || state == ProvisionState::Error
            || state.is_stable() && Ramdisk::of(node).is_none())
}

fn is_marked(info: &Json) -> bool {
    info.as_str().contains(PENDING) && info.to_map().contains_key(PENDING)
}

/// `driver_internal_info` with the mark, or without it.
pub(crate) fn marked(info: &Json, is_pending: bool) -> Json {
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
