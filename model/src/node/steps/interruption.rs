//! Handles the running step when work is interrupted, and removes a flow's steps from the record.

use super::Flow;
use super::catalog::{is_abortable, is_agent_defined};
use super::progress::Progress;
use crate::command::NodeChange;
use crate::json::Json;
use crate::node::provision::ProvisionState;
use crate::node::ramdisk::Ramdisk;
use crate::node::record::NodeRecord;
use serde_json::Value;

/// The key that marks a step after which its flow is aborted.
const ABORT_AFTER: &str = "abort_after";

/// Returns the change that aborts the flow after the running step; `None` if that step can be
/// aborted at once, or no step runs.
pub(crate) fn defer_abort(node: &NodeRecord) -> Option<NodeChange> {
    let flow = Flow::of(node.provision_state)?;
    let progress = Progress::of(node, flow);
    let step = progress.running()?;
    let mut marked = step.as_object()?.clone();
    marked.insert(ABORT_AFTER.to_owned(), Value::Bool(true));
    let step = (!is_abortable(node, flow, step)).then(|| Json::from_map(&marked))?;
    Some(NodeChange::Step { flow, step })
}

/// Whether a user has requested to abort the flow after the running step.
pub(crate) fn is_abort_pending(node: &NodeRecord, flow: Flow) -> bool {
    let step = match flow {
        Flow::Clean => &node.clean_step,
        Flow::Deploy => &node.deploy_step,
        Flow::Service => &node.service_step,
    };
    step.as_str().contains(ABORT_AFTER)
        && step.to_map().get(ABORT_AFTER) == Some(&Value::Bool(true))
}

/// Whether a step runs that may have changed the machine. A step of the deploy agent has not begun
/// before the agent has listed its steps.
pub(crate) fn has_begun(node: &NodeRecord, flow: Flow) -> bool {
    let is_listed = || Ramdisk::of(node).is_some_and(|boot| boot.listed(flow).is_some());
    let progress = Progress::of(node, flow);
    let step = progress.running();
    step.is_some_and(|step| !is_agent_defined(node, flow, step) || is_listed())
}

/// Removes the steps of a flow that the node leaves for the state `to`, for whatever reason.
/// Otherwise the next flow of this kind would run them, and old steps of a manual cleaning may
/// erase disks.
pub(crate) fn leave_steps(node: &mut NodeRecord, to: ProvisionState) {
    let flow = Flow::of(node.provision_state).filter(|flow| Flow::of(to) != Some(*flow));
    if let Some(flow) = flow {
        Progress::of(node, flow).leave(node);
    }
}

/// Returns the change that removes the node's ramdisk state, if it has any.
pub(crate) fn forget_ramdisk(node: &NodeRecord) -> Option<NodeChange> {
    Ramdisk::of(node).map(|_| NodeChange::ForgetRamdisk)
}
