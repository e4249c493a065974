//! Chooses the connection for a request, and follows redirects.
//!
//! A connection is kept open between requests. It can happen that the BMC closes it while the next
//! request is in flight, and it is then unknown whether that request was carried out. So a request
//! that must not run twice is sent only on a connection that was used a moment ago, or on a new
//! one.

use super::ConnectError;
use super::conversation::{Conversation, Credentials};
use super::decode;
use super::exchange::{ExchangeError, HttpResponse, exchange};
use super::pool::{RepeatSafety, Reuse};
use super::stats::Counters;
use super::stream::{Connector, Stream};
use baton_model::machine::BmcError;
use baton_model::port::machine::LOGIN_WAIT;
use baton_model::url::Url;
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use rustls::HandshakeKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;
use tokio::time::Instant;

/// The header that names the OData version (DSP0266 §Request headers).
const ODATA_VERSION: HeaderName = HeaderName::from_static("odata-version");

/// A connection that delivered a response less than this long ago is assumed to be still open. HTTP
/// servers wait five seconds or more for the next request (Apache httpd, `KeepAliveTimeout`).
const WARM: Duration = Duration::from_secs(2);

/// If this many recently used connections break in a row, the BMC is assumed to serve only one
/// request per connection. Sources for such BMCs: `network.rs` in NVIDIA/libredfish (about HPE),
/// and the sushy release note `disable-conn-pooling`.
const BREAKS_MAX: u8 = 2;

