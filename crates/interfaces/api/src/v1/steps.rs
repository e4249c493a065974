//! Validation of the deploy, clean and service steps that users write in provision requests, in
//! deploy templates and in runbooks.

use crate::http::ident::parse_uuid;
use crate::resource::form::{list, show, unexpected_key, wrong_type};
use serde_json::{Map, Value};

/// Interfaces that have steps.
const INTERFACES: [&str; 7] = [
    "vendor",
    "power",
    "management",
    "firmware",
    "deploy",
    "bios",
    "raid",
];

/// The kind of a step list, which determines the additional keys of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// Each step has `args` and `priority`, as deploy steps do.
    Prioritised,
    /// Each step has an optional `order` and no priority, as clean and service steps do.
    Ordered,
}

/// Validates the steps of a template or runbook.
pub(crate) fn stored(kind: Kind, name: &str, value: &Value) -> Result<Value, String> {
    if value.as_array().is_some_and(Vec::is_empty) {
        return Err("No deploy steps specified. [] should be non-empty".to_owned());
    }
    list(name, value, |step| check(kind, step))
}

/// Checks one step.
pub(crate) fn check(kind: Kind, step: &Value) -> Result<(), String> {
    let step = step
        .as_object()
        .ok_or_else(|| wrong_type("step", step, "'object'"))?;
    let known: &[&str] = match kind {
        Kind::Prioritised => &["interface", "step", "args", "priority"],
        Kind::Ordered => &[
            "interface",
            "step",
            "args",
            "order",
            "execute_on_child_nodes",
            "limit_child_node_execution",
        ],
    };
    if let Some(key) = step.keys().find(|name| !known.contains(&name.as_str())) {
        return Err(unexpected_key(key));
    }
    let text = |name: &str| step.get(name).and_then(Value::as_str).unwrap_or_default();
    if text("step").is_empty() {
        return Err("'step' is a required property".to_owned());
    }
    let interface = text("interface");
    // The steps that the conductor carries out itself need no interface.
    let reserved = matches!(
        text("step"),
        "power_on" | "power_off" | "reboot" | "hold" | "wait"
    );
    let is_known = INTERFACES.contains(&interface) || (reserved && interface.is_empty());
    if !is_known {
        return Err(format!("'{interface}' is not one of {INTERFACES:?}"));
    }
    if interface == "vendor" && text("step") == "send_raw" {
        return Err("the step vendor.send_raw is not allowed".to_owned());
    }
    if step.get("args").is_some_and(|args| !args.is_object()) {
        return Err("args is not of type 'object'".to_owned());
    }
    match kind {
        Kind::Prioritised => check_priority(step),
        Kind::Ordered => check_children(step),
    }
}

/// Validates the keys of a step that select child nodes. An empty `limit_child_node_execution` is
/// refused, because it could be misread as "all children".
fn check_children(step: &Map<String, Value>) -> Result<(), String> {
    let (flag, limit) = ("execute_on_child_nodes", "limit_child_node_execution");
    if let Some(value) = step.get(flag).filter(|value| !value.is_boolean()) {
        return Err(wrong_type(flag, value, "'boolean'"));
    }
    let Some(nodes) = step.get(limit) else {
        return Ok(());
    };
    if nodes.as_array().is_some_and(Vec::is_empty) {
        return Err(format!("{limit} names no node"));
    }
    list(limit, nodes, |node| {
        match node.as_str().and_then(parse_uuid) {
            Some(_) => Ok(()),
            None => Err(format!("{} is not a UUID for {limit}", show(node))),
        }
    })
    .map(drop)
}

fn check_priority(step: &Map<String, Value>) -> Result<(), String> {
    for name in ["args", "priority"] {
        if !step.contains_key(name) {
            return Err(format!("'{name}' is a required property"));
        }
    }
    check_number("priority", &step["priority"])
}

/// Validates the `priority` or `order` of a step.
pub(crate) fn check_number(name: &str, value: &Value) -> Result<(), String> {
    let rule = format!("{name} is not a whole number of 0 or more");
    match value.as_str() {
        _ if value.is_u64() => Ok(()),
        Some(text) if text.parse::<u64>().is_err() => {
            Err(format!("{rule}: {} does not match '^[0-9]+$'", show(value)))
        }
        _ => Err(rule),
    }
}
