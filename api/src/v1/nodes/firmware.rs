//! `/v1/nodes/{node}/bios` and `/v1/nodes/{node}/firmware`: the BIOS settings and firmware versions
//! that were read from the BMC.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::out::time;
use crate::http::reply::Reply;
use baton_model::machine::BiosRegistry;
use baton_model::node::record::NodeRecord;
use baton_model::object::{Kind, Object};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Fields of a setting besides its name and links, as a list shows them.
const SHORT: [&str; 3] = ["value", "created_at", "updated_at"];

/// Returns a node's stored settings or components by name, and the object that holds them.
fn stored_table(
    cluster: &Cluster,
    node: &NodeRecord,
    kind: Kind,
) -> (Map<String, Value>, Option<Arc<Object>>) {
    let object = cluster.state().objects().get(kind, node.id.0).cloned();
    let all = object.as_ref().map(|object| object.body.to_map());
    (all.unwrap_or_default(), object)
}

/// Returns the BIOS settings of a node, merged with their entries in the BIOS registry.
fn described(cluster: &Cluster, node: &NodeRecord) -> (Map<String, Value>, Option<Arc<Object>>) {
    let (mut settings, object) = stored_table(cluster, node, Kind::Bios);
    let find = |id| {
        cluster
            .state()
            .objects()
            .get(Kind::BiosRegistry, id)
            .cloned()
    };
    let registry = node.bios_registry.and_then(find);
    for (name, row) in registry.iter().flat_map(|registry| registry.body.to_map()) {
        if let (Some(Value::Object(setting)), Value::Array(row)) = (settings.get_mut(&name), row) {
            setting.extend(BiosRegistry::FIELDS.map(str::to_owned).into_iter().zip(row));
        }
    }
    (settings, object)
}

fn times(object: Option<&Arc<Object>>) -> (Value, Value) {
    let created = object.and_then(|object| time(object.created_at));
    let updated = object.and_then(|object| time(object.updated_at?));
    (created.into(), updated.into())
}

/// One setting with these fields.
fn setting(
    call: &Call,
    node: &NodeRecord,
    name: &str,
    known: &Value,
    object: Option<&Arc<Object>>,
    fields: &[&str],
) -> Value {
    let (created, updated) = times(object);
    let mut shown = Map::new();
    shown.insert("name".to_owned(), name.into());
    for field in fields {
        let value = match *field {
            "created_at" => created.clone(),
            "updated_at" => updated.clone(),
            other => known.get(other).cloned().unwrap_or(Value::Null),
        };
        shown.insert((*field).to_owned(), value);
    }
    let links = call.links(&format!("nodes/{}/bios/{name}", node.id));
    shown.insert("links".to_owned(), links);
    Value::Object(shown)
}

/// The fields of a setting for this version.
fn all_fields(call: &Call) -> Vec<&'static str> {
    let mut fields = SHORT.to_vec();
    if call.version.has(74) {
        fields.extend(BiosRegistry::FIELDS);
    }
    fields
}

/// `GET …/bios`.
pub(crate) async fn bios(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&["detail", "fields"])?;
    let chosen = call.query.get("fields");
    if (call.query.get("detail").is_some() || chosen.is_some()) && !call.version.has(74) {
        return Err(ApiError::bad("Unexpected arguments: detail, fields"));
    }
    let detail = call.query.flag("detail")?.unwrap_or(false);
    if detail && chosen.is_some() {
        return Err(ApiError::bad(
            "Can't fetch a subset of fields with 'detail' set",
        ));
    }
    let all = all_fields(&call);
    let fields: Vec<&str> = match chosen {
        None if detail => all,
        None => SHORT.to_vec(),
        Some(_) => {
            let asked: Vec<&str> = call.query.list("fields").collect();
            let is_known = |name: &str| name == "name" || all.contains(&name);
            if let Some(unknown) = asked.iter().find(|name| !is_known(name)) {
                return Err(ApiError::bad(format!(
                    "Field(s) \"{unknown}\" are not valid"
                )));
            }
            all.into_iter()
                .filter(|name| asked.contains(name))
                .collect()
        }
    };
    let node = cluster.node(&call).await?;
    let (known, object) = described(&cluster, &node);
    let list: Vec<Value> = known
        .iter()
        .map(|(name, known)| setting(&call, &node, name, known, object.as_ref(), &fields))
        .collect();
    Ok(Reply::of(&json!({ "bios": list })))
}

/// `GET …/bios/{setting}`.
pub(crate) async fn bios_setting(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    let name = call.segment(1);
    let (known, object) = described(&cluster, &node);
    let found = known.get(name).ok_or_else(|| {
        ApiError::not_found(format!(
            "Node {} doesn't have a BIOS setting '{name}'",
            node.id
        ))
    })?;
    let fields = all_fields(&call);
    let shown = setting(&call, &node, name, found, object.as_ref(), &fields);
    Ok(Reply::of(&json!({name: shown})))
}

/// `GET …/firmware`.
pub(crate) async fn components(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    let (known, object) = stored_table(&cluster, &node, Kind::Firmware);
    let (created, updated) = times(object.as_ref());
    let mut fields = vec!["initial_version", "current_version", "last_version_flashed"];
    if call.version.has(114) {
        fields.extend(["vendor", "model", "serial_number"]);
    }
    let list: Vec<Value> = known
        .iter()
        .map(|(name, known)| {
            let mut shown =
                json!({"component": name, "created_at": created, "updated_at": updated});
            for field in &fields {
                shown[*field] = known.get(*field).cloned().unwrap_or(Value::Null);
            }
            shown
        })
        .collect();
    Ok(Reply::of(&json!({ "firmware": list })))
}
