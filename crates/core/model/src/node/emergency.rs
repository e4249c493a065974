//! The machines that an emergency power-off leaves on.

use super::jobs;
use super::record::NodeRecord;
use super::steps::{Progress, name};
use crate::machine::Flow;

/// Returns the reason why a power-off could do lasting damage, if any.
pub fn obstacle(node: &NodeRecord) -> Option<&'static str> {
    if node.disable_power_off {
        Some("disable_power_off is set: its BMC may not be able to switch it on again")
    } else if may_write_firmware(node) {
        Some("a firmware update or RAID job may be running: a power-off can damage the machine")
    } else {
        None
    }
}

/// Whether the BMC might be running a firmware or RAID job, or the deploy agent might be running a
/// firmware step.
pub(super) fn may_write_firmware(node: &NodeRecord) -> bool {
    let is_in_band = |step: &str| step.starts_with("deploy.") && step.contains("firmware");
    let flow = Flow::of(node.provision_state);
    let step = flow.and_then(|flow| Progress::of(node, flow).running().map(name));
    node.unfinished.job || step.is_some_and(|step| jobs::may_be_running(node) || is_in_band(&step))
}
