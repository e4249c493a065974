//! The service port: how baton gets into a service of OpenStack that it uses, such as Glance.

use super::BoxFuture;
use crate::node::record::NodeRecord;
use crate::secret::Secret;
use uuid::Uuid;

/// For whom baton uses a port or a volume. Its own login sees those of all projects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tenant {
    /// The projects whose members may change the node; none if only administrators and Nova do.
    pub projects: Vec<Box<str>>,
    /// The instance on the node.
    pub instance: Option<Uuid>,
}

impl Tenant {
    /// Who uses this node.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Self {
        Self {
            projects: node.owner.iter().chain(&node.lessee).cloned().collect(),
            instance: node.instance_uuid,
        }
    }

    /// Whether the node may use what belongs to this project.
    #[must_use]
    pub fn may_use(&self, project: Option<&str>) -> bool {
        self.projects.is_empty() || self.projects.iter().any(|own| Some(&**own) == project)
    }

    /// Whether this is the id of its instance.
    #[must_use]
    pub fn is_instance(&self, id: Option<&str>) -> bool {
        self.instance.is_some() && id.and_then(|id| id.parse().ok()) == self.instance
    }
}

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
