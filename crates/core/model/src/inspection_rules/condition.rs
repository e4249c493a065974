//! Conditions of inspection rules.

use super::pattern;
use super::template::{INSERTED_BYTES_MAX, fill};
use crate::driver::python;
use crate::inspection::subnet::is_in;
use serde_json::{Map, Value};
use std::cell::Cell;
use std::cmp::Ordering;

/// The operators with their required arguments. The order of the arguments matters for rules in the
/// older format, which give them as a list.
const OPERATORS: &[(&str, &[&str])] = &[
    ("eq", &["values"]),
    ("lt", &["values"]),
    ("gt", &["values"]),
    ("is-empty", &["value"]),
    ("in-net", &["address", "subnet"]),
    ("matches", &["value", "regex"]),
    ("contains", &["value", "regex"]),
    ("one-of", &["value", "values"]),
    ("is-none", &["value"]),
    ("is-true", &["value"]),
    ("is-false", &["value"]),
];

/// The most bytes that a loop can insert into a regular expression. The items can come from the
/// machine, and the time of a search grows with the length of the expression.
const REGEX_INSERTED_BYTES_MAX: usize = 1 << 10;

/// Returns the operator name of an operation (a condition or an action), and a map of its
/// arguments.
///
/// # Errors
/// The operation is unknown, or an argument is missing or unknown.
pub(super) fn arguments(
    operation: &Value,
    known: &[(&str, &[&str])],
    optional: &[&str],
) -> Result<(String, Map<String, Value>), String> {
    let op = operation["op"].as_str().unwrap_or_default();
    let bare = op.trim_start_matches('!').trim();
    let names = known.iter().find(|(name, _)| *name == bare);
    let (_, names) = names.ok_or_else(|| format!("the operation '{op}' is not known"))?;
    let given = match &operation["args"] {
        Value::Object(map) => map.clone(),
        // A list holds either the values to compare, or positional arguments.
        Value::Array(list) if **names == ["values"] && !list.iter().any(Value::is_array) => {
            Map::from_iter([("values".to_owned(), Value::Array(list.clone()))])
        }
        Value::Array(list) => {
            let names = names.iter().chain(optional).map(|name| (*name).to_owned());
            names.zip(list.iter().cloned()).collect()
        }
        _ => Map::new(),
    };
    if let Some(missing) = names.iter().find(|name| !given.contains_key(**name)) {
        return Err(format!("'{bare}' needs the argument '{missing}'"));
    }
    let is_known = |key: &String| names.contains(&key.as_str()) || optional.contains(&key.as_str());
    if let Some(unknown) = given.keys().find(|key| !is_known(key)) {
        return Err(format!("'{bare}' has no argument '{unknown}'"));
    }
    Ok((bare.to_owned(), given))
}

/// Validates a condition.
///
/// # Errors
/// Describes why the condition is invalid.
pub fn check(condition: &Value) -> Result<(), String> {
    let (_, arguments) = arguments(condition, OPERATORS, &["force_strings"])?;
    match arguments.get("regex").and_then(Value::as_str) {
        Some(text) => pattern::compile(text).map(drop),
        None => Ok(()),
    }
}

/// Whether a condition holds for the data in `view`.
///
/// # Errors
/// The condition is malformed, or its values cannot be compared.
pub(super) fn holds(condition: &Value, view: &Map<String, Value>) -> Result<bool, String> {
    let items = match items(condition, view, &Cell::new(INSERTED_BYTES_MAX)) {
        Ok(Some(items)) => items,
        Ok(None) => return holds_once(condition, view),
        Err(_) => Vec::new(),
    };
    let mut each = items.into_iter().map(|item| {
        let mut view = view.clone();
        view.insert("item".to_owned(), item);
        holds_once(condition, &view)
    });
    match condition["multiple"].as_str().unwrap_or("any") {
        "all" => each.try_fold(true, |all, one| Ok(all && one?)),
        "last" => each.next_back().unwrap_or(Ok(false)),
        // True as soon as one item matches.
        _ => each.try_fold(false, |any, one| Ok(any || one?)),
    }
}

/// Returns the items of an operation's `loop`, if it has one.
pub(super) fn items(
    operation: &Value,
    view: &Map<String, Value>,
    left: &Cell<usize>,
) -> Result<Option<Vec<Value>>, String> {
    match &operation["loop"] {
        Value::Null => Ok(None),
        repeated => match fill(repeated, view, left)? {
            Value::Array(items) => Ok(Some(items)),
            one => Ok(Some(vec![one])),
        },
    }
}

