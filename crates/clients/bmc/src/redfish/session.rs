//! Logging in and out. Source: DSP0266 §Sessions.
//!
//! The authentication methods are tried in the same order as in Ironic (`redfish_auth_type`) and
//! sushy (`auth.py`). `auto` tries a Redfish session first, and then basic authentication. Unlike
//! sushy, it also does so after a session has worked, unless the BMC refuses the password
//! (`fallback`).

use super::Counters;
use super::conversation::{Conversation, Credentials};
use super::decode;
use super::exchange::{HttpResponse, X_AUTH_TOKEN};
use super::login_history::LoginFailure;
use super::pool::RepeatSafety;
use super::pool::{LoginMethod, RedfishSession};
use crate::vendor::Vendor;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use baton_model::driver::redfish::RedfishAuth;
use baton_model::machine::BmcError;
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, HeaderValue, LOCATION, RETRY_AFTER};
use hyper::{Method, StatusCode, Uri};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Every session path contains the segment `Sessions` (DSP0266 §Sessions). A path is checked before
/// the DELETE that closes a session, so that no other resource is ever deleted.
fn is_session_path(path: &Uri) -> bool {
    path.path().to_ascii_lowercase().contains("/sessions/")
}

/// A session is replaced at this age: iDRAC 9 with old firmware stops responding on sessions that
/// are kept for weeks (check_redfish issue 166).
const SESSION_AGE_MAX: Duration = Duration::from_hours(24);

