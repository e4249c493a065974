//! The HTTP transport of the JSON clients: a connection pool, TLS, a timeout and a size limit.
//!
//! Each caller chooses its limits and the certificates that it trusts, and decides about retries.
//! The transport connects to any address without a check, so it must not be used for URLs from node
//! records, which API users can set. The crates `bmc` and `provision` have their own clients, which
//! check such URLs, and `provision` then uses [`first_connection`].

mod connect;
mod json;

pub use connect::{addresses_of, connect, first_connection};
pub use json::{error_text, json_request};

use bytes::Bytes;
use connect::Connector;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::{HeaderMap, Request, Response};
use hyper_rustls::{FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use std::error::Error;
use std::time::Duration;
use tokio::time::error::Elapsed;

/// How long an idle connection is kept. The client should close it before a server or load balancer
/// does (after 5 s by default in Apache, and after 10 s or more in HAProxy).
const IDLE_MAX: Duration = Duration::from_secs(4);

/// A request whose body is in memory.
pub type HttpRequest = Request<Full<Bytes>>;

/// A complete response with any status.
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The headers, which may hold a token.
    pub headers: HeaderMap,
    /// The whole body.
    pub body: Bytes,
}

impl HttpResponse {
    /// Parses the body. An empty body is null.
    ///
    /// # Errors
    /// The body is not JSON.
    pub fn json(&self) -> serde_json::Result<Value> {
        if self.body.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&self.body)
    }
}

/// A failure to get a complete response. Only the variant `Connect` guarantees that the server has
/// not executed the request.
#[derive(Debug, thiserror::Error)]
pub enum NoResponse {
    /// The connection or its TLS handshake failed.
    #[error(transparent)]
    Connect(legacy::Error),
    /// The connection broke before the response headers arrived.
    #[error(transparent)]
    Request(legacy::Error),
    /// The response body broke off, or exceeds the size limit.
    #[error(transparent)]
    Body(Box<dyn Error + Send + Sync>),
    /// The timeout has passed.
    #[error(transparent)]
    Timeout(#[from] Elapsed),
}

/// An HTTP/1.1 client. Clones share their connections.
#[derive(Clone, Debug)]
pub struct Transport {
    client: Client<HttpsConnector<Connector>, Full<Bytes>>,
    timeout: Duration,
    response_bytes_max: usize,
}

impl Transport {
    /// Creates a client for `http` and `https`. A server's certificate must be valid for `name`, or
    /// for the host in the URL if `name` is `None`. `timeout` runs from the start of connecting to
    /// the end of the response.
    #[must_use]
    pub fn new(
        tls: ClientConfig,
        name: Option<ServerName<'static>>,
        timeout: Duration,
        response_bytes_max: usize,
    ) -> Self {
        let mut connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http();
        if let Some(name) = name {
            connector = connector.with_server_name_resolver(FixedServerNameResolver::new(name));
        }
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .build(connector.enable_http1().wrap_connector(Connector));
        Self {
            client,
            timeout,
            response_bytes_max,
        }
    }

    /// Creates a client for `http` only: it trusts no certificate.
    ///
    /// # Panics
    /// Never: ring has the default versions of TLS.
    #[must_use]
    #[expect(deprecated, reason = "ring is the only provider of this build")]
    pub fn plain(timeout: Duration, response_bytes_max: usize) -> Self {
        let tls =
            ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
                .with_safe_default_protocol_versions()
                .expect("ring has the default versions")
                .with_root_certificates(RootCertStore::empty());
        Self::new(tls.with_no_client_auth(), None, timeout, response_bytes_max)
    }

    /// Sends a request and reads the response, both within one timeout.
    ///
    /// # Errors
    /// [`NoResponse`]
    pub async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, NoResponse> {
        let whole = async { self.read(self.start(request).await?).await };
        tokio::time::timeout(self.timeout, whole).await?
    }

    /// Sends a request and waits for the response headers. The caller must set a timeout.
    ///
    /// # Errors
    /// [`NoResponse::Connect`] or [`NoResponse::Request`].
    pub async fn start(&self, request: HttpRequest) -> Result<Response<Incoming>, NoResponse> {
        self.client.request(request).await.map_err(|error| {
            if error.is_connect() {
                NoResponse::Connect(error)
            } else {
                NoResponse::Request(error)
            }
        })
    }

    /// Reads the rest of a response, up to the size limit. The caller must set a timeout.
    ///
    /// # Errors
    /// [`NoResponse::Body`].
    pub async fn read(&self, response: Response<Incoming>) -> Result<HttpResponse, NoResponse> {
        let (head, body) = response.into_parts();
        let body = Limited::new(body, self.response_bytes_max);
        Ok(HttpResponse {
            status: head.status.as_u16(),
            headers: head.headers,
            body: body.collect().await.map_err(NoResponse::Body)?.to_bytes(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpSocket};

    const TIMEOUT: Duration = Duration::from_secs(30);

    async fn get(url: String, timeout: Duration) -> Result<HttpResponse, NoResponse> {
        let request = json_request(Request::get(url), &Value::Null).unwrap();
        Transport::plain(timeout, 8).exchange(request).await
    }

    /// Starts a server that answers one request with `response`, and returns the server's URL. The
    /// server then closes the connection, unless `stalls` is set.
    async fn serve(response: &'static str, stalls: bool) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            stream.write_all(response.as_bytes()).await.unwrap();
            if stalls {
                std::future::pending::<()>().await;
            }
        });
        url
    }

    #[tokio::test]
    async fn a_body_may_be_as_long_as_the_limit_and_no_longer() {
        let fits = serve("HTTP/1.0 409 -\r\n\r\n12345678", false).await;
        let response = get(fits, TIMEOUT).await.unwrap();
        assert_eq!(response.status, 409);
        assert_eq!(response.json().unwrap(), 12_345_678);
        let long = serve("HTTP/1.0 200 -\r\n\r\n123456789", false).await;
        assert!(matches!(get(long, TIMEOUT).await, Err(NoResponse::Body(_))));
    }

    #[tokio::test]
    async fn a_request_that_was_not_sent_differs_from_one_without_a_response() {
        // A socket that is bound but not listening refuses connections, and keeps other processes
        // from taking its port.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let refused = get(format!("http://{}/", socket.local_addr().unwrap()), TIMEOUT).await;
        assert!(matches!(refused, Err(NoResponse::Connect(_))));
        let closed = get(serve("", false).await, TIMEOUT).await;
        assert!(matches!(closed, Err(NoResponse::Request(_))));
    }

    #[tokio::test]
    async fn the_timeout_includes_the_body() {
        let url = serve("HTTP/1.0 200 -\r\ncontent-length: 2\r\n\r\n1", true).await;
        let stalled = get(url, Duration::from_millis(500)).await;
        assert!(matches!(stalled, Err(NoResponse::Timeout(_))));
    }
}
