//! One caller's turn with one BMC: requests with credentials, and what HTTP statuses mean.
//!
//! Owns the one new login after a session ended, and the repetition of questions that a BMC stumbled on: a resource that is
//! missing for a moment must not look as if it were not there. What went wrong is put into words in `failure`; which connection
//! carries a request stands in `delivery`. No command is repeated here: that is the caller's business.

use super::answer;
use super::exchange::HttpAnswer;
use super::pool::{Link, Login, Twice};
use super::{Shared, Turn};
use crate::vendor::Vendor;
use baton_model::driver::redfish::{RedfishAuth, RedfishTarget};
use baton_model::machine::BmcError;
use bytes::Bytes;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{Method, StatusCode, Uri};
use std::time::Duration;
use tokio::time::Instant;

/// The header of a Redfish session (DSP0266 §Sessions).
pub(super) const X_AUTH_TOKEN: HeaderName = HeaderName::from_static("x-auth-token");

/// A name and value of the header that authenticates a request.
pub(super) type Credentials = Option<(HeaderName, HeaderValue)>;

/// The message that a session has ended, whatever the status it comes with (DSP0268, Base registry).
const NO_SESSION: &str = "NoValidSession";

/// Pauses before a question is asked again that the BMC stumbled on. sushy asks up to ten times; after this, whoever asked
/// decides.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];

/// Longest `Retry-After` that is waited for here, with the BMC's only conversation.
const PATIENCE_MAX: Duration = Duration::from_secs(5);

/// Longest time for one of many requests, as in Ironic. Lenovo's SR635 needs up to 30 s for its system (check_redfish issue 40), and
/// changes of BIOS settings take longer.
const REQUEST_MAX: Duration = Duration::from_secs(60);

/// What has to be left of the turn after a pause, lest it end in silence and not with the BMC's words: time for a slow answer.
const REST_MIN: Duration = Duration::from_secs(2);

/// One caller's turn. Holds the link's lock for as long as it lives.
pub(super) struct Conversation<'a> {
    pub(super) shared: &'a Shared,
    pub(super) link: &'a mut Link,
    pub(super) target: &'a RedfishTarget,
    /// What the caller wants, when it must end, and how many connections it took.
    pub(super) turn: &'a Turn<'a>,
    /// Questions that the BMC stumbles on are asked again. Reads of the power state and of sensors are not: they come again.
    pub(super) is_patient: bool,
    /// The BMC has no session for us just now, and basic may stand in for this one turn.
    pub(super) basic_this_turn: bool,
    /// The BMC has refused a session in this turn.
    pub(super) was_session_refused: bool,
    /// The version that the next `PATCH` is meant for.
    pub(super) if_match: Option<HeaderValue>,
    /// The BMC has accepted our credentials in this turn.
    pub(super) is_known: bool,
    /// Largest answer that is read, in bytes.
    pub(super) body_max: usize,
    /// When this turn's connection brought its last answer.
    pub(super) answered_at: Option<Instant>,
    /// The address of an image, which may hold a secret.
    pub(super) image: Option<Box<str>>,
}

/// Whether the BMC may answer the same question better in a moment (sushy release note get-retry).
fn has_stumbled(told: &Result<HttpAnswer, BmcError>) -> bool {
    match told {
        Ok(answer) => {
            answer.status.is_server_error() && answer.status != StatusCode::NOT_IMPLEMENTED
        }
        Err(BmcError::Busy { retry_after, .. }) => {
            retry_after.is_none_or(|pause| pause <= PATIENCE_MAX)
        }
        Err(_) => false,
    }
}

