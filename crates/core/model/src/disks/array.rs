//! Finds the software RAID on disks that must be kept, and tells it from the system's (ADR 77).

use super::count::{arrays, disks};
use super::lsblk::members;
use super::node::{is_skipped, skip_hints};
use super::record::Disk;
use super::software_raid::{has_software_raid, may_name, named_members};
use crate::node::record::NodeRecord;
use serde_json::Value;

/// How much smaller than requested a mirror can be: by the EFI partition, mdadm's metadata of up to
/// 264 MiB, and the alignment of the partitions.
pub(super) const OVERHEAD_BYTES_MAX: u64 = 1536 << 20;

/// Whether some of `disks` can make an array of this size.
fn fits(array: &Value, disks: &[&Value]) -> bool {
    let is_made_of = |bytes: u64, count: u64| {
        let least = bytes.saturating_sub(OVERHEAD_BYTES_MAX);
        (least.saturating_mul(count)..=bytes.saturating_mul(count)).contains(&Disk::of(array).size)
    };
    let mut sizes = disks.iter().filter_map(|disk| disk["size"].as_u64());
    sizes.any(|bytes| (1..=disks.len() as u64).any(|count| is_made_of(bytes, count)))
}

/// Returns the arrays that have one of the `kept` disks, except the machine's own RAID. The agent
/// assembles such an array, and would erase it. Without its members, an array is known by its size.
pub(super) fn arrays_on<'a>(
    node: &NodeRecord,
    inventory: &'a Value,
    kept: &[&Value],
) -> Vec<&'a Value> {
    let others = Vec::from_iter(disks(inventory).filter(|disk| !kept.contains(disk)));
    let like_system = |array: &&Value| Some(Disk::of(array).size) == node.system_array_bytes();
    let systems = Vec::from_iter(arrays(inventory).filter(like_system));
    let configured = named_members(&node.raid_config);
    // A user can have put another array on these disks, and named one to keep it.
    let skipped = skip_hints(node);
    let is_configured = |disk: &&Value| {
        configured.iter().any(|member| may_name(member, disk))
            && is_skipped(&skipped, disk) != Some(true)
    };
    let has_new_array = has_software_raid(&node.raid_config) && systems.is_empty();
    let is_kept = |array: &&Value| match members(inventory, array) {
        Some(members) => {
            members.iter().any(|disk| kept.contains(disk))
                && !members.iter().all(is_configured)
                && systems != [*array]
        }
        None => {
            let may_be_on_others = fits(array, &others) && (has_new_array || kept.len() < 2);
            fits(array, kept) && !may_be_on_others && !systems.contains(array)
        }
    };
    arrays(inventory).filter(is_kept).collect()
}