impl Conversation<'_> {
    /// Sends one request with these credentials, and returns the response whatever its status.
    /// Follows one redirect that stays on this BMC.
    pub(super) async fn fetch(
        &mut self,
        method: &Method,
        path: &Uri,
        credentials: &Credentials,
        body: &Option<Bytes>,
        safety: RepeatSafety,
    ) -> Result<HttpResponse, BmcError> {
        let response = self.send(method, path, credentials, body, safety).await?;
        if !response.status.is_redirection() {
            return Ok(response);
        }
        let status = response.status;
        // Only after 307 and 308 does a client repeat the same method and body (RFC 9110 §15.4).
        // Other redirects are followed only for a GET.
        let keeps_all = matches!(
            status,
            StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT
        );
        let moved = self.redirect_on_this_bmc(&response);
        let Some(moved) =
            moved.filter(|moved| moved != path && (keeps_all || *method == Method::GET))
        else {
            return Ok(response);
        };
        let response = Box::pin(self.send(method, &moved, credentials, body, safety)).await?;
        let is_for_good = matches!(
            status,
            StatusCode::MOVED_PERMANENTLY | StatusCode::PERMANENT_REDIRECT
        );
        if is_for_good && response.status.is_success() {
            for known in [&mut self.link.system, &mut self.link.sessions] {
                if known.as_ref() == Some(path) {
                    *known = Some(moved.clone());
                }
            }
        }
        Ok(response)
    }

    /// Sends one request, either on the connection that was kept open after the previous request,
    /// or on a new connection.
    async fn send(
        &mut self,
        method: &Method,
        path: &Uri,
        credentials: &Credentials,
        body: &Option<Bytes>,
        safety: RepeatSafety,
    ) -> Result<HttpResponse, BmcError> {
        self.scope.check_deadline()?;
        Counters::add(&self.shared.counters.requests);
        let recorded = crate::transcript::redfish(
            self.target,
            (method, path),
            [
                credentials.as_ref().map(|(_, value)| value),
                self.if_match.as_ref().filter(|_| *method == Method::PATCH),
            ],
            body.as_deref().unwrap_or_default(),
        );
        let record = move |response: HttpResponse| {
            if let Some(recorded) = recorded {
                recorded.redfish(response.status, &response.headers, &response.body);
            }
            response
        };
        let mut kept = self.link.stream.take().filter(|_| self.may_reuse(safety));
        if let Some(stream) = kept.take_if(|stream| stream.is_usable(Waker::noop())) {
            self.count_attempt_once();
            self.before_request(method, credentials);
            let request = self.build(method, path, credentials, body);
            match exchange(stream, request, self.body_max).await {
                Ok((response, stream)) => {
                    self.link.reuse = Reuse::Works;
                    self.keep(stream, credentials);
                    return Ok(record(response));
                }
                // The BMC closed the idle connection while we were writing the request.
                Err(ExchangeError::Closed(_)) if safety == RepeatSafety::Harmless => {
                    self.count_break()
                }
                Err(error) => return Err(self.broken(method, error)),
            }
        }
        drop(kept);
        // `connect` and `exchange` are boxed. A new connection is rarely needed, and without boxing
        // their futures would enlarge the future of every request.
        let stream = Box::pin(self.connect()).await?;
        self.before_request(method, credentials);
        let request = self.build(method, path, credentials, body);
        match Box::pin(exchange(stream, request, self.body_max)).await {
            Ok((response, stream)) => {
                self.keep(stream, credentials);
                Ok(record(response))
            }
            Err(error) => Err(self.broken(method, error)),
        }
    }

    /// Notes that the command may have been sent, if the next request changes something. Extends
    /// the call by up to [`LOGIN_WAIT`] if the request tests the password: it opens a session, or
    /// uses basic authentication that the BMC may refuse.
    fn before_request(&mut self, method: &Method, credentials: &Credentials) {
        let opens_session =
            credentials.is_none() && method == Method::POST && self.target.username.is_some();
        let is_basic = matches!(credentials, Some((name, _)) if name == header::AUTHORIZATION);
        if opens_session || is_basic && self.tests_basic {
            self.scope
                .set_login_deadline(Some(Instant::now() + LOGIN_WAIT));
        }
        self.link.is_basic_unanswered |= is_basic;
        if method != Method::GET && !opens_session {
            self.scope.note_change();
        }
    }

    /// Whether the last response of this call arrived less than `WARM` ago.
    fn is_warm(&self) -> bool {
        self.responded_at.is_some_and(|at| at.elapsed() < WARM)
    }

    /// Whether a request is allowed to use a connection that has already carried a request.
    /// `safety` says whether it would do harm if the request ran twice.
    fn may_reuse(&self, safety: RepeatSafety) -> bool {
        match (self.link.reuse, safety) {
            (Reuse::Breaks(times), RepeatSafety::Harmless) => times < BREAKS_MAX,
            (_, RepeatSafety::Harmless) => true,
            (Reuse::Works, RepeatSafety::Harmful) => self.is_warm(),
            (_, RepeatSafety::Harmful) => false,
        }
    }

    /// Counts a reused connection that turned out to be closed, towards `BREAKS_MAX`. A connection
    /// that had been idle for `WARM` or longer is not counted, because it is normal for a BMC to
    /// close idle connections.
    fn count_break(&mut self) {
        if self.is_warm() {
            let before = match self.link.reuse {
                Reuse::Breaks(times) => times,
                Reuse::Untried | Reuse::Works => 0,
            };
            self.link.reuse = Reuse::Breaks(before.saturating_add(1));
        }
    }

    /// Keeps a connection for the next request, unless the limit of open connections is exceeded or
    /// this BMC serves only one request per connection.
    fn keep(&mut self, stream: Option<Stream>, credentials: &Credentials) {
        self.link.is_basic_unanswered &= credentials.is_none();
        self.responded_at = Some(Instant::now());
        self.scope.set_login_deadline(None);
        let is_wanted = self.may_reuse(RepeatSafety::Harmless) && !self.shared.pool.is_over();
        self.link.stream = stream.filter(|_| is_wanted);
    }

    /// Counts the reuse of an open connection as a connection attempt, but only if the call has
    /// made no attempt yet. So further requests on that connection do not increase the count.
    fn count_attempt_once(&self) {
        let attempts = &self.scope.attempts;
        if attempts.load(Ordering::Relaxed) == 0 {
            attempts.store(1, Ordering::Relaxed);
        }
    }

    pub(super) fn build(
        &self,
        method: &Method,
        path: &Uri,
        credentials: &Credentials,
        body: &Option<Bytes>,
    ) -> Request<Full<Bytes>> {
        let json = HeaderValue::from_static("application/json");
        let mut headers = HeaderMap::with_capacity(8);
        headers.insert(header::HOST, self.link.host.clone());
        headers.insert(header::ACCEPT, json.clone());
        headers.insert(ODATA_VERSION, HeaderValue::from_static("4.0"));
        if !self.link.any_encoding {
            headers.insert(
                header::ACCEPT_ENCODING,
                HeaderValue::from_static("identity"),
            );
        }
        if let Some((name, value)) = credentials {
            headers.insert(name, value.clone());
        }
        if let Some(version) = self.if_match.clone().filter(|_| *method == Method::PATCH) {
            headers.insert(header::IF_MATCH, version);
        }
        if body.is_some() {
            headers.insert(header::CONTENT_TYPE, json);
        }
        let mut request = Request::new(Full::new(body.clone().unwrap_or_default()));
        *request.method_mut() = method.clone();
        *request.uri_mut() = path.clone();
        *request.headers_mut() = headers;
        request
    }

    /// Opens a new connection. If the connection pool is full, closes another connection first.
    pub(super) async fn connect(&mut self) -> Result<Stream, BmcError> {
        self.scope.check_deadline()?;
        let shared = self.shared;
        self.scope.attempts.fetch_add(1, Ordering::Relaxed);
        if shared.pool.is_full() {
            shared.pool.close_one();
        }
        let tickets = Arc::clone(&self.link.tickets);
        let connector = Connector {
            tls: &shared.tls,
            tickets: &tickets,
            open: &shared.pool.open,
            timeout: shared.connect_timeout.get(),
        };
        let mut connected = connector.connect(self.target).await;
        if let Err(ConnectError::NoDescriptors) = connected {
            shared.pool.close_one();
            connected = connector.connect(self.target).await;
        }
        let (stream, handshake) = connected.map_err(|error| self.unconnected(error))?;
        Counters::add(&shared.counters.connections);
        match handshake {
            Some(HandshakeKind::Resumed) => Counters::add(&shared.counters.handshakes_resumed),
            Some(HandshakeKind::Full | HandshakeKind::FullWithHelloRetryRequest) => {
                Counters::add(&shared.counters.handshakes_full);
            }
            None => {}
        }
        Ok(stream)
    }

    /// Returns the target of a redirect, if it is on this BMC.
    pub(super) fn redirect_on_this_bmc(&self, response: &HttpResponse) -> Option<Uri> {
        let location = response.headers.get(header::LOCATION)?.to_str().ok()?;
        path_at(&self.target.origin, location)
    }
}

