//! Which data is large and rarely read, so that the store keeps it on disk (ADR 62).
//!
//! A record has at most one such field. Its *summary* stays in memory, and has what `apply`, lists
//! and requests without a login need.

use crate::command::Command;
use crate::host_interface::is_host_interface;
use crate::json::Json;
use crate::node::system::{MARKER, is_marked};
use crate::object::{Kind, ObjectCommand, history_page};
use crate::state::{ClusterState, Stored};
use crate::url::MASK;
use serde_json::{Map, json};
use std::sync::Arc;

/// A smaller text would fill less than half of its disk block.
const BYTES_MIN: usize = 2048;

const DRIVE: &str = "configdrive";

/// Returns the field of a record that is offloaded, or should be.
#[must_use]
pub fn field(record: &Stored) -> Option<&Json> {
    let (json, is_rarely_read) = match record {
        Stored::Node(node) => (
            &node.instance_info,
            node.instance_info.summary().contains(DRIVE),
        ),
        Stored::Object(object) => {
            let kinds = [
                Kind::Inventory,
                Kind::Bios,
                Kind::BiosRegistry,
                Kind::HistoryPage,
            ];
            (&object.body, kinds.contains(&object.kind))
        }
        _ => return None,
    };
    (json.as_offloaded().is_some() || is_rarely_read && json.len() >= BYTES_MIN).then_some(json)
}

/// Returns the record of which `apply` needs more than the summary for `command`.
#[must_use]
pub fn needed_by(state: &ClusterState, command: &Command) -> Option<Stored> {
    let Command::Object(ObjectCommand::Allocate(request)) = command else {
        return None;
    };
    let node = request.edited_node(state)?;
    node.instance_info
        .as_offloaded()
        .map(|_| Stored::Node(node.clone()))
}

/// Replaces the [`field`].
#[must_use]
pub fn map_field(mut record: Stored, change: impl FnOnce(&Json) -> Json) -> Stored {
    let field = match &mut record {
        Stored::Node(node) => &mut Arc::make_mut(node).instance_info,
        Stored::Object(object) => &mut Arc::make_mut(object).body,
        _ => return record,
    };
    *field = change(field);
    record
}

/// Returns the summary of that field. Summaries are stored: one that an earlier version has written
/// lacks whatever is added here.
#[must_use]
pub fn summary(record: &Stored) -> Json {
    match record {
        Stored::Node(node) => {
            let mut info = node.instance_info.to_map();
            if let Some(drive) = info.get_mut(DRIVE) {
                *drive = if is_marked(drive) { MARKER } else { MASK }.into();
            }
            info.into()
        }
        Stored::Object(object) if object.kind == Kind::Inventory => {
            let inventory = object.body.to_map().remove("inventory").unwrap_or_default();
            let all = inventory["interfaces"].as_array().into_iter().flatten();
            let to_bmc = Vec::from_iter(all.filter(|one| is_host_interface(one)));
            let mut summary = json!({"interfaces": to_bmc});
            if let Some(product) = inventory["system_vendor"].get("product_name") {
                summary["system_vendor"] = json!({"product_name": product});
            }
            Map::from_iter([("inventory".to_owned(), summary)]).into()
        }
        Stored::Object(object) if object.kind == Kind::HistoryPage => {
            history_page::without_rows(object)
        }
        _ => Json::EMPTY,
    }
}
