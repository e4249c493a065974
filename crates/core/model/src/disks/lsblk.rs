//! Adds what `lsblk` shows to an agent's inventory, which has only the name and the size of an
//! array (ADR 77). The agent's logs have that output.

use super::count::disks;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The key of an inventory's entry that has its [`BlockDevice`].
const KEY: &str = "baton_lsblk";

/// The partitions of boot loaders and config drives take less of a disk.
const ROOM_BYTES_MIN: u64 = 2 << 30;

/// What `lsblk` shows of a disk or an array.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct BlockDevice {
    /// The names of all devices that it is made of.
    below: BTreeSet<String>,
    /// Whether it, or one of its partitions, has the superblock of a software RAID.
    pub(super) is_raid_member: bool,
    bytes: u64,
    /// The size of the parts that have such a superblock.
    member_bytes: u64,
    pub(super) is_read_only: bool,
}

impl BlockDevice {
    /// Returns `None` if the agent has not shown this entry of its inventory.
    pub(super) fn of(entry: &Value) -> Option<Self> {
        Self::deserialize(entry.get(KEY)?).ok()
    }

    /// Whether it has other partitions, or free space, that can hold data.
    pub(super) const fn has_room_beside_members(&self) -> bool {
        self.bytes.saturating_sub(self.member_bytes) >= ROOM_BYTES_MIN
    }
}

/// Returns a column of a line of `lsblk --pairs`, which escapes each quote in a value.
fn column<'a>(line: &'a str, name: &str) -> &'a str {
    let mut parts = line.split('"');
    let mut pairs = std::iter::from_fn(|| parts.next().zip(parts.next()));
    let found = pairs.find(|(key, _)| key.trim().strip_suffix('=') == Some(name));
    found.map_or("", |(_, value)| value)
}

/// Adds the output of `lsblk --all --bytes --output-all --pairs` to an agent's inventory. It has a
/// line for each device and each of its parents.
pub fn add_lsblk(inventory: &mut Value, lsblk: &str) {
    let mut devices = BTreeMap::<&str, BlockDevice>::new();
    let mut parents = BTreeMap::<&str, BTreeSet<&str>>::new();
    for line in lsblk.lines() {
        let (name, parent) = (column(line, "KNAME"), column(line, "PKNAME"));
        let is_member = column(line, "FSTYPE") == "linux_raid_member";
        let bytes = column(line, "SIZE").parse::<u64>().unwrap_or_default();
        let device = devices.entry(name).or_default();
        (device.bytes, device.is_read_only) = (bytes, column(line, "RO") == "1");
        let is_new = parents.entry(name).or_default().insert(parent);
        if is_member && is_new {
            let is_partition = column(line, "TYPE") == "part";
            let disk = devices
                .entry(if is_partition { parent } else { name })
                .or_default();
            disk.is_raid_member = true;
            disk.member_bytes = disk.member_bytes.saturating_add(bytes);
        }
    }
    let entries = inventory.get_mut("disks").and_then(Value::as_array_mut);
    for entry in entries.into_iter().flatten() {
        let name = entry["name"].as_str().unwrap_or_default();
        let found = name.strip_prefix("/dev/");
        let Some((name, mut device)) = found.and_then(|name| devices.remove_entry(name)) else {
            continue;
        };
        let mut open = vec![name];
        while let Some(child) = open.pop() {
            let next = parents.get(child).into_iter().flatten();
            open.extend(next.filter(|parent| device.below.insert(format!("/dev/{parent}"))));
        }
        entry[KEY] = json!(device);
    }
}

/// Whether an inventory has disks, and `lsblk` has shown them all.
#[must_use]
pub fn has_lsblk(inventory: &Value) -> bool {
    disks(inventory).next().is_some() && disks(inventory).all(|disk| disk.get(KEY).is_some())
}

/// Returns the disks of an array; `None` if the agent has not shown them.
pub(super) fn members<'a>(inventory: &'a Value, array: &Value) -> Option<Vec<&'a Value>> {
    let below = BlockDevice::of(array)?.below;
    let is_below = |disk: &&Value| disk["name"].as_str().is_some_and(|one| below.contains(one));
    let found = Vec::from_iter(disks(inventory).filter(is_below));
    (!found.is_empty()).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::array::arrays_on;
    use crate::disks::{Disk, skips_no_raid};
    use crate::json::Json;
    use crate::node::record::NodeRecord;

    /// `md0` is on partitions, and `md1` on a whole disk and a multipath device. `sdd` has a member
    /// of an array that does not run.
    const LSBLK: &str = r#"KNAME="sda" MODEL="a \x22 RO=\x221" PKNAME="" RO="0" SIZE="18000000000"
