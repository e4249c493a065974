//! `PUT` and `DELETE /v1/nodes/{node}/maintenance`. These requests never wait for the node's lock.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::node::edit::NodeEdit;

pub(crate) async fn change(
    cluster: &Cluster,
    call: &Call,
    on: bool,
    reason: Option<&str>,
) -> Result<Reply, ApiError> {
    let reason = reason.map(Box::from);
    let edit = NodeEdit::Maintenance { on, reason };
    cluster.edit(call, |_| Ok(vec![edit.clone()])).await?;
    Ok(Reply::accepted(None))
}

/// Sets maintenance. A request without a reason clears the previous reason.
pub(crate) async fn set(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let arguments = call.arguments(&["reason"])?;
    change(&cluster, &call, true, arguments.opt_text("reason")?).await
}

/// Clears maintenance, its reason and the fault.
pub(crate) async fn clear(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    change(&cluster, &call, false, None).await
}
