//! `/v1/nodes/{node}/history`: what happened to a node.

use crate::cluster::Handle;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::out::Out;
use crate::http::policy::Access;
use crate::http::reply::Reply;
use crate::resource::field::RenderContext;
use crate::resource::item::Item;
use crate::resource::select::Selection;
use crate::resource::table::{Detail, Resource, actions, no_check};
use crate::v1::object::{CREATED, ObjectItem, Row, Source, UUID, shown};
use baton_model::object::Kind;
use baton_model::url::{MASK, replace_urls};

/// In a list without `detail`, the text of an event is truncated to this many characters.
const EVENT_CHARS: usize = 255;

pub(crate) static HISTORY: Resource<ObjectItem> = Resource {
    source: Source::all(Kind::History),
    path: "history",
    word: "history",
    fields: &[
        UUID,
        CREATED,
        // Only the `self` link, without `bookmark`, as in Ironic.
        Row::own("links", 1, |o, row, render| {
            let node = row.node.map(|node| node.to_string()).unwrap_or_default();
            o.raw("[{\"href\":\"").raw(render.base).raw("/v1/nodes/");
            o.raw(&node).raw("/history/").raw(&row.ident());
            o.raw("\",\"rel\":\"self\"}]")
        })
        .unsortable(),
        shown("severity", 1),
        shown("event", 1).written(write_event).masked(),
        shown("event_type", 1),
        shown("conductor", 1),
        shown("user", 1),
        shown("project", 1),
        shown("state", 115),
        shown("target_provision_state", 115),
        shown("duration_seconds", 115),
    ],
    summary: &["uuid", "created_at", "severity", "event"],
    detail: Detail::Always,
    filters: &[],
    check: no_check,
    actions: actions!("node:history", "get"),
};

fn write_event<'a>(out: &'a mut Out, row: &ObjectItem, render: &RenderContext<'_>) -> &'a mut Out {
    let text = row.kept("event").unwrap_or("null");
    let Ok(mut event) = serde_json::from_str::<String>(text) else {
        return out.raw(text);
    };
    // Hides URLs from callers with access to only some nodes. The history can contain the image
    // URLs of previous owners and lessees, and an image's only protection may be that its URL is
    // secret.
    if render.access.is_some_and(Access::is_limited) {
        event = replace_urls(&event, |_| format!("//{MASK}"));
    }
    if render.brief {
        // Masks the credentials in URLs before truncating. A URL that is cut in the middle of its
        // password would not be recognized as having credentials, and would stay unmasked.
        event = replace_urls(&event, |url| url.to_string());
        event = event.chars().take(EVENT_CHARS).collect();
    }
    out.str(&event)
}

/// `GET …/history/{event}`.
pub(crate) async fn event(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?.id;
    let event = call.segment(1);
    let source = HISTORY.source.of_node(node);
    let state = ObjectItem::state(&cluster, &source, None);
    let found = ObjectItem::find(&state, &source, &call, event);
    let row = found.map_err(|_| {
        ApiError::not_found(format!("Node history record {event} could not be found."))
    })?;
    let selection = Selection::full(&call, &HISTORY);
    Ok(Reply::json(selection.document(&call, &row)))
}
