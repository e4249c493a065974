//! What happens to the disks of a machine: what a cleaning or a deployment will do to them, which
//! ones an erasure has to find, and the record that it leaves (ADR 74).

mod array;
mod count;
mod effect;
mod erasure;
mod holder;
mod lsblk;
mod node;
mod plan;
mod record;
mod remote;
mod root_volume;
mod separation;
mod skipped;
mod software_raid;
mod steps;
mod system;
#[cfg(test)]
mod tests;

pub use count::{Attachment, Missing, arrays, counted, missing};
pub use effect::Effect;
pub use lsblk::{add_lsblk, has_lsblk};
pub use node::NEXT_IMAGE;
pub use plan::{DiskPlan, ROOT_VOLUME, SAME_DISK, Stop, Target, Work};
pub use record::{AgentErasure, Disk, DiskRecord, ERASE_STEP, ErasureRecord, Fate, SystemDisk};
pub use record::{Handover, Holder, Holders, Instances, KeepReason, RemoteDisk};
pub use record::{Unerased, UnerasedDisk};
pub use remote::{RemoteDisks, without_kept_members};
pub use root_volume::{NoRootVolume, has_only_data_arrays, has_room_for_root_volume};
pub use separation::{Occasion, has_data_beside_array};
pub use skipped::{has_skipped_disks, skipped_arrays, skips_no_raid};
pub use software_raid::hints_overrule_root_volume;
pub use software_raid::{has_root_array, has_software_raid, hints_name_assembled_array};
pub use software_raid::{
    is_software_raid, software_raid, volumes, with_members, with_software_raid,
};
pub use steps::{APPLY_RAID, CREATE_RAID, CleaningSteps, DELETE_RAID, ERASE_PRIORITY, Separation};
pub use system::{NoSystemDisk, replacement_disk};
