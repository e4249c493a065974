//! The volume port: how a machine gets access to remote disks. Implemented for OpenStack's block storage service (Cinder).

use super::BoxFuture;
use crate::ids::NodeId;
use crate::json::Json;
use crate::machine::{AgentFailure, Tenant};
use crate::secret::Secret;
use std::collections::BTreeMap;

/// Which volumes a machine is to reach, whatever was before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachments {
    /// The machine.
    pub node: NodeId,
    /// Its instance.
    pub instance: Option<uuid::Uuid>,
    /// By what the storage knows it, such as `initiator`.
    pub connector: Json,
    /// The ids of the volumes, each with who has named it.
    pub volumes: Vec<(Box<str>, Tenant)>,
}

/// How volumes are reached, by their ids: the same as `properties` of a volume target.
pub type Exports = BTreeMap<Box<str>, Secret<Json>>;

/// A service that gives machines access to volumes. Each call ends within a bounded time.
pub trait Volumes: Send + Sync {
    /// Makes it so. What Nova has attached for the instance is left to Nova.
    fn attach(&self, wish: Attachments) -> BoxFuture<'_, Result<(), AgentFailure>>;

    /// How the machine reaches what was attached for it by [`Volumes::attach`].
    fn exports(&self, node: NodeId) -> BoxFuture<'_, Result<Exports, AgentFailure>>;
}
