//! A `Conversation` gives one call (such as "set the boot device") exclusive use of one BMC. It
//! sends authenticated requests and interprets their HTTP statuses.
//!
//! If the Redfish session has ended, the conversation logs in again, at most one time per request.
//! It retries GET requests after transient failures, so that a briefly unavailable resource is not
//! mistaken for an absent one. The module `failure` builds the error messages, and the module
//! `delivery` chooses the connection. Commands are never retried here; the caller decides whether
//! to retry them.

use super::decode;
use super::exchange::HttpResponse;
use super::login_history::Fallback;
use super::pool::{Link, LoginMethod, RepeatSafety};
use super::{CallScope, ONLY_READS, Shared};
use crate::vendor::Vendor;
use baton_model::driver::redfish::{RedfishAuth, RedfishTarget};
use baton_model::machine::BmcError;
use baton_model::secret::Secret;
use bytes::Bytes;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{Method, StatusCode, Uri};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

/// A name and value of the header that authenticates a request.
pub(super) type Credentials = Option<(HeaderName, HeaderValue)>;

/// The message id which says that a session has ended, regardless of the HTTP status (DSP0268, Base
/// registry).
const NO_SESSION: &str = "NoValidSession";

/// Delays before the retries of a GET after a transient failure. sushy tries up to ten times. baton
/// retries only twice here, and then lets the caller decide whether to try again.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];

/// Longest `Retry-After` that is waited for here. The wait blocks all other calls to the BMC.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(5);

/// Timeout for each single request of a call that makes many requests. Ironic has the same timeout.
/// Lenovo's SR635 needs up to 30 s to return its ComputerSystem resource (check_redfish issue 40),
/// and changes of BIOS settings take longer.
const REQUEST_MAX: Duration = Duration::from_secs(60);

/// A request is retried only if, after the delay before the retry, at least this much time is left
/// until the call's deadline. That is enough for a slow response. With less time, the call would
/// end with a timeout instead of the BMC's error message.
const REMAINING_MIN: Duration = Duration::from_secs(2);

/// The state of one call to one BMC. `link` is the state that is kept for the BMC between calls,
/// such as its connection and session. `link` stays locked for as long as the `Conversation`
/// exists.
pub(super) struct Conversation<'a> {
    pub(super) shared: &'a Shared,
    pub(super) link: &'a mut Link,
    pub(super) target: &'a RedfishTarget,
    /// The call's operation name, its deadline, and its count of connection attempts.
    pub(super) scope: &'a CallScope<'a>,
    /// Whether GET requests are retried after transient failures. Not set for reads of the power
    /// state, of sensors and of the event log, which are repeated periodically anyway.
    pub(super) retries_reads: bool,
    /// The BMC cannot open a session right now, so basic authentication is used for this call only.
    pub(super) basic_this_call: bool,
    /// Set with `basic_this_call` if a refusal need not mean that the password is wrong.
    pub(super) fallback: Option<Box<Fallback>>,
    /// Basic authentication was in doubt before this call. A response to the service root does not
    /// change that, because it needs no password.
    pub(super) tests_basic: bool,
    /// The BMC has refused to open a session during this call.
    pub(super) was_session_refused: bool,
    /// A login has opened the session for the current request.
    pub(super) has_logged_in: bool,
    /// The ETag for the `If-Match` header of the next `PATCH`.
    pub(super) if_match: Option<HeaderValue>,
    /// The BMC has accepted our credentials during this call.
    pub(super) is_authenticated: bool,
    /// Maximum size of a response body, in bytes.
    pub(super) body_max: usize,
    /// Whether a resource whose whole body is `null` counts as absent, instead of as an error.
    pub(super) is_null_absent: bool,
    /// When the last response of this call arrived.
    pub(super) responded_at: Option<Instant>,
    /// The URL of the boot or firmware image that this call uses, or of its event subscription. The
    /// URL can contain a secret, so it is masked in errors.
    pub(super) image: Option<Box<str>>,
    /// The password that this call sets, or empty. A BMC quotes a password that it declines.
    pub(super) new_password: Secret<Box<str>>,
}

