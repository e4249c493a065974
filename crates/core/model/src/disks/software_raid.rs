//! Fits a recorded software RAID to the disks that a machine has today.

use super::count::{entries, own};
use super::record::Disk;
use crate::hardware::root_device::choice::matches;
use crate::json::Json;
use crate::node::record::NodeRecord;
use serde_json::{Value, json};

pub(super) fn volumes(config: &Json) -> Vec<Value> {
    match config.to_map().remove("logical_disks") {
        Some(Value::Array(volumes)) => volumes,
        _ => Vec::new(),
    }
}

pub(super) fn is_software(volume: &Value) -> bool {
    volume["controller"] == "software"
}

/// Whether a RAID configuration has volumes, and all of them are software RAID.
#[must_use]
pub fn is_software_raid(config: &Json) -> bool {
    let all = volumes(config);
    !all.is_empty() && all.iter().all(is_software)
}

/// Returns the hints in `physical_disks` of all volumes.
fn members(volumes: &[Value]) -> impl Iterator<Item = &Value> {
    let lists = volumes.iter().map(|one| one["physical_disks"].as_array());
    lists.flatten().flatten()
}

pub(super) fn may_name(member: &Value, entry: &Value) -> bool {
    let hints = member.as_object();
    hints.is_none_or(|hints| matches(entry, hints) != Some(false))
}

/// Returns the software RAID of `config`, for an agent with this `inventory` that has erased all
/// disks. If a member was replaced, that is the node's corrected `target_raid_config`. Otherwise
/// the member becomes a disk that no volume names: a new one, or the nearest in size.
#[must_use]
pub fn software_raid(node: &NodeRecord, config: &Json, inventory: &Value) -> Option<Value> {
    let software = |config| Vec::from_iter(volumes(config).into_iter().filter(is_software));
    let (mut wanted, target) = (software(config), software(&node.target_raid_config));
    let is_lost = |member: &&Value| !entries(inventory).any(|entry| may_name(member, entry));
    let mut lost = Vec::new();
    for member in members(&wanted).filter(is_lost) {
        if !lost.contains(member) && inventory["disks"].is_array() {
            lost.push(member.clone());
        }
    }
    if !lost.is_empty() && !target.is_empty() && members(&target).find(is_lost).is_none() {
        return Some(json!({"logical_disks": target}));
    }

    let (named, mut spares): (Vec<_>, Vec<_>) =
        own(inventory).partition(|entry| members(&wanted).any(|member| may_name(member, entry)));
    let size = named.first().map_or(0, |entry| Disk::of(entry).size);
    let known = node.disks.as_ref().map_or(&[][..], |disks| &disks.known);
    spares.sort_by_key(|entry| {
        let disk = Disk::of(entry);
        let is_known = known.iter().any(|one| one.serial == disk.serial);
        (is_known, disk.size.abs_diff(size))
    });
    for (lost, spare) in lost.iter().zip(spares) {
        let lists = wanted.iter_mut();
        let lists = lists.filter_map(|one| one.get_mut("physical_disks")?.as_array_mut());
        for member in lists.flatten().filter(|member| *member == lost) {
            *member = json!({"name": spare["name"]});
        }
    }
    (!wanted.is_empty()).then(|| json!({"logical_disks": wanted}))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::counted;
    use crate::ids::{NodeId, WallMs};

    fn mirror(second: &Value) -> Value {
        let volume = json!({"controller": "software", "physical_disks": [{"serial": "A"}, second]});
        json!({"logical_disks": [volume, volume]})
    }

    /// The disk `D` is smaller than the others.
    fn inventory(serials: &str) -> Value {
        let disk = |serial| json!({"name": format!("/dev/{serial}"), "serial": serial, "size": 2 - u64::from(serial == 'D')});
        json!({"disks": Vec::from_iter(serials.chars().map(disk))})
    }

    #[test]
    fn a_remote_member_is_not_lost() {
        let (config, mut found) = (mirror(&json!({"serial": "B"})), inventory("ABC"));
        found["disks"][1]["tran"] = "fc".into();
        let node = NodeRecord::new(NodeId(uuid::Uuid::nil()), "ipmi".into(), WallMs(0));
        let stored = Json::from_map(config.as_object().unwrap());
        assert_eq!(software_raid(&node, &stored, &found), Some(config));
    }

    #[test]
    fn a_replaced_member_is_found() {
        let config = |serial| mirror(&json!({"serial": serial}));
        let stored = |serial| Json::from_map(config(serial).as_object().unwrap());
        let new = || mirror(&json!({"name": "/dev/N"}));
        for (known, found, target, expected) in [
            ("ABC", "ABC", "C", config("B")),
            ("ABC", "ACN", "B", new()),
            ("ADN", "ADN", "B", new()),
            ("ACN", "ACN", "N", config("N")),
            ("AB", "A", "B", config("B")),
        ] {
            let mut node = NodeRecord::new(NodeId(uuid::Uuid::nil()), "ipmi".into(), WallMs(0));
            node.target_raid_config = stored(target);
            let disks = counted(&node, &inventory(known));
            node.edit_disks(|record| record.known = disks);
            let made = software_raid(&node, &stored("B"), &inventory(found));
            assert_eq!(made, Some(expected), "{known} {found}");
        }
    }
}
