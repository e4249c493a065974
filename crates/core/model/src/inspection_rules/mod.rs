//! Inspection rules: user-defined processing of the findings of an inspection
//! (`/v1/inspection_rules`).
//!
//! A rule has conditions and actions. Both may use placeholders for data of the machine:
//! `{inventory[cpu][count]}`, `{node.name}`, `{plugin_data.rules}`, and `{item}` in a loop. Rules
//! run in order of descending priority, and each sees the changes of the earlier ones.

mod action;
mod call;
mod condition;
mod fields;
mod pattern;
mod template;

pub use fields::wanted as node_fields;

use crate::command::PortEdit;
use crate::hardware::Enabled;
use crate::inspection::ports::Ports;
use crate::json::Json;
use crate::machine::WebCall;
use crate::mask::{Audience, mask};
use crate::node::edit::NodeEdit;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object};
use serde_json::{Map, Value, json};
use std::cell::Cell;
use std::sync::Arc;

pub use action::check as check_action;
pub use condition::check as check_condition;

/// The result of applying the inspection rules.
#[derive(Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The changes to the node.
    pub edits: Vec<NodeEdit>,
    /// The changes to the node's ports, by rules and by the hooks before them.
    pub port_edits: Vec<PortEdit>,
    /// The `api-call` requests to send.
    pub calls: Vec<WebCall>,
    /// The data that is stored beside the inventory. It lists the rules that matched, so that users
    /// can trace the changes.
    pub plugin_data: Map<String, Value>,
}

/// A node and its inventory while rules are applied.
struct Subject {
    /// The fields of the node, by their names in the API.
    node: Map<String, Value>,
    ports: Ports,
    calls: Vec<WebCall>,
    inventory: Value,
    plugin_data: Map<String, Value>,
    /// The messages of `log` actions.
    log: Vec<String>,
    /// The remaining number of bytes that actions are allowed to insert through placeholders.
    left: Cell<usize>,
}

impl Subject {
    fn of(node: &NodeRecord, inventory: &Json, ports: Ports) -> Self {
        Self {
            node: fields::of(node),
            ports,
            calls: Vec::new(),
            inventory: Value::Object(inventory.to_map()),
            plugin_data: Map::new(),
            log: Vec::new(),
            left: Cell::new(template::INSERTED_BYTES_MAX),
        }
    }

    /// Returns the data that rules may read. Passwords are masked, because an action could leak
    /// them.
    fn view(&self) -> Map<String, Value> {
        let mut node = Value::Object(self.node.clone());
        mask(&mut node, Audience::Automation);
        Map::from_iter([
            ("node".to_owned(), node),
            ("inventory".to_owned(), self.inventory.clone()),
            (
                "plugin_data".to_owned(),
                Value::Object(self.plugin_data.clone()),
            ),
        ])
    }
}

/// Applies the inspection rules among `objects` to an inspected node. `node` has the properties
/// that the inspection found, and `plugin_data` has its other results.
///
/// # Errors
/// A rule's `fail` action has ended the inspection, or a rule cannot be executed.
pub(crate) fn apply(
    objects: &[Arc<Object>],
    node: &NodeRecord,
    inventory: &Json,
    plugin_data: Map<String, Value>,
    ports: Ports,
    enabled: &Enabled,
) -> Result<Outcome, String> {
    let mut subject = Subject::of(node, inventory, ports);
    subject.plugin_data = plugin_data;
    let mut rules: Vec<_> = objects
        .iter()
        .filter(|object| object.kind == Kind::InspectionRule)
        .map(|rule| (rule.id, Value::Object(rule.fields())))
        .collect();
    rules.sort_by_key(|(_, rule)| std::cmp::Reverse(rule["priority"].as_i64().unwrap_or(0)));
    let mut applied = Vec::new();
    for (id, rule) in &rules {
        let failed = |reason: String| format!("inspection rule {id}: {reason}");
        let list = |key: &str| {
            rule.get(key)
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
        };
        let view = subject.view();
        let mut holds = true;
        for condition in list("conditions") {
            holds = holds && condition::holds(condition, &view).map_err(failed)?;
        }
        if !holds {
            continue;
        }
        for action in list("actions") {
            action::execute(action, &mut subject).map_err(failed)?;
        }
        let log = std::mem::take(&mut subject.log);
        applied.push(json!({"uuid": id, "description": rule["description"], "log": log}));
    }
    let edits = fields::edits(node, &subject.node, enabled)?;
    if !applied.is_empty() {
        let key = "inspection_rules".to_owned();
        subject.plugin_data.insert(key, applied.into());
    }
    Ok(Outcome {
        edits,
        port_edits: subject.ports.edits()?,
        calls: subject.calls,
        plugin_data: subject.plugin_data,
    })
}

#[cfg(test)]
mod tests;