/// Whether the request failed in a way that a retry a moment later could fix (see the sushy release
/// note `get-retry`).
fn is_transient_failure(result: &Result<HttpResponse, BmcError>) -> bool {
    match result {
        Ok(response) => {
            response.status.is_server_error() && response.status != StatusCode::NOT_IMPLEMENTED
        }
        Err(BmcError::Busy { retry_after, .. }) => {
            retry_after.is_none_or(|pause| pause <= RETRY_WAIT_MAX)
        }
        Err(_) => false,
    }
}

impl Conversation<'_> {
    /// Sends a request with the configured BMC credentials and checks the status. A returned
    /// response is 2xx, or a 4xx or 5xx that the caller has to interpret. It is never 3xx, 401, 429
    /// or 503, except that a read-only client gets a 401 that concerns only this resource.
    pub(super) async fn request(
        &mut self,
        method: &Method,
        path: &Uri,
        body: Option<Bytes>,
    ) -> Result<HttpResponse, BmcError> {
        if *method != Method::GET && self.is_read_only() {
            return Err(self.unsupported(ONLY_READS));
        }
        if self.retries_reads {
            Box::pin(self.request_with_retries(method, path, body)).await
        } else {
            self.request_once(method, path, body).await
        }
    }

    /// Sends a request with its own timeout, and retries a GET after a transient failure.
    async fn request_with_retries(
        &mut self,
        method: &Method,
        path: &Uri,
        body: Option<Bytes>,
    ) -> Result<HttpResponse, BmcError> {
        let mut pauses = PAUSES.into_iter();
        loop {
            let attempt = self.request_once(method, path, body.clone());
            let Ok(result) = tokio::time::timeout(REQUEST_MAX, attempt).await else {
                return Err(self.scope.silent(REQUEST_MAX));
            };
            if *method != Method::GET || !is_transient_failure(&result) {
                return result;
            }
            let requested_delay = match &result {
                Err(BmcError::Busy { retry_after, .. }) => *retry_after,
                _ => None,
            };
            let Some(pause) = pauses.next() else {
                return result;
            };
            if !self
                .sleep_if_time_left(requested_delay.unwrap_or(pause))
                .await
            {
                return result;
            }
        }
    }

    /// Sleeps for `pause` if enough time remains until the deadline afterwards. Returns whether it
    /// slept.
    pub(super) fn sleep_if_time_left(&self, pause: Duration) -> impl Future<Output = bool> + use<> {
        let until = Instant::now() + pause;
        let fits = until + REMAINING_MIN < self.scope.deadline;
        async move {
            if fits {
                tokio::time::sleep_until(until).await;
            }
            fits
        }
    }

    async fn request_once(
        &mut self,
        method: &Method,
        path: &Uri,
        body: Option<Bytes>,
    ) -> Result<HttpResponse, BmcError> {
        self.has_logged_in = false;
        loop {
            let credentials = self.credentials().await?;
            let had_session = self.link.session.is_some() && !self.has_logged_in;
            let safety = RepeatSafety::of(method);
            let response = self
                .fetch(method, path, &credentials, &body, safety)
                .await?;
            let status = response.status;
            let is_basic = self.uses_basic();
            if status.is_success() {
                if !self.is_root_in_fallback(path) {
                    self.is_authenticated = true;
                    self.link.basic_works = is_basic;
                    self.accept_fallback();
                }
                return Ok(response);
            }
            if !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
                self.accept_fallback();
            }
            self.check_expiry(&response)?;
            match status {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                    let message = decode::error_message(&response.body);
                    if Vendor::means_sessions_full(&message) {
                        return Err(self.busy(&response));
                    }
                    // 403 normally means that an authenticated user lacks a permission (DSP0266
                    // §Status codes), and is then returned to the caller. But if the BMC has not
                    // yet accepted our credentials, a 403 is treated as a failed login, because it
                    // can have two other causes. With basic authentication, which has no separate
                    // login, the credentials can be wrong. With a session, the session can have
                    // ended.
                    let is_over =
                        status == StatusCode::UNAUTHORIZED || message.contains(NO_SESSION);
                    let is_authenticated =
                        self.is_authenticated || (is_basic && self.link.basic_works);
                    if !is_over && (is_authenticated || self.scope.bound_to.is_some()) {
                        return Ok(response);
                    }
                    // Some BMCs send 401 for a resource that a read-only account may not read.
                    if self.is_read_only()
                        && self.link.session.is_some()
                        && (!had_session || Box::pin(self.can_read_system(&credentials)).await?)
                    {
                        return Ok(response);
                    }
                    // An iLO does so now and then for a sensor, although the password is right.
                    let (system, is_read) = (self.link.system.as_ref(), *method == Method::GET);
                    let reads_system = is_read && system == Some(path);
                    if is_read
                        && system.is_some_and(|system| system != path)
                        && (self.has_logged_in
                            || is_basic
                                && self.link.basic_works
                                && Box::pin(self.can_read_system(&credentials)).await?)
                    {
                        let text = self.error_text(&response);
                        return Err(self.garbled(&format!("{}: {text}", path.path())));
                    }
                    if self.scope.bound_to.is_some() {
                        self.discard_session();
                        return Err(self.session_is_over());
                    }
                    if had_session {
                        // The request was refused, so repeating it is safe. A 401 can also mean
                        // that the account lacks a right, and that session must not stay open. A
                        // conductor's account may read the system, so there the session has ended.
                        let session = self.discard_session();
                        if !is_over || !reads_system || self.is_read_only() {
                            Box::pin(self.release_session(session)).await;
                        }
                        continue;
                    }
                    self.link.basic_works = false;
                    if self.link.login == LoginMethod::Basic {
                        // The BMC has refused basic authentication. If it has also refused to open
                        // a session in this call, use only sessions from now on. If the password is
                        // wrong, the next call then tries only one method, and so causes one failed
                        // login instead of two.
                        self.link.login = match self.link.sessions {
                            Some(_) if self.was_session_refused => LoginMethod::Session,
                            _ => LoginMethod::Unknown,
                        };
                    }
                    return Err(self.unauthenticated(&response));
                }
                StatusCode::NOT_ACCEPTABLE if !self.link.any_encoding => {
                    // Retry without `Accept-Encoding: identity`. According to sushy, some BMCs
                    // refuse that header.
                    self.link.any_encoding = true;
                }
                StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                    return Err(self.busy(&response));
                }
                status if status.is_redirection() => return Err(self.redirected(&response)),
                _ if Vendor::means_login_delay(&decode::error_message(&response.body)) => {
                    return Err(self.unauthenticated(&response));
                }
                // Whatever the status, a "busy" message means that the resource exists but is
                // temporarily unavailable.
                _ if *method == Method::GET
                    && Vendor::means_busy(&decode::error_message(&response.body)) =>
                {
                    return Err(self.busy(&response));
                }
                _ => return Ok(response),
            }
        }
    }

    /// Tests credentials without a new login. Returns `false` if the system's path is not known
    /// yet.
    async fn can_read_system(&mut self, token: &Credentials) -> Result<bool, BmcError> {
        let Some(system) = self.link.system.clone() else {
            return Ok(false);
        };
        let response = self
            .fetch(&Method::GET, &system, token, &None, RepeatSafety::Harmless)
            .await?;
        Ok(response.status.is_success())
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.shared.is_read_only.load(Ordering::Relaxed)
    }

    /// Returns the authentication type for this BMC.
    pub(super) fn auth(&self) -> RedfishAuth {
        self.target.auth.unwrap_or(self.shared.auth)
    }

    /// Whether the requests of this call use basic authentication.
    pub(super) fn uses_basic(&self) -> bool {
        match self.auth() {
            RedfishAuth::Basic => true,
            RedfishAuth::Session => self.basic_this_call,
            RedfishAuth::Auto => self.basic_this_call || self.link.login == LoginMethod::Basic,
        }
    }
}
