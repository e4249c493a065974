//! Actions of inspection rules.

use super::Subject;
use super::call::{self, CALLS_MAX};
use super::condition::{arguments, items};
use super::fields;
use super::template::fill;
use crate::inspection::ports::check_field;
use crate::node::capabilities::set_capability;
use serde_json::{Map, Value};

/// The actions with their required arguments. The order of the arguments matters for rules in the
/// older format, which give them as a list.
const ACTIONS: &[(&str, &[&str])] = &[
    ("fail", &["msg"]),
    ("log", &["msg"]),
    ("set-attribute", &["path", "value"]),
    ("extend-attribute", &["path", "value"]),
    ("del-attribute", &["path"]),
    ("set-capability", &["name", "value"]),
    ("unset-capability", &["name"]),
    ("add-trait", &["name"]),
    ("remove-trait", &["name"]),
    ("set-plugin-data", &["path", "value"]),
    ("extend-plugin-data", &["path", "value"]),
    ("unset-plugin-data", &["path"]),
    ("set-port-attribute", &["port_id", "path", "value"]),
    ("extend-port-attribute", &["port_id", "path", "value"]),
    ("del-port-attribute", &["port_id", "path"]),
    ("api-call", &["url"]),
];

fn optional(action: &Value) -> &'static [&'static str] {
    if action["op"] == "api-call" {
        call::OPTIONAL
    } else {
        &["unique", "level"]
    }
}

/// Validates an action.
///
/// # Errors
/// Describes why the action is invalid.
pub fn check(action: &Value) -> Result<(), String> {
    let (op, arguments) = arguments(action, ACTIONS, optional(action))?;
    if op == "api-call" {
        return call::read(&arguments, &Map::new()).map(drop);
    }
    match changed_field(&op, &arguments) {
        Some(field) if op.ends_with("-port-attribute") => check_field(field, &Value::Null),
        Some(field) => fields::check_changeable(field),
        None => Ok(()),
    }
}

/// Returns the field of a node or a port that an action changes, unless a placeholder decides that.
fn changed_field<'a>(op: &str, arguments: &'a Map<String, Value>) -> Option<&'a str> {
    let path = arguments.get("path")?.as_str()?;
    let is_known = op.ends_with("-attribute") && !path.contains('{');
    is_known.then(|| path_segments(path).first().copied().unwrap_or_default())
}

/// Splits a path into segments. `/properties/rack` and `properties.rack` are equivalent. After a
/// slash that follows the field, a dot is part of a key, as in `/extra/eth0.100`. The exceptions
/// are `root_device` and `capabilities`, where such a key would be ignored without an error.
fn path_segments(path: &str) -> Vec<&str> {
    let all: Vec<&str> = path
        .split(['/', '.'])
        .filter(|step| !step.is_empty())
        .collect();
    if matches!(all[..], [_, "root_device" | "capabilities", ..]) {
        return all;
    }
    let mut parts = path.trim_start_matches('/').split('/');
    let first = parts.next().unwrap_or_default().split('.');
    first.chain(parts).filter(|step| !step.is_empty()).collect()
}

/// Executes an action, once per item if it has a loop.
///
/// # Errors
/// The reason why the action failed, or the message of a `fail` action.
pub(super) fn execute(action: &Value, subject: &mut Subject) -> Result<(), String> {
    let Some(items) = items(action, &subject.view(), &subject.left)? else {
        return execute_once(action, subject, None);
    };
    let mut items = items.into_iter();
    items.try_for_each(|item| execute_once(action, subject, Some(item)))
}