/// Returns the path of `location`, the value of a `Location` header, unless it points to a
/// different origin than `origin`. That includes another port, to which a Lenovo x3650 M5
/// redirects: behind a port forward, another BMC would get the credentials.
fn path_at(origin: &str, location: &str) -> Option<Uri> {
    let (own, url) = (Url::split(origin), Url::split(location));
    // RFC 9110 §4.2.3
    let is_same_origin = url.prefix.eq_ignore_ascii_case(own.prefix)
        && url.login.is_none()
        && url
            .host_and_port()
            .0
            .eq_ignore_ascii_case(own.host_and_port().0)
        && url.web_port() == own.web_port();
    (url.prefix.is_empty() || is_same_origin).then(|| decode::link(location))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_is_followed_on_the_same_origin_only() {
        let path =
            |origin: &str, location: &str| path_at(origin, location).map(|uri| uri.to_string());
        let here = "https://bmc.example";
        for location in [
            "/redfish/v1/Systems/1/",
            "https://bmc.example/redfish/v1/Systems/1/",
            "HTTPS://BMC.example:443/redfish/v1/Systems/1/",
        ] {
            let found = path(here, location);
            assert_eq!(
                found.as_deref(),
                Some("/redfish/v1/Systems/1/"),
                "{location}"
            );
        }
        for location in [
            "http://bmc.example/a",
            "https://bmc.example.org/a",
            "https://bmc.example:8443/a",
            "https://bmc.example:x/a",
            "https://user@bmc.example/a",
            "//elsewhere/a",
            "https://bmc.example",
            "a",
            "",
        ] {
            assert_eq!(path(here, location), None, "{location}");
        }
        assert_eq!(
            path("http://[fd00::1]:80", "http://[fd00::1]/a").as_deref(),
            Some("/a")
        );
    }
}
