//! A node becomes `available` only after the agent has erased the disks of its machine.
//!
//! Automated cleaning is on for all these nodes, so an earlier erasure does not count.

use crate::blackbox::flows::Flow;

pub(super) fn check(flow: &Flow) -> Option<String> {
    let erased = flow.journal.finished("erase_devices");
    let is_clean = erased.is_some_and(|at| at >= flow.began);
    (flow.state() == "available" && !is_clean).then(|| "its disks were not erased".to_owned())
}
