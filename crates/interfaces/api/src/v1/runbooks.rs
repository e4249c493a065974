//! `/v1/runbooks`: a runbook is a named list of clean or service steps. Its traits determine which
//! nodes can use it.

use super::nodes::traits::{TraitEdit, check, wanted};
use super::object::{CREATED, LINKS, ObjectItem, Source, UPDATED, UUID, body, name, object};
use super::steps::{Kind as Steps, check_number, stored};
use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::is_name;
use crate::http::policy::{Access, ResourceOwnership};
use crate::http::reply::Reply;
use crate::resource::edit::{find, item};
use crate::resource::filter::Filter;
use crate::resource::form::{Form, show, text};
use crate::resource::item::{Editable, Item};
use crate::resource::table::{Detail, Resource, actions, no_check};
use baton_model::object::Kind;
use serde_json::{Map, Value, json};

pub(crate) static RUNBOOKS: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::Runbook).named_since(1),
    path: "runbooks",
    word: "runbook",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        name(1, Form::Own(runbook_name)).required(),
        body("steps", 1, Form::Own(steps))
            .required()
            .masked_for(may_update)
            .unsortable(),
        body("disable_ramdisk", 1, Form::Flag).default("false"),
        object("extra", 1).masked_for(may_update),
        body("public", 1, Form::Flag).default("false"),
        body("owner", 1, Form::Text(255)),
        body("description", 112, Form::Text(255)).masked_for(may_update),
        body("traits", 112, Form::Traits).default("[]").unsortable(),
    ],
    summary: &["uuid", "name"],
    detail: Detail::Always,
    // Matches the project's own runbooks and public runbooks.
    filters: &[Filter::new("project", 1, |filters, param| {
        let project = param.value.to_owned();
        filters.test(move |_, runbook| {
            let body = runbook.fields();
            let is = |key: &str, value: Value| body.get(key) == Some(&value);
            is("public", Value::Bool(true)) || is("owner", Value::from(&*project))
        });
        Ok(())
    })],
    check: no_check,
    actions: actions!("runbook", "list_all"),
};

fn may_update(runbook: &ObjectItem, access: &Access) -> bool {
    let owner = runbook.kept("owner");
    let owner = owner.and_then(|text| serde_json::from_str::<String>(text).ok());
    let whose =
        || ResourceOwnership::runbook(owner.as_deref(), runbook.kept("public") == Some("true"));
    access.allows("baremetal:runbook:update", whose)
}

/// Validates a runbook name. Up to microversion 1.111 it must be a trait name; from 1.112 any valid
/// name is accepted.
fn runbook_name(call: &Call, name: &str, value: &Value) -> Result<Value, String> {
    if !call.version.has(112) {
        return Form::Trait.validate(call, name, value);
    }
    if !is_name(text(name, value)?) {
        return Err(format!(
            "{} does not match '^[A-Za-z0-9\\-._~]+$' with at most 255 characters",
            show(value)
        ));
    }
    Form::Name.validate(call, name, value)
}

fn steps(_: &Call, name: &str, value: &Value) -> Result<Value, String> {
    let value = stored(Steps::Ordered, name, value)?;
    for step in value.as_array().into_iter().flatten() {
        check_number("order", &step["order"])?;
    }
    Ok(value)
}

// --- Traits --------------------------------------------------------------------------------------

fn traits_of(body: &Map<String, Value>) -> Vec<Box<str>> {
    let list = body.get("traits").and_then(Value::as_array);
    let names = list.into_iter().flatten().filter_map(Value::as_str);
    names.map(Box::from).collect()
}

/// Changes the traits of a runbook by applying `decide` to the traits that it currently has.
async fn store(cluster: &Cluster, call: &Call, edit: TraitEdit<'_>) -> Result<Reply, ApiError> {
    let id = item(cluster, call, &RUNBOOKS).await?.ident();
    cluster
        .change(Some(call), format!("runbook {id}"), || {
            let old = find(cluster, call, &RUNBOOKS, &id)?;
            let mut draft = old.draft();
            let mut traits = traits_of(&draft.body);
            edit.apply(&mut traits);
            ObjectItem::keep(&mut draft, "traits", json!(traits));
            old.replace(cluster, call, draft)
        })
        .await?;
    Ok(Reply::done(None))
}

/// `GET /v1/runbooks/{runbook}/traits`.
pub(crate) async fn traits(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let runbook = item(&cluster, &call, &RUNBOOKS).await?;
    let traits = traits_of(&runbook.draft().body);
    Ok(Reply::of(&json!({ "traits": traits })))
}

/// `PUT /v1/runbooks/{runbook}/traits`.
pub(crate) async fn set_traits(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    store(&cluster, &call, TraitEdit::Replace(wanted(&call)?)).await
}

/// `DELETE /v1/runbooks/{runbook}/traits`.
pub(crate) async fn clear_traits(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    store(&cluster, &call, TraitEdit::Replace(Vec::new())).await
}

/// `PUT /v1/runbooks/{runbook}/traits/{trait}`.
pub(crate) async fn add_trait(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let name = call.segment(1);
    check(name)?;
    store(&cluster, &call, TraitEdit::Add(name)).await
}

/// `DELETE /v1/runbooks/{runbook}/traits/{trait}`.
pub(crate) async fn remove_trait(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    store(&cluster, &call, TraitEdit::Remove(call.segment(1))).await
}
