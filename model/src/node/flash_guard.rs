//! Firmware updates exclude all work at the parent and the children of their node. A DPU loses its
//! power with its server, and a server can hang when its DPU restarts.
//!
//! Relatives have other conductors, so only `apply` can decide which of two requests was first.
//! That makes this a rule of `apply`: it reads the records alone, not the catalog of steps, and a
//! change needs a new feature level.

use super::edit::Refused;
use super::intent::IntentKind;
use super::power::{Caller, PowerRequest, PowerState};
use super::provision::ProvisionState::{CleanHold, DeployHold, ServiceHold};
use super::record::NodeRecord;
use super::steps::{Progress, is_for_children, name};
use crate::hardware::{FirmwareInterface, ManagementInterface};
use crate::machine::Flow;
use crate::state::ClusterState;
use serde_json::Value;

/// Returns the parent and the children, even those with their own power supply: a restart resets
/// the bus between them.
fn relatives<'a>(
    state: &'a ClusterState,
    node: &NodeRecord,
) -> impl Iterator<Item = &'a NodeRecord> {
    let parent = node.parent_node.and_then(|parent| state.node(parent));
    let all = parent.into_iter().chain(state.children_of(node.id));
    all.map(|relative| &**relative)
}

/// The flow that holds the lock of the node, if it writes firmware now or in a later step.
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

/// Whether the parent or a child of the node has a firmware update, or may still have one whose
/// work has ended early. `apply` does not use this.
#[must_use]
pub fn relative_flashes(state: &ClusterState, node: &NodeRecord) -> bool {
    relatives(state, node).any(|relative| relative.unfinished.job || flashing(relative).is_some())
}

/// Whether the work of `node` can run during the flow of a relative: either that flow requested it,
/// or another child is only ensuring that its parent is on.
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
        // A held node does nothing until it gets a lock again.
        let is_held = matches!(
            relative.provision_state,
            DeployHold | CleanHold | ServiceHold
        );
        let is_busy = relative.is_locked() || relative.provision_state.is_waiting() && !is_held;
        let reason = if flashing(relative).is_some_and(|flow| !is_harmless(node, &flow)) {
            "has a firmware update. Try again when that is finished."
        } else if is_busy && flashing(node).is_some() {
            "is busy, which could interrupt a firmware update. Try again when its work is finished."
        } else if relative.unfenced.is_some() && flashing(node).is_some() {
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
