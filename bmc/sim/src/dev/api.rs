//! A client for the local APIs, which may still be starting or be electing a leader.

use super::Failure;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Method, Request};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Timeout of one request; allows for a failover and for waiting for the node's lock.
const REQUEST_LIMIT: Duration = Duration::from_secs(20);

/// How long a request is retried. A machine with twenty busy programs on two cores takes half a
/// minute to elect a leader.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(180);

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A client for an API on a loopback port.
#[derive(Clone)]
pub(super) struct Api {
    client: Client<HttpConnector, Full<Bytes>>,
    port: u16,
}

impl Api {
    pub(super) fn new(port: u16) -> Self {
        let client = Client::builder(TokioExecutor::new()).build_http();
        Self { client, port }
    }

    /// Sends a request, and returns the status and the JSON body (null if empty).
    pub(super) async fn send(
        &self,
        method: &Method,
        path: &str,
        body: &Value,
    ) -> Result<(u16, Value), Failure> {
        let body = if body.is_null() {
            Bytes::new()
        } else {
            Bytes::from(body.to_string())
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("http://127.0.0.1:{}{path}", self.port))
            .header("content-type", "application/json")
            .header("x-openstack-ironic-api-version", "latest")
            .body(Full::new(body))?;
        let response = timeout(REQUEST_LIMIT, self.client.request(request)).await??;
        let status = response.status().as_u16();
        let text = timeout(REQUEST_LIMIT, response.into_body().collect()).await??;
        let value = serde_json::from_slice(&text.to_bytes()).unwrap_or_default();
        Ok((status, value))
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
