//! Validates the steps of a provision request, and builds the changes that store them.

use super::catalog::{progress_keys, resolve, rows_named, uses_agent};
use super::list;
use super::step::StepRequest;
use crate::work::NodeView;
use baton_model::command::NodeChange;
use baton_model::disks::keys::mark_in_ramdisk;
use baton_model::hardware::{Provided, RescueInterface, Slot, Validation, validate};
use baton_model::json::Json;
use baton_model::machine::Flow;
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::{BootMethod, boots_iso};
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::is_raid;
use baton_model::node::steps::{
    DISABLE_RAMDISK, LESSEE, LESSEE_IS_AUTOMATIC, Progress, is_for_children, name,
};
use baton_model::object::{Kind, Object, runbook};
use baton_model::settings::CleaningRunbooks;
use serde_json::{Map, Value};
use std::sync::Arc;

/// Returns the flow (cleaning, deployment or service) that a verb starts, and its list of steps.
pub(super) fn requested(
    node: &NodeRecord,
    verb: Verb,
    arguments: &Map<String, Value>,
) -> Option<(Flow, Vec<Value>)> {
    let (flow, key) = match verb {
        Verb::Clean => (Flow::Clean, "clean_steps"),
        Verb::Service => (Flow::Service, "service_steps"),
        Verb::Deploy | Verb::Rebuild => return Some((Flow::Deploy, list::deploy(node, arguments))),
        _ => return None,
    };
    let steps = arguments.get(key).and_then(Value::as_array);
    Some((flow, steps.cloned().unwrap_or_default()))
}

/// Checks that the node can run the steps that come with a verb; an error has status 400 and names
/// the step. `wait_max` limits each `wait` step, in seconds.
pub(in crate::work) fn check(
    node: &NodeRecord,
    verb: Verb,
    arguments: &Map<String, Value>,
    wait_max: u32,
) -> Result<(), Refused> {
    let Some((flow, steps)) = requested(node, verb, arguments) else {
        return Ok(());
    };
    let operation = match flow {
        Flow::Clean => "cleaning",
        Flow::Deploy => "deployment",
        Flow::Service => "service",
    };
    steps.iter().try_for_each(|step| {
        check_step(
            flow,
            StepRequest {
                node,
                step,
                wait_max,
            },
        )
        .map_err(|reason| {
            let (id, step) = (node.id, name(step));
            let text =
                format!("Validation of node {id} for {operation} failed: step {step} {reason}");
            Refused::new(400, text)
        })
    })
}

fn check_step(flow: Flow, request: StepRequest<'_>) -> Result<(), String> {
    let step = request.step;
    if let Some(key) = progress_keys().find(|key| step.get(key).is_some()) {
        return Err(format!("has the key {key}, which only baton writes."));
    }
    rows_named(step).try_for_each(|row| row.step.check_arguments(step))?;
    let reason = match resolve(request.node, flow, step) {
        Some(definition) => return definition.step.validate(request),
        None if is_for_children(step) => {
            "cannot be executed on child nodes. Only power_on, power_off and reboot can."
        }
        None => {
            "is not supported by the interfaces of the node. Steps inside the machine need the \
             deploy interface direct, bootc, custom-agent or ramdisk."
        }
    };
    Err(reason.to_owned())
}

/// Whether a step of a provision request needs the long time limit for its work.
pub(in crate::work) fn needs_long_limit(
    node: &NodeRecord,
    verb: Verb,
    arguments: &Map<String, Value>,
) -> bool {
    requested(node, verb, arguments).is_some_and(|(flow, steps)| {
        let mut definitions = steps.iter().filter_map(|step| resolve(node, flow, step));
        definitions.any(|definition| definition.has_long_limit)
    })
}

