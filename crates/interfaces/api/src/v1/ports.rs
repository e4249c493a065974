//! `/v1/ports`: the network ports of nodes.

use super::object::{
    BY_ADDRESS, BY_GROUP, CREATED, LINKS, NODE, ObjectItem, Source, UPDATED, UUID, body, by_node,
    by_shard, contains, has, input, name, object, physical_network, shown,
};
use crate::cluster::find_node;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::ident::parse_uuid;
use crate::resource::filter::Filter;
use crate::resource::form::{Form, is_mac, unexpected_key, wrong_type};
use crate::resource::item::Item as _;
use crate::resource::table::{Detail, ItemEdit, Resource, actions};
use baton_model::object::{Kind, Object};
use serde_json::Value;
use std::sync::Arc;

pub(crate) static PORTS: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::Port).named_since(88),
    path: "ports",
    word: "port",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        body("address", 1, Form::Mac).required(),
        object("extra", 1),
        shown("internal_info", 18).default("{}").unsortable(),
        body("is_smartnic", 53, Form::Flag).default("false"),
        body("local_link_connection", 19, Form::Schema(local_link))
            .default("{}")
            .unsortable(),
        body("physical_network", 34, Form::Own(physical_network)),
        body("pxe_enabled", 19, Form::Flag).default("true"),
        NODE,
        input("node_ident", 94, Form::Text(255)),
        name(88, Form::Name),
        body("description", 97, Form::Text(255)),
        body("vendor", 100, Form::Text(32)),
        body("category", 101, Form::Text(80)),
        body("available_for_dynamic_portgroup", 111, Form::Flag).default("true"),
        body("portgroup_uuid", 24, Form::Uuid),
    ],
    summary: &["uuid", "address"],
    detail: Detail::Gated,
    filters: &[
        by_node("node").alone(),
        by_node("node_uuid").alone(),
        Filter::<ObjectItem>::new("portgroup", 24, |filters, param| {
            let objects = param.state.objects();
            let found = match parse_uuid(param.value) {
                Some(id) => objects.get(Kind::Portgroup, id),
                None => objects.by_name(Kind::Portgroup, param.value),
            };
            let sees = |group: &&Arc<Object>| {
                let access = &param.call.access;
                access.sees(|| ObjectItem::ownership(param.state, group))
            };
            let found = found.filter(sees).ok_or_else(|| {
                ApiError::not_found(format!("Portgroup {} could not be found.", param.value))
            })?;
            has(filters, "portgroup_uuid", found.id.to_string())
        })
        .alone(),
        by_shard(82).alone(),
        BY_ADDRESS,
        BY_GROUP,
        Filter::new("description_contains", 1, |filters, param| {
            let contains = contains(param);
            filters.test(move |_, port| {
                let body = port.fields();
                contains(body.get("description").and_then(Value::as_str))
            });
            Ok(())
        }),
    ],
    check,
    actions: actions!("port", "list_all"),
};

/// Resolves `node_ident` to `node_uuid`; only one of them may be given.
fn check(edit: &mut ItemEdit<'_>) -> Result<(), ApiError> {
    let Some(ident) = edit.after.remove("node_ident") else {
        return Ok(());
    };
    if edit.after.contains_key("node_uuid") {
        return Err(ApiError::bad(
            "Only one of \"node_uuid\" and \"node_ident\" may be given.",
        ));
    }
    let ident = ident.as_str().unwrap_or_default();
    let state = edit.cluster.state();
    let node = find_node(&state, edit.call, ident).map_err(|error| ApiError::bad(error.text))?;
    let id = Value::from(node.id.to_string());
    edit.after.insert("node_uuid".to_owned(), id);
    Ok(())
}

/// Keys of `local_link_connection`.
const LINK_KEYS: [&str; 8] = [
    "switch_id",
    "port_id",
    "switch_info",
    "hostname",
    "network_type",
    "vtep-logical-switch",
    "vtep-physical-switch",
    "port_name",
];

/// Validates `local_link_connection`, which says how a port is wired to its switch. It needs
/// `switch_id` and `port_id`, or `port_id` and `hostname`, or the `network_type` `unmanaged`.
fn local_link(call: &Call, name: &str, value: &Value) -> Result<Value, String> {
    let wrong = |reason: &str| Err(reason.to_owned());
    let Value::Object(link) = value else {
        return wrong(&wrong_type(name, value, "'object'"));
    };
    if link.is_empty() {
        return Ok(value.clone());
    }
    if let Some(key) = link.keys().find(|key| !LINK_KEYS.contains(&key.as_str())) {
        return wrong(&unexpected_key(key));
    }
    if let Some(kind) = link.get("network_type") {
        if !call.version.has(64) {
            return wrong("network_type needs the API version 1.64");
        }
        if kind != "unmanaged" && kind != "managed" {
            return wrong("'network_type' is not one of ['managed', 'unmanaged']");
        }
        if kind == "unmanaged" {
            return Ok(value.clone());
        }
    }
    let text = |key: &str| link.get(key).and_then(Value::as_str);
    if text("port_id").is_none() || (text("switch_id").or(text("hostname"))).is_none() {
        return wrong(
            "'switch_id' and 'port_id', or 'port_id' and 'hostname', are required properties",
        );
    }
    if let Some(switch) = text("switch_id") {
        // A MAC address, or an OpenFlow datapath id of 16 digits.
        let datapath = switch.strip_prefix("0x").unwrap_or(switch);
        let is_datapath =
            datapath.len() == 16 && datapath.bytes().all(|byte| byte.is_ascii_hexdigit());
        if !is_mac(switch, &[':', '-']) && !is_datapath {
            return wrong("'switch_id' is neither a MAC address nor an OpenFlow datapath id");
        }
    }
    Ok(value.clone())
}
