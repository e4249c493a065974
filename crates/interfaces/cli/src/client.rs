//! An HTTP client with JSON bodies. It talks to a conductor's admin endpoint, to Ironic, or to a
//! server of boot files.

use crate::endpoints::Endpoints;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types::{OBSERVING_HEADER, SITE_HEADER, UNIX_USER_HEADER};
use baton_config::durable::rename_durably;
use baton_config::tls::{system_authorities, trusting};
use baton_http::{HttpRequest, HttpResponse, NoResponse, Transport, error_text, json_request};
use baton_model::deadlines;
use baton_model::port::service::{Access, Service};
use baton_model::url::Url;
use baton_terminal::output;
use http_body_util::{BodyExt as _, LengthLimitError};
use hyper::body::{Body as _, Incoming};
use hyper::header::WWW_AUTHENTICATE;
use hyper::{Method, Request, Response};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::error::Error;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Maximum size of a response. A conductor ends a page only after the record that passes 16 MiB,
/// and no record is larger than that.
const RESPONSE_BYTES_MAX: usize = 33 << 20;

/// Timeout of one request: enough for the cluster to elect a new leader.
const LIMIT: Duration = Duration::from_secs(20);

/// Timeout of a request that changes something. The conductor responds before it, so the user
/// learns the outcome.
const CHANGE_LIMIT: Duration = deadlines::OUTCOME.saturating_add(deadlines::OWNER_RESPONSE);

pub(crate) const OBSERVING: &str = "observing: baton only reads these machines";

const KEYSTONE_TOKEN: &str = "x-auth-token";

type Cause = Box<dyn Error + Send + Sync>;

/// A failure of a client operation, with a message for the user.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct ClientError {
    what: String,
    #[source]
    source: Option<Cause>,
}

impl ClientError {
    /// Creates an error with this message and no source.
    #[must_use]
    pub fn new(what: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            source: None,
        }
    }

    /// Returns a function for `map_err` that wraps a source error with the message `what`.
    pub fn because<E: Into<Cause>>(what: impl Into<String>) -> impl FnOnce(E) -> Self {
        move |source| Self {
            what: what.into(),
            source: Some(source.into()),
        }
    }
}

/// A JSON client for one server, or for the conductors of one site.
pub(crate) struct Client {
    http: Transport,
    pub(crate) endpoints: Endpoints,
    /// Name and value of the authentication header.
    credentials: Option<(&'static str, String)>,
    /// Issues and renews the token for [`Self::send`].
    keystone: Option<Arc<dyn Service>>,
    /// The Unix user, whom a conductor records if the credentials name nobody.
    pub(crate) unix_user: Option<String>,
    /// Completed when the user knows that the server is `baton observe`.
    pub(crate) observer_noted: Once,
    /// The name of the site, once a conductor has sent it.
    pub(crate) site: std::sync::OnceLock<String>,
    /// Whether `send` has received status 401, with any body.
    pub(crate) was_refused: AtomicBool,
}

impl Client {
    /// Creates a client for `urls`, such as `http://127.0.0.1:6386`. With `https` it trusts the
    /// system's certificate authorities.
    pub(crate) fn new(urls: Vec<String>) -> Self {
        let authorities = if urls.iter().any(|url| Url::split(url).has_scheme("https")) {
            system_authorities()
        } else {
            RootCertStore::empty()
        };
        Self::trusting(urls, authorities, None)
    }

    /// Creates a client that trusts these certificate authorities. The server's certificate must be
    /// valid for `name` or, if `name` is `None`, for the host in its URL.
    pub(crate) fn trusting(
        urls: Vec<String>,
        authorities: RootCertStore,
        name: Option<ServerName<'static>>,
    ) -> Self {
        Self::with_tls(urls, trusting(authorities).with_no_client_auth(), name)
    }

    /// Like `trusting`, with any TLS configuration.
    pub(crate) fn with_tls(
        urls: Vec<String>,
        tls: ClientConfig,
        name: Option<ServerName<'static>>,
    ) -> Self {
        Self {
            http: Transport::new(tls, name, LIMIT, RESPONSE_BYTES_MAX),
            endpoints: Endpoints::new(urls),
            credentials: None,
            keystone: None,
            unix_user: None,
            observer_noted: Once::new(),
            site: std::sync::OnceLock::new(),
            was_refused: AtomicBool::new(false),
        }
    }

