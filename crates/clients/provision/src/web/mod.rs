//! The HTTP client for images, checksum files, kernels and ramdisks.
//!
//! Users choose the URLs, so every server is treated as hostile. Redirects are limited in number
//! and are not allowed to lead to internal hosts. A host name is resolved once, and its IP
//! addresses are checked before connecting. A download has a maximum idle time, a minimum speed and
//! a maximum size. Requests to a busy or restarting server are retried, and interrupted transfers
//! are resumed.

mod address;
mod blocking_reader;
mod call;
mod download;
mod error;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod proxy;
mod reach;

pub use address::WebAddress;
pub use download::Download;
pub use error::WebError;
pub use reach::HostPolicy;

use crate::net::{self, Duplex, Endpoint, HttpResponse};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_config::{HostPattern, Proxy, tls};
use baton_model::causes::with_causes;
use baton_model::port::service::Access;
use bytes::{Bytes, BytesMut};
use http_body_util::Full;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

/// Some mirrors refuse requests without this header.
const USER_AGENT: HeaderValue =
    HeaderValue::from_static(concat!("baton/", env!("CARGO_PKG_VERSION")));
/// The initial backoff before a retry. It doubles each time, up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long a request to an object store is retried. That is enough for four attempts, with pauses
/// of 1, 2 and 4 s. The time is short because an API client waits meanwhile.
const STORE_RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of times that a download is started from the first byte. Starting over is needed
/// if the server cannot resume a transfer, or if the file changes during the transfer.
const FETCHES_MAX: u32 = 3;

/// The limits and settings of the client.
#[derive(Clone, Debug)]
pub struct WebOptions {
    /// `[DEFAULT]webserver_connection_timeout`: the timeout for connecting and receiving the
    /// response headers. It is also the maximum pause between two chunks of the body.
    pub silence_max: Duration,
    /// Timeout for downloading one whole file. Each megabyte that has arrived adds a second, so
    /// that a large file does not fail while it advances.
    pub duration_max: Duration,
    /// Minimum average speed in bytes per second. Without this limit, a very slow transfer would
    /// occupy one of the slots for concurrent downloads until `duration_max`, by default an hour.
    pub speed_min: u32,
    /// How long requests to an unreachable or busy server are retried, at the start and after each
    /// interruption. For comparison, the deploy agent retries for 90 s
    /// (`image_download_connection_retries`). baton's default is shorter, so that a mistyped host
    /// name is reported sooner.
    pub retry_timeout: Duration,
    /// Maximum number of redirects. Mirrors need one or two; browsers follow 20.
    pub redirects_max: u32,
    /// The hosts that the client is allowed to contact.
    pub reach: HostPolicy,
    /// A TLS configuration to use instead of the system's trust store.
    pub tls: Option<Arc<ClientConfig>>,
    /// The HTTP proxy. `reach` applies to the hosts behind it too.
    pub proxy: Option<Proxy>,
}

impl Default for WebOptions {
    fn default() -> Self {
        Self {
            silence_max: Duration::from_secs(60),
            duration_max: Duration::from_secs(3600),
            speed_min: 100_000,
            retry_timeout: Duration::from_secs(60),
            redirects_max: 5,
            reach: HostPolicy::default(),
            tls: None,
            proxy: None,
        }
    }
}

/// An HTTP client for untrusted servers.
#[derive(Clone)]
pub struct Web {
    options: Arc<WebOptions>,
    tls: TlsConnector,
    /// Extra headers, which are not sent to other servers after a redirect.
    headers: HeaderMap,
    /// The server that supplied the URLs, such as a container registry that names its token
    /// service. `None` if the URLs come from a user.
    sender: Option<Endpoint>,
}

impl Web {
    /// Creates a client.
    #[must_use]
    pub fn new(options: WebOptions) -> Self {
        let tls = options.tls.clone().unwrap_or_else(|| {
            let trust = tls::trusting(tls::system_authorities());
            Arc::new(trust.with_no_client_auth())
        });
        Self {
            options: Arc::new(options),
            tls: TlsConnector::from(tls),
            headers: HeaderMap::new(),
            sender: None,
        }
    }

