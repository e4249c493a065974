//! `/v1/shards`: how many nodes each shard has.

use crate::cluster::{Handle, scan};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// `GET /v1/shards`. Nodes without a shard are counted under the text `None`.
pub(crate) async fn list(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    cluster.fresh().await?;
    // Keyed by the JSON text of the shard.
    let mut counts = BTreeMap::<Box<str>, u64>::new();
    scan::each(cluster.copy().nodes(), |node| {
        let shard = node.kept.get("shard").unwrap_or("\"None\"");
        match counts.get_mut(shard) {
            Some(count) => *count += 1,
            None => drop(counts.insert(shard.into(), 1)),
        }
        true
    });
    let name = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_default();
    let shards: Vec<_> = counts
        .iter()
        .map(|(shard, count)| json!({"name": name(shard), "count": count}))
        .collect();
    Ok(Reply::of(&json!({"shards": shards})))
}