impl Conversation<'_> {
    /// Sends a request as the configured user and judges the status. Returned answers are 2xx, or 4xx and 5xx that mean
    /// different things to different callers; never 3xx, 401, 429 or 503.
    pub(super) async fn request(
        &mut self,
        method: &Method,
        path: &Uri,
        body: Option<Bytes>,
    ) -> Result<HttpAnswer, BmcError> {
        if self.is_patient {
            Box::pin(self.request_patiently(method, path, body)).await
        } else {
            self.request_once(method, path, body).await
        }
    }

    /// One of many requests: it has a time limit of its own, and a question is asked again where the BMC stumbled.
    async fn request_patiently(
        &mut self,
        method: &Method,
        path: &Uri,
        body: Option<Bytes>,
    ) -> Result<HttpAnswer, BmcError> {
        let mut pauses = PAUSES.into_iter();
        loop {
            let asked = self.request_once(method, path, body.clone());
            let Ok(told) = tokio::time::timeout(REQUEST_MAX, asked).await else {
                return Err(self.turn.silent(REQUEST_MAX));
            };
            if *method != Method::GET || !has_stumbled(&told) {
                return told;
            }
            let wish = match &told {
                Err(BmcError::Busy { retry_after, .. }) => *retry_after,
                _ => None,
            };
            let Some(pause) = pauses.next() else {
                return told;
            };
            if !self.rest(wish.unwrap_or(pause)).await {
                return told;
            }
        }
    }

    /// Lets time pass, if enough of the turn is left after it. Says whether it did.
    pub(super) fn rest(&self, pause: Duration) -> impl Future<Output = bool> + use<> {
        let until = Instant::now() + pause;
        let fits = until + REST_MIN < self.turn.deadline;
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
    ) -> Result<HttpAnswer, BmcError> {
        let mut logged_in_again = false;
        loop {
            let had_session = self.link.session.is_some();
            let credentials = self.credentials().await?;
            let twice = Twice::of(method);
            let answer = self.fetch(method, path, &credentials, &body, twice).await?;
            let status = answer.status;
            let is_basic = self.uses_basic();
            if status.is_success() {
                self.is_known = true;
                self.link.basic_works = is_basic;
                return Ok(answer);
            }
            match status {
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                    let words = answer::error_words(&answer.body);
                    if Vendor::means_sessions_full(&words) {
                        return Err(self.busy(&answer));
                    }
                    // 403 is for a user who is known and may not do this (DSP0266 §Status codes). Where that is not sure, it means the
                    // login: with basic authentication the first request is one, and a session may have ended.
                    let is_over = status == StatusCode::UNAUTHORIZED || words.contains(NO_SESSION);
                    let is_known = self.is_known || (is_basic && self.link.basic_works);
                    if !is_over && (is_known || self.turn.bound_to.is_some()) {
                        return Ok(answer);
                    }
                    if self.turn.bound_to.is_some() {
                        self.link.session = None;
                        return Err(self.session_is_over());
                    }
                    if had_session && !logged_in_again {
                        // The request was refused, so repeating it is safe.
                        if is_over {
                            self.link.session = None;
                        } else {
                            Box::pin(self.log_out()).await;
                        }
                        logged_in_again = true;
                        continue;
                    }
                    self.link.basic_works = false;
                    if self.link.login == Login::Basic {
                        // With a session service, the next attempt is one failed login instead of two.
                        self.link.login = match self.link.sessions {
                            Some(_) if self.was_session_refused => Login::Session,
                            _ => Login::Unknown,
                        };
                    }
                    return Err(self.refused(&answer));
                }
                StatusCode::NOT_ACCEPTABLE if !self.link.any_encoding => {
                    // sushy: some BMCs insist on an encoding of their own.
                    self.link.any_encoding = true;
                }
                StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
                    return Err(self.busy(&answer));
                }
                status if status.is_redirection() => return Err(self.redirected(&answer)),
                // What a BMC cannot tell now is not absent, whatever the status.
                _ if *method == Method::GET
                    && Vendor::means_busy(&answer::error_words(&answer.body)) =>
                {
                    return Err(self.busy(&answer));
                }
                _ => return Ok(answer),
            }
        }
    }

    /// How this BMC is logged in to.
    pub(super) fn auth(&self) -> RedfishAuth {
        self.target.auth.unwrap_or(self.shared.auth)
    }

    /// Whether requests of this turn go out with basic authentication.
    pub(super) fn uses_basic(&self) -> bool {
        match self.auth() {
            RedfishAuth::Basic => true,
            RedfishAuth::Session => false,
            RedfishAuth::Auto => self.basic_this_turn || self.link.login == Login::Basic,
        }
    }
}
