//! Authentication for the admin endpoint. Callers send the token as a bearer token or as the
//! password of HTTP Basic, which browsers and Prometheus support.
//!
//! Without a configured token the endpoint listens on loopback only, and every local process can
//! read from it. If the API needs a login, only the API's operators may change anything
//! ([`AdminToken::admit`]). A backup holds the passwords of all BMCs, so it always needs a token.
//! Requests from web pages are rejected by their `Host` header.
//!
//! The token of a user works in either case, with the rights of the user's role.

use super::error::AdminError;
use super::rights::{LocalLogin, Right};
use crate::audit::AuditedCall;
use crate::http::error::ApiError;
use crate::http::identity::users::{Grant, NAME_CHARS_MAX, UserToken};
use crate::http::identity::{Identity, token_of};
use crate::http::service::PublicApi;
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use baton_admin_types::UNIX_USER_HEADER;
use baton_model::secret::Secret;
use bytes::Bytes;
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

/// Marks a request that has arrived at the port of the API, where the admin token does not count.
#[derive(Clone, Copy)]
pub(crate) struct OnApiPort;

impl AdminToken {
    /// Admits a request, or returns the error response.
    pub(super) fn check(&self, request: &Parts) -> Result<(), AdminError> {
        match self {
            // `admit` has authenticated the caller.
            _ if request.extensions.get::<Identity>().is_some() => Ok(()),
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

    /// Authenticates and authorizes a request, and adds its [`Identity`] unless the caller needs no
    /// login here. `is_open` means that the API needs no authentication.
    pub(super) async fn admit(
        &self,
        request: &mut Parts,
        right: Right,
        api: &PublicApi,
        is_open: bool,
    ) -> Result<(), Response> {
        let headers = &request.headers;
        let may_be_remote =
            request.extensions.get::<OnApiPort>().is_some() || UserToken::of(headers).is_some();
        if !may_be_remote {
            self.check(request).map_err(AdminError::into_response)?;
            if is_open || self.has_token(headers) {
                request
                    .extensions
                    .insert(Identity::Admin(unix_user(headers)));
                return Ok(());
            }
            let has_keystone_token = headers.contains_key("x-auth-token");
            let needs_login = match right.local_login {
                LocalLogin::Never => false,
                LocalLogin::ForTenants => api.has_projects() && has_keystone_token,
                LocalLogin::IfOffered => {
                    has_keystone_token || headers.contains_key(header::AUTHORIZATION)
                }
                LocalLogin::Always => true,
            };
            if !needs_login {
                return Ok(());
            }
        }
        let identity = api
            .identify(request)
            .await
            .map_err(ApiError::into_response)?;
        if let Err(refused) = right.check(api.policy(), &identity, !may_be_remote) {
            let (mut response, body) = (refused.into_response(), Bytes::new());
            response
                .extensions_mut()
                .insert(AuditedCall { identity, body });
            return Err(response);
        }
        request.extensions.insert(identity);
        if let Some(grant) = Grant::of(&request.headers) {
            request.extensions.insert(grant);
        }
        Ok(())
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
    fn has_token(&self, headers: &HeaderMap) -> bool {
        let (Self::Configured(token) | Self::Generated(token)) = self;
        token_of(headers).is_some_and(|shown| shown.ct_eq(token.expose().as_bytes()).into())
    }
}

/// Returns the name that an administrator without a login claims. No name of HTTP Basic has a
/// colon, so it cannot be taken for one.
fn unix_user(headers: &HeaderMap) -> Option<Box<str>> {
    let name = headers.get(UNIX_USER_HEADER)?.to_str().ok()?;
    Some(format!("unix:{name:.NAME_CHARS_MAX$}").into())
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

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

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