    /// Creates a client for an object store. The store's URL comes from the operator and is
    /// trusted, so a loopback address is allowed.
    pub(crate) fn of_operator(tls: ClientConfig) -> Self {
        Self::new(WebOptions {
            reach: HostPolicy {
                loopback: true,
                ..HostPolicy::default()
            },
            tls: Some(Arc::new(tls)),
            retry_timeout: STORE_RETRY_TIMEOUT,
            ..WebOptions::default()
        })
    }

    /// Returns a copy of this client that sends the given header to the server named in the
    /// request's URL, but not to other servers after a redirect.
    pub(crate) fn with_header(&self, name: &'static str, value: &str) -> Self {
        let mut web = self.clone();
        if let Ok(mut value) = HeaderValue::try_from(value) {
            value.set_sensitive(true);
            web.headers.insert(name, value);
        }
        web
    }

    /// Returns a copy that uses no proxy.
    fn without_proxy(&self) -> Self {
        let mut web = self.clone();
        Arc::make_mut(&mut web.options).proxy = None;
        web
    }

    /// Returns a copy that sends the token for an OpenStack service.
    pub(crate) fn with_access(&self, access: &Access) -> Self {
        match &access.token {
            Some(token) => self.with_header("x-auth-token", token.expose()),
            None => self.clone(),
        }
    }

    /// Returns a copy of this client for URLs that the server at `sender` supplied. Such a URL is
    /// subject to the same host restrictions as a redirect from that server.
    pub(crate) fn sent_by(self, sender: &WebAddress) -> Self {
        Self {
            sender: Some(endpoint(&sender.uri())),
            ..self
        }
    }

    /// Sends one request, without redirects or retries. The error describes why there is no
    /// response.
    pub(crate) async fn send(
        &self,
        method: Method,
        address: &WebAddress,
        body: Bytes,
    ) -> Result<HttpResponse, String> {
        let result = self.send_to(address, address, request(method, body)).await;
        result.map_err(|miss| miss.into_error().reason.into())
    }

    /// Like [`Self::send`], but retries while the server is busy or unreachable. The request must
    /// be idempotent.
    pub(crate) async fn send_with_retries(
        &self,
        method: Method,
        address: &WebAddress,
        body: Bytes,
    ) -> Result<HttpResponse, String> {
        let attempt = || async {
            let request = request(method.clone(), body.clone());
            Ok((Box::pin(self.send_to(address, address, request)).await?, ()))
        };
        let result = self.retry(address, attempt).await;
        let (response, ()) = result.map_err(|error| error.reason)?;
        Ok(response)
    }

    /// Requests the first byte of a file, without retries. If the server refuses access, returns
    /// its `WWW-Authenticate` headers.
    pub(crate) async fn challenges(&self, address: &WebAddress) -> Option<Box<str>> {
        let first_byte = [(header::RANGE, HeaderValue::from_static("bytes=0-0"))];
        let result = self
            .follow(address, &HeaderMap::from_iter(first_byte))
            .await;
        challenges(&result.ok()?.0)
    }

    /// Starts a download. The body is never decoded, because some servers send a `.gz` file with
    /// `Content-Encoding: gzip` although no encoding was requested. `has_checksum` says whether the
    /// caller verifies the content.
    pub async fn get(
        &self,
        address: &WebAddress,
        has_checksum: bool,
    ) -> Result<Download, WebError> {
        let (http, paths) = self.get_with_retries(address, &HeaderMap::new()).await?;
        let status = http.response.status();
        if status != StatusCode::OK {
            return Err(WebError {
                challenge: challenges(&http),
                ..WebError::of_status(address, status)
            });
        }
        let (web, address) = (self.clone(), address.clone());
        Ok(Download::new(web, address, http, paths, has_checksum))
    }

    /// Downloads a small file into memory.
    pub async fn read(&self, address: &WebAddress, bytes_max: usize) -> Result<Bytes, WebError> {
        refetch(
            || self.read_once(address, bytes_max),
            |error| error.is_interrupted,
        )
        .await
    }

