//! Authentication for the admin endpoint. Callers send the token as a bearer token or as the
//! password of HTTP Basic, which browsers and Prometheus support.
//!
//! Without a configured token the endpoint listens on loopback only, and is open to every local
//! process. With Keystone or `[admin] require_login`, only the API's operators may change anything
//! ([`AdminToken::action`]). A backup holds the passwords of all BMCs, so it always needs a token.
//! Requests from web pages are rejected by their `Host` header.

use super::error::AdminError;
use super::{bulk, enroll, rollouts};
use crate::http::policy::Action;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::secret::Secret;
use std::net::IpAddr;
use subtle::ConstantTimeEq as _;

/// The token that authenticates callers of the admin endpoint.
#[derive(Clone, Debug)]
pub enum AdminToken {
    /// `[admin] token`, required with every request.
    Configured(Secret<String>),
    /// A random token, generated because none is configured. The `baton` command on the same host
    /// uses it.
    Generated(Secret<String>),
}

/// Error message for requests that need a token even if none is configured.
pub(super) const NEEDS_TOKEN: &str = "This requires a token. Run `baton` on the host of this conductor, with its configuration \
                                      and as the same user, or set `[admin] token`.";

impl AdminToken {
    /// Admits a request, or returns the error response.
    pub(super) fn check(&self, request: &Parts) -> Result<(), AdminError> {
        match self {
            Self::Configured(_) if self.has_token(&request.headers) => Ok(()),
            Self::Configured(_) => Err(unauthorized(
                "Send the value of `[admin] token`, as `Authorization: Bearer` or as the password of any user.",
            )),
            Self::Generated(_) if is_local(request) => Ok(()),
            Self::Generated(_) => Err(AdminError::new(
                StatusCode::FORBIDDEN,
                "Without `[admin] token`, use an IP address or `localhost` in the URL. Other host names are refused, \
                 because web pages could use them.",
            )),
        }
    }

    /// Returns the policy action that the caller must be allowed for all nodes, after a login as at
    /// the API. `None` if [`AdminToken::check`] or the API decides, or if the request only reads
    /// baton's own data. `is_open` means that the API needs no authentication.
    pub(super) fn action(
        &self,
        request: &Parts,
        requires_login: bool,
        is_open: bool,
    ) -> Option<Action> {
        let path = request.uri.path();
        let (is_read, is_bulk) = (request.method.is_safe(), bulk::is_authorized_by_api(path));
        // A rollout uses the API as an administrator, so it must not be a way around its login.
        // The preview of an enrollment connects to any host, as a new node would.
        let is_enrollment = enroll::is_enrollment(path);
        // Whoever chooses the password of a BMC knows it, so that too is for administrators.
        let is_for_admins =
            path.starts_with(rollouts::PATH) || path.starts_with(bulk::passwords::PATH);
        let uses_api = is_bulk || !is_read && (is_enrollment || is_for_admins);
        let needs_login = requires_login || uses_api && !is_open;
        // Monitoring scripts are allowed to read without a login. Raw Redfish resources are an
        // exception, because secrets in them are not masked.
        let is_public = is_read
            && !request.headers.contains_key("x-auth-token")
            && !path.ends_with("/redfish")
            && !is_bulk;
        let has_token = matches!(self, Self::Configured(_)) || self.has_token(&request.headers);
        if !needs_login || is_public || has_token || !is_local(request) || path.starts_with("/v1") {
            None
        } else if is_read || is_bulk {
            Some("baremetal:node:get:driver_info")
        } else if is_enrollment {
            Some("baremetal:node:create")
        } else {
            Some("baremetal:node:delete")
        }
    }

    /// Like [`AdminToken::check`], for responses that contain secrets: the token is always
    /// required.
    pub(super) fn check_secret(&self, headers: &HeaderMap) -> Result<(), AdminError> {
        if self.has_token(headers) {
            return Ok(());
        }
        Err(unauthorized(NEEDS_TOKEN))
    }