fn holds_once(condition: &Value, view: &Map<String, Value>) -> Result<bool, String> {
    let (op, mut arguments) = arguments(condition, OPERATORS, &["force_strings"])?;
    let is_negated = condition["op"]
        .as_str()
        .is_some_and(|op| op.starts_with('!'));
    let is_about_absence = matches!(&*op, "is-empty" | "is-none" | "is-true" | "is-false");
    let regex = arguments
        .get("regex")
        .and_then(Value::as_str)
        .unwrap_or_default();
    let has_item = view.contains_key("item") && regex.contains("{item");
    let is_about_placeholder = !has_item && pattern::has_literal_brace(regex);
    for (name, argument) in &mut arguments {
        let bytes_max = match name.as_str() {
            "regex" if has_item => REGEX_INSERTED_BYTES_MAX,
            // Other braces are part of the regular expression.
            "regex" => continue,
            _ => INSERTED_BYTES_MAX,
        };
        *argument = match fill(argument, view, &Cell::new(bytes_max)) {
            Ok(filled) => filled,
            // A missing value counts as null.
            Err(_) if is_about_absence => Value::Null,
            // In Ironic, the placeholder of a missing value stays in the text. Rules use this to
            // test for a value: they match the placeholder with itself.
            Err(_) if is_about_placeholder => continue,
            // Otherwise, a missing value makes the condition false, or true if it is negated with
            // `!`. So `.+` does not match it, as it would in Ironic.
            Err(_) => return Ok(is_negated),
        };
    }
    let text = |name: &str| as_text(&arguments[name]);
    let as_strings = arguments
        .get("force_strings")
        .is_some_and(python::is_truthy);
    let search = |regex: &str| {
        let regex = if has_item {
            pattern::compile_within(regex, pattern::FILLED_BYTES_MAX)?
        } else {
            pattern::compile(regex)?
        };
        Ok::<_, String>(
            spellings(&arguments["value"])
                .iter()
                .any(|text| regex.is_match(text)),
        )
    };
    let pairs = |fits: fn(Ordering) -> bool| -> Result<bool, String> {
        let values = arguments["values"].as_array();
        let values = values.ok_or("'values' is no list")?;
        Ok(values
            .windows(2)
            .all(|two| fits(compare(&two[0], &two[1], as_strings))))
    };
    let result = match &*op {
        "eq" => pairs(Ordering::is_eq)?,
        "lt" => pairs(Ordering::is_lt)?,
        "gt" => pairs(Ordering::is_gt)?,
        "is-empty" => matches!(
            &*python::display(&arguments["value"]),
            "" | "None" | "[]" | "{}"
        ),
        "is-none" => arguments["value"].is_null(),
        "is-true" => truth(&arguments["value"]) == Some(true),
        "is-false" => truth(&arguments["value"]) == Some(false),
        "one-of" => {
            let values = arguments["values"].as_array();
            let mut values = values.into_iter().flatten();
            values.any(|one| compare(one, &arguments["value"], as_strings).is_eq())
        }
        "in-net" => is_in(&text("address"), &text("subnet"))?,
        "matches" => search(&format!("^(?:{})$", text("regex")))?,
        _ => search(&text("regex"))?,
    };
    Ok(result != is_negated)
}

/// Compares numerically if one value is a number and the other a number or a numeric string. Two
/// strings are compared as text, so that the serial numbers `007` and `7` differ.
fn compare(one: &Value, other: &Value, as_strings: bool) -> Ordering {
    let number = |value: &Value| match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) => text.trim().parse().ok(),
        _ => None,
    };
    let is_numeric = !as_strings && (one.is_number() || other.is_number());
    match (number(one), number(other)) {
        (Some(one), Some(other)) if is_numeric => one.total_cmp(&other),
        _ if python::display(one) == python::display(other) => Ordering::Equal,
        _ => as_text(one).cmp(&as_text(other)),
    }
}

/// Returns a value as JSON and as Python write it, such as `true` and `True`. Rules that were
/// written for Ironic expect the second.
fn spellings(value: &Value) -> [String; 2] {
    [as_text(value), python::display(value)]
}

fn as_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

fn truth(value: &Value) -> Option<bool> {
    match value {
        Value::Bool(is) => Some(*is),
        Value::Number(number) => Some(number.as_f64() != Some(0.0)),
        Value::Null => Some(false),
        Value::String(text) => match &*text.to_lowercase() {
            "yes" | "true" => Some(true),
            "no" | "false" => Some(false),
            _ => None,
        },
        Value::Array(_) | Value::Object(_) => None,
    }
}
