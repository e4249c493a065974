//! Pages of history rows. A page never changes, so `apply` needs only its [`Header`], and the rows
//! can stay on disk.

use super::{Kind, Object};
use crate::ids::WallMs;
use crate::json::Json;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use uuid::Uuid;

/// The rows in a page. Ten usual rows fit into a disk block of 4 KiB.
pub(crate) const ROWS: usize = 10;

/// The body of a page, without its `rows`.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Header {
    /// Whether the rows are those of users. A page never has both sorts.
    pub(crate) users: bool,
    /// The size of the bodies of the rows.
    pub(crate) bytes: usize,
    /// The `event_type` of each operation in the page, with the serial of its last row.
    pub(crate) work: Vec<(u64, String)>,
}

impl Header {
    pub(crate) fn of(page: &Object) -> Self {
        serde_json::from_str(page.body.summary()).unwrap_or_default()
    }
}

#[derive(Serialize, Deserialize)]
struct Row(Uuid, u64, WallMs, Json);

/// Returns the page of `rows`. It has the id and the serial of the last one.
pub(crate) fn pack(header: &Header, rows: &[Arc<Object>; ROWS]) -> Object {
    let mut body = json!(header);
    let row = |row: &Arc<Object>| json!(Row(row.id, row.serial, row.created_at, row.body.clone()));
    body["rows"] = rows.iter().map(row).collect();
    Object {
        kind: Kind::HistoryPage,
        body: body.as_object().map_or(Json::EMPTY, Json::from_map),
        ..Object::clone(&rows[ROWS - 1])
    }
}

pub(crate) fn unpack(page: &Object) -> impl Iterator<Item = Arc<Object>> {
    let rows = page.body.to_map().remove("rows").unwrap_or(Value::Null);
    let rows: Vec<Row> = serde_json::from_value(rows).unwrap_or_default();
    rows.into_iter().map(|Row(id, serial, at, body)| {
        Arc::new(Object {
            serial,
            node: page.node,
            body,
            ..Object::new(Kind::History, id, at)
        })
    })
}

pub(crate) fn without_rows(page: &Object) -> Json {
    let mut body = page.body.to_map();
    body.remove("rows");
    body.into()
}
