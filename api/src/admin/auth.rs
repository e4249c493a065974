//! Who may use the admin endpoint: whoever shows the token, as a bearer or as the password of HTTP Basic, which browsers
//! and Prometheus know how to ask for and to send.
//!
//! Without a configured token the endpoint listens on loopback only, and is open to every local
//! process. With Keystone, only the API's operators may change anything ([`Gate::action`]). A backup
//! holds the passwords of all BMCs, so it needs a token always. Web pages are kept out by the `Host`
//! that browsers send.

use super::bulk;
use super::error::AdminError;
use crate::http::policy::Action;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_model::secret::Secret;
use std::net::IpAddr;
use subtle::ConstantTimeEq as _;

/// What callers of the admin endpoint have to show.
#[derive(Clone, Debug)]
pub enum AdminToken {
    /// `[admin] token`, with every request.
    Configured(Secret<String>),
    /// A token that this conductor drew because none is configured, for `baton` on its host.
    Drawn(Secret<String>),
}

/// What is said of requests that need a token even if none is configured.
pub(super) const NEEDS_TOKEN: &str = "This requires a token. Run `baton` on the host of this conductor, with its configuration \
                                      and as the same user, or set `[admin] token`.";

/// Compares what callers show with the token.
pub(super) struct Gate(AdminToken);

impl Gate {
    pub(super) const fn new(token: AdminToken) -> Self {
        Self(token)
    }

    /// Lets a request in, or answers it.
    #[expect(
        clippy::result_large_err,
        reason = "the refusal is the response itself"
    )]
    pub(super) fn check(&self, request: &Parts) -> Result<(), Response> {
        match &self.0 {
            AdminToken::Configured(_) if self.is_shown(&request.headers) => Ok(()),
            AdminToken::Configured(_) => Err(unauthorized(
                "Send the value of `[admin] token`, as `Authorization: Bearer` or as the password of any user.",
            )),
            AdminToken::Drawn(_) if is_local(request) => Ok(()),
            AdminToken::Drawn(_) => Err(AdminError::new(
                StatusCode::FORBIDDEN,
                "Without `[admin] token`, use an IP address or `localhost` in the URL. Other host names are refused, \
                 because web pages could use them.",
            )
            .into_response()),
        }
    }

    /// Where a login is needed: the action that the caller of this request must be allowed for all
    /// nodes. `None` if [`Gate::check`] or the API decides, or the request only reads baton's view.
    pub(super) fn action(&self, request: &Parts) -> Option<Action> {
        let path = request.uri.path();
        let is_read = request.method.is_safe();
        // Scripts for monitoring read without a login. What the BMC shows is not masked.
        let is_public = is_read
            && !request.headers.contains_key("x-auth-token")
            && !path.ends_with("/redfish")
            && !bulk::is_authorized_by_api(path);
        let has_token =
            matches!(self.0, AdminToken::Configured(_)) || self.is_shown(&request.headers);
        if is_public || has_token || !is_local(request) || path.starts_with("/v1") {
            None
        } else if is_read || bulk::is_authorized_by_api(path) {
            Some("baremetal:node:get:driver_info")
        } else {
            Some("baremetal:node:delete")
        }
    }

    /// As [`Gate::check`], for what holds secrets.
    #[expect(
        clippy::result_large_err,
        reason = "the refusal is the response itself"
    )]
    pub(super) fn check_secret(&self, headers: &HeaderMap) -> Result<(), Response> {
        if self.is_shown(headers) {
            return Ok(());
        }
        Err(unauthorized(NEEDS_TOKEN))
    }

    /// Whether the token is in these headers.
    pub(super) fn is_shown(&self, headers: &HeaderMap) -> bool {
        let (AdminToken::Configured(token) | AdminToken::Drawn(token)) = &self.0;
        headers
            .get(header::AUTHORIZATION)
            .and_then(|value| shown(value.as_bytes()))
            .is_some_and(|shown| shown.ct_eq(token.expose().as_bytes()).into())
    }
}

fn unauthorized(text: &'static str) -> Response {
    let mut response = AdminError::new(StatusCode::UNAUTHORIZED, text).into_response();
    response.headers_mut().insert(
        header::WWW_AUTHENTICATE,
        HeaderValue::from_static("Basic realm=\"baton\""),
    );
    response
}

/// Whether the caller named this machine by an address or as `localhost`. A web page whose own name leads to 127.0.0.1 (DNS
/// rebinding) counts as of the same origin for its browser, but the browser sends that name. Programs may send none.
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

fn shown(value: &[u8]) -> Option<Vec<u8>> {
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

    fn asked(name: header::HeaderName, value: &str) -> Parts {
        let request = Request::get("/").header(name, value).body(());
        request.expect("valid").into_parts().0
    }

    #[test]
    fn only_the_token_opens_the_gate() {
        let gate = Gate::new(AdminToken::Configured(Secret::new("s3cret".to_owned())));
        let allowed = |value: &str| gate.check(&asked(header::AUTHORIZATION, value)).is_ok();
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
        assert!(gate.check(&asked(header::HOST, "127.0.0.1")).is_err());
    }

    #[test]
    fn without_a_configured_token_only_a_local_name_is_let_in() {
        let gate = Gate::new(AdminToken::Drawn(Secret::new("d4awn".to_owned())));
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
            let request = asked(header::HOST, host);
            assert_eq!(gate.check(&request).is_ok(), allowed, "{host}");
            assert!(gate.check_secret(&request.headers).is_err());
        }
        let request = Request::get("http://evil.example/")
            .body(())
            .expect("valid");
        assert!(gate.check(&request.into_parts().0).is_err());
        let with = asked(header::AUTHORIZATION, "Bearer d4awn");
        assert!(gate.check_secret(&with.headers).is_ok());
    }
}
