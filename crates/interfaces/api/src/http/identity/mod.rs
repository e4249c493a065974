//! Authentication: the only place where a request gets its identity.

mod htpasswd;
mod keystone;
pub(crate) mod users;

use super::error::ApiError;
use crate::options::Auth;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use baton_admin_types::Role;
use baton_model::ids::WallMs;
use baton_model::state::StateView;
use htpasswd::Users;
use keystone::Keystone;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use users::{Grant, UserToken};

/// A request extension with the peer address of the connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer(pub(crate) IpAddr);

/// The caller of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Identity {
    /// An anonymous caller at a path that needs no credentials.
    Anonymous,
    /// A caller who is allowed to do everything. Has the user name if authentication is enabled.
    Admin(Option<Box<str>>),
    /// A caller who is allowed to do what the access policy grants.
    Person(Arc<Person>),
}

/// The attributes of a caller, as in a Keystone token.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Person {
    pub(crate) user_id: Option<Box<str>>,
    pub(crate) user_name: Option<Box<str>>,
    /// The domain of the user's account.
    pub(crate) user_domain_id: Option<Box<str>>,
    /// The domain to which the token is scoped, if it is a domain-scoped token.
    pub(crate) domain_id: Option<Box<str>>,
    /// The project to which the token is scoped; `None` for a system-scoped token.
    pub(crate) project_id: Option<Box<str>>,
    pub(crate) project_name: Option<Box<str>>,
    pub(crate) project_domain_id: Option<Box<str>>,
    pub(crate) is_system: bool,
    /// Whether Keystone has an admin project configured (`[resource]admin_project_name`), and the
    /// token is not scoped to that project.
    pub(crate) is_outside_admin_project: bool,
    /// Includes implied roles.
    pub(crate) roles: Vec<Box<str>>,
    /// Has baton's role `power`. A role of that name in Keystone means nothing.
    pub(crate) has_power_role: bool,
    /// Is one of baton's own users, and belongs to a project.
    pub(crate) is_project_user: bool,
}

impl Identity {
    /// Returns one of baton's own users, who has the rights of the role in system scope.
    pub(crate) fn with_role(user: &str, role: Role) -> Option<Self> {
        let roles: &[&str] = match role {
            Role::Admin => return Some(Self::Admin(Some(user.into()))),
            Role::Member => &["member", "reader"],
            Role::Power | Role::Reader => &["reader"],
            Role::Other => return None,
        };
        Some(Self::Person(Arc::new(Person {
            user_name: Some(user.into()),
            is_system: true,
            roles: roles.iter().map(|role| (*role).into()).collect(),
            has_power_role: role == Role::Power,
            ..Person::default()
        })))
    }

    /// Returns one of baton's own users, as Keystone describes a user with this role in a project.
    pub(crate) fn in_project(user: &str, role: Role, project: &str) -> Option<Self> {
        let roles: &[&str] = match role {
            Role::Admin => &["admin", "manager", "member", "reader"],
            Role::Member => &["member", "reader"],
            Role::Power | Role::Reader => &["reader"],
            Role::Other => return None,
        };
        Some(Self::Person(Arc::new(Person {
            user_name: Some(user.into()),
            project_id: Some(project.into()),
            is_outside_admin_project: true,
            roles: roles.iter().map(|role| (*role).into()).collect(),
            has_power_role: role == Role::Power,
            is_project_user: true,
            ..Person::default()
        })))
    }

    /// Returns the project that the caller's token is scoped to.
    pub(crate) fn project(&self) -> Option<Box<str>> {
        match self {
            Self::Anonymous | Self::Admin(_) => None,
            Self::Person(person) => person.project_id.clone(),
        }
    }

    /// Returns the user name for logs and history; `None` without authentication.
    pub(crate) fn user(&self) -> Option<Box<str>> {
        match self {
            Self::Anonymous => None,
            Self::Admin(user) => user.clone(),
            Self::Person(person) => person.user_name.clone(),
        }
    }
}

/// For the handlers of the admin API, whose callers need not log in.
impl<S: Sync> FromRequestParts<S> for Identity {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().cloned().unwrap_or(Self::Anonymous))
    }
}

/// The runtime state of the configured [`Auth`] method.
pub(crate) enum AuthStrategy {
    NoAuth,
    HttpBasic(Box<Users>),
    Keystone(Box<Keystone>),
}

/// The challenge for HTTP Basic.
const REALM: &str = "Basic realm=\"Baremetal API\"";

impl AuthStrategy {
    pub(crate) fn new(auth: &Auth, seed: [u64; 4]) -> Self {
        match auth {
            Auth::NoAuth => Self::NoAuth,
            Auth::HttpBasic(file) => Self::HttpBasic(Box::new(Users::new(file.clone(), seed))),
            Auth::Keystone(options) => Self::Keystone(Box::new(Keystone::new(options, seed))),
        }
    }