fn execute_once(action: &Value, subject: &mut Subject, item: Option<Value>) -> Result<(), String> {
    let (op, arguments) = arguments(action, ACTIONS, optional(action))?;
    let mut view = subject.view();
    if let Some(item) = item {
        view.insert("item".to_owned(), item);
    }
    let argument = |name: &str| fill(&arguments[name], &view, &subject.left);
    let text = |name: &str| match argument(name)? {
        Value::String(text) => Ok::<_, String>(text),
        other => Ok(other.to_string()),
    };
    let is_unique = arguments.get("unique") == Some(&Value::Bool(true));
    match &*op {
        "fail" => Err(text("msg")?),
        "log" => {
            subject.log.push(text("msg")?);
            Ok(())
        }
        "set-attribute" => set(&mut subject.node, &text("path")?, argument("value")?),
        "extend-attribute" => extend(
            &mut subject.node,
            &text("path")?,
            argument("value")?,
            is_unique,
        ),
        "del-attribute" => remove(&mut subject.node, &text("path")?),
        "set-plugin-data" => set(&mut subject.plugin_data, &text("path")?, argument("value")?),
        "extend-plugin-data" => {
            let (path, value) = (text("path")?, argument("value")?);
            extend(&mut subject.plugin_data, &path, value, is_unique)
        }
        "unset-plugin-data" => remove(&mut subject.plugin_data, &text("path")?),
        "set-port-attribute" | "extend-port-attribute" | "del-port-attribute" => {
            let (port, path) = (subject.ports.find(&text("port_id")?)?, text("path")?);
            match &*op {
                "set-port-attribute" => set(port, &path, argument("value")?),
                "extend-port-attribute" => extend(port, &path, argument("value")?, is_unique),
                _ => remove(port, &path),
            }
        }
        "api-call" if subject.calls.len() >= CALLS_MAX => Err(format!(
            "one inspection can have {CALLS_MAX} requests of 'api-call' at most"
        )),
        "api-call" => {
            subject.calls.push(call::read(&arguments, &view)?);
            Ok(())
        }
        "set-capability" | "unset-capability" => {
            let value = (op == "set-capability").then(|| text("value"));
            let properties = subject.node.entry("properties").or_insert_with(object);
            let properties = properties
                .as_object_mut()
                .ok_or("properties is no object")?;
            set_capability(properties, &text("name")?, value.transpose()?.as_deref());
            Ok(())
        }
        "add-trait" => {
            let name = text("name")?;
            let is_trait = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
            if name.is_empty() || name.len() > 255 || !name.chars().all(is_trait) {
                return Err(format!("'{name}' cannot be a trait"));
            }
            extend(&mut subject.node, "traits", name.into(), true)
        }
        _ => {
            let name = argument("name")?;
            if let Some(Value::Array(traits)) = subject.node.get_mut("traits") {
                traits.retain(|one| *one != name);
            }
            Ok(())
        }
    }
}

fn object() -> Value {
    Value::Object(Map::new())
}

/// Returns the JSON object that contains the last segment of `path`, and that segment. Missing
/// objects along the path are created.
fn holder<'a, 'p>(
    map: &'a mut Map<String, Value>,
    path: &'p str,
) -> Result<(&'a mut Map<String, Value>, &'p str), String> {
    let segments = path_segments(path);
    let (last, before) = segments.split_last().ok_or("a path is empty")?;
    let mut holder = map;
    for step in before {
        let next = holder.entry(*step).or_insert_with(object);
        if next.is_null() {
            *next = object();
        }
        holder = next
            .as_object_mut()
            .ok_or_else(|| format!("`{path}`: `{step}` is no object"))?;
    }
    Ok((holder, last))
}

fn set(map: &mut Map<String, Value>, path: &str, value: Value) -> Result<(), String> {
    let (holder, last) = holder(map, path)?;
    holder.insert(last.to_owned(), value);
    Ok(())
}

fn extend(
    map: &mut Map<String, Value>,
    path: &str,
    value: Value,
    is_unique: bool,
) -> Result<(), String> {
    let (holder, last) = holder(map, path)?;
    let list = holder
        .entry(last)
        .or_insert_with(|| Value::Array(Vec::new()));
    let list = list
        .as_array_mut()
        .ok_or_else(|| format!("`{path}` is no list"))?;
    if !is_unique || !list.contains(&value) {
        list.push(value);
    }
    Ok(())
}

fn remove(map: &mut Map<String, Value>, path: &str) -> Result<(), String> {
    let (holder, last) = holder(map, path)?;
    match path_segments(path)[..] {
        // A top-level field of the node is set to null instead of being removed.
        [field] if holder.contains_key("uuid") => holder.insert(field.to_owned(), Value::Null),
        _ => holder.remove(last),
    };
    Ok(())
}