    async fn read_once(&self, address: &WebAddress, bytes_max: usize) -> Result<Bytes, WebError> {
        let mut download = self.get(address, false).await?;
        let mut all = BytesMut::new();
        while download.append_to(&mut all, bytes_max).await? {}
        Ok(all.freeze())
    }

    /// Requests a file, following redirects and retrying until `retry_timeout` while the server is
    /// busy.
    async fn get_with_retries(
        &self,
        address: &WebAddress,
        headers: &HeaderMap,
    ) -> Result<(HttpResponse, Vec<String>), WebError> {
        let (http, paths) = self
            .retry(address, || self.follow(address, headers))
            .await?;
        match http.response.status() {
            status if is_busy(status) => Err(WebError::of_status(address, status)),
            _ => Ok((http, paths)),
        }
    }

    /// Retries `attempt` with backoff while the server is busy or unreachable, and returns the last
    /// result.
    async fn retry<T, F: Future<Output = Result<(HttpResponse, T), AttemptError>>>(
        &self,
        address: &WebAddress,
        attempt: impl Fn() -> F,
    ) -> Result<(HttpResponse, T), WebError> {
        let begun = Instant::now();
        let mut backoff = PAUSE_MIN;
        loop {
            let result = attempt().await;
            let (error, pause) = match &result {
                Ok((http, _)) if is_busy(http.response.status()) => (
                    WebError::of_status(address, http.response.status()),
                    // `Retry-After` can lengthen the backoff, but not shorten it.
                    backoff.max(retry_after(http)),
                ),
                Err(AttemptError::Transient(error)) => (error.clone(), backoff),
                Ok(_) | Err(AttemptError::Final(_)) => {
                    return result.map_err(AttemptError::into_error);
                }
            };
            if begun.elapsed() + pause > self.options.retry_timeout {
                return result.map_err(AttemptError::into_error);
            }
            drop(result);
            tracing::info!(%error, seconds = pause.as_secs(), "retrying a request to a server");
            tokio::time::sleep(pause).await;
            backoff = (backoff * 2).min(PAUSE_MAX);
        }
    }

    /// Sends a GET and follows redirects until the final response.
    async fn follow(
        &self,
        address: &WebAddress,
        headers: &HeaderMap,
    ) -> Result<(HttpResponse, Vec<String>), AttemptError> {
        let wrong = |reason: &str| AttemptError::Final(WebError::new(address, reason));
        let mut at = address.clone();
        let mut paths = vec![at.path()];
        for _ in 0..=self.options.redirects_max {
            let mut request = Request::default();
            request.headers_mut().clone_from(headers);
            let mut http = Box::pin(self.send_to(address, &at, request)).await?;
            let status = http.response.status();
            let location = http.response.headers().get(header::LOCATION);
            let location = location.filter(|_| status.is_redirection());
            let Some(location) = location else {
                if endpoint(&at.uri()) != endpoint(&address.uri()) {
                    // The response comes from another server, after a redirect. Drop that server's
                    // authentication challenge. A challenge can name any host as its token service,
                    // and the caller would send that host the credentials that are meant for the
                    // original server.
                    http.response.headers_mut().remove(header::WWW_AUTHENTICATE);
                }
                return Ok((http, paths));
            };
            at = at
                .join(location.as_bytes())
                .map_err(|reason| wrong(&format!("{at} redirects, and {reason}")))?;
            paths.push(at.path());
        }
        let redirects = self.options.redirects_max;
        Err(wrong(&format!("more than {redirects} redirects")))
    }