impl Conversation<'_> {
    /// Returns the authentication header for the next request. Logs in if a session is needed and
    /// none is open.
    pub(super) async fn credentials(&mut self) -> Result<Credentials, BmcError> {
        if let Some(session) = self.scope.bound_to
            && self.link.session_path() != Some(session)
        {
            return Err(self.session_is_over());
        }
        if self.target.username.is_none() {
            return Ok(None);
        }
        if self.is_read_only() {
            let history = &self.shared.login_history;
            if let Some(refusal) = history.with(self.target, |account| account.refusal.clone()) {
                return Err(*refusal);
            }
        }
        let session = self.link.session.as_ref();
        if self.scope.bound_to.is_none()
            && session.is_some_and(|session| session.since.elapsed() > SESSION_AGE_MAX)
        {
            Box::pin(self.log_out()).await;
        }
        if !self.uses_basic() && self.link.session.is_none() {
            Box::pin(self.log_in()).await?;
        }
        if self.uses_basic() {
            return self.basic().map(|value| Some((AUTHORIZATION, value)));
        }
        Ok(self
            .link
            .session
            .as_ref()
            .map(|session| (X_AUTH_TOKEN, session.token.clone())))
    }

    /// Returns the `Authorization: Basic` header, which is cached per BMC.
    fn basic(&mut self) -> Result<HeaderValue, BmcError> {
        if let Some(basic) = &self.link.basic {
            return Ok(basic.clone());
        }
        let username = self.target.username.as_deref().unwrap_or_default();
        let pair = format!("{username}:{}", self.target.password.expose());
        let mut basic = HeaderValue::from_str(&format!("Basic {}", BASE64.encode(pair)))
            .map_err(|_| self.misconfigured("redfish_username or redfish_password is too long"))?;
        basic.set_sensitive(true);
        self.link.basic = Some(basic.clone());
        Ok(basic)
    }

    /// Opens a session. If that fails and the authentication type is `auto`, some failures lead to
    /// basic authentication instead of an error.
    async fn log_in(&mut self) -> Result<(), BmcError> {
        let prefers_session = self.link.login == LoginMethod::Session;
        let may_fall_back =
            self.auth() == RedfishAuth::Auto && !(prefers_session && self.is_read_only());
        let history = &self.shared.login_history;
        let may_need_basic =
            history.with(self.target, |account| account.may_need_basic(self.target));
        let sessions = self.sessions_path().await?;
        if let Some(session) = self.shared_session() {
            self.use_session(session);
            return Ok(());
        }
        // A read-only client sends a wrong password only once, so the service root decides how.
        if self.is_read_only() && may_fall_back && may_need_basic && self.link.sessions.is_none() {
            self.link.login = LoginMethod::Basic;
            return Ok(());
        }
        let may_need_basic = may_need_basic && !prefers_session && !self.is_read_only();
        self.check_login_pause()?;
        let body = serde_json::json!({
            "UserName": self.target.username.as_deref().unwrap_or_default(),
            "Password": self.target.password.expose(),
        });
        let body = Bytes::from(body.to_string());
        // Safe to repeat: at worst two sessions are opened, and one of them expires.
        let response = self
            .fetch(
                &Method::POST,
                &sessions,
                &None,
                &Some(body),
                RepeatSafety::Harmless,
            )
            .await?;
        // A BMC that opens no session for an expired password must still take its change.
        if let Err(expired) = self.check_expiry(&response) {
            if self.is_read_only() {
                return Err(expired);
            }
            self.basic_this_call = true;
            return Ok(());
        }
        match self.opened(&response) {
            Ok(session) => {
                Counters::add(&self.shared.counters.logins);
                let session = Arc::new(session);
                history.with(self.target, |account| {
                    account.record_session(self.target, &session);
                });
                self.use_session(session);
                (self.is_authenticated, self.has_logged_in) = (true, true);
                Ok(())
            }
            Err(full @ BmcError::Busy { .. }) if may_fall_back && is_out_of_sessions(&response) => {
                self.fall_back(LoginFailure::SessionsFull, full)
            }
            // A BMC that asks for a pause, or delays logins, gets no further request.
            Err(busy @ BmcError::Busy { retry_after, .. })
                if retry_after.is_some()
                    || response.headers.contains_key(RETRY_AFTER)
                    || self.is_read_only() =>
            {
                Err(busy)
            }
            Err(busy @ BmcError::Busy { .. }) if may_fall_back => {
                self.fall_back(LoginFailure::Busy, busy)
            }
            // Trying basic authentication would be a second failed login, and BMCs lock accounts
            // after three.
            Err(refused @ BmcError::Refused { .. }) if !may_need_basic => Err(refused),
            // A server error may be temporary, and so is the failure of a session service that has
            // worked. Any other failure is taken as permanent.
            Err(error)
                if may_fall_back && (response.status.is_server_error() || prefers_session) =>
            {
                self.fall_back(LoginFailure::Other, error)
            }
            Err(error) if may_fall_back => {
                self.was_session_refused = matches!(error, BmcError::Refused { .. });
                self.link.login = LoginMethod::Basic;
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the session that another system of this BMC has opened with the same credentials.
    fn shared_session(&self) -> Option<Arc<RedfishSession>> {
        let history = &self.shared.login_history;
        let session = history.with(self.target, |account| {
            account
                .unclosed
                .take()
                .or_else(|| account.session.upgrade())
        })?;
        let can_share = session.target.shares_session_with(self.target)
            && session.since.elapsed() <= SESSION_AGE_MAX
            && !self.scope.tests_password;
        can_share.then_some(session)
    }

    fn use_session(&mut self, session: Arc<RedfishSession>) {
        (self.link.session, self.link.tasks) = (Some(session), None);
        // A further login can follow a restart of the BMC, with new firmware.
        self.link.inherits_tasks &= self.link.login != LoginMethod::Session;
        self.link.login = LoginMethod::Session;
    }

    /// Takes the session from this link, and offers it to no other one, because it may have ended.
    pub(super) fn discard_session(&mut self) -> Option<Arc<RedfishSession>> {
        let session = self.link.session.take()?;
        self.shared.login_history.with(self.target, |account| {
            if account.session.as_ptr() == Arc::as_ptr(&session) {
                account.session = Weak::new();
            }
        });
        Some(session)
    }

    /// Extracts the new session from the response to a login.
    fn opened(&self, response: &HttpResponse) -> Result<RedfishSession, BmcError> {
        let status = response.status;
        if is_out_of_sessions(response)
            || status == StatusCode::SERVICE_UNAVAILABLE
            || status == StatusCode::TOO_MANY_REQUESTS
        {
            return Err(self.busy(response));
        }
        match status {
            status if status.is_success() => {}
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => return Err(self.refused(response)),
            // Many BMCs return 400 for a wrong password (DSP0266 leaves the status open).
            StatusCode::BAD_REQUEST => return Err(self.refused(response)),
            StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED => {
                return Err(self.missing(&format!(
                    "it has no session service ({}); set redfish_auth_type to basic",
                    self.error_text(response)
                )));
            }
            _ => return Err(self.unexpected(response)),
        }
        // Copy the token. A `HeaderValue` from a response points into hyper's read buffer, and
        // would keep all 8 KiB of that buffer allocated.
        let copy = |token: &HeaderValue| HeaderValue::from_bytes(token.as_bytes()).ok();
        let token = response.headers.get(X_AUTH_TOKEN).and_then(copy);
        let mut token = token.ok_or_else(|| {
            self.garbled(
                "No X-Auth-Token returned from remote host when attempting to establish a session; \
                 set redfish_auth_type to basic if it has no sessions",
            )
        })?;
        token.set_sensitive(true);
        let location = response
            .headers
            .get(LOCATION)
            .and_then(|location| location.to_str().ok())
            .and_then(decode::link)
            .or_else(|| decode::link_at(&decode::resource(&response.body).ok()?, ""));
        Ok(RedfishSession {
            target: Arc::clone(&self.link.target),
            token,
            location,
            since: Instant::now(),
        })
    }

    /// Returns the path of the session collection: the link in the service root, or else the
    /// standard path.
    async fn sessions_path(&mut self) -> Result<Uri, BmcError> {
        if self.link.sessions.is_none() {
            // DSP0266 requires the service root to be readable without a login. If the read fails
            // anyway, the standard path is used.
            let root = self.root_path()?;
            let response = self
                .fetch(&Method::GET, &root, &None, &None, RepeatSafety::Harmless)
                .await?;
            if response.status.is_success()
                && let Ok(root) = decode::resource(&response.body)
            {
                self.learn_root(&root);
            } else if response.status == StatusCode::SERVICE_UNAVAILABLE
                || response.status == StatusCode::TOO_MANY_REQUESTS
            {
                return Err(self.busy(&response));
            } else if response.status.is_redirection() {
                return Err(self.redirected(&response));
            }
        }
        if let Some(sessions) = &self.link.sessions {
            return Ok(sessions.clone());
        }
        decode::link(&format!("{}SessionService/Sessions", self.target.root))
            .ok_or_else(|| self.misconfigured("redfish_address has an unusable path"))
    }

    /// Closes the session with this path, which can also be another client's session. Returns
    /// `true` if the session still existed, and `false` if it had already ended.
    pub(super) async fn close_session(&mut self, session: &str) -> Result<bool, BmcError> {
        let path = decode::link(session)
            .filter(is_session_path)
            .ok_or_else(|| self.misconfigured(&format!("{session} is no path of a session")))?;
        let response = self.request(&Method::DELETE, &path, None).await?;
        if self.link.session_path() == Some(session) {
            self.discard_session();
        }
        match response.status {
            status if status.is_success() => Ok(true),
            StatusCode::NOT_FOUND | StatusCode::GONE => Ok(false),
            _ => Err(self.unexpected(&response)),
        }
    }

    /// Gives up the link's session, if it has one.
    pub(super) async fn log_out(&mut self) {
        let session = self.link.session.take();
        if let Some(unclosed) = self.release_session(session).await
            && self.is_read_only()
        {
            let session = Arc::new(unclosed);
            self.shared.login_history.with(self.target, |account| {
                (account.session, account.unclosed) = (Arc::downgrade(&session), Some(session));
            });
        }
    }

    /// Closes a session that no link uses any more, and returns it if it may still be open. That is
    /// no error, because the BMC also expires sessions itself.
    pub(super) async fn release_session(
        &mut self,
        session: Option<Arc<RedfishSession>>,
    ) -> Option<RedfishSession> {
        let session = session.and_then(Arc::into_inner)?;
        if let Some(location) = &session.location
            && (!self.is_read_only() || is_session_path(location))
        {
            let token = Some((X_AUTH_TOKEN, session.token.clone()));
            let ended = self.fetch(
                &Method::DELETE,
                location,
                &token,
                &None,
                RepeatSafety::Harmless,
            );
            match ended.await {
                Ok(response) => {
                    Counters::add(&self.shared.counters.logouts);
                    if response.status.is_success() || response.status == StatusCode::UNAUTHORIZED {
                        return None;
                    }
                }
                Err(error) => {
                    tracing::debug!(bmc = %self.name(), %error, "could not close the Redfish session; it will expire");
                }
            }
        }
        Some(session)
    }
}

/// Whether the BMC reports that all its sessions are in use, whatever the error status.
fn is_out_of_sessions(response: &HttpResponse) -> bool {
    !response.status.is_success()
        && Vendor::means_sessions_full(&decode::error_message(&response.body))
}
