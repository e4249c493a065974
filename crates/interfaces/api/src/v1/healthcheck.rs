//! `/healthcheck`, for load balancers. Statuses and formats are those of oslo.middleware, which
//! Ironic uses, without its HTML page.

use crate::cluster::Handle;
use crate::http::service::Stopping;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use serde_json::json;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout of the check. It is longer than a Raft election; otherwise all conductors would fail the
/// check together during an election. It is shorter than the two-second timeout of the load
/// balancer configuration in baton's manual.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// Succeeds if this conductor can serve a read, which needs a majority of the cluster, and is not
/// shutting down.
pub(super) async fn check(cluster: Handle, request: Parts) -> Response {
    let unavailable = StatusCode::SERVICE_UNAVAILABLE;
    let (status, reason) = if request.extensions.get::<Stopping>().is_some() {
        (unavailable, "This conductor is shutting down.")
    } else if !matches!(timeout(TIMEOUT, cluster.fresh()).await, Ok(Ok(()))) {
        let reason = "This conductor does not reach a majority of the cluster.";
        (unavailable, reason)
    } else if request.method == Method::HEAD {
        return StatusCode::NO_CONTENT.into_response();
    } else {
        (StatusCode::OK, "OK")
    };
    let accept = request.headers.get(header::ACCEPT);
    let accept = accept
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    if accept.contains("application/json") && !accept.contains("text/plain") {
        let body = json!({"detailed": false, "reasons": [reason]}).to_string();
        return (status, [(header::CONTENT_TYPE, "application/json")], body).into_response();
    }
    (status, reason).into_response()
}
