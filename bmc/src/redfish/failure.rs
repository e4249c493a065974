//! Builds errors with messages that an operator can act on. Text from a BMC is truncated, put on
//! one line, and stripped of our own secrets before it goes into an error.

use super::ConnectError;
use super::answer;
use super::conversation::Conversation;
use super::exchange::{ExchangeError, HttpAnswer};
use super::stream::Endpoint;
use crate::vendor::Vendor;
use baton_model::machine::BmcError;
use hyper::header::{self, HeaderMap};
use hyper::{Method, Uri};
use std::time::Duration;

/// Lower bound for `Retry-After`: with 0, a busy BMC would be retried without a delay.
const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
/// Upper bound for `Retry-After`; a BMC reboots within ten minutes.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// Shortest secret that is masked in text from a BMC. Masking shorter ones would damage ordinary
/// text and hide nothing.
const SECRET_BYTES_MIN: usize = 3;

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
        // The path of a ramdisk is a secret: it is all that is needed to download the ramdisk.
        let path = self.image.as_deref().and_then(answer::link);
        if let Some(path) = path.as_ref().and_then(Uri::path_and_query) {
            hide(path.as_str());
        }
        answer::printable(&text).into()
    }

    /// Returns the status and error message of a response, with a hint from the vendor data if one
    /// matches.
    pub(super) fn words(&self, answer: &HttpAnswer) -> Box<str> {
        let words = answer::error_words(&answer.body);
        let status = answer.status.as_u16();
        if words.is_empty() {
            return format!("HTTP {status}").into();
        }
        let told = self.clean(&format!("HTTP {status} {words}"));
        match Vendor::hint(&words) {
            Some(hint) => format!("{told}; {hint}").into(),
            None => told,
        }
    }

    pub(super) fn garbled(&self, reason: &str) -> BmcError {
        BmcError::Garbled {
            bmc: self.name(),
            operation: self.turn.operation,
            reason: self.clean(reason),
        }
    }

    pub(super) fn misconfigured(&self, reason: &str) -> BmcError {
        BmcError::Misconfigured {
            bmc: self.name(),
            reason: self.clean(reason),
        }
    }

    pub(super) fn declined(&self, answer: &HttpAnswer) -> BmcError {
        BmcError::Declined {
            bmc: self.name(),
            operation: self.turn.operation,
            reason: self.words(answer),
        }
    }

    pub(super) fn busy(&self, answer: &HttpAnswer) -> BmcError {
        let mut reason = self.words(answer);
        if Vendor::means_sessions_full(&answer::error_words(&answer.body)) {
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
            retry_after: retry_after(&answer.headers),
        }
    }

    pub(super) fn refused(&self, answer: &HttpAnswer) -> BmcError {
        let mut reason = self.words(answer);
        if self.target.username.is_none() {
            reason = format!("{reason}; redfish_username is not set").into();
        }
        BmcError::Refused {
            bmc: self.name(),
            username: self.target.username.clone().unwrap_or_default(),
            reason,
        }
    }

    /// Returns the error for a response with a status that the caller did not expect.
    pub(super) fn unexpected(&self, answer: &HttpAnswer) -> BmcError {
        if Vendor::means_busy(&answer::error_words(&answer.body)) {
            self.busy(answer)
        } else if answer.status.is_server_error() {
            // The failure is on the BMC's side, and a retry may succeed.
            self.garbled(&self.words(answer))
        } else {
            self.declined(answer)
        }
    }

    pub(super) fn session_is_over(&self) -> BmcError {
        BmcError::SessionOver {
            bmc: self.name(),
            operation: self.turn.operation,
        }
    }

    pub(super) fn redirected(&self, answer: &HttpAnswer) -> BmcError {
        let location = answer
            .headers
            .get(header::LOCATION)
            .and_then(|location| location.to_str().ok())
            .unwrap_or("nowhere");
        let why = if self.redirect_on_this_bmc(answer).is_some() {
            "baton follows one redirect, and changes only where the BMC repeats them (307, 308); check redfish_address and \
             redfish_system_id"
        } else {
            "baton does not send credentials there; set redfish_address to the correct address"
        };
        let status = answer.status.as_u16();
        self.misconfigured(&format!(
            "HTTP {status}: the BMC redirects to {location}. {why}"
        ))
    }

    pub(super) fn broken(&self, method: &Method, error: ExchangeError) -> BmcError {
        let unsure = if *method == Method::POST {
            "; the command may have been carried out"
        } else {
            ""
        };
        match error {
            ExchangeError::Closed(reason) => BmcError::Unreachable {
                bmc: self.name(),
                reason: self.clean(&format!(
                    "the BMC closed the connection without a response ({reason}){unsure}"
                )),
            },
            ExchangeError::Cut(reason) => {
                // rustls appends a link to its documentation, which does not help operators.
                let reason = reason.split(": https://docs.rs").next().unwrap_or_default();
                self.garbled(&format!("the response was incomplete ({reason}){unsure}"))
            }
            ExchangeError::Malformed(reason) => self.garbled(&format!("{reason}{unsure}")),
        }
    }

    pub(super) fn unconnected(&self, error: ConnectError) -> BmcError {
        let bmc = self.name();
        match error {
            ConnectError::NoDescriptors => BmcError::Unreachable {
                bmc,
                reason: "this conductor has no free file descriptors; increase LimitNOFILE".into(),
            },
            ConnectError::Unreachable(reason) | ConnectError::Broken(reason) => {
                BmcError::Unreachable {
                    bmc,
                    reason: self.clean(&reason),
                }
            }
            ConnectError::Tls(reason) => BmcError::Tls {
                bmc,
                reason: self.clean(&reason),
            },
            ConnectError::Misconfigured(reason) => self.misconfigured(&reason),
        }
    }
}

/// `Retry-After` in seconds (RFC 9110 §10.2.3). A date is not read: BMC clocks are often wrong by
/// years.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let seconds: u64 = headers
        .get(header::RETRY_AFTER)?
        .to_str()
        .ok()?
        .trim()
        .parse()
        .ok()?;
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
