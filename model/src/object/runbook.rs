//! Runbooks, which are named lists of clean or service steps, and the check of which nodes a
//! runbook suits.

use super::Object;
use crate::node::record::NodeRecord;
use serde_json::Value;

/// Whether a runbook is allowed on a node: the node's traits contain the runbook's name or one of
/// the runbook's traits.
#[must_use]
pub fn suits(runbook: &Object, node: &NodeRecord) -> bool {
    let body = runbook.body.to_map();
    let traits = body.get("traits").and_then(Value::as_array);
    let traits = traits.into_iter().flatten().filter_map(Value::as_str);
    let mut names = traits.chain(runbook.name.as_deref());
    names.any(|name| node.traits.iter().any(|known| **known == *name))
}

/// Returns the steps of a runbook, in order.
#[must_use]
pub fn steps(runbook: &Object) -> Vec<Value> {
    let body = runbook.body.to_map();
    let steps = body.get("steps").and_then(Value::as_array);
    let mut steps = steps.cloned().unwrap_or_default();
    steps.sort_by_key(|step| step.get("order").and_then(Value::as_u64));
    steps
}
