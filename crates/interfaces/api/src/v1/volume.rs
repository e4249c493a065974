//! `/v1/volume`: how nodes reach remote storage.

use super::object::{
    CREATED, LINKS, NODE, ObjectItem, Source, UPDATED, UUID, body, by_node, object,
};
use crate::cluster::Handle;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::policy::{Access, ResourceOwnership};
use crate::http::reply::Reply;
use crate::resource::form::Form;
use crate::resource::table::{Detail, Resource, actions, no_check};
use baton_model::object::Kind;
use serde_json::json;

/// `/v1/volume/connectors`
pub(crate) static CONNECTORS: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::VolumeConnector),
    path: "volume/connectors",
    word: "volume connector",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        NODE,
        body("type", 1, Form::Text(32)).required(),
        body("connector_id", 1, Form::Text(255)).required(),
        object("extra", 1),
    ],
    summary: &["uuid", "node_uuid", "type", "connector_id"],
    detail: Detail::Always,
    filters: &[by_node("node")],
    check: no_check,
    actions: actions!("volume", "list_all"),
};

/// `/v1/volume/targets`
pub(crate) static TARGETS: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::VolumeTarget),
    path: "volume/targets",
    word: "volume target",
    fields: &[
        UUID,
        CREATED,
        UPDATED,
        LINKS,
        NODE,
        body("volume_type", 1, Form::Text(64)).required(),
        body("volume_id", 1, Form::Text(36)).required(),
        body("boot_index", 1, Form::Int(0)).required(),
        object("properties", 1).masked_for(may_update),
        object("extra", 1).masked_for(may_update),
    ],
    summary: &[
        "uuid",
        "node_uuid",
        "volume_type",
        "boot_index",
        "volume_id",
    ],
    detail: Detail::Always,
    filters: &[by_node("node")],
    check: no_check,
    actions: actions!("volume", "list_all"),
};

fn may_update(_: &ObjectItem, access: &Access) -> bool {
    access.allows("baremetal:volume:update", ResourceOwnership::unknown)
}

fn links(call: &Call, path: &str) -> Reply {
    Reply::of(&json!({
        "links": call.links(path),
        "connectors": call.links(&format!("{path}connectors")),
        "targets": call.links(&format!("{path}targets")),
    }))
}

/// `GET /v1/volume`.
pub(crate) async fn all(call: Call) -> Result<Reply, ApiError> {
    Ok(links(&call, "volume/"))
}

/// `GET /v1/nodes/{node}/volume`.
pub(crate) async fn of_node(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?.id;
    Ok(links(&call, &format!("nodes/{node}/volume/")))
}
