//! Validates the steps of a provision request, and builds the changes that store them.

use super::catalog::{argument_error, is_for_children, kind, name};
use super::progress::Progress;
use super::{Flow, Kind, list};
use crate::command::NodeChange;
use crate::hardware::PowerDriver;
use crate::json::Json;
use crate::node::edit::{NodeEdit, Refused};
use crate::node::power::PowerRequest;
use crate::node::provision::Verb;
use crate::node::record::NodeRecord;
use serde_json::{Map, Value};

/// The argument of a deployment with the project that the node is leased to
/// (`automatic_lessee_source`).
pub const LESSEE: &str = "lessee";

/// Ironic's key in `driver_internal_info` for a node whose lessee is removed together with its
/// instance.
const LESSEE_IS_AUTOMATIC: &str = "automatic_lessee";

/// Returns the flow that a verb starts.
const fn flow_of(verb: Verb) -> Option<Flow> {
    match verb {
        Verb::Clean => Some(Flow::Clean),
        Verb::Service => Some(Flow::Service),
        Verb::Deploy | Verb::Rebuild => Some(Flow::Deploy),
        Verb::Manage
        | Verb::Provide
        | Verb::Inspect
        | Verb::Delete
        | Verb::Abort
        | Verb::Adopt
        | Verb::Rescue
        | Verb::Unrescue
        | Verb::Unhold
        | Verb::Done
        | Verb::Fail
        | Verb::Wait
        | Verb::Resume
        | Verb::Hold => None,
    }
}

fn given(flow: Flow, arguments: &Map<String, Value>) -> Vec<Value> {
    let key = format!("{}_steps", flow.as_str());
    let steps = arguments.get(&key).and_then(Value::as_array);
    steps.cloned().unwrap_or_default()
}

/// Whether the node can carry out the steps that come with a verb. `wait_max` bounds each `wait`,
/// in seconds.
///
/// # Errors
/// 400, naming the step.
pub fn check(
    node: &NodeRecord,
    verb: Verb,
    arguments: &Map<String, Value>,
    wait_max: u32,
) -> Result<(), Refused> {
    let Some(flow) = flow_of(verb) else {
        return Ok(());
    };
    let refuse = |step: &Value, reason: &str| {
        let text = format!(
            "Validation of node {} for {} failed: step {} {reason}",
            node.id,
            match flow {
                Flow::Clean => "cleaning",
                Flow::Deploy => "deployment",
                Flow::Service => "service",
            },
            name(step)
        );
        Err(Refused::new(400, text))
    };
    let steps = match flow {
        Flow::Deploy => list::deploy(node, arguments),
        Flow::Clean | Flow::Service => given(flow, arguments),
    };
    for step in &steps {
        if let Some(reason) = argument_error(step) {
            return refuse(step, reason);
        }
        match kind(node, flow, step) {
            None if is_for_children(step) => {
                return refuse(
                    step,
                    "cannot be executed on child nodes. Only power_on, power_off and reboot can.",
                );
            }
            None => {
                return refuse(
                    step,
                    "is not supported by the interfaces of the node. Steps inside the machine need the deploy interface \
                     direct or ramdisk.",
                );
            }
            Some(Kind::Wait(0)) => {
                return refuse(step, "needs args.seconds.");
            }
            Some(Kind::Wait(seconds)) if seconds > wait_max => {
                let reason = format!("may wait at most {wait_max} seconds, not {seconds}.");
                return refuse(step, &reason);
            }
            Some(Kind::Bios(_) | Kind::Jobs(_))
                if PowerDriver::of(node) != PowerDriver::Redfish =>
            {
                return refuse(
                    step,
                    "needs the power interface redfish, which reaches the same BMC.",
                );
            }
            Some(Kind::ClearLog) if !PowerDriver::of(node).has_bmc() => {
                return refuse(step, "needs a power interface that reaches the BMC.");
            }
            Some(Kind::Power(_)) if !can_switch(node) => {
                return refuse(step, "needs a power interface that can change power.");
            }
            Some(Kind::Power(PowerRequest::Off)) if node.disable_power_off => {
                return refuse(
                    step,
                    "switches the machine off, and disable_power_off is set.",
                );
            }
            Some(Kind::Jobs(jobs)) => jobs
                .check(node, step)
                .or_else(|reason| refuse(step, &reason))?,
            Some(_) => {}
        }
    }
    Ok(())
}

fn can_switch(node: &NodeRecord) -> bool {
    PowerDriver::of(node) != PowerDriver::None
}

/// Returns the changes that a verb which starts a flow stores besides its state transition.
#[must_use]
pub fn request_changes(
    node: &NodeRecord,
    verb: Verb,
    arguments: &Map<String, Value>,
) -> Vec<NodeChange> {
    let Some(flow) = flow_of(verb) else {
        return Vec::new();
    };
    let steps = match flow {
        Flow::Deploy => list::deploy(node, arguments),
        Flow::Clean | Flow::Service => given(flow, arguments),
    };
    let uses_jobs = steps
        .iter()
        .any(|step| matches!(kind(node, flow, step), Some(Kind::Jobs(_) | Kind::ClearLog)));
    let mut progress = Progress::of(node, flow);
    let lessee = arguments.get(LESSEE).and_then(Value::as_str);
    let lessee = lessee.filter(|_| node.lessee.is_none());
    if lessee.is_some() {
        progress
            .info()
            .insert(LESSEE_IS_AUTOMATIC.to_owned(), Value::Bool(true));
    }
    let mut changes = match flow {
        Flow::Deploy => progress.begin_without(steps, list::left_out(arguments)),
        Flow::Clean | Flow::Service => progress.begin(steps),
    };
    if let (Flow::Deploy, Some(drive)) = (flow, arguments.get("configdrive")) {
        let mut info = node.instance_info.to_map();
        info.insert("configdrive".to_owned(), drive.clone());
        changes.push(NodeChange::InstanceInfo(Json::from_map(&info)));
    }
    changes.extend(uses_jobs.then_some(NodeChange::UsesJobs));
    changes.extend(lessee.map(|lessee| NodeChange::Edit(NodeEdit::Lessee(Some(lessee.into())))));
    changes
}

/// Returns the change that removes the lessee, if a deployment has set it automatically. `info` is
/// the node's `driver_internal_info`, which the caller has to store.
pub(crate) fn end_lease(info: &mut Map<String, Value>) -> Option<NodeChange> {
    let is_automatic = info.remove(LESSEE_IS_AUTOMATIC) == Some(Value::Bool(true));
    is_automatic.then_some(NodeChange::Edit(NodeEdit::Lessee(None)))
}
