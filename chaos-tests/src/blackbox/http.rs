//! An HTTP client with one connection per request. It distinguishes requests that were never
//! sent from those with an unknown outcome.

use baton_http::{Transport, json_request};
use baton_model::causes::with_causes;
use hyper::Request;
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;

/// The bearer token for the admin API.
pub(super) const TOKEN: &str = "open-sesame";

/// Maximum size of a response. The largest is a page of 1000 nodes with all their fields.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// The reason why a request got no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NoResponse {
    /// The connection failed, so the request was not sent.
    NotSent,
    /// The request was sent, and may or may not have been executed.
    Unknown(String),
}

/// The status and body of a response. A body that is not JSON becomes null.
pub(super) type HttpResult = Result<(u16, Value), NoResponse>;

/// Sends a request. `limit` is the total timeout, which includes connecting.
pub(super) async fn request(
    at: SocketAddr,
    method: &str,
    path: &str,
    body: &Value,
    limit: Duration,
) -> HttpResult {
    let head = Request::builder()
        .method(method)
        .uri(format!("http://{at}{path}"))
        .header("host", format!("127.0.0.1:{}", at.port()))
        .header("authorization", format!("Bearer {TOKEN}"))
        .header("x-openstack-ironic-api-version", "1.95");
    let request = json_request(head, body).expect("the harness builds valid paths");
    // Use a new connection. On a reused connection, a request to a killed conductor would count as
    // sent.
    let client = Transport::plain(limit, RESPONSE_BYTES_MAX);
    let response = client
        .exchange(request)
        .await
        .map_err(|error| match error {
            baton_http::NoResponse::Connect(_) => NoResponse::NotSent,
            baton_http::NoResponse::Timeout(_) => {
                NoResponse::Unknown(format!("no answer in {limit:?}"))
            }
            other => NoResponse::Unknown(with_causes(&other)),
        })?;
    Ok((response.status, response.json().unwrap_or_default()))
}
