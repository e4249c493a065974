//! `/v1/inspection_rules`: what to do with the findings of an inspection.

use super::object::{CREATED, LINKS, ObjectItem, Source, UPDATED, UUID, body, by};
use crate::cluster::Handle;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::out::Out;
use crate::http::reply::Reply;
use crate::resource::field::RenderContext;
use crate::resource::form::{Form, list, show, unexpected_key};
use crate::resource::item::{Editable, Item};
use crate::resource::table::{Detail, ItemEdit, Resource, actions};
use axum::http::StatusCode;
use baton_model::inspection_rules::{check_action, check_condition};
use baton_model::object::Kind;
use serde_json::{Map, Value};

pub(crate) static RULES: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::InspectionRule),
    path: "inspection_rules",
    word: "inspection rule",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        body("description", 1, Form::Text(255)),
        body("priority", 1, Form::Int(0)).default("0"),
        body("phase", 1, Form::Text(16)).default("\"main\""),
        body("sensitive", 1, Form::Flag).default("false"),
        body("conditions", 1, Form::Own(conditions))
            .default("[]")
            .written(|o, rule, render| unless_sensitive(o, rule, render, "conditions"))
            .unsortable(),
        body("actions", 1, Form::Own(rule_actions))
            .required()
            .written(|o, rule, render| unless_sensitive(o, rule, render, "actions"))
            .unsortable(),
    ],
    summary: &["uuid", "priority", "phase", "description"],
    detail: Detail::Always,
    filters: &[by("phase", 1)],
    check,
    actions: actions!("inspection_rule", "list_all"),
};

/// The priorities that clients can give a rule. Ironic reserves all others for its built-in rules.
const PRIORITIES: std::ops::RangeInclusive<i64> = 0..=9999;

/// Writes the conditions or actions of a rule, or null if the rule is sensitive.
fn unless_sensitive<'a>(
    out: &'a mut Out,
    rule: &ObjectItem,
    render: &RenderContext<'_>,
    name: &str,
) -> &'a mut Out {
    let is_hidden = render.access.is_some() && rule.kept("sensitive") == Some("true");
    let value = rule.kept(name).filter(|_| !is_hidden);
    out.raw(value.unwrap_or("null"))
}

fn check(edit: &mut ItemEdit<'_>) -> Result<(), ApiError> {
    let priority = edit.after.get("priority").and_then(Value::as_i64);
    if !priority.is_none_or(|priority| PRIORITIES.contains(&priority)) {
        return Err(ApiError::bad(
            "Priority must be between 0 and 9999 for user-defined rules.",
        ));
    }
    let is_sensitive =
        |fields: &Map<String, Value>| fields.get("sensitive") == Some(&Value::Bool(true));
    if is_sensitive(&edit.before) && !is_sensitive(&edit.after) {
        return Err(ApiError::bad(
            "The sensitive flag of an inspection rule can not be unset.",
        ));
    }
    Ok(())
}

/// Validates the conditions of a rule.
fn conditions(_: &Call, name: &str, value: &Value) -> Result<Value, String> {
    list(name, value, |item| part(item, check_condition))
}

/// Validates the actions of a rule.
fn rule_actions(_: &Call, name: &str, value: &Value) -> Result<Value, String> {
    if value.as_array().is_some_and(Vec::is_empty) {
        return Err(format!("{name} should be non-empty"));
    }
    list(name, value, |item| part(item, check_action))
}

fn part(item: &Value, check: fn(&Value) -> Result<(), String>) -> Result<(), String> {
    let map = item
        .as_object()
        .ok_or_else(|| format!("{} is not of type 'object'", show(item)))?;
    if !map.contains_key("args") {
        return Err("'args' is a required property".to_owned());
    }
    let known = ["op", "args", "loop", "multiple"];
    match map.keys().find(|key| !known.contains(&key.as_str())) {
        Some(unknown) => Err(unexpected_key(unknown)),
        None => check(item),
    }
}

/// `DELETE /v1/inspection_rules`: deletes all rules, with one Raft log entry each.
pub(crate) async fn delete_all(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    cluster.fresh().await?;
    let all: Vec<_> = {
        let state = cluster.state();
        ObjectItem::records(&state, &RULES.source, None)
            .map(|(serial, rule)| ObjectItem::of(&state, serial, rule))
            .collect()
    };
    for rule in all {
        let what = format!("inspection rule {}", rule.id);
        match cluster
            .propose(Some(&call), what, &rule.delete(&cluster, &call))
            .await
        {
            // Somebody else deleted it meanwhile.
            Err(error) if error.status == StatusCode::NOT_FOUND => {}
            other => drop(other?),
        }
    }
    Ok(Reply::done(None))
}
