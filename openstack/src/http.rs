//! One HTTP exchange with a timeout, and the classification of its errors.

use crate::options::{ComputeOptions, OptionsError};
use baton_model::causes::with_causes;
use baton_model::port::compute::UnavailableCause;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::{HeaderMap, Request};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::time::Duration;

/// Maximum size of a response. The response to a thousand events has 150 KB; the catalog of a large
/// cloud has 100 KB.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// Idle connections are closed before servers and load balancers do it (Apache's default is 5 s,
/// HAProxy's 10 s and more).
const IDLE_MAX: Duration = Duration::from_secs(4);

/// An HTTP response with any status.
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// A failure to get a complete response.
#[derive(Debug)]
pub(crate) struct NoResponse {
    pub(crate) cause: UnavailableCause,
    pub(crate) reason: String,
}

/// An HTTP client for a service and for Keystone. Connections are reused.
pub(crate) struct Http {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    timeout: Duration,
}

impl Http {
    pub(crate) fn new(options: &ComputeOptions) -> Result<Self, OptionsError> {
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(options.timeout));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(options.tls()?)
            .https_or_http()
            .enable_http1()
            .wrap_connector(connector);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .build(connector);
        Ok(Self {
            client,
            timeout: options.timeout,
        })
    }

    /// Sends a request and reads the response, both within one timeout.
    pub(crate) async fn exchange(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<HttpResponse, NoResponse> {
        let whole = async {
            let response = self.client.request(request).await.map_err(|error| {
                let cause = if error.is_connect() {
                    UnavailableCause::Unreachable
                } else {
                    UnavailableCause::Reset
                };
                let reason = with_causes(&error);
                NoResponse { cause, reason }
            })?;
            let (head, body) = response.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
            let body = body.map_err(|error| NoResponse {
                cause: UnavailableCause::Reset,
                reason: format!("the answer broke off: {error}"),
            })?;
            Ok(HttpResponse {
                status: head.status.as_u16(),
                headers: head.headers,
                body: body.to_bytes(),
            })
        };
        match tokio::time::timeout(self.timeout, whole).await {
            Ok(result) => result,
            Err(_) => Err(NoResponse {
                cause: UnavailableCause::Timeout,
                reason: format!("no answer within {} s", self.timeout.as_secs_f32()),
            }),
        }
    }
}
