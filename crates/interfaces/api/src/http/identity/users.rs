//! The tokens of the users in the replicated records.
//!
//! A token is the id of its user's record and 256 random bits. Nobody can guess those, so a fast
//! hash protects them, and a check needs neither a queue nor a cache.

use super::{Identity, credentials, token_of, unauthorized};
use crate::http::error::ApiError;
use axum::http::{HeaderMap, header};
use baton_admin_types::{Role, TOKEN_PREFIX};
use baton_model::env::Entropy;
use baton_model::ids::WallMs;
use baton_model::json::Json;
use baton_model::object::revocation::Revoked;
use baton_model::object::user::{PROJECT, ROLE};
use baton_model::object::{Kind, Object};
use baton_model::secret::is_same;
use baton_model::state::StateView;
use data_encoding::HEXLOWER;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

/// The longest name of a user: enough for an e-mail address.
pub(crate) const NAME_CHARS_MAX: usize = 64;

/// The key in a user's body that has the hash of the token.
const HASH: &str = "token_sha256";

/// The key that has the end of the token's validity, in milliseconds since 1970.
const EXPIRY: &str = "expires_at_ms";

/// Returns 256 random bits, as hexadecimal digits.
pub(crate) fn random_secret(entropy: &dyn Entropy) -> String {
    let parts = (0..4).map(|_| format!("{:016x}", entropy.next_u64()));
    parts.collect()
}

/// Gives the user this role and a new token, and returns the token.
pub(crate) fn issue(
    user: &mut Object,
    role: Role,
    project: Option<&str>,
    expiry: Option<WallMs>,
    entropy: &dyn Entropy,
) -> String {
    let token = format!(
        "{TOKEN_PREFIX}{}_{}",
        user.id.simple(),
        random_secret(entropy)
    );
    let mut body = Map::from_iter([
        (ROLE.to_owned(), role.as_str().into()),
        (HASH.to_owned(), hash(token.as_bytes()).into()),
    ]);
    body.extend(project.map(|name| (PROJECT.to_owned(), name.into())));
    body.extend(expiry.map(|at| (EXPIRY.to_owned(), at.0.into())));
    user.body = Json::from_map(&body).into();
    token
}

fn hash(token: &[u8]) -> String {
    HEXLOWER.encode(&Sha256::digest(token))
}

fn field(user: &Object, key: &str) -> String {
    let body = user.fields();
    body.get(key)
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned()
}

pub(crate) fn role_of(user: &Object) -> Role {
    Role::named(&field(user, ROLE))
}

pub(crate) fn project_of(user: &Object) -> Option<String> {
    Some(field(user, PROJECT)).filter(|name| !name.is_empty())
}

pub(crate) fn expiry_of(user: &Object) -> Option<WallMs> {
    user.fields().get(EXPIRY)?.as_u64().map(WallMs)
}

/// The login of a request, if baton can take it back while the request runs.
#[derive(Clone)]
pub(crate) enum Grant {
    Token(UserToken),
    FileUser(String),
}

impl Grant {
    /// Takes the headers of an authenticated request.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let basic = credentials(headers.get(header::AUTHORIZATION)?.as_bytes());
        let file_user = basic.ok().map(|(name, _)| Self::FileUser(name));
        UserToken::of(headers).map(Self::Token).or(file_user)
    }

    /// Checks that the login still holds.
    pub(crate) fn check(&self, state: &StateView, now: WallMs) -> Result<(), ApiError> {
        match self {
            Self::Token(token) => token.authenticate(state, now).map(drop),
            Self::FileUser(name) => match Revoked::FileUser(name).since(&state.read()) {
                Some(_) => Err(unauthorized("This user is revoked.")),
                None => Ok(()),
            },
        }
    }
}

/// Credentials that have the form of a user's token. That is longer than any password of an
/// `htpasswd` file can be.
#[derive(Clone)]
pub(crate) struct UserToken {
    user: Uuid,
    hash: String,
    /// The name that HTTP Basic has sent with it.
    name: Option<String>,
}

impl UserToken {
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let token = token_of(headers)?;
        let (id, secret) = str::from_utf8(&token)
            .ok()?
            .strip_prefix(TOKEN_PREFIX)?
            .split_once('_')?;
        let basic = credentials(headers.get(header::AUTHORIZATION)?.as_bytes());
        Some(Self {
            user: Uuid::try_parse(id).ok().filter(|_| secret.len() == 64)?,
            hash: hash(&token),
            name: basic.ok().map(|(name, _)| name),
        })
    }

    /// Uses this conductor's records as they are, so that logins work without a majority.
    pub(super) fn authenticate(
        &self,
        state: &StateView,
        now: WallMs,
    ) -> Result<Identity, ApiError> {
        let user = state.read().objects().get(Kind::User, self.user).cloned();
        let user = user.filter(|user| is_same(&field(user, HASH), &self.hash));
        if user
            .as_deref()
            .and_then(expiry_of)
            .is_some_and(|at| at <= now)
        {
            return Err(unauthorized("The token has expired."));
        }
        user.filter(|user| self.name.is_none() || self.name.as_deref() == user.name.as_deref())
            .and_then(|user| {
                let (name, role) = (user.name.as_deref()?, role_of(&user));
                match project_of(&user) {
                    Some(project) => Identity::in_project(name, role, &project),
                    None => Identity::with_role(name, role),
                }
            })
            .ok_or_else(|| unauthorized("The token is wrong, revoked, or that of another user."))
    }
}
