//! What happens to the disks of a machine: what a cleaning or a deployment will do to them, which
//! ones an erasure has to find, and the record that it leaves.
//!
//! [`DiskInventory`] reads what an agent reports, and [`MachineDisks`] classifies that once, by the
//! node's record. All decisions are methods of that type (ADR 77).

mod classify;
mod count;
mod effect;
mod erasure;
mod identity;
mod inventory;
pub mod keys;
mod lsblk;
mod mirror;
mod node;
mod plan;
mod raid_config;
mod record;
mod remote;
mod report;
mod root_volume;
mod separation;
mod skipped;
mod software_raid;
mod steps;
mod system;
#[cfg(test)]
mod tests;
mod work;

pub use classify::{ArrayDeletion, ArraysStay, MachineDisks};
pub use count::Missing;
pub use effect::Effect;
pub use inventory::{Device, DiskInventory};
pub use keys::ImageNeeds;
pub use plan::{DiskPlan, Stop};
pub use raid_config::{LogicalDisk, RaidConfig};
pub use record::{Disk, DiskRecord, ERASE_STEP, ErasureRecord, Fate, SystemDisk};
pub use record::{Handover, Holder, Holders, Instances, KeepReason, RemoteDisk};
pub use record::{Unerased, UnerasedDisk};
pub use remote::RemoteUse;
pub use report::{AgentErasure, RemoteDisks};
pub use root_volume::NoRootVolume;
pub use separation::Occasion;
pub use steps::{APPLY_RAID, CREATE_RAID, CleaningSteps, DELETE_RAID, ERASE_PRIORITY, Separation};
pub use system::NoSystemDisk;
pub use work::{Target, Work};