    /// Sends one request to `at`. `named` is the URL that the caller gave, and `at` is either that
    /// URL or the target of a redirect from it.
    async fn send_to(
        &self,
        named: &WebAddress,
        at: &WebAddress,
        mut request: Request<Full<Bytes>>,
    ) -> Result<HttpResponse, AttemptError> {
        let (origin, uri) = (endpoint(&named.uri()), at.uri());
        let endpoint = endpoint(&uri);
        let chosen = self.sender.as_ref().unwrap_or(&origin);
        // A request to the same host counts as having the same origin if it goes to the same port,
        // or to port 80 or 443. Any other port counts as another service.
        let is_origin = endpoint.host.eq_ignore_ascii_case(&chosen.host)
            && (endpoint.port == chosen.port || matches!(endpoint.port, 80 | 443));
        let transient = |reason: &str| AttemptError::Transient(WebError::new(named, reason));

        *request.uri_mut() = at.target().parse().expect("a part of a valid address");
        request.headers_mut().insert(header::USER_AGENT, USER_AGENT);
        let host = HeaderValue::try_from(at.host()).expect("a part of a valid address");
        request.headers_mut().insert(header::HOST, host);
        let identity = HeaderValue::from_static("identity");
        request
            .headers_mut()
            .insert(header::ACCEPT_ENCODING, identity);
        let login = at
            .credentials()
            .or_else(|| named.credentials().filter(|_| endpoint == origin));
        if let Some(value) = login.and_then(basic) {
            request.headers_mut().insert(header::AUTHORIZATION, value);
        }
        if endpoint == origin {
            request.headers_mut().extend(self.headers.clone());
        }

        let host = &endpoint.host;
        let exchange = async {
            let connection = match self.connect(&endpoint, !is_origin, &mut request).await {
                Ok(plain) if endpoint.tls => self.start_tls(host, plain).await,
                other => other,
            };
            let connection = connection.map_err(|refused| match refused {
                ConnectFailure::Forbidden(reason) => {
                    let reason = format!("{host} is not asked: {reason}");
                    AttemptError::Final(WebError::new(named, &reason))
                }
                ConnectFailure::Proxy(reason) if endpoint == origin => {
                    AttemptError::Final(WebError::new(named, &format!("{host}: {reason}")))
                }
                // A TLS failure is permanent only at the server that the URL names. After a
                // redirect it is retried, because the next attempt can lead to another mirror.
                ConnectFailure::Tls(reason) if endpoint == origin => {
                    AttemptError::Final(WebError {
                        is_tls: true,
                        ..WebError::new(named, &format!("{host}: {reason}"))
                    })
                }
                ConnectFailure::Failed(reason)
                | ConnectFailure::Proxy(reason)
                | ConnectFailure::Tls(reason) => transient(&format!("{host}: {reason}")),
            })?;
            let response = net::exchange(connection, request).await;
            response.map_err(|error| {
                transient(&format!("{host} gave no answer ({})", with_causes(&error)))
            })
        };
        let silence = self.options.silence_max;
        let seconds = silence.as_secs_f32();
        let response = tokio::time::timeout(silence, exchange).await;
        response.map_err(|_| transient(&format!("{host} did not answer within {seconds} s")))?
    }

    /// Resolves the host, checks its IP addresses against the `HostPolicy`, and connects to an
    /// address that passed. It connects by address and not by name, because resolving the name
    /// again could give a different, unchecked address.
    async fn connect(
        &self,
        endpoint: &Endpoint,
        redirected: bool,
        request: &mut Request<Full<Bytes>>,
    ) -> Result<Box<dyn Duplex>, ConnectFailure> {
        let is_in = |all: &[HostPattern]| all.iter().any(|one| one.matches(&endpoint.host));
        let proxy = self.options.proxy.as_ref();
        let proxy = proxy.filter(|proxy| !is_in(&proxy.bypassed));
        if let Some(proxy) = proxy
            && (is_in(&proxy.trusted) || endpoint.host.parse::<IpAddr>().is_ok())
        {
            return self
                .connect_by_name(&proxy.url, endpoint, redirected, request)
                .await;
        }
        let hint = match proxy {
            Some(_) => "; the proxy resolves only `deploy.download_proxy_trusted_domains`",
            None => "",
        };
        let found = tokio::net::lookup_host((&*endpoint.host, endpoint.port)).await;
        let found = found.map_err(|error| {
            ConnectFailure::Failed(format!("the name does not resolve ({error}){hint}"))
        })?;
        let mut refusal = ConnectFailure::Failed("the name resolves to no address".to_owned());
        let mut allowed = Vec::new();
        for address in found {
            match self.options.reach.allows(address.ip(), redirected) {
                Ok(()) => allowed.push(address),
                Err(reason) => refusal = ConnectFailure::Forbidden(reason),
            }
        }
        let open = |address: SocketAddr| async move {
            match proxy {
                Some(proxy) => proxy::tunnel(&proxy.url, &address.to_string()).await,
                None => match TcpStream::connect(address).await {
                    Ok(tcp) => Ok(Box::new(tcp) as _),
                    Err(error) => Err(ConnectFailure::Failed(format!("{address}: {error}"))),
                },
            }
        };
        let opened = baton_http::first_connection(allowed, open).await;
        opened.unwrap_or(Err(refusal))
    }