    /// Returns the URL of the server that has got the last request.
    pub(crate) fn base(&self) -> &str {
        self.endpoints.current()
    }

    async fn round_trip(&self, request: HttpRequest) -> Result<HttpResponse, NoResponse> {
        let limit = if request.method().is_safe() {
            LIMIT
        } else {
            CHANGE_LIMIT
        };
        let attempt = |request| async move {
            let whole = async { self.http.read(self.http.start(request).await?).await };
            timeout(limit, whole).await?
        };
        let response = Box::pin(self.endpoints.send(&self.http, request, attempt)).await?;
        if response.status == 503 {
            self.endpoints.forget();
        }
        Ok(response)
    }

    /// Sends a request, and waits at most `limit` for the headers of the response.
    async fn start(
        &self,
        limit: Duration,
        request: HttpRequest,
    ) -> Result<Response<Incoming>, NoResponse> {
        let attempt = |request| async move { timeout(limit, self.http.start(request)).await? };
        let response = Box::pin(self.endpoints.send(&self.http, request, attempt)).await?;
        self.note_site(response.headers());
        Ok(response)
    }

    fn note_site(&self, headers: &hyper::HeaderMap) {
        if let Some(site) = headers.get(SITE_HEADER) {
            self.site
                .get_or_init(|| String::from_utf8_lossy(site.as_bytes()).into_owned());
        }
    }

    /// Authenticates with the token of an admin endpoint.
    pub(crate) fn authenticate(&mut self, token: &str) {
        self.credentials = Some(("authorization", format!("Bearer {token}")));
    }

    /// Authenticates with a Keystone token.
    pub(crate) fn authenticate_with_token(&mut self, token: &str) {
        self.credentials = Some((KEYSTONE_TOKEN, token.to_owned()));
    }

    /// Authenticates with tokens of Keystone, and gets the first one.
    pub(crate) async fn log_in(&mut self, keystone: Arc<dyn Service>) -> Result<(), ClientError> {
        let access = self.keystone.insert(keystone).access(None).await;
        access
            .map(drop)
            .map_err(ClientError::because("could not log in to Keystone"))
    }

    /// Whether requests have a token of Keystone.
    pub(crate) fn has_token(&self) -> bool {
        self.keystone.is_some() || matches!(self.credentials, Some((KEYSTONE_TOKEN, _)))
    }

    /// Returns the scheme of authentication that the server demands for `path`, in lower case.
    pub(crate) async fn challenge(&self, path: &str) -> Result<Option<String>, Cause> {
        let response = self
            .round_trip(self.request(&Method::GET, path, &Value::Null)?)
            .await?;
        let header = response.headers.get(WWW_AUTHENTICATE);
        let scheme = header.and_then(|value| value.to_str().ok()?.split(' ').next());
        Ok((response.status == 401).then(|| scheme.unwrap_or_default().to_lowercase()))
    }

    /// Sends a request. A token that the server refuses is replaced once.
    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Cause> {
        let Some(keystone) = &self.keystone else {
            return Ok(self.round_trip(request).await?);
        };
        let mut refused = None::<Access>;
        loop {
            // Repeating a refused login could lock the account.
            if self.was_refused.load(Ordering::Relaxed) {
                return Err("the credentials were refused before".into());
            }
            let access = keystone
                .access(refused.clone())
                .await
                .inspect_err(|error| {
                    self.was_refused
                        .fetch_or(!error.is_transient, Ordering::Relaxed);
                })?;
            let mut request = request.clone();
            if let Some(token) = &access.token {
                request
                    .headers_mut()
                    .insert(KEYSTONE_TOKEN, token.expose().parse()?);
            }
            let response = self.round_trip(request).await?;
            if response.status != 401 || refused.replace(access).is_some() {
                return Ok(response);
            }
        }
    }

    /// Authenticates with HTTP Basic.
    pub(crate) fn authenticate_as(&mut self, user: &str, password: &str) {
        let pair = STANDARD.encode(format!("{user}:{password}"));
        self.credentials = Some(("authorization", format!("Basic {pair}")));
    }

