//! While a node's firmware is updated, its *relatives* (its parent node and its child nodes) cannot
//! be locked, except for two harmless power requests. The reason is that a DPU loses power when its
//! server does, and a server can hang when its DPU restarts.
//!
//! Relatives can be managed by different conductors, so only the order in the Raft log can decide
//! which of two requests was first. The check therefore runs in `apply`, which executes log entries
//! on every conductor and must give the same result everywhere. So the check reads only the
//! replicated records, and not the step definitions of this version of baton. Changing the check
//! requires a new feature level (the version of the log format and rules that all conductors
//! support).

use super::edit::Refused;
use super::intent::IntentKind;
use super::jobs;
use super::power::{Caller, PowerRequest, PowerState};
use super::provision::ProvisionState::{CleanHold, DeployHold, ServiceHold};
use super::record::NodeRecord;
use super::steps::{Progress, is_for_children, name};
use crate::hardware::{FirmwareInterface, ManagementInterface};
use crate::machine::Flow;
use crate::state::ClusterState;
use serde_json::Value;

/// Returns the parent and the children of the node. Children with their own power supply are
/// included, because a restart also resets the bus between parent and child.
fn relatives<'a>(
    state: &'a ClusterState,
    node: &NodeRecord,
) -> impl Iterator<Item = &'a NodeRecord> {
    let parent = node.parent_node.and_then(|parent| state.node(parent));
    let all = parent.into_iter().chain(state.children_of(node.id));
    all.map(|relative| &**relative)
}

/// Returns the progress of the cleaning, deployment or servicing that holds the node's lock, if its
/// current step or a later one writes firmware.
fn flashing(node: &NodeRecord) -> Option<Progress> {
    let IntentKind::Provision { .. } = node.intent.as_ref()?.kind else {
        return None;
    };
    let progress = Progress::of(node, Flow::of(node.provision_state)?);
    let flashes = |step: &Value| match name(step).as_str() {
        "firmware.update" => node.interfaces.firmware == FirmwareInterface::Redfish,
        "management.update_firmware" => node.interfaces.management == ManagementInterface::Redfish,
        _ => false,
    };
    let found = progress
        .running()
        .into_iter()
        .chain(progress.split().1)
        .any(flashes);
    found.then_some(progress)
}

/// Whether the BMC might be running a firmware or RAID job, or the deploy agent might be running a
/// firmware step.
pub(super) fn may_write_firmware(node: &NodeRecord) -> bool {
    let is_in_band = |step: &str| step.starts_with("deploy.") && step.contains("firmware");
    let flow = Flow::of(node.provision_state);
    let step = flow.and_then(|flow| Progress::of(node, flow).running().map(name));
    node.unfinished.job || step.is_some_and(|step| jobs::may_be_running(node) || is_in_band(&step))
}

/// Whether the firmware of the node's parent or of one of its children is being updated. That
/// includes an update that could still be running in the BMC after baton's operation ended early.
/// `apply` does not call this function, so the function can change without a new feature level.
#[must_use]
pub fn relative_flashes(state: &ClusterState, node: &NodeRecord) -> bool {
    relatives(state, node).any(|relative| relative.unfinished.job || flashing(relative).is_some())
}

/// Whether `node` may take its lock although a relative is updating firmware. `flow` is the
/// progress of that relative's steps. Only two power requests are allowed, both made on behalf of a
/// relative:
/// - a request that the running step of `flow` makes for child nodes;
/// - a power-on of a machine that is on already. Another child sends this request to ensure that
///   its parent is on.
fn is_harmless(node: &NodeRecord, flow: &Progress) -> bool {
    let kind = node.intent.as_ref().map(|intent| &intent.kind);
    let Some(IntentKind::Power {
        request,
        caller: Some(Caller::Relative),
        ..
    }) = kind
    else {
        return false;
    };
    flow.running().is_some_and(is_for_children)
        || *request == PowerRequest::On && node.power_state == Some(PowerState::On)
}

/// Checks that no firmware update conflicts with the lock that `node` is taking.
pub(crate) fn check(state: &ClusterState, node: &NodeRecord) -> Result<(), Refused> {
    for relative in relatives(state, node) {
        // A node in a hold state, such as `clean hold`, does not count as busy. It does nothing
        // until it takes its lock again, and this check runs again at that point.
        let is_held = matches!(
            relative.provision_state,
            DeployHold | CleanHold | ServiceHold
        );
        let is_busy = relative.is_locked() || relative.provision_state.is_waiting() && !is_held;
        let reason = if flashing(relative).is_some_and(|flow| !is_harmless(node, &flow)) {
            "has a firmware update. Try again when that is finished."
        } else if is_busy && flashing(node).is_some() {
            "is busy, which could interrupt a firmware update. Try again when its work is finished."
        } else if relative.stale_write.is_some() && flashing(node).is_some() {
            "may still get a command of a broken lock. Request its present power state first, which cancels that command."
        } else {
            continue;
        };
        let role = if node.parent_node == Some(relative.id) {
            "parent"
        } else {
            "child"
        };
        let text = format!(
            "Node {} cannot be locked: its {role} node {} {reason}",
            node.id, relative.id
        );
        return Err(Refused::new(409, text));
    }
    Ok(())
}
