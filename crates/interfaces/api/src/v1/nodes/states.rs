//! `GET /v1/nodes/{node}/states`: the state fields of a node.

use super::fields::NODES;
use crate::cluster::Handle;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use crate::resource::edit::item;
use crate::resource::select::Selection;

/// The fields of the response. A field is shown only if the request's microversion has it.
const FIELDS: [&str; 11] = [
    "console_enabled",
    "last_error",
    "power_state",
    "provision_state",
    "provision_updated_at",
    "target_power_state",
    "target_provision_state",
    "raid_config",
    "target_raid_config",
    "boot_mode",
    "secure_boot",
];

/// Handles `GET /v1/nodes/{node}/states`.
pub(crate) async fn show(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&[])?;
    let node = item(&cluster, &call, &NODES).await?;
    let selection = Selection::only(&call, &NODES, &FIELDS);
    Ok(Reply::json(selection.document(&call, &node)))
}
