//! Pages of history rows. A page never changes, so `apply` needs only its [`Header`], and the rows
//! can stay on disk.

use super::{Kind, Object};
use crate::ids::WallMs;
use crate::json::{Json, parse_members};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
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
        serde_json::from_str(page.body.summary().text()).unwrap_or_default()
    }
}

#[derive(Serialize, Deserialize)]
struct Row(Uuid, u64, WallMs, Json);

/// Returns the page of `rows`. It has the id and the serial of the last one.
pub(crate) fn pack(header: &Header, rows: &[Arc<Object>; ROWS]) -> Object {
    let mut body = json!(header);
    let row =
        |row: &Arc<Object>| json!(Row(row.id, row.serial, row.created_at, row.json().clone()));
    body["rows"] = rows.iter().map(row).collect();
    Object {
        kind: Kind::HistoryPage,
        body: body.as_object().map_or(Json::EMPTY, Json::from_map).into(),
        ..Object::clone(&rows[ROWS - 1])
    }
}

/// Returns the rows of a page. One row with the error stands for those of a damaged page, so that
/// the rest of the history can be read.
pub(crate) fn unpack(page: &Object) -> impl Iterator<Item = Arc<Object>> {
    let rows: Vec<Row> = match page.load_body() {
        Ok(body) => {
            let rows = body.to_map().remove("rows").unwrap_or(Value::Null);
            serde_json::from_value(rows).unwrap_or_default()
        }
        Err(_) => {
            let event = format!("{ROWS} rows of the history are damaged on disk.");
            let fields = [("severity", "ERROR".to_owned()), ("event", event)];
            let body = Map::from_iter(fields.map(|(key, text)| (key.to_owned(), text.into())));
            vec![Row(page.id, page.serial, page.created_at, body.into())]
        }
    };
    rows.into_iter().map(|Row(id, serial, at, body)| {
        Arc::new(Object {
            serial,
            node: page.node,
            body: body.into(),
            ..Object::new(Kind::History, id, at)
        })
    })
}

pub(crate) fn without_rows(page: &Object) -> Json {
    parse_members(page.body.summary().text(), |key| key != "rows").into()
}
