//! `/v1/portgroups`: several ports of a node used as one.

use super::object::{
    BY_ADDRESS, BY_GROUP, CREATED, LINKS, NODE, ObjectItem, Source, UPDATED, UUID, below, body,
    by_node, by_shard, has, name, object, physical_network, shown,
};
use super::ports::PORTS;
use crate::cluster::Handle;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use crate::resource::edit::item;
use crate::resource::form::Form;
use crate::resource::item::Item;
use crate::resource::list::list;
use crate::resource::table::{Detail, ItemEdit, Resource, actions};
use baton_model::object::Kind;

pub(crate) static PORTGROUPS: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::Portgroup).named_since(1),
    path: "portgroups",
    word: "portgroup",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        body("address", 1, Form::Mac),
        object("extra", 1),
        shown("internal_info", 1).default("{}").unsortable(),
        body("mode", 26, Form::Text(255)).default("\"active-backup\""),
        name(1, Form::Name),
        object("properties", 26),
        body("standalone_ports_supported", 1, Form::Flag).default("true"),
        NODE,
        body("physical_network", 102, Form::Own(physical_network)),
        body("category", 103, Form::Text(80)),
        shown("dynamic_portgroup", 111).default("false"),
        below("ports", 24, |o, group, render| {
            render.uuid_links(o, group.id, "/ports")
        }),
    ],
    summary: &["uuid", "address", "name"],
    detail: Detail::Gated,
    filters: &[by_node("node"), BY_ADDRESS, by_shard(106), BY_GROUP],
    check,
    actions: actions!("portgroup", "list_all"),
};

/// Refuses a patch that removes a mandatory field. A patch can set such a field to null instead,
/// which restores the default.
fn check(edit: &mut ItemEdit<'_>) -> Result<(), ApiError> {
    for name in ["mode", "standalone_ports_supported"] {
        if edit.before.contains_key(name) && !edit.after.contains_key(name) {
            return Err(ApiError::bad(format!(
                "'/{name}' is a mandatory field and can not be removed."
            )));
        }
    }
    Ok(())
}

/// `GET /v1/portgroups/{group}/ports`, and `…/ports/detail`.
pub(crate) async fn ports(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let group = item(&cluster, &call, &PORTGROUPS).await?;
    let mut filters = PORTS.all();
    filters.source.node = group.node;
    has(&mut filters, "portgroup_uuid", group.ident())?;
    list(&cluster, &call, &PORTS, filters).await
}
