//! Builds errors with messages that an operator can act on. Text from a BMC is truncated, put on
//! one line, and stripped of our own secrets before it goes into an error.

use super::ConnectError;
use super::conversation::Conversation;
use super::decode;
use super::exchange::{ExchangeError, HttpResponse};
use super::stream::Endpoint;
use crate::vendor::Vendor;
use baton_model::machine::{BmcError, Delivery};
use hyper::header::{self, HeaderMap};
use hyper::{Method, Uri};
use std::time::Duration;
use tokio::time::Instant;

/// Lower bound for `Retry-After`: with 0, a busy BMC would be retried without a delay.
pub(super) const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
/// Upper bound for `Retry-After`. One hour is ample, because even a reboot of a BMC takes at most
/// ten minutes.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// Minimum length of a secret that is masked in text from a BMC. Masking a shorter secret would
/// also replace parts of ordinary words, and would not really hide the secret.
const SECRET_BYTES_MIN: usize = 3;
/// How long an iLO delays logins after a refused one, by default (`AuthFailureDelayTimeSeconds`).
const LOGIN_DELAY: Duration = Duration::from_secs(10);
/// How long a refused login explains such a delay. Any other delay counts as a refusal, because it
/// may be the BMC's response to a wrong password. This ends before a refused login is retried.
const LOGIN_DELAY_MAX: Duration = Duration::from_secs(45);

