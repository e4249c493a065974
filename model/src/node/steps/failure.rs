//! What changes in the record when a step fails, or a user aborts its flow.

use super::Flow;
use super::catalog::{is_abortable, name};
use super::progress::Progress;
use crate::command::NodeChange;
use crate::json::Json;
use crate::node::edit::Refused;
use crate::node::provision::{ProvisionState, Verb};
use crate::node::ramdisk::{self, Ramdisk};
use crate::node::record::{Fault, NodeRecord};
use serde_json::Value;

/// What an abort changes (Ironic `conductor/cleaning.py:do_node_clean_abort`). A step that cannot be aborted is only
/// marked, and the flow stops after it.
///
/// # Errors
/// 400 where an abort is refused.
pub fn abort(node: &NodeRecord) -> Result<Vec<NodeChange>, Refused> {
    let state = node.provision_state;
    let by = |verb| NodeChange::Provision { verb, target: None };
    let told = |text: String| NodeChange::LastError(Some(text.into()));
    if state == ProvisionState::ServiceFailed {
        if node.maintenance {
            let text = format!(
                "The aborting operation can't be performed on node {} because it's in maintenance mode.",
                node.id
            );
            return Err(Refused::new(400, text));
        }
        return Ok(vec![by(Verb::Abort)]);
    }
    let Some(flow) = Flow::of(state) else {
        let text = match state {
            ProvisionState::InspectWait => "Inspection was aborted by request.".to_owned(),
            _ => "By request, the rescue operation was aborted".to_owned(),
        };
        let mut changes = vec![told(text), by(Verb::Abort)];
        let mut info = node.instance_info.to_map();
        if info.remove(ramdisk::HASHED_PASSWORD).is_some() {
            changes.push(NodeChange::InstanceInfo(Json::from_map(&info)));
        }
        changes.extend(forget_ramdisk(node));
        return Ok(changes);
    };
    if let Some(mark) = end_later(node) {
        return Ok(vec![mark]);
    }
    let verb = if flow == Flow::Service {
        Verb::Fail
    } else {
        Verb::Abort
    };
    Ok(ended(node, flow, verb))
}

/// What has the flow end after the running step, if that step must not be interrupted.
pub(crate) fn end_later(node: &NodeRecord) -> Option<NodeChange> {
    let flow = Flow::of(node.provision_state)?;
    let progress = Progress::of(node, flow);
    let step = progress.running()?;
    let mut marked = step.as_object()?.clone();
    marked.insert(ABORT_AFTER.to_owned(), Value::Bool(true));
    let step = (!is_abortable(node, flow, step)).then(|| Json::from_map(&marked))?;
    Some(NodeChange::Step { flow, step })
}

/// Forgets the steps of a flow that the node leaves for the state `to`, however that comes about. What is left over would be run by
/// the next flow of this kind: old steps of a manual cleaning erase disks.
pub(crate) fn leave_steps(node: &mut NodeRecord, to: ProvisionState) {
    let flow = Flow::of(node.provision_state).filter(|flow| Flow::of(to) != Some(*flow));
    if let Some(flow) = flow {
        Progress::of(node, flow).leave(node);
    }
}

/// What forgets the ramdisk of a node, if it has one.
pub(crate) fn forget_ramdisk(node: &NodeRecord) -> Option<NodeChange> {
    Ramdisk::of(node).map(|_| NodeChange::ForgetRamdisk)
}

/// What the failure of a flow changes besides the state: the machine may be left half done, so cleaning and service put it
/// into maintenance when a step was running.
pub(crate) fn failed(node: &NodeRecord, reason: &str) -> Vec<NodeChange> {
    let Some(flow) = Flow::of(node.provision_state) else {
        return Vec::new();
    };
    let progress = Progress::of(node, flow);
    let fault = match flow {
        Flow::Clean => Some(Fault::Clean),
        Flow::Service => Some(Fault::Service),
        Flow::Deploy => None,
    };
    let mut changes = Vec::new();
    if let Some(fault) = fault.filter(|_| progress.running().is_some()) {
        let reason = reason.into();
        changes.push(NodeChange::EnterMaintenance { fault, reason });
    }
    changes.extend(forget_ramdisk(node));
    changes
}

/// The mark of a step after which its flow is to end.
const ABORT_AFTER: &str = "abort_after";

/// Whether a user wanted the flow to end after the step that has just run.
pub(crate) fn is_to_end(node: &NodeRecord, flow: Flow) -> bool {
    let step = match flow {
        Flow::Clean => &node.clean_step,
        Flow::Deploy => &node.deploy_step,
        Flow::Service => &node.service_step,
    };
    step.as_str().contains(ABORT_AFTER)
        && step.to_map().get(ABORT_AFTER) == Some(&Value::Bool(true))
}

/// What ends a flow whose step could not be aborted and has run to its end now.
pub(crate) fn ended_by_request(node: &NodeRecord, flow: Flow) -> Vec<NodeChange> {
    ended(node, flow, Verb::Fail)
}

/// What ends a flow because a user wanted it; `verb` leads out of the present state.
fn ended(node: &NodeRecord, flow: Flow, verb: Verb) -> Vec<NodeChange> {
    let by = |verb| NodeChange::Provision { verb, target: None };
    let progress = Progress::of(node, flow);
    let during = progress.running().map_or_else(String::new, |step| {
        format!(" during or after the completion of step \"{}\"", name(step))
    });
    let text = format!(
        "By request, the {} operation was aborted{during}",
        flow.as_str()
    );
    let mut changes = vec![NodeChange::LastError(Some(text.into())), by(verb)];
    changes.extend(forget_ramdisk(node));
    if flow == Flow::Service {
        // Ironic goes through the failed state and back to `active`.
        changes.push(by(Verb::Abort));
    }
    changes
}
