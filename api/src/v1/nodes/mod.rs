//! `/v1/nodes`: one module per concern.

pub(crate) mod boot;
pub(crate) mod children;
pub(crate) mod console;
pub(crate) mod fields;
mod filters;
pub(crate) mod firmware;
pub(crate) mod history;
pub(crate) mod indicators;
pub(crate) mod inventory;
pub(crate) mod maintenance;
pub(crate) mod node;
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

/// `PATCH` and `DELETE` of the collection.
pub(crate) async fn without_node(_call: Call) -> Result<Reply, ApiError> {
    Err(ApiError::missing("node_ident"))
}

/// Returns the URL that shows the progress of accepted work. As in Ironic, it has the identifier
/// that the client used.
fn states_location(call: &Call) -> String {
    format!("{}/v1/nodes/{}/states", call.base, call.segment(0))
}
