//! A client for the HTTP APIs that `baton dev` starts on this host. It can retry, because the
//! conductors may still be starting or electing a leader.

use crate::Failure;
use baton_http::{Transport, json_request};
use hyper::{Method, Request};
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Timeout of one request. It is long enough for a failover between conductors and for a wait for a
/// node's lock.
const REQUEST_LIMIT: Duration = Duration::from_secs(20);

/// Maximum size of a response. The largest response is the list of the nodes in one rack of the
/// demo, which can have up to 25,000 nodes.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// How long a request is retried. On a host with twenty busy programs on two cores, the conductors
/// take half a minute to elect a leader.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(180);

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A client for an API on a loopback port.
#[derive(Clone)]
pub(super) struct Api {
    client: Transport,
    port: u16,
}

impl Api {
    pub(super) fn new(port: u16) -> Self {
        let client = Transport::plain(REQUEST_LIMIT, RESPONSE_BYTES_MAX);
        Self { client, port }
    }

    /// Sends a request, and returns the status and the JSON body (null if empty).
    pub(super) async fn send(
        &self,
        method: &Method,
        path: &str,
        body: &Value,
    ) -> Result<(u16, Value), Failure> {
        let head = Request::builder()
            .method(method)
            .uri(format!("http://127.0.0.1:{}{path}", self.port))
            .header("x-openstack-ironic-api-version", "latest");
        let response = self.client.exchange(json_request(head, body)?).await?;
        Ok((response.status, response.json().unwrap_or_default()))
    }

    /// Sends a request, and retries while it fails or the status is 409 or 503.
    pub(super) async fn send_with_retries(
        &self,
        method: Method,
        path: &str,
        body: Value,
    ) -> Result<(u16, Value), Failure> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            match self.send(&method, path, &body).await {
                Ok((409 | 503, _)) | Err(_) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await
                }
                outcome => return outcome,
            }
        }
    }
}
