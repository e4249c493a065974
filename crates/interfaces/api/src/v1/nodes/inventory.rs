//! `GET /v1/nodes/{node}/inventory`: the result of the last inspection. If there is no result, the
//! response is 404, which makes Metal3 start an inspection.

use crate::cluster::Handle;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::object::Kind;

/// Handles `GET /v1/nodes/{node}/inventory`.
pub(crate) async fn show(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let node = cluster.node(&call).await?.id;
    let state = cluster.copy();
    let found = state.objects().get(Kind::Inventory, node.0);
    let found = found.ok_or_else(|| {
        ApiError::not_found(format!(
            "Node inventory record for node {node} could not be found."
        ))
    })?;
    Ok(Reply::of(&found.load_body()?.to_map()))
}
