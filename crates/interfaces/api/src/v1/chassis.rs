//! `/v1/chassis`: a grouping of nodes.

use super::nodes::fields::NODES;
use super::object::{CREATED, LINKS, ObjectItem, Source, UPDATED, UUID, below, body, object};
use crate::cluster::Handle;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use crate::resource::edit::item;
use crate::resource::form::Form;
use crate::resource::list::list;
use crate::resource::table::{Detail, Resource, actions, no_check};
use baton_model::object::Kind;

pub(crate) static CHASSIS: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::Chassis),
    path: "chassis",
    word: "chassis",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        body("description", 1, Form::Text(255)),
        object("extra", 1),
        // The links are wrapped in a second list (`[[…]]`), because Ironic has always sent them so.
        below("nodes", 1, |o, chassis, render| {
            o.raw("[");
            render.uuid_links(o, chassis.id, "/nodes").raw("]")
        }),
    ],
    summary: &["uuid", "description"],
    detail: Detail::Gated,
    filters: &[],
    check: no_check,
    actions: actions!("chassis", "get"),
};

/// `GET /v1/chassis/{chassis}/nodes`, and `…/nodes/detail`.
pub(crate) async fn nodes(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let chassis = item(&cluster, &call, &CHASSIS).await?.id;
    let mut filters = NODES.all();
    filters.test(move |_, node| node.chassis_uuid == Some(chassis));
    list(&cluster, &call, &NODES, filters).await
}