    async fn start_tls(
        &self,
        host: &str,
        plain: Box<dyn Duplex>,
    ) -> Result<Box<dyn Duplex>, ConnectFailure> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| ConnectFailure::Failed(error.to_string()))?;
        match self.tls.connect(name, plain).await {
            Ok(tls) => Ok(Box::new(tls)),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                Err(ConnectFailure::Tls(format!("TLS: {error}")))
            }
            Err(error) => Err(ConnectFailure::Failed(format!("TLS: {error}"))),
        }
    }
}

/// Runs `fetch` again while its transfer is interrupted, at most [`FETCHES_MAX`] times in all.
pub(crate) async fn refetch<T, E, F: Future<Output = Result<T, E>>>(
    fetch: impl Fn() -> F,
    is_interrupted: fn(&E) -> bool,
) -> Result<T, E> {
    let mut fetches = 1;
    loop {
        match fetch().await {
            Err(error) if is_interrupted(&error) && fetches < FETCHES_MAX => fetches += 1,
            fetched => return fetched,
        }
    }
}

/// The header value for HTTP Basic authentication with `user:password`.
fn basic(login: impl AsRef<[u8]>) -> Option<HeaderValue> {
    let pair = STANDARD.encode(login);
    let mut value = HeaderValue::try_from(format!("Basic {pair}")).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Why one attempt got no response.
enum AttemptError {
    /// A retry may succeed.
    Transient(WebError),
    /// A retry would fail in the same way.
    Final(WebError),
}

impl AttemptError {
    fn into_error(self) -> WebError {
        let (Self::Transient(error) | Self::Final(error)) = self;
        error
    }
}

fn request(method: Method, body: Bytes) -> Request<Full<Bytes>> {
    let length = body.len().into();
    let mut request = Request::new(Full::new(body));
    *request.method_mut() = method;
    request.headers_mut().insert(header::CONTENT_LENGTH, length);
    request
}

/// Whether the same request could succeed later. Swift responds with 498 when its rate limit is
/// exceeded. 501 and 505 are left out, because they mean that the server never supports the
/// request.
pub(crate) fn is_busy(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 498 | 500 | 502..=504 | 506..)
}

/// `Retry-After` in seconds (RFC 9110 §10.2.3); zero without it.
fn retry_after(http: &HttpResponse) -> Duration {
    let after = http.response.headers().get(header::RETRY_AFTER);
    let seconds = after.and_then(|after| after.to_str().ok()?.trim().parse::<u32>().ok());
    Duration::from_secs(seconds.unwrap_or(0).into())
}

/// Returns the `WWW-Authenticate` headers of a 4xx response, one per line.
fn challenges(http: &HttpResponse) -> Option<Box<str>> {
    let headers = http.response.headers().get_all(header::WWW_AUTHENTICATE);
    let lines: Vec<_> = headers.iter().filter_map(|one| one.to_str().ok()).collect();
    let is_refusal = http.response.status().is_client_error();
    (is_refusal && !lines.is_empty()).then(|| lines.join("\n").into())
}

/// Why there is no connection.
enum ConnectFailure {
    /// The address is not permitted.
    Forbidden(&'static str),
    /// A DNS or network error.
    Failed(String),
    /// The proxy refuses the tunnel.
    Proxy(String),
    /// The server does not support TLS, or is not trusted.
    Tls(String),
}

fn endpoint(uri: &Uri) -> Endpoint {
    Endpoint::of(uri).expect("it was checked when the address was made")
}