    /// Whether the token is in these headers.
    pub(super) fn has_token(&self, headers: &HeaderMap) -> bool {
        let (Self::Configured(token) | Self::Generated(token)) = self;
        headers
            .get(header::AUTHORIZATION)
            .and_then(|value| token_from_header(value.as_bytes()))
            .is_some_and(|shown| shown.ct_eq(token.expose().as_bytes()).into())
    }
}

fn unauthorized(text: &str) -> AdminError {
    AdminError::new(StatusCode::UNAUTHORIZED, text)
}

/// Whether the request addresses this host by an IP address or as `localhost`. This defends against
/// DNS rebinding: a web page whose host name resolves to 127.0.0.1 passes the browser's same-origin
/// check, but the browser sends that host name. A request without any host is accepted, because
/// programs other than browsers can omit it.
fn is_local(request: &Parts) -> bool {
    let host = request.headers.get(header::HOST);
    let host = host.map(|value| Authority::try_from(value.as_bytes()).ok());
    let named = request.uri.authority().cloned().map(Some);
    host.into_iter().chain(named).all(|authority| {
        authority.is_some_and(|authority| {
            let name = authority.host().trim_matches(['[', ']']);
            name.eq_ignore_ascii_case("localhost") || name.parse::<IpAddr>().is_ok()
        })
    })
}

fn token_from_header(value: &[u8]) -> Option<Vec<u8>> {
    let (scheme, rest) = value.split_at_checked(value.iter().position(|byte| *byte == b' ')?)?;
    let rest = rest.trim_ascii();
    if scheme.eq_ignore_ascii_case(b"bearer") {
        Some(rest.to_vec())
    } else if scheme.eq_ignore_ascii_case(b"basic") {
        let pair = STANDARD.decode(rest).ok()?;
        let colon = pair.iter().position(|byte| *byte == b':')?;
        Some(pair.get(colon + 1..)?.to_vec())
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;

    fn request_with(name: header::HeaderName, value: &str) -> Parts {
        let request = Request::get("/").header(name, value).body(());
        request.expect("valid").into_parts().0
    }

    #[test]
    fn only_the_token_opens_the_gate() {
        let gate = AdminToken::Configured(Secret::new("s3cret".to_owned()));
        let allowed = |value: &str| {
            gate.check(&request_with(header::AUTHORIZATION, value))
                .is_ok()
        };
        let basic = |text: &str| format!("Basic {}", STANDARD.encode(text));
        assert!(allowed("Bearer s3cret"));
        assert!(allowed("bearer  s3cret "));
        assert!(allowed(&basic("anybody:s3cret")));
        for wrong in [
            "Bearer s3cre",
            "Bearer s3crets",
            "Bearer",
            "s3cret",
            "Digest s3cret",
            "",
        ] {
            assert!(!allowed(wrong), "{wrong}");
        }
        assert!(!allowed(&basic("s3cret")));
        assert!(!allowed(&basic("s3cret:")));
        assert!(!allowed("Basic ???"));
        assert!(
            gate.check(&request_with(header::HOST, "127.0.0.1"))
                .is_err()
        );
    }

    #[test]
    fn without_a_configured_token_only_a_local_name_is_let_in() {
        let gate = AdminToken::Generated(Secret::new("d4awn".to_owned()));
        for (host, allowed) in [
            ("127.0.0.1:6386", true),
            ("[::1]:6386", true),
            ("localhost:6386", true),
            ("Localhost", true),
            ("evil.example:6386", false),
            ("localhost.evil.example", false),
            ("127.0.0.1.evil.example", false),
            ("", false),
        ] {
            let request = request_with(header::HOST, host);
            assert_eq!(gate.check(&request).is_ok(), allowed, "{host}");
            assert!(gate.check_secret(&request.headers).is_err());
        }
        let request = Request::get("http://evil.example/")
            .body(())
            .expect("valid");
        assert!(gate.check(&request.into_parts().0).is_err());
        let with = request_with(header::AUTHORIZATION, "Bearer d4awn");
        assert!(gate.check_secret(&with.headers).is_ok());
    }
}