    /// Authenticates a request. This precedes all other checks.
    pub(crate) async fn identify(
        &self,
        request: &Parts,
        state: &StateView,
        now: WallMs,
    ) -> Result<Identity, ApiError> {
        if let Some(token) = UserToken::of(&request.headers) {
            return token.authenticate(state, now);
        }
        match self {
            Self::NoAuth => Ok(Identity::Admin(None)),
            Self::Keystone(keystone) => match request.headers.get("x-auth-token") {
                None if is_public(request.uri.path()) => Ok(Identity::Anonymous),
                token => keystone.person(token).await.map(Identity::Person),
            },
            Self::HttpBasic(users) => {
                let given = request.headers.get(header::AUTHORIZATION);
                match given {
                    None if is_public(request.uri.path()) => Ok(Identity::Anonymous),
                    None => Err(unauthorized("Authorization required")),
                    Some(value) => {
                        let (user, password) = credentials(value.as_bytes())?;
                        let from = request.extensions.get::<Peer>().map(|peer| peer.0);
                        let identity = users.authenticate(&user, &password, from).await?;
                        let identity = identity
                            .ok_or_else(|| unauthorized("Incorrect username or password"))?;
                        Grant::FileUser(user).check(state, now).map(|()| identity)
                    }
                }
            }
        }
    }
}

fn unauthorized(text: &'static str) -> ApiError {
    ApiError::basic_auth(StatusCode::UNAUTHORIZED, text).challenging(REALM)
}

/// Whether a path needs no credentials. Routes can also be reached without the `/v1` prefix, but
/// those aliases do need credentials.
pub(crate) fn is_public(path: &str) -> bool {
    let path = path.strip_suffix('/').unwrap_or(path);
    let path = path
        .strip_suffix(".json")
        .or_else(|| path.strip_suffix(".xml"))
        .unwrap_or(path);
    let is_ident = |text: &str| {
        !text.is_empty()
            && text
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
    };
    matches!(path, "" | "/v1" | "/v1/lookup" | "/v1/continue_inspection")
        || path.strip_prefix("/v1/heartbeat/").is_some_and(is_ident)
}

/// Returns the bearer token, or the password of HTTP Basic.
pub(crate) fn token_of(headers: &HeaderMap) -> Option<Vec<u8>> {
    let value = headers.get(header::AUTHORIZATION)?.as_bytes();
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

/// Parses the user and password from an HTTP Basic `Authorization` header.
fn credentials(header: &[u8]) -> Result<(String, String), ApiError> {
    let bad = |text: String| ApiError::basic_auth(StatusCode::BAD_REQUEST, text);
    let unparsable = || bad("Could not parse Authorization header".to_owned());
    let undecodable = || bad("Could not decode authorization token".to_owned());
    let text = std::str::from_utf8(header).map_err(|_| unparsable())?;
    let (scheme, token) = text.trim().split_once(' ').ok_or_else(unparsable)?;
    if token
        .trim_start()
        .starts_with(baton_admin_types::TOKEN_PREFIX)
    {
        return Err(bad(
            "The token is incomplete or has extra characters; copy it again".to_owned(),
        ));
    } else if !scheme.eq_ignore_ascii_case("basic") {
        let scheme: String = scheme.chars().take(64).collect();
        return Err(bad(format!("Unsupported authorization type \"{scheme}\"")));
    }
    let decoded = STANDARD.decode(token.trim()).map_err(|_| undecodable())?;
    let pair = String::from_utf8(decoded).map_err(|_| undecodable())?;
    let (user, password) = pair.split_once(':').ok_or_else(undecodable)?;
    Ok((user.to_owned(), password.to_owned()))
}

/// Returns the user that a proxy or middleware in front of baton authenticated (`X-User-Name`, as
/// keystonemiddleware sets it). Use it to distinguish callers, never to authorize: without such a
/// proxy, any client can send the header.
pub(crate) fn forwarded_user(request: &Parts) -> Option<Box<str>> {
    let name = request.headers.get("x-user-name")?.to_str().ok()?;
    Some(name.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_documented_paths_are_public() {
        for path in [
            "/",
            "/v1",
            "/v1/",
            "/v1.json",
            "/v1/lookup",
            "/v1/lookup/",
            "/v1/lookup.json",
            "/v1/heartbeat/1be26c0b-03f2-4d2e-ae87-c02d7f33c123",
            "/v1/heartbeat/node-1/",
            "/v1/continue_inspection",
        ] {
            assert!(is_public(path), "{path}");
        }
        for path in [
            "/v1/nodes",
            "/lookup",
            "/v1/heartbeat/",
            "/v1/heartbeat/A",
            "/v1/heartbeat/a/b",
            "/v1/lookup/x",
            "/v2",
        ] {
            assert!(!is_public(path), "{path}");
        }
    }

    #[test]
    fn headers_are_read_or_refused_with_their_texts() {
        let ok = format!("Basic {}", STANDARD.encode("me:a:b"));
        assert_eq!(
            credentials(ok.as_bytes()),
            Ok(("me".to_owned(), "a:b".to_owned()))
        );
        for (header, text) in [
            ("Basic", "Could not parse Authorization header"),
            ("Bearer x", "Unsupported authorization type \"Bearer\""),
            (
                "Bearer baton_01",
                "The token is incomplete or has extra characters; copy it again",
            ),
            ("Basic !!", "Could not decode authorization token"),
            ("Basic bWU=", "Could not decode authorization token"),
        ] {
            let error = credentials(header.as_bytes()).expect_err("refused");
            assert_eq!((error.status.as_u16(), &*error.text), (400, text));
        }
    }
}