/// See `WorkRules::boots_agent`.
pub(crate) fn boots_agent(
    node: &NodeRecord,
    verb: Verb,
    arguments: &Map<String, Value>,
    provided: Provided,
    runbook: Option<&Object>,
) -> bool {
    let steps = match (verb, runbook) {
        (Verb::Delete | Verb::Provide, _) if !provided.cleans(node) => return false,
        (Verb::Delete | Verb::Provide, None) => return uses_agent(node),
        (Verb::Delete | Verb::Provide, Some(found)) => Some((Flow::Clean, runbook::steps(found))),
        (Verb::Rescue, _) => return node.interfaces.rescue == RescueInterface::Agent,
        _ => requested(node, verb, arguments),
    };
    steps.is_some_and(|(flow, steps)| {
        let mut definitions = steps.iter().filter_map(|step| resolve(node, flow, step));
        definitions.any(|definition| definition.ramdisk.needs_agent())
    })
}

/// Lets the BMC's RAID steps of a cleaning boot the ramdisk, if the node has one.
fn add_ramdisk(node: &NodeRecord, provided: Provided, steps: &mut [Value]) {
    let has_ramdisk = uses_agent(node)
        && BootMethod::of(node).is_some()
        && validate(node, Slot::Boot, provided) == Validation::Good;
    let is_of_bmc = |step: &Value| {
        is_raid(step)
            && resolve(node, Flow::Clean, step).is_some_and(|definition| definition.has_long_limit)
    };
    let of_bmc = steps
        .iter_mut()
        .filter(|step| has_ramdisk && is_of_bmc(step));
    of_bmc.for_each(mark_in_ramdisk);
}

/// Like [`add_ramdisk`], for automated cleaning by a runbook. For a request, the API has checked
/// the runbook and the ports.
pub(in crate::work) fn add_ramdisk_of_runbook(view: NodeView<'_>, steps: &mut [Value]) {
    let object = |kind| view.context.objects.iter().find(|one| one.kind == kind);
    let can_boot = object(Kind::Port).is_some() || boots_iso(view.node);
    let disables =
        |runbook: &Arc<Object>| runbook.fields().get(DISABLE_RAMDISK) == Some(&Value::Bool(true));
    if can_boot && !object(Kind::Runbook).is_some_and(disables) {
        add_ramdisk(view.node, view.context.settings.provided, steps);
    }
}

/// Returns the changes that a clean, deploy or service request stores, besides the transition of
/// the provision state.
pub(in crate::work) fn request_changes(
    node: &NodeRecord,
    verb: Verb,
    arguments: &Map<String, Value>,
    provided: Provided,
) -> Vec<NodeChange> {
    let Some((flow, mut steps)) = requested(node, verb, arguments) else {
        return Vec::new();
    };
    if flow == Flow::Clean && arguments.get(DISABLE_RAMDISK) != Some(&Value::Bool(true)) {
        add_ramdisk(node, provided, &mut steps);
    }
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
        let mut info = node.instance_info.summary_map();
        info.insert("configdrive".to_owned(), drive.clone());
        changes.push(NodeChange::InstanceInfo(Json::from_map(&info)));
    }
    changes.extend(lessee.map(|lessee| NodeChange::Edit(NodeEdit::Lessee(Some(lessee.into())))));
    changes
}

/// Returns the validated steps of `found`, the node's runbook for automated cleaning; `None` if the
/// default steps of the node's interfaces are to be used instead.
pub(in crate::work) fn runbook_steps(
    runbooks: &CleaningRunbooks,
    node: &NodeRecord,
    found: Option<&Arc<Object>>,
    wait_max: u32,
) -> Result<Option<Vec<Value>>, String> {
    let Some(wanted) = runbooks.configured_name(node) else {
        return if runbooks.required {
            Err("automated cleaning needs a runbook, and none is set for this node; see [conductor] \
                     automated_cleaning_runbook"
                    .to_owned())
        } else {
            Ok(None)
        };
    };
    let Some(found) = found else {
        return Err(format!(
            "the runbook {wanted} for automated cleaning does not exist"
        ));
    };
    if runbooks.checks_traits && !runbook::suits(found, node) {
        return Err(format!(
            "the runbook {wanted} for automated cleaning is not approved for this node: the node has neither its name nor \
                 one of its traits among its own traits"
        ));
    }
    let steps = runbook::steps(found);
    let arguments = Map::from_iter([("clean_steps".to_owned(), Value::Array(steps.clone()))]);
    check(node, Verb::Clean, &arguments, wait_max)
        .map_err(|refused| format!("runbook {wanted}: {}", refused.text))?;
    Ok(Some(steps))
}