impl Conversation<'_> {
    /// Returns the name of the BMC for messages.
    pub(super) fn name(&self) -> Box<str> {
        Endpoint::of(self.target).authority.into()
    }

    /// Sanitises text from a BMC for a message: on one line, truncated, and with our own secrets
    /// masked.
    pub(super) fn clean(&self, text: &str) -> Box<str> {
        let mut text = text.to_owned();
        let mut hide = |secret: &str| {
            if secret.len() >= SECRET_BYTES_MIN && text.contains(secret) {
                text = text.replace(secret, "***");
            }
        };
        hide(self.new_password.expose());
        hide(self.target.password.expose());
        let session = self.link.session.as_ref();
        let headers = [
            self.link.basic.as_ref(),
            session.map(|session| &session.token),
        ];
        for value in headers.into_iter().flatten() {
            if let Ok(value) = value.to_str() {
                hide(value.strip_prefix("Basic ").unwrap_or(value));
            }
        }
        // The URL path of a ramdisk image is a secret: anyone who knows the path can download the
        // ramdisk.
        let path = self.image.as_deref().and_then(decode::link);
        if let Some(path) = path.as_ref().and_then(Uri::path_and_query) {
            hide(path.as_str());
        }
        decode::printable(&text).into()
    }

    /// Returns the status and error message of a response. If `crates/clients/bmc/vendors/*.toml`
    /// has a hint for this message, the hint is appended.
    pub(super) fn error_text(&self, response: &HttpResponse) -> Box<str> {
        let message = decode::error_message(&response.body);
        let status = response.status.as_u16();
        if message.is_empty() {
            return format!("HTTP {status}").into();
        }
        let text = self.clean(&format!("HTTP {status} {message}"));
        match Vendor::hint(&message) {
            Some(hint) => format!("{text}; {hint}").into(),
            None => text,
        }
    }

    pub(super) fn garbled(&self, reason: &str) -> BmcError {
        BmcError::Garbled {
            bmc: self.name(),
            operation: self.scope.operation,
            reason: self.clean(reason),
            delivery: Delivery::Unknown,
        }
    }

    fn unreachable(&self, reason: &str) -> BmcError {
        BmcError::Unreachable {
            bmc: self.name(),
            reason: self.clean(reason),
            delivery: Delivery::Unknown,
        }
    }

    pub(super) fn misconfigured(&self, reason: &str) -> BmcError {
        BmcError::Misconfigured {
            bmc: self.name(),
            reason: self.clean(reason),
        }
    }

    /// Returns the error for a missing resource that every BMC has. A BMC that has worked before is
    /// probably starting: its web server responds before the services behind it do.
    pub(super) fn missing(&self, reason: &str) -> BmcError {
        if self.link.has_served_system || self.target.layout.0.is_some() {
            self.garbled(&format!("the BMC may be starting: {reason}"))
        } else {
            self.misconfigured(reason)
        }
    }

    pub(super) fn declined(&self, response: &HttpResponse) -> BmcError {
        BmcError::Declined {
            bmc: self.name(),
            operation: self.scope.operation,
            reason: self.error_text(response),
        }
    }

    pub(super) fn busy(&self, response: &HttpResponse) -> BmcError {
        let mut reason = self.error_text(response);
        if Vendor::means_sessions_full(&decode::error_message(&response.body)) {
            let room = match self.link.vendor.sessions_max {
                Some(max) => format!("all of its {max} sessions are taken"),
                None => "all of its sessions are taken".to_owned(),
            };
            reason = format!(
                "{reason}; {room}: close unused sessions, or set redfish_auth_type to basic"
            )
            .into();
        }
        BmcError::Busy {
            bmc: self.name(),
            reason,
            retry_after: retry_after(&response.headers),
        }
    }

    /// Returns the error for a failed login, and records a refusal.
    pub(super) fn refused(&self, response: &HttpResponse) -> BmcError {
        let mut reason = self.error_text(response);
        let history = &self.shared.login_history;
        let refused_at = history.with(self.target, |account| account.refused_at);
        if refused_at.is_some_and(|at| at.elapsed() < LOGIN_DELAY_MAX)
            && !self.was_session_refused
            && Vendor::means_login_delay(&decode::error_message(&response.body))
        {
            return BmcError::Busy {
                bmc: self.name(),
                reason,
                retry_after: Some(LOGIN_DELAY),
            };
        }
        history.with(self.target, |account| {
            account.refused_at = Some(Instant::now());
            if self.was_session_refused {
                account.refused_twice = Some(self.target.password.clone());
            }
        });
        if self.target.username.is_none() {
            reason = format!("{reason}; redfish_username is not set").into();
        }
        self.remember_refusal(BmcError::Refused {
            bmc: self.name(),
            username: self.target.username.clone().unwrap_or_default(),
            reason,
        })
    }

    /// Stops further logins of a read-only client. The gate does not see every refusal, because
    /// reads of optional resources ignore errors.
    pub(super) fn remember_refusal(&self, error: BmcError) -> BmcError {
        if self.is_read_only() {
            let refusal = Some(Box::new(error.clone()));
            let history = &self.shared.login_history;
            history.with(self.target, |account| account.refusal = refusal);
        }
        error
    }

    /// Returns the error for a response with a status that the caller did not expect.
    pub(super) fn unexpected(&self, response: &HttpResponse) -> BmcError {
        if Vendor::means_busy(&decode::error_message(&response.body)) {
            self.busy(response)
        } else if response.status.is_server_error() {
            // The failure is on the BMC's side, and a retry may succeed.
            self.garbled(&self.error_text(response))
        } else {
            self.declined(response)
        }
    }

    pub(super) fn session_is_over(&self) -> BmcError {
        BmcError::SessionOver {
            bmc: self.name(),
            operation: self.scope.operation,
        }
    }

    pub(super) fn redirected(&self, response: &HttpResponse) -> BmcError {
        let location = response
            .headers
            .get(header::LOCATION)
            .and_then(|location| location.to_str().ok())
            .unwrap_or("nowhere");
        let advice = if self.redirect_on_this_bmc(response).is_some() {
            "baton follows one redirect, and changes only where the BMC repeats them (307, 308); check redfish_address and \
             redfish_system_id"
        } else {
            "baton does not send credentials there; set redfish_address to the correct address"
        };
        let status = response.status.as_u16();
        self.misconfigured(&format!(
            "HTTP {status}: the BMC redirects to {location}. {advice}"
        ))
    }

    pub(super) fn broken(&self, method: &Method, error: ExchangeError) -> BmcError {
        let unsure = if *method == Method::POST {
            "; the command may have been carried out"
        } else {
            ""
        };
        match error {
            ExchangeError::Closed(reason) => self.unreachable(&format!(
                "the BMC closed the connection without a response ({reason}){unsure}"
            )),
            ExchangeError::Cut(reason) => {
                // rustls appends a link to its documentation, which does not help operators.
                let reason = reason.split(": https://docs.rs").next().unwrap_or_default();
                self.garbled(&format!("the response was incomplete ({reason}){unsure}"))
            }
            ExchangeError::Malformed(reason) => self.garbled(&format!("{reason}{unsure}")),
        }
    }

    pub(super) fn unconnected(&self, error: ConnectError) -> BmcError {
        match error {
            ConnectError::NoDescriptors => self
                .unreachable("this conductor has no free file descriptors; increase LimitNOFILE"),
            ConnectError::Unreachable(reason) | ConnectError::Broken(reason) => {
                self.unreachable(&reason)
            }
            ConnectError::Tls(reason) => BmcError::Tls {
                bmc: self.name(),
                reason: self.clean(&reason),
            },
            ConnectError::Misconfigured(reason) => self.misconfigured(&reason),
        }
    }
}

/// `Retry-After` in seconds (RFC 9110 §10.2.3). A date is not read: BMC clocks are often wrong by
/// years.
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    let seconds: u64 = text.trim().parse().ok()?;
    Some(Duration::from_secs(seconds).clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::HeaderValue;

    #[test]
    fn believes_sensible_retry_after_only() {
        let read = |text: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static(text));
            retry_after(&headers)
        };
        assert_eq!(read(" 7 "), Some(Duration::from_secs(7)));
        assert_eq!(read("0"), Some(RETRY_AFTER_MIN));
        assert_eq!(read("99999999999"), Some(RETRY_AFTER_MAX));
        for odd in ["-1", "soon", "", "Fri, 31 Dec 1999 23:59:59 GMT", "1e3"] {
            assert_eq!(read(odd), None, "{odd}");
        }
        assert_eq!(retry_after(&HeaderMap::new()), None);
    }
}
