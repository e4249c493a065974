//! Basic authentication for one call, after a login has failed for another reason than the
//! password.
//!
//! A BMC that has basic authentication switched off responds with 401, and can count that as a
//! failed login. So an account makes one such attempt at a time, and none for a while after a 401.
//! The call then fails with the error of the login, unless the 401 points to a wrong password.

use super::conversation::Conversation;
use super::exchange::HttpResponse;
use super::login_history::{BasicState, Fallback, LoginFailure};
use baton_model::machine::BmcError;
use hyper::Uri;
use hyper::header::WWW_AUTHENTICATE;

impl Conversation<'_> {
    /// Lets this call use basic authentication. Fails with `login_error` if that could add to the
    /// failed logins that the BMC counts.
    pub(super) fn fall_back(
        &mut self,
        failure: LoginFailure,
        login_error: BmcError,
    ) -> Result<(), BmcError> {
        // A read-only client has a stricter rule: it stops for good after any refusal.
        if !self.is_read_only() {
            let history = &self.shared.login_history;
            if !history.with(self.target, |account| account.try_basic(self.target)) {
                return Err(login_error);
            }
            self.fallback = Some(Box::new(Fallback {
                failure,
                login_error,
            }));
        }
        self.basic_this_call = true;
        Ok(())
    }

    /// Whether the response for `path` says nothing about a fallback, because the service root
    /// needs no password.
    pub(super) fn is_root_in_fallback(&self, path: &Uri) -> bool {
        let is_root =
            |root: Uri| root.path().trim_end_matches('/') == path.path().trim_end_matches('/');
        self.fallback.is_some() && self.root_path().is_ok_and(is_root)
    }

    /// Notes that the BMC has not refused the fallback, if this call uses one.
    pub(super) fn accept_fallback(&self) {
        if self.fallback.is_some() {
            let basic = Some((self.target.password.clone(), BasicState::Accepted));
            let history = &self.shared.login_history;
            history.with(self.target, |account| account.basic = basic);
        }
    }

    /// Returns the error for a request whose credentials the BMC has not accepted.
    pub(super) fn unauthenticated(&mut self, response: &HttpResponse) -> BmcError {
        let Some(fallback) = self.fallback.take() else {
            return self.refused(response);
        };
        // Reads of optional resources ignore this error, and must not repeat the attempt.
        self.basic_this_call = false;
        let history = &self.shared.login_history;
        let has_opened_session = history.with(self.target, |account| {
            let password = account.session_password.as_ref();
            password.map(|password| *password == self.target.password)
        });
        let is_wrong_password = match (fallback.failure, has_opened_session) {
            (LoginFailure::Busy, _) | (_, Some(true)) => false,
            (LoginFailure::Other, _) | (_, Some(false)) => true,
            (LoginFailure::SessionsFull, None) => offers_basic(response),
        };
        if is_wrong_password {
            // The caller counts this refusal, and decides about the next attempt.
            history.with(self.target, |account| account.basic = None);
            return self.refused(response);
        }
        history.with(self.target, |account| account.refuse_basic(self.target));
        fallback.login_error
    }

    /// Fails while a login could be the third refusal in a short time, of which the caller has
    /// counted only one.
    pub(super) fn check_login_pause(&self) -> Result<(), BmcError> {
        let history = &self.shared.login_history;
        match history.with(self.target, |account| account.login_pause(self.target)) {
            None => Ok(()),
            retry_after => Err(BmcError::Busy {
                bmc: self.name(),
                reason: "it has just refused the password twice, and could lock the account".into(),
                retry_after,
            }),
        }
    }
}

/// Whether a 401 asks for basic authentication (RFC 9110 §11.6.1), which is then not switched off.
fn offers_basic(response: &HttpResponse) -> bool {
    let challenges = response.headers.get_all(WWW_AUTHENTICATE).iter();
    challenges
        .filter_map(|challenge| challenge.to_str().ok())
        .flat_map(|challenge| challenge.split([',', ' ']))
        .any(|word| word.eq_ignore_ascii_case("basic"))
}
