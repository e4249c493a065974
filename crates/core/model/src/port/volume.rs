//! The trait that gives a machine access to remote disks. Implemented for OpenStack's block storage
//! service (Cinder).

use super::BoxFuture;
use crate::ids::NodeId;
use crate::json::Json;
use crate::machine::{ProvisionError, Tenant};
use crate::secret::Secret;
use std::collections::BTreeMap;

/// The desired volume attachments of a machine, regardless of its current ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachments {
    /// The machine.
    pub node: NodeId,
    /// Its instance.
    pub instance: Option<uuid::Uuid>,
    /// The identifiers by which the storage system knows the machine, such as `initiator`.
    pub connector: Json,
    /// The ids of the volumes, each with the tenant on whose behalf it is used.
    pub volumes: Vec<(Box<str>, Tenant)>,
}

/// The connection data of each volume, by volume id, in the format of a volume target's
/// `properties`.
pub type Exports = BTreeMap<Box<str>, Secret<Json>>;

/// A service that gives machines access to volumes. Each call ends within a bounded time.
pub trait Volumes: Send + Sync {
    /// Establishes the desired attachments. Attachments that Nova has made for the instance are
    /// left to Nova.
    fn attach(&self, attachments: Attachments) -> BoxFuture<'_, Result<(), ProvisionError>>;

    /// Returns the connection data of the volumes that [`Volumes::attach`] has attached to the
    /// machine.
    fn exports(&self, node: NodeId) -> BoxFuture<'_, Result<Exports, ProvisionError>>;
}
