//! What happens to the disks of a machine: what a cleaning or a deployment will do to them, which
//! ones an erasure has to find, and the record that it leaves (ADR 74).

mod count;
mod effect;
mod erasure;
mod node;
mod plan;
mod record;
mod remote;
mod root_volume;
mod skipped;
mod software_raid;
mod steps;
mod system;
#[cfg(test)]
mod tests;

pub use count::{Attachment, Missing, arrays, counted, missing};
pub use effect::Effect;
pub use plan::{
    CONFIG_DRIVE_BYTES, DiskPlan, NEXT_IMAGE, ROOT_VOLUME, SAME_DISK, Stop, Target, Work,
};
pub use record::{AgentErasure, Disk, DiskRecord, ERASE_STEP, ErasureRecord, Fate, SystemDisk};
pub use record::{Instances, KeepReason, RemoteDisk};
pub use remote::{RemoteDisks, without_kept_members};
pub use root_volume::{APPLY_RAID, NoRootVolume};
pub use skipped::{has_skipped_disks, skipped_arrays};
pub use software_raid::{has_root_array, has_software_raid, is_software_raid};
pub use software_raid::{software_raid, with_members, with_software_raid};
pub use steps::CleaningSteps;
pub use system::NoSystemDisk;