KNAME="sda1" PKNAME="sda" TYPE="part" FSTYPE="linux_raid_member" SIZE="9000000000"
KNAME="sda2" PKNAME="sda" TYPE="part" FSTYPE="" SIZE="9000000000"
KNAME="md0" PKNAME="sda1"
KNAME="sdb" SIZE="9500000000"
KNAME="sdb1" PKNAME="sdb" TYPE="part" FSTYPE="vfat" SIZE="500000000"
KNAME="sdb2" PKNAME="sdb" TYPE="part" FSTYPE="linux_raid_member" SIZE="9000000000"
KNAME="md0" PKNAME="sdb2"
KNAME="sdc" FSTYPE="linux_raid_member"
KNAME="md1" PKNAME="sdc"
KNAME="dm-0" PKNAME="sdx" FSTYPE="linux_raid_member"
KNAME="md1" PKNAME="dm-0"
KNAME="sdd" FSTYPE="linux_raid_member"
KNAME="sde" RO="1""#;

    fn inventory(lsblk: &str) -> Value {
        let names = "md0 md1 sda sdb sdc dm-0 sdd sde".split(' ');
        let disks = names.map(|name| json!({"name": format!("/dev/{name}"), "size": name.len()}));
        let mut inventory = json!({"disks": Vec::from_iter(disks)});
        add_lsblk(&mut inventory, lsblk);
        inventory
    }

    fn names<'a>(entries: impl IntoIterator<Item = &'a Value>) -> String {
        let names = Vec::from_iter(entries.into_iter().map(|entry| Disk::of(entry).name));
        names.join(" ").replace("/dev/", "")
    }

    #[test]
    fn each_disk_gets_the_facts_of_its_partitions() {
        let inventory = inventory(LSBLK);
        let with = |has: fn(BlockDevice) -> bool| {
            names(disks(&inventory).filter(|disk| BlockDevice::of(disk).is_some_and(has)))
        };
        assert_eq!(with(|one| one.is_raid_member), "sda sdb sdc dm-0 sdd");
        assert_eq!(with(|one| one.has_room_beside_members()), "sda");
        assert_eq!(with(|one| one.is_read_only), "sde");
    }

    #[test]
    fn an_array_is_kept_with_any_of_its_disks_whatever_its_size() {
        let inventory = inventory(LSBLK);
        let disks = Vec::from_iter(disks(&inventory));
        for (kept, expected) in [(0..2, "md0"), (1..2, "md0"), (3..4, "md1"), (4..6, "")] {
            let found = arrays_on(&NodeRecord::default(), &inventory, &disks[kept]);
            assert_eq!(names(found), expected);
        }
    }

    #[test]
    fn an_array_of_raid_config_is_kept_only_with_a_skipped_disk() {
        let inventory = inventory(LSBLK);
        let disks = Vec::from_iter(disks(&inventory));
        let members = json!([{"name": "/dev/sda"}, {"name": "/dev/sdb"}]);
        let config =
            json!({"logical_disks": [{"controller": "software", "physical_disks": members}]});
        for (skipped, expected) in [(json!([]), ""), (json!([{"name": "/dev/sdb"}]), "md0")] {
            let properties = json!({"skip_block_devices": skipped});
            let node = NodeRecord {
                raid_config: Json::parse(&config.to_string()).unwrap(),
                properties: Json::parse(&properties.to_string()).unwrap(),
                ..NodeRecord::default()
            };
            assert_eq!(names(arrays_on(&node, &inventory, &disks[1..2])), expected);
        }
    }

    #[test]
    fn raid_is_deleted_beside_skipped_disks_only_if_these_have_no_member() {
        for (hint, lsblk, expected) in [
            (json!({"name": "/dev/sde"}), LSBLK, true),
            (json!({"name": "/dev/sde"}), "", false),
            (json!({"name": "/dev/sdb"}), LSBLK, false),
            (json!({"name": "/dev/sdd"}), LSBLK, false),
            (json!({"name": "/dev/md1"}), LSBLK, false),
            (json!({"volume_name": "data"}), LSBLK, false),
        ] {
            let properties = json!({"skip_block_devices": [hint]}).to_string();
            let node = NodeRecord {
                properties: Json::parse(&properties).unwrap(),
                ..NodeRecord::default()
            };
            assert_eq!(skips_no_raid(&node, &inventory(lsblk)), expected, "{hint}");
        }
    }

    #[test]
    fn a_damaged_listing_adds_no_other_members() {
        let cycle = r#"KNAME="md0" PKNAME="md0""#;
        let cut = (0..LSBLK.len()).flat_map(|at| [&LSBLK[..at], &LSBLK[at..]]);
        for lsblk in cut.chain([cycle]) {
            let inventory = inventory(lsblk);
            let found = members(&inventory, &inventory["disks"][0]).unwrap_or_default();
            assert!("sda sdb".contains(&names(found)), "{lsblk}");
        }
    }
}
