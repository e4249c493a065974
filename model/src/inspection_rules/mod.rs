//! Inspection rules: user-defined processing of the findings of an inspection
//! (`/v1/inspection_rules`).
//!
//! A rule has conditions and actions. Both may use placeholders for data of the machine:
//! `{inventory[cpu][count]}`, `{node.name}`, `{plugin_data.rules}`, and `{item}` in a loop. Rules
//! run in order of descending priority, and each sees the changes of the earlier ones.

mod action;
mod call;
mod condition;
mod template;

use crate::command::PortEdit;
use crate::driver::passwords;
use crate::inspection::ports::Ports;
use crate::json::Json;
use crate::machine::WebCall;
use crate::mask::{Audience, MASK, mask, masked, unmask};
use crate::node::edit::NodeEdit;
use crate::node::kept::Kept;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object};
use serde_json::{Map, Value, json};
use std::cell::Cell;
use std::sync::Arc;

pub use action::check as check_action;
pub use condition::check as check_condition;

/// The maximum total size of the node fields that rules have changed. Without a limit, the fields
/// could grow with each inspection until they no longer fit into a Raft log entry.
const CHANGED_BYTES_MAX: usize = 256 << 10;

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
    /// The fields that rules may change, by their names in the API.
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
        let object = |json: &Json| Value::Object(json.to_map());
        let kept = |name: &str| {
            let text = node.kept.get(name);
            text.and_then(|text| serde_json::from_str(text).ok())
        };
        let fields = json!({
            "uuid": node.id,
            "name": node.name,
            "driver": node.driver,
            // Passwords are masked here. So any password that is not masked after the rules have
            // run was set by a rule.
            "driver_info": masked(&node.driver_info, Audience::Automation),
            "properties": object(&node.properties),
            "instance_info": object(&node.instance_info),
            "extra": kept("extra").unwrap_or_else(|| json!({})),
            "description": kept("description"),
            "resource_class": node.resource_class,
            "conductor_group": node.conductor_group,
            "owner": node.owner,
            "lessee": node.lessee,
            "automated_clean": node.automated_clean,
            "traits": node.traits,
        });
        Self {
            node: match fields {
                Value::Object(map) => map,
                _ => Map::new(),
            },
            ports,
            calls: Vec::new(),
            inventory: object(inventory),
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

/// Returns the new `driver_info`. `edited` is its masked form after the rules have changed it. A
/// password that is still masked gets its stored value back, unless the rules have changed where it
/// would be sent.
fn driver_info(node: &NodeRecord, edited: &Value) -> Value {
    let stored = node.driver_info.to_map();
    let mut new = edited.clone();
    unmask(&mut new, &Value::Object(stored.clone()));
    if let Value::Object(new) = &mut new {
        passwords::edit(&stored, new, |key| edited[key] != MASK);
    }
    new
}

/// Returns the `NodeEdit` that sets the node's field `name` to `value`.
fn edit(name: &str, value: &Value) -> Result<NodeEdit, String> {
    let wrong = |wanted: &str| format!("the node's field `{name}` must be {wanted}");
    let text = || match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(Box::from(text.as_str()))),
        Value::Number(number) => Ok(Some(number.to_string().into())),
        _ => Err(wrong("a text")),
    };
    let object = || value.as_object().map(Json::from_map);
    let object = || object().ok_or_else(|| wrong("an object"));
    Ok(match name {
        "name" => NodeEdit::Name(text()?),
        "driver_info" => NodeEdit::DriverInfo(object()?),
        "properties" => NodeEdit::Properties(object()?),
        "instance_info" => NodeEdit::InstanceInfo(object()?),
        "extra" => {
            object()?;
            NodeEdit::Keep(Kept::field(name, value))
        }
        "description" => NodeEdit::Keep(Kept::field(name, &json!(text()?))),
        "resource_class" => NodeEdit::ResourceClass(text()?),
        "conductor_group" => NodeEdit::ConductorGroup(text()?.unwrap_or_default()),
        "owner" => NodeEdit::Owner(text()?),
        "lessee" => NodeEdit::Lessee(text()?),
        "automated_clean" if value.is_boolean() || value.is_null() => {
            NodeEdit::AutomatedClean(value.as_bool())
        }
        "automated_clean" => return Err(wrong("true or false")),
        "traits" => {
            let traits = value.as_array().into_iter().flatten();
            NodeEdit::Traits(traits.filter_map(Value::as_str).map(Box::from).collect())
        }
        _ => return Err(format!("rules cannot change the node's field `{name}`")),
    })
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
) -> Result<Outcome, String> {
    let mut subject = Subject::of(node, inventory, ports);
    subject.plugin_data = plugin_data;
    let before = subject.node.clone();
    let mut rules: Vec<_> = objects
        .iter()
        .filter(|object| object.kind == Kind::InspectionRule)
        .map(|rule| (rule.id, Value::Object(rule.body.to_map())))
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
    let changed = subject
        .node
        .iter()
        .filter(|(name, value)| before.get(*name) != Some(*value));
    let mut bytes = 0;
    let edits = changed.map(|(name, value)| {
        bytes += value.to_string().len();
        if bytes > CHANGED_BYTES_MAX {
            return Err(format!(
                "inspection rules make `{name}` of the node too large: more than {CHANGED_BYTES_MAX} bytes change"
            ));
        }
        match name.as_str() {
            "driver_info" => edit(name, &driver_info(node, value)),
            _ => edit(name, value),
        }
    });
    let edits = edits.collect::<Result<_, _>>()?;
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
