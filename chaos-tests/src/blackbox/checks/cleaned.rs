//! Checks that a node becomes `available` only after the agent has erased the disks of its machine.
//!
//! Automated cleaning is enabled for the tested nodes. So the erasure must be part of the same
//! provisioning operation (`flow`) that made the node `available`.

use crate::blackbox::flows::Flow;

pub(super) fn check(flow: &Flow) -> Option<String> {
    let erased = flow.journal.finished("erase_devices");
    let is_clean = erased.is_some_and(|at| at >= flow.began);
    (flow.state() == "available" && !is_clean).then(|| "its disks were not erased".to_owned())
}
