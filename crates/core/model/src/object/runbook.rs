//! Runbooks, which are named lists of clean or service steps, and the check of which nodes a
//! runbook suits.

use super::Object;
use crate::node::record::NodeRecord;
use serde_json::Value;

/// Returns the traits of the nodes on which a runbook is allowed: its own traits, and its name.
#[must_use]
pub fn traits(runbook: &Object) -> Vec<Box<str>> {
    let body = runbook.fields();
    let traits = body.get("traits").and_then(Value::as_array);
    let traits = traits.into_iter().flatten().filter_map(Value::as_str);
    let names = traits.chain(runbook.name.as_deref());
    names.map(Box::from).collect()
}

/// Whether a runbook is allowed on a node: the node has one of its [`traits`].
#[must_use]
pub fn suits(runbook: &Object, node: &NodeRecord) -> bool {
    traits(runbook).iter().any(|one| node.traits.contains(one))
}

/// Returns the steps of a runbook, in order.
#[must_use]
pub fn steps(runbook: &Object) -> Vec<Value> {
    let body = runbook.fields();
    let steps = body.get("steps").and_then(Value::as_array);
    let mut steps = steps.cloned().unwrap_or_default();
    steps.sort_by_key(|step| step.get("order").and_then(Value::as_u64));
    steps
}

/// Returns the steps to run for a runbook. If the runbook is a baseline, each firmware file gets
/// the `version` that the baseline names for its component, so that a component which has this
/// version is not written again.
#[must_use]
pub fn steps_to_run(runbook: &Object) -> Vec<Value> {
    let mut steps = steps(runbook);
    let body = Value::Object(runbook.fields());
    let versions = &body["extra"]["baseline"];
    for step in &mut steps {
        let pointer = match (step["interface"].as_str(), step["step"].as_str()) {
            (Some("firmware"), Some("update")) => "/args/settings",
            (Some("management"), Some("update_firmware")) => "/args/firmware_images",
            _ => continue,
        };
        let files = step.pointer_mut(pointer).and_then(Value::as_array_mut);
        for file in files.into_iter().flatten().filter_map(Value::as_object_mut) {
            let component = file.get("component").and_then(Value::as_str);
            if let Some(version) = component.and_then(|name| versions[name].as_str()) {
                file.entry("version").or_insert(version.into());
            }
        }
    }
    steps
}
