//! `PUT` and `DELETE /v1/nodes/{node}/maintenance`. These requests never wait for the node's lock.

use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::node::edit::NodeEdit;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{Action, decide};

pub(crate) async fn change(
    cluster: &Cluster,
    call: &Call,
    on: bool,
    reason: Option<&str>,
) -> Result<Reply, ApiError> {
    let reason = reason.map(Box::from);
    let edit = NodeEdit::Maintenance { on, reason };
    let checked = |node: &NodeRecord| {
        if !on {
            decide(node, call.initiator(), Action::EndMaintenance).into_result()?;
        }
        Ok(vec![edit.clone()])
    };
    cluster.edit(call, checked).await?;
    Ok(Reply::accepted(None))
}

/// Adds or ends one protection.
pub(crate) async fn protect(
    cluster: &Cluster,
    call: &Call,
    edit: NodeEdit,
) -> Result<(), ApiError> {
    cluster.edit(call, |_| Ok(vec![edit.clone()])).await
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
