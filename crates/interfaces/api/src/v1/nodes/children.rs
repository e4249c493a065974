//! `GET /v1/nodes/{node}/children`: the nodes whose `parent_node` it is.

use crate::cluster::{Handle, node_tenancy};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use serde_json::json;

/// Handles `GET /v1/nodes/{node}/children`.
pub(crate) async fn list(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = cluster.node(&call).await?.id;
    let children: Vec<String> = cluster
        .state()
        .children_of(node)
        .filter(|child| call.access.sees(|| node_tenancy(child)))
        .map(|child| child.id.to_string())
        .collect();
    let href = format!("{}/v1/nodes?parent_node={node}", call.base);
    Ok(Reply::of(&json!({
        "children": children,
        "links": {"href": href, "rel": "children"},
    })))
}
