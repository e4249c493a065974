//! `/v1/nodes/{node}/bios` and `/v1/nodes/{node}/firmware`: the BIOS settings and firmware versions
//! that were read from the BMC.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::out::time;
use crate::http::reply::Reply;
use baton_model::machine::BiosRegistry;
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use serde_json::{Map, Value, json};

/// The fields that a list without `detail` shows for each BIOS setting, besides its name and links.
const SHORT: [&str; 3] = ["value", "created_at", "updated_at"];

/// The BIOS settings or firmware components of a node, by name. All rows share the two times.
#[derive(Default)]
struct Table {
    rows: Map<String, Value>,
    created: Option<String>,
    updated: Option<String>,
}

/// Returns a node's stored settings or components by name.
fn stored_table(cluster: &Cluster, node: &NodeRecord, kind: Kind) -> Result<Table, ApiError> {
    let Some(object) = cluster.state().objects().get(kind, node.id.0).cloned() else {
        return Ok(Table::default());
    };
    Ok(Table {
        rows: object.load_body()?.to_map(),
        created: time(object.created_at),
        updated: object.updated_at.and_then(time),
    })
}

/// Returns the BIOS settings of a node, merged with their entries in the BIOS registry.
fn described(cluster: &Cluster, node: &NodeRecord) -> Result<Table, ApiError> {
    let mut table = stored_table(cluster, node, Kind::Bios)?;
    let find = |id| {
        let state = cluster.state();
        state.objects().get(Kind::BiosRegistry, id).cloned()
    };
    let registry = node.bios_registry.and_then(find);
    let registry = registry.map(|registry| registry.load_body()).transpose()?;
    for (name, row) in registry.unwrap_or_default().to_map() {
        let setting = table.rows.get_mut(&name);
        if let (Some(Value::Object(setting)), Value::Array(row)) = (setting, row) {
            setting.extend(BiosRegistry::FIELDS.map(str::to_owned).into_iter().zip(row));
        }
    }
    Ok(table)
}

/// One setting with these fields. `table` must have a row `name`.
fn setting(call: &Call, node: &NodeRecord, table: &Table, name: &str, fields: &[&str]) -> Value {
    let mut shown = Map::new();
    shown.insert("name".to_owned(), name.into());
    for field in fields {
        let value = match *field {
            "created_at" => table.created.clone().into(),
            "updated_at" => table.updated.clone().into(),
            other => table.rows[name][other].clone(),
        };
        shown.insert((*field).to_owned(), value);
    }
    let links = call.links(&format!("nodes/{}/bios/{name}", node.id));
    shown.insert("links".to_owned(), links);
    Value::Object(shown)
}

/// Returns the fields that a BIOS setting has in the request's microversion.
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
                return Err(ApiError::invalid_fields(unknown));
            }
            all.into_iter()
                .filter(|name| asked.contains(name))
                .collect()
        }
    };
    let node = cluster.node(&call).await?;
    let table = described(&cluster, &node)?;
    let list: Vec<Value> = table
        .rows
        .keys()
        .map(|name| setting(&call, &node, &table, name, &fields))
        .collect();
    Ok(Reply::of(&json!({ "bios": list })))
}

/// `GET …/bios/{setting}`.
pub(crate) async fn bios_setting(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    let name = call.segment(1);
    let table = described(&cluster, &node)?;
    if !table.rows.contains_key(name) {
        let text = format!("Node {} doesn't have a BIOS setting '{name}'", node.id);
        return Err(ApiError::not_found(text));
    }
    let shown = setting(&call, &node, &table, name, &all_fields(&call));
    Ok(Reply::of(&json!({name: shown})))
}

/// `GET …/firmware`.
pub(crate) async fn components(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?;
    let table = stored_table(&cluster, &node, Kind::Firmware)?;
    let (created, updated) = (&table.created, &table.updated);

    let mut fields = vec!["initial_version", "current_version", "last_version_flashed"];
    if call.version.has(114) {
        fields.extend(["vendor", "model", "serial_number"]);
    }
    let list: Vec<Value> = table
        .rows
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
