//! The service port: how baton gets into a service of OpenStack that it uses, such as Glance.

use super::BoxFuture;
use crate::secret::Secret;

/// Where a service is, and by what it lets baton in.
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
    /// Whether another attempt may succeed.
    pub is_passing: bool,
}

/// A login at one service.
pub trait Service: Send + Sync {
    /// An access that is good for now. `refused` is one that the service did not accept although it had not ended. Ends within a
    /// bounded time.
    fn access(&self, refused: Option<Access>) -> BoxFuture<'_, Result<Access, NoAccess>>;
}
