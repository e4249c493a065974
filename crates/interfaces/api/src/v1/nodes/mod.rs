//! `/v1/nodes`: one module per concern.

pub(crate) mod boot;
pub(crate) mod children;
mod compute_power;
pub(crate) mod console;
pub(crate) mod fields;
mod filters;
pub(crate) mod firmware;
pub(crate) mod history;
pub(crate) mod indicators;
pub(crate) mod inventory;
pub(crate) mod maintenance;
mod network_data;
pub(crate) mod node;
mod order;
pub(crate) mod passthru;
pub(crate) mod power;
pub(crate) mod provision;
pub(crate) mod raid;
pub(crate) mod states;
pub(crate) mod traits;
pub(crate) mod validate;
pub(crate) mod vifs;
pub(crate) mod vmedia;

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;

/// Refuses `PATCH` and `DELETE` of `/v1/nodes`, because the path names no node.
pub(crate) async fn without_node(_call: Call) -> Result<Reply, ApiError> {
    Err(ApiError::missing("node_ident"))
}

/// Returns the URL at which a client can follow the progress of an accepted operation. As in
/// Ironic, the URL names the node as the request did, by name or by UUID.
fn states_location(call: &Call) -> String {
    format!("{}/v1/nodes/{}/states", call.base, call.segment(0))
}
