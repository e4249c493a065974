//! `/v1/deploy_templates`: a template is a list of deploy steps that is named after a trait.

use super::object::{CREATED, LINKS, ObjectItem, Source, UPDATED, UUID, body, name, object};
use super::steps::{Kind as Steps, stored};
use crate::http::call::Call;
use crate::http::policy::{Access, ResourceOwnership};
use crate::resource::form::Form;
use crate::resource::table::{Detail, Resource, actions, no_check};
use baton_model::driver::python;
use baton_model::object::Kind;
use serde_json::Value;

pub(crate) static TEMPLATES: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::DeployTemplate).named_since(1),
    path: "deploy_templates",
    word: "deploy_template",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        name(1, Form::Trait).required(),
        body("steps", 1, Form::Own(steps))
            .required()
            .masked_for(may_update)
            .unsortable(),
        object("extra", 1).masked_for(may_update),
    ],
    summary: &["uuid", "name"],
    detail: Detail::Always,
    filters: &[],
    check: no_check,
    actions: actions!("deploy_template", "get"),
};

fn may_update(_: &ObjectItem, access: &Access) -> bool {
    let action = "baremetal:deploy_template:update";
    access.allows(action, ResourceOwnership::unowned)
}

fn steps(_: &Call, name: &str, value: &Value) -> Result<Value, String> {
    let value = stored(Steps::Prioritised, name, value)?;
    let key = |step: &Value| ["interface", "step"].map(|key| step.get(key).cloned());
    let mut seen = Vec::new();
    for step in value.as_array().into_iter().flatten() {
        let key = key(step);
        if seen.contains(&key) {
            let shown = key.map(|part| part.as_ref().map(python::display).unwrap_or_default());
            return Err(format!("Duplicate deploy steps for {}", shown.join(".")));
        }
        seen.push(key);
    }
    Ok(value)
}
