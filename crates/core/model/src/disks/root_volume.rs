//! Finds the root volume of an existing RAID. The agent knows that of a software RAID only in the
//! boot that has created it, and that of a controller only if the BMC has reported its WWN.

use super::array::OVERHEAD_BYTES_MAX;
use super::count::{arrays, is_known, own};
use super::lsblk::members;
use super::node::{hints, is_skipped, skip_hints};
use super::record::{Disk, Instances};
use super::skipped::added_hints;
use super::software_raid::{is_software, may_name, volumes};
use crate::hardware::root_device::choice::{Hints, matches, names_one_disk};
use crate::node::record::NodeRecord;
use serde_json::Value;
use std::ops::RangeInclusive;

/// What the agent leaves free on each member for the EFI partition (`raid_utils.py`).
const EFI_BYTES: u64 = 550 << 20;

/// Why no array is known to be the root volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoRootVolume {
    /// No array has its size.
    #[error("none of its arrays has the size of the root volume")]
    Missing,
    /// Several arrays have its size.
    #[error("several of its arrays have the size of the root volume")]
    Several,
}

/// Returns the sizes that the root volume of `raid_config` can have on the disks of `inventory`.
fn root_sizes(node: &NodeRecord, inventory: &Value) -> Vec<RangeInclusive<u64>> {
    let mut all = volumes(&node.raid_config);
    all.retain(is_software);
    let is_root_mirror = |one: &&Value| one["is_root_volume"] == true && one["raid_level"] == "1";
    let Some(root) = all.iter().find(is_root_mirror) else {
        // The size of another level depends on the number of its members.
        return Vec::from_iter(node.system_array_bytes().map(|bytes| bytes..=bytes));
    };
    let fixed_bytes = |volume: &Value| volume["size_gb"].as_u64()?.checked_mul(1 << 30);
    let up_to = |bytes: u64| bytes.saturating_sub(OVERHEAD_BYTES_MAX)..=bytes;
    if let Some(bytes) = fixed_bytes(root) {
        return vec![up_to(bytes)];
    }
    // The size `MAX` is what the other volumes leave of a member. They include the EFI partition.
    let others = all.iter().filter_map(fixed_bytes);
    let taken = others.fold(0, u64::saturating_add).max(EFI_BYTES);
    let is_member = |disk: &&Value| {
        let named = root["physical_disks"].as_array();
        named.is_none_or(|named| named.iter().any(|member| may_name(member, disk)))
    };
    let members = own(inventory).filter(is_member);
    let rests = members.filter_map(|disk| disk["size"].as_u64()?.checked_sub(taken));
    rests.map(up_to).collect()
}

fn with_size<'a>(inventory: &'a Value, sizes: &[RangeInclusive<u64>]) -> Vec<&'a Value> {
    let fits = |size: u64| sizes.iter().any(|range| range.contains(&size));
    let has_size = |array: &&Value| array["size"].as_u64().is_some_and(fits);
    arrays(inventory).filter(has_size).collect()
}

/// Whether an array is on disks that the machine has had before, and that `raid_config` does not
/// name for the root volume. A new disk can be a replacement.
fn is_on_other_disks(node: &NodeRecord, inventory: &Value, array: &Value) -> bool {
    let all = volumes(&node.raid_config);
    let root = all.iter().find(|one| one["is_root_volume"] == true);
    let named = root.and_then(|root| root["physical_disks"].as_array());
    let is_known = |disk: &&Value| is_known(node, disk);
    (named.zip(members(inventory, array))).is_some_and(|(named, disks)| {
        let is_named = |disk: &&Value| named.iter().any(|member| may_name(member, disk));
        !named.is_empty() && !disks.iter().any(is_named) && disks.iter().any(is_known)
    })
}

/// Returns the root volume that the running deployment has created. The agent numbers the arrays in
/// the order of the volumes, with the size `MAX` last (`hardware.py`). A site's hardware manager
/// or a reboot can give them other names, so a size that only one mirror has comes first.
pub(super) fn find_new_root_volume<'a>(
    node: &NodeRecord,
    inventory: &'a Value,
) -> Option<&'a Value> {
    let mut all = volumes(&node.raid_config);
    all.sort_by_key(|volume| volume["size_gb"] == "MAX");
    let number = all.iter().position(|one| one["is_root_volume"] == true)?;
    let is_mirror = all[number]["raid_level"] == "1";
    match with_size(inventory, &root_sizes(node, inventory))[..] {
        [only] if is_mirror => Some(only),
        _ => arrays(inventory).find(|array| array["name"] == format!("/dev/md{number}")),
    }
}

