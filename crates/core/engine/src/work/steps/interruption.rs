//! What an abort, a failure or a takeover means for the running step of a flow (a cleaning,
//! deployment or service).

use super::catalog::{is_agent_defined, resolve, rows_named};
use baton_model::command::NodeChange;
use baton_model::json::Json;
use baton_model::machine::Flow;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::{Progress, is_manual, name};
use serde_json::Value;

/// The JSON key that marks a step after which its flow is aborted.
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
    step.text().contains(ABORT_AFTER) && step.to_map().get(ABORT_AFTER) == Some(&Value::Bool(true))
}

/// Whether a step is running that may have changed the machine. A step of the deploy agent counts
/// as not begun until the agent has listed its steps.
pub(crate) fn has_begun(node: &NodeRecord, flow: Flow) -> bool {
    let progress = Progress::of(node, flow);
    let step = progress.running();
    step.is_some_and(|step| !is_agent_defined(node, flow, step) || has_agent_listed(node, flow))
}

fn has_agent_listed(node: &NodeRecord, flow: Flow) -> bool {
    Ramdisk::of(node).is_some_and(|ramdisk| ramdisk.listed(flow).is_some())
}

/// Whether a user is allowed to abort the flow in the middle of this step.
fn is_abortable(node: &NodeRecord, flow: Flow, step: &Value) -> bool {
    if is_agent_defined(node, flow, step) {
        // The step gets its `abortable` flag when the agent lists its steps. Until then it has not
        // begun, so it can be aborted.
        return step["abortable"] == true || !has_agent_listed(node, flow);
    }
    let row = rows_named(step).find(|row| row.is_offered_by(node));
    row.is_none_or(|row| row.abortable)
}

/// Returns the reason why a conductor that takes the node over cannot resume the flow; `None` if it
/// can.
pub(crate) fn resume_error(node: &NodeRecord, flow: Flow) -> Option<String> {
    let progress = Progress::of(node, flow);
    let Some(step) = progress.running() else {
        // Automated cleaning can be resumed without a stored list of steps, because it builds the
        // list itself.
        let has_list = progress.is_known() || flow == Flow::Clean && !is_manual(node);
        return (!has_list).then(|| "the list of steps is unknown".to_owned());
    };
    if resolve(node, flow, step).is_some_and(|definition| definition.step.can_resume()) {
        return None;
    }
    Some(format!(
        "the conductor that ran step {} failed, and it is not known whether the step was completed",
        name(step)
    ))
}