    fn request(
        &self,
        method: &Method,
        path: &str,
        body: &Value,
    ) -> Result<HttpRequest, ClientError> {
        /// What a mistyped name of a node can have, and a URI cannot.
        const INVALID: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`');
        let path = utf8_percent_encode(path, INVALID);
        let mut request = Request::builder()
            .method(method)
            .uri(path.to_string())
            .header("x-openstack-ironic-api-version", "latest");
        if let Some((name, value)) = &self.credentials {
            request = request.header(*name, value);
        }
        if let Some(name) = &self.unix_user {
            request = request.header(
                UNIX_USER_HEADER,
                utf8_percent_encode(name, CONTROLS).to_string(),
            );
        }
        let what = "an argument or a credential does not fit into an HTTP request";
        json_request(request, body).map_err(ClientError::because(what))
    }

    /// Sends a request. Returns the status and the response body, which is null if empty.
    ///
    /// # Errors
    /// No response arrives in time, or it is not JSON.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<(u16, Value), ClientError> {
        let read = |response: HttpResponse| Ok((response.status, response.json()?));
        self.send_and_read(method, path, body, read).await
    }

    /// Like `send`, with another parser of the response.
    pub(crate) async fn send_and_read<T>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
        read: impl FnOnce(HttpResponse) -> serde_json::Result<T>,
    ) -> Result<T, ClientError> {
        let request = self.request(&method, path, &body.unwrap_or_default())?;
        let exchange = async {
            let response = Box::pin(self.exchange(request)).await?;
            if response.status == 401 {
                self.was_refused.store(true, Ordering::Relaxed);
            }
            self.note_site(&response.headers);
            if response.headers.contains_key(OBSERVING_HEADER) {
                self.observer_noted
                    .call_once(|| output::print_error(OBSERVING));
            }
            Ok::<_, Cause>(read(response)?)
        };
        // The error message omits the query of the URL, because the query can contain a signature.
        let place = path.split('?').next().unwrap_or_default();
        let result = exchange.await;
        let what = format!("{method} {}{place}", self.base());
        result.map_err(|error| match error.downcast_ref() {
            Some(NoResponse::Body(cause)) if cause.is::<LengthLimitError>() => {
                let mebibytes = RESPONSE_BYTES_MAX >> 20;
                let mut text = format!("the response to {what} is larger than {mebibytes} MiB");
                if path.contains("select=") {
                    text += "; select fewer nodes, for example with `rack=NAME`";
                }
                ClientError::new(text)
            }
            _ => ClientError::because(format!("{what} got no response"))(error),
        })
    }

    /// Like `send`, for a request that waits for a BMC and therefore has a timeout of its own.
    pub(crate) async fn send_within(
        &self,
        limit: Duration,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<(u16, Value), ClientError> {
        let request = self.request(&method, path, body)?;
        let exchange = async {
            let response = self.start(limit, request).await?;
            let response = timeout(LIMIT, self.http.read(response)).await??;
            Ok::<_, Cause>((response.status, response.json()?))
        };
        let result = exchange.await;
        let what = format!("{method} {}{path} got no response", self.base());
        result.map_err(ClientError::because(what))
    }

    /// Sends a `POST` whose response has one JSON document per line, and passes each document to
    /// `on_line` as it arrives. Returns the HTTP status and, for an error response, the body.
    ///
    /// # Errors
    /// The response pauses for too long, breaks off, or is not JSON.
    pub(crate) async fn post_for_lines<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
        mut on_line: impl FnMut(T),
    ) -> Result<(u16, Value), ClientError> {
        let on_lines = |lines: &[u8]| {
            let mut documents = serde_json::Deserializer::from_slice(lines).into_iter();
            Ok(documents.try_for_each(|line| line.map(&mut on_line))?)
        };
        self.stream(CHANGE_LIMIT, Method::POST, path, &json!(body), on_lines)
            .await
    }

    /// Passes the whole lines of a successful response to `on_lines` as they arrive, at most
    /// `pause` apart. Returns the HTTP status and the rest of the body.
    pub(crate) async fn stream(
        &self,
        pause: Duration,
        method: Method,
        path: &str,
        body: &Value,
        mut on_lines: impl FnMut(&[u8]) -> Result<(), Cause>,
    ) -> Result<(u16, Value), ClientError> {
        let request = self.request(&method, path, body)?;
        // A list of machines must be sent and read first, so each MiB gets the time of a request.
        let mebibytes = request.body().size_hint().lower() >> 20;
        let limit = pause + LIMIT * u32::try_from(mebibytes).unwrap_or_default();
        let exchange = async {
            let response = self.start(limit, request).await?;
            let (status, mut body) = (response.status(), response.into_body());
            let mut pending = Vec::new();
            while let Some(frame) = timeout(pause, body.frame()).await? {
                pending.extend_from_slice(&frame?.into_data().unwrap_or_default());
                if pending.len() > RESPONSE_BYTES_MAX {
                    return Err("a line of the response is too long".into());
                }
                let end = pending.iter().rposition(|byte| *byte == b'\n');
                if let Some(end) = end.filter(|_| status.is_success()) {
                    on_lines(pending.drain(..=end).as_slice())?;
                }
            }
            let rest = serde_json::from_slice(&pending).unwrap_or_default();
            Ok::<_, Cause>((status.as_u16(), rest))
        };
        let result = exchange.await;
        let what = format!("{method} {}{path} got no complete response", self.base());
        result.map_err(ClientError::because(what))
    }

    /// Downloads the response to a new file, atomically, or into a pipe. Returns its size in bytes.
    ///
    /// # Errors
    /// The file exists or cannot be written, or the response is incomplete.
    pub(crate) async fn download(&self, path: &str, file: &Path) -> Result<u64, ClientError> {
        let is_pipe = is_pipe(file);
        if file.exists() && !is_pipe {
            let what = format!("{} already exists", file.display());
            return Err(ClientError::new(what));
        }
        let request = self.request(&Method::GET, path, &Value::Null)?;
        let response = self.start(LIMIT, request).await;
        let response = response.map_err(ClientError::because(format!(
            "{} did not respond",
            self.base()
        )))?;
        let status = response.status();
        if !status.is_success() {
            let response = self.http.read(response).await.ok();
            let value = response.and_then(|response| response.json().ok());
            let what = value
                .as_ref()
                .and_then(error_text)
                .unwrap_or_else(|| status.as_str().to_owned());
            return Err(ClientError::new(what));
        }
        let mut body = response.into_body();
        let save = async {
            let draft = file.with_added_extension("part");
            let mut out = File::create(if is_pipe { file } else { &draft }).await?;
            let mut bytes = 0;
            while let Some(frame) = timeout(LIMIT, body.frame()).await? {
                if let Some(data) = frame?.data_ref() {
                    bytes += data.len() as u64;
                    out.write_all(data).await?;
                }
            }
            out.flush().await?;
            if !is_pipe {
                out.sync_all().await?;
                let file = file.to_owned();
                spawn_blocking(move || rename_durably(&draft, &file)).await??;
            }
            Ok::<_, Cause>(bytes)
        };
        let what = format!("could not write the whole response to {}", file.display());
        save.await.map_err(ClientError::because(what))
    }
}

/// Whether `path` is a pipe, as `/dev/stdout` can be.
pub(crate) fn is_pipe(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.file_type().is_fifo())
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_path_or_a_token_that_http_cannot_carry_is_an_error() {
        let mut client = Client::new(Vec::new());
        let long_path = format!("/v1/nodes/{}", "n".repeat(70_000));
        assert!(
            client
                .request(&Method::GET, &long_path, &Value::Null)
                .is_err()
        );
        assert!(client.request(&Method::GET, "/v1", &Value::Null).is_ok());
        client.authenticate("two\nlines");
        assert!(client.request(&Method::GET, "/v1", &Value::Null).is_err());
    }

    #[tokio::test]
    async fn a_list_that_is_too_large_gets_an_error_with_the_remedy() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = Client::new(vec![format!("http://{}", listener.local_addr().unwrap())]);
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
            let response = format!(
                "HTTP/1.1 200 OK\r\n\r\n{}",
                " ".repeat(RESPONSE_BYTES_MAX + 1)
            );
            stream.write_all(response.as_bytes()).await
        });
        let sent = client
            .send(Method::GET, "/admin/v1/fleet?select=", None)
            .await;
        let error = sent.unwrap_err().to_string();
        assert!(
            error.contains("larger than 33 MiB; select fewer nodes"),
            "{error}"
        );
    }
}