/// Returns the entry of an agent's inventory that is the root volume: the array with the size of
/// the one that the last deployment has written, or else with the size that `raid_config` gives.
///
/// # Errors
/// Any choice could overwrite data.
pub(super) fn find_root_volume<'a>(
    node: &NodeRecord,
    inventory: &'a Value,
) -> Result<&'a Value, NoRootVolume> {
    let is_other = |array: &&Value| is_on_other_disks(node, inventory, array);
    let mut found = with_size(inventory, &root_sizes(node, inventory));
    if let Some(written) = node.system_array_bytes() {
        let former = with_size(inventory, &[written..=written]);
        // Without `--raid`, a deployment can have written another array.
        let is_other_volume = volumes(&node.raid_config).len() > 1
            && !found.is_empty()
            && !found.iter().any(|array| former.contains(array));
        let has_missed_root =
            !former.is_empty() && (is_other_volume || former.iter().all(is_other));
        if !has_missed_root {
            found = former;
        }
    }
    found.retain(|array| !is_other(array));
    match found[..] {
        [only] => Ok(only),
        [] => Err(NoRootVolume::Missing),
        _ => Err(NoRootVolume::Several),
    }
}

/// Whether no array can be the place of a system: each is on other disks than the root volume of
/// `raid_config`, and neither the hints nor the last deployment have chosen it.
#[must_use]
pub fn has_only_data_arrays(node: &NodeRecord, inventory: &Value) -> bool {
    let hints = hints(node);
    arrays(inventory).all(|array| {
        is_on_other_disks(node, inventory, array)
            && array["size"].as_u64() != node.system_array_bytes()
            && (hints.as_ref()).is_none_or(|hints| matches(array, hints) == Some(false))
    })
}

/// Whether the root volume is gone, and `target_raid_config` identifies disks that are in none of
/// the remaining arrays. The agent can then create it without deleting those.
#[must_use]
pub fn has_room_for_root_volume(node: &NodeRecord, inventory: &Value) -> bool {
    let wanted = volumes(&node.target_raid_config);
    let may_be_wanted = |disk: &Value| {
        wanted.iter().any(|volume| {
            let named = volume["physical_disks"].as_array();
            // After a replacement, a name or a size can fit a data disk.
            let is_identified = |member: &Value| member.as_object().is_some_and(names_one_disk);
            let named = named.filter(|named| !named.is_empty() && named.iter().all(is_identified));
            named.is_none_or(|named| named.iter().any(|member| may_name(member, disk)))
        })
    };
    let is_elsewhere = |array: &Value| {
        members(inventory, array).is_some_and(|disks| !disks.into_iter().any(may_be_wanted))
    };
    inventory["disks"].is_array()
        && find_root_volume(node, inventory) == Err(NoRootVolume::Missing)
        && arrays(inventory).all(is_elsewhere)
}

/// Whether hints that name no single disk, such as a size, fit a member of `array`.
fn fit_a_member(hints: &Hints, inventory: &Value, array: &Value) -> bool {
    let mut disks = members(inventory, array).into_iter().flatten();
    !hints.contains_key("name")
        && !names_one_disk(hints)
        && disks.any(|disk| matches(disk, hints) == Some(true))
}

