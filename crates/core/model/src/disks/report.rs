//! What the calls to an agent return about its disks.

use super::inventory::DiskInventory;
use super::record::{Disk, KeepReason};
use crate::json::Json;
use serde::{Deserialize, Serialize};

/// What the agent has reported at the end of [`super::ERASE_STEP`]. It stays on this conductor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentErasure {
    /// The names of the disks in the step's result. A site's own hardware manager may list none.
    pub handled: Option<Vec<Box<str>>>,
    /// The agent's inventory after the step.
    #[serde(skip)]
    pub inventory: DiskInventory,
    /// The disks in the node's stored inventory.
    pub inspected: Box<[Disk]>,
    /// The options that the agent was given, by their names in the configuration.
    pub options: Json,
}

/// The remote disks of a machine, and the other nodes that have shown them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteDisks {
    pub(super) inventory: DiskInventory,
    pub(super) disks: Vec<(Disk, Option<KeepReason>)>,
}
