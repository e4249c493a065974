//! Users and their roles.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Lets people and secret scanners recognise the token of a user.
pub const TOKEN_PREFIX: &str = "baton_";

/// The header in which a caller without a name of their own gives that of their Unix user.
pub const UNIX_USER_HEADER: &str = "x-baton-unix-user";

/// The header that the responses of `baton observe` have.
pub const OBSERVING_HEADER: &str = "x-baton-observing";

/// A successful response of the admin API has the name of the site in this header.
pub const SITE_HEADER: &str = "x-baton-site";

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Reader,
    Power,
    Member,
    Admin,
    #[serde(other)]
    #[schemars(skip)]
    Other,
}

impl Role {
    /// The roles that a user can have. Each allows all that the former ones do.
    pub const ALL: [Self; 4] = [Self::Reader, Self::Power, Self::Member, Self::Admin];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Power => "power",
            Self::Member => "member",
            Self::Admin => "admin",
            Self::Other => "unknown",
        }
    }

    #[must_use]
    pub fn named(name: &str) -> Self {
        let known = Self::ALL.into_iter().find(|role| role.as_str() == name);
        known.unwrap_or(Self::Other)
    }
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct WhoAmI {
    /// Null without a login.
    pub user: Option<Box<str>>,
    pub role: Role,
    /// This is `baton observe`, where everybody is a reader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub observing: bool,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Users {
    pub users: Vec<User>,
    /// Those of this conductor's `htpasswd` file, unless they are revoked. Their `issued_at` is
    /// empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub file_users: Vec<User>,
}

/// Where a client can reach the site.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Endpoints {
    /// The URLs of each member, by its host name. A member that does not respond has none.
    pub conductors: std::collections::BTreeMap<String, Vec<String>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct User {
    pub name: Box<str>,
    pub role: Role,
    /// When the user got the current token.
    pub issued_at: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// In the response to a revocation: the user's rollouts, which are paused now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paused_rollouts: Vec<u32>,
    /// Missing if the role covers all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UserRequest {
    pub name: String,
    pub role: Role,
    /// Gives an existing user this role and a new token.
    #[serde(default)]
    pub replace: bool,
    /// The token stops working after this many seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_in_s: Option<u32>,
    /// The role covers only the nodes that this project owns or leases, and only the Bare Metal
    /// API. Default with `replace`: the user's project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct UserAdded {
    pub name: String,
    pub role: Role,
    /// Also the user's password. It cannot be read again.
    pub token: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// How the user of a project can reach other machines all the same.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
