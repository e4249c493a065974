//! The trait for authentication at an OpenStack service that baton uses, such as Glance.

use super::BoxFuture;
use crate::secret::Secret;

/// The address of a service, and the token for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// Its address, as the catalog or the configuration has it.
    pub url: Box<str>,
    /// The token; `None` for a service that wants none.
    pub token: Option<Secret<Box<str>>>,
    /// The project of the login, if it has one.
    pub project: Option<Box<str>>,
}

/// Why there is no access.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct NoAccess {
    /// What went wrong.
    pub text: Box<str>,
    /// Whether the failure is transient, so that a retry may succeed.
    pub is_transient: bool,
}

/// A login at one service.
pub trait Service: Send + Sync {
    /// Returns the service's address and a currently valid token. `refused` is an earlier result
    /// whose token the service rejected before it expired. Ends within a bounded time.
    fn access(&self, refused: Option<Access>) -> BoxFuture<'_, Result<Access, NoAccess>>;
}