/// Returns the volume that `raid_config` marks as the root, unless it is kept, or the hints choose
/// another place. A present system can be on another disk, and the volume can then have its data.
pub(super) fn marked_root_volume<'a>(node: &NodeRecord, inventory: &'a Value) -> Option<&'a Value> {
    let all = volumes(&node.raid_config);
    let root = all.iter().find(|one| one["is_root_volume"] == true)?;
    if node.instances() == Instances::Present {
        return None;
    }
    let volume = match is_software(root) {
        true => find_root_volume(node, inventory).ok()?,
        false => {
            // A BMC can round the size.
            let gib = root["size_gb"].as_u64()?;
            let has_size = |disk: &&Value| (Disk::of(disk).size >> 30).abs_diff(gib) <= 1;
            let [only] = Vec::from_iter(own(inventory).filter(has_size))[..] else {
                return None;
            };
            only
        }
    };
    let is_wanted = hints(node).is_none_or(|hints| fit_a_member(&hints, inventory, volume));
    let skipped = [skip_hints(node), added_hints(node, inventory)].concat();
    (is_wanted && is_skipped(&skipped, volume) == Some(false)).then_some(volume)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::SystemDisk;
    use crate::json::Json;
    use NoRootVolume::{Missing, Several};
    use serde_json::json;

    #[test]
    fn the_size_of_the_array_outlasts_its_system_but_not_a_new_raid_or_a_newly_skipped_disk() {
        let inventory = json!({"disks": [{"name": "/dev/md0", "size": 7}]});
        let mut deployed = NodeRecord::default();
        deployed.edit_disks(|disks| disks.system = SystemDisk::named(&inventory, "/dev/md0"));
        let changed = |old: &NodeRecord, change: fn(&mut NodeRecord)| {
            let mut new = old.clone();
            change(&mut new);
            new.follow_system_array(old);
            new
        };
        let released = changed(&deployed, |node| node.edit_disks(|one| one.system = None));
        assert_eq!(changed(&released, |_| {}).system_array_bytes(), Some(7));
        let rebuilt = changed(&released, |node| {
            node.raid_config = Json::parse(r#"{"logical_disks": []}"#).unwrap();
        });
        assert_eq!(rebuilt.system_array_bytes(), None);

        let skip = |node: &mut NodeRecord| {
            node.properties = Json::parse(r#"{"skip_block_devices": [{"serial": "A"}]}"#).unwrap();
        };
        assert_eq!(changed(&released, skip).system_array_bytes(), None);
        for (member, expected) in [("A", None), ("B", Some(7))] {
            let volume = json!({"controller": "software", "physical_disks": [{"serial": member}]});
            let mut mirrored = released.clone();
            mirrored.raid_config =
                Json::parse(&json!({"logical_disks": [volume]}).to_string()).unwrap();
            assert_eq!(changed(&mirrored, skip).system_array_bytes(), expected);
        }
        let running = changed(&deployed, skip);
        let released = changed(&running, |node| node.edit_disks(|one| one.system = None));
        assert_eq!(changed(&released, |_| {}).system_array_bytes(), Some(7));
    }

    #[test]
    fn an_array_on_other_known_disks_has_only_data_unless_it_had_the_system() {
        let root = json!({"is_root_volume": true, "physical_disks": [{"serial": "A"}]});
        let config = json!({"logical_disks": [root]}).to_string();
        for (member, written, expected) in [("C", 9, true), ("C", 7, false), ("A", 9, false)] {
            let disk = json!({"name": "/dev/sda", "serial": member});
            let mut inventory = json!({"disks": [disk, {"name": "/dev/md127", "size": 7}]});
            crate::disks::add_lsblk(&mut inventory, r#"KNAME="md127" PKNAME="sda""#);
            let mut node = NodeRecord {
                raid_config: Json::parse(&config).unwrap(),
                ..NodeRecord::default()
            };
            let known = crate::disks::counted(&node, &inventory);
            node.edit_disks(|one| (one.known, one.system_array_bytes) = (known, Some(written)));
            assert_eq!(
                has_only_data_arrays(&node, &inventory),
                expected,
                "{member} {written}"
            );
        }
    }

    #[test]
    fn only_an_array_with_the_size_of_the_root_volume_is_chosen() {
        let volume = |size: Value, is_root: bool| json!({"controller": "software", "raid_level": "1", "size_gb": size, "is_root_volume": is_root});
        let all = || vec![volume("MAX".into(), true)];
        let mut on_a = all();
        on_a[0]["physical_disks"] = json!([{"serial": "sda"}, {"serial": "gone"}]);
        let fixed = vec![volume(100.into(), true), volume("MAX".into(), false)];
        let rest = vec![volume(100.into(), false), volume("MAX".into(), true)];
        // Sizes are in MiB. The root mirror of disks with 480,000 has 479,319.
        for (volumes, written, found, expected) in [
            (&all(), None, "md126:7999871 md127:479319", Ok("md127")),
            (&all(), None, "md0:479319 md0p1:479000", Ok("md0")),
            // A data array on whole disks of the same size.
            (&all(), None, "md126:479871 md127:479319", Ok("md127")),
            (&all(), None, "md126:479000 md127:479319", Err(Several)),
            (&all(), Some(479_319), "md1:479000 md2:479319", Ok("md2")),
            (&all(), Some(479_319), "md1:479319 md2:479319", Err(Several)),
            // The root mirror is gone.
            (&all(), None, "md127:7999871", Err(Missing)),
            (&all(), Some(479_319), "md127:7999319", Err(Missing)),
            (&on_a, None, "md127:7999319", Err(Missing)),
            // Larger disks have replaced its members.
            (&all(), Some(239_319), "md1:479319 md2:239319", Ok("md2")),
            (&on_a, None, "md126:7999319 md127:479319", Ok("md127")),
            (&fixed, None, "md0:377470 md1:101784", Ok("md1")),
            (&rest, None, "md0:377470 md1:101784", Ok("md0")),
            // A deployment without `--raid` has written the smallest device.
            (&rest, Some(101_784), "md0:377470 md1:101784", Ok("md0")),
        ] {
            let config = json!({"logical_disks": volumes});
            let mut node = NodeRecord {
                raid_config: Json::from_map(config.as_object().unwrap()),
                ..NodeRecord::default()
            };
            node.edit_disks(|disks| disks.system_array_bytes = written.map(|mib: u64| mib << 20));
            let disks = format!("sda:480000 sdb:480000 sdc:8000000 sdd:120000 {found}");
            let disks = disks.split(' ').map(|disk| {
                let (name, mib) = disk.split_once(':').unwrap();
                json!({"name": format!("/dev/{name}"), "serial": name, "size": mib.parse::<u64>().unwrap() << 20})
            });
            let inventory = json!({"disks": Vec::from_iter(disks)});
            let chosen = find_root_volume(&node, &inventory);
            let chosen = chosen.map(|array| array["serial"].as_str().unwrap());
            assert_eq!(chosen, expected, "{config} {found}");
        }
    }
}
