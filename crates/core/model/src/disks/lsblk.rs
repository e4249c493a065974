//! Parses the output of `lsblk`, which the agent's logs have. An inventory shows only the name and
//! the size of an array (ADR 77).

use std::collections::{BTreeMap, BTreeSet};

/// The partitions of boot loaders and config drives take less of a disk.
const ROOM_BYTES_MIN: u64 = 2 << 30;

/// What `lsblk` shows of a disk or an array.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct BlockDevice {
    /// For an array, the names of all devices that it is made of.
    pub(super) below: BTreeSet<String>,
    /// Whether it, or one of its partitions, has the superblock of a software RAID.
    pub(super) is_raid_member: bool,
    bytes: u64,
    /// The size of the parts that have such a superblock.
    member_bytes: u64,
    pub(super) is_read_only: bool,
}

impl BlockDevice {
    /// Whether it has a member of an array, and other partitions or free space that can hold data.
    pub(super) const fn has_room_beside_member(&self) -> bool {
        self.is_raid_member && self.bytes.saturating_sub(self.member_bytes) >= ROOM_BYTES_MIN
    }
}

/// Returns a column of a line of `lsblk --pairs`, which escapes each quote in a value.
fn column<'a>(line: &'a str, name: &str) -> &'a str {
    let mut parts = line.split('"');
    let mut pairs = std::iter::from_fn(|| parts.next().zip(parts.next()));
    let found = pairs.find(|(key, _)| key.trim().strip_suffix('=') == Some(name));
    found.map_or("", |(_, value)| value)
}

/// Returns the devices by their names without `/dev/`. The output has a line for each device and
/// each of its parents.
pub(super) fn parse(output: &str) -> BTreeMap<&str, BlockDevice> {
    let mut devices = BTreeMap::<&str, BlockDevice>::new();
    let mut parents = BTreeMap::<&str, BTreeSet<&str>>::new();
    for line in output.lines() {
        let name = column(line, "KNAME");
        let parent = column(line, "PKNAME");
        let bytes = column(line, "SIZE").parse::<u64>().unwrap_or_default();
        let device = devices.entry(name).or_default();
        device.bytes = bytes;
        device.is_read_only = column(line, "RO") == "1";
        let is_new = parents.entry(name).or_default().insert(parent);
        if is_new && column(line, "FSTYPE") == "linux_raid_member" {
            let is_partition = column(line, "TYPE") == "part";
            let disk_name = if is_partition { parent } else { name };
            let disk = devices.entry(disk_name).or_default();
            disk.is_raid_member = true;
            disk.member_bytes = disk.member_bytes.saturating_add(bytes);
        }
    }
    let arrays = devices
        .iter_mut()
        .filter(|(name, _)| name.starts_with("md"));
    for (name, array) in arrays {
        let mut open = vec![*name];
        while let Some(child) = open.pop() {
            let next = parents.get(child).into_iter().flatten();
            open.extend(next.filter(|parent| array.below.insert(format!("/dev/{parent}"))));
        }
    }
    devices
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::{ArrayDeletion, Device, DiskInventory, MachineDisks};
    use crate::json::Json;
    use crate::node::record::NodeRecord;
    use serde_json::json;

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

    fn inventory(lsblk: &str) -> DiskInventory {
        let names = "md0 md1 sda sdb sdc dm-0 sdd sde".split(' ');
        let disks = names.map(|name| json!({"name": format!("/dev/{name}"), "size": name.len()}));
        let mut inventory = DiskInventory::of_list(&disks.collect());
        inventory.add_lsblk(lsblk);
        inventory
    }

    fn names<'a>(entries: impl IntoIterator<Item = &'a Device>) -> String {
        let names = Vec::from_iter(entries.into_iter().map(Device::path));
        names.join(" ").replace("/dev/", "")
    }

    #[test]
    fn each_disk_gets_the_facts_of_its_partitions() {
        let inventory = inventory(LSBLK);
        let with = |has: fn(&BlockDevice) -> bool| {
            names(
                inventory
                    .disks()
                    .filter(|disk| disk.block.as_ref().is_some_and(has)),
            )
        };
        assert_eq!(with(|one| one.is_raid_member), "sda sdb sdc dm-0 sdd");
        assert_eq!(with(BlockDevice::has_room_beside_member), "sda");
        assert_eq!(with(|one| one.is_read_only), "sde");
    }

    #[test]
    fn an_array_is_kept_with_any_of_its_disks_whatever_its_size() {
        let node = NodeRecord::default();
        let machine = MachineDisks::of(&node, &inventory(LSBLK));
        let disks = Vec::from_iter(machine.inventory.disks());
        for (kept, expected) in [(0..2, "md0"), (1..2, "md0"), (3..4, "md1"), (4..6, "")] {
            let found = machine.arrays_on(&disks[kept]);
            assert_eq!(names(found), expected);
        }
    }

    #[test]
    fn an_array_of_raid_config_is_kept_only_with_a_skipped_disk() {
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
            let machine = MachineDisks::of(&node, &inventory(LSBLK));
            let second = &machine.inventory.devices[3];
            assert_eq!(names(machine.arrays_on(&[second])), expected);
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
            let deletion = MachineDisks::of(&node, &inventory(lsblk)).array_deletion();
            assert_eq!(deletion == ArrayDeletion::Safe, expected, "{hint}");
        }
    }

    #[test]
    fn a_damaged_listing_adds_no_other_members() {
        let cycle = r#"KNAME="md0" PKNAME="md0""#;
        let cut = (0..LSBLK.len()).flat_map(|at| [&LSBLK[..at], &LSBLK[at..]]);
        for lsblk in cut.chain([cycle]) {
            let inventory = inventory(lsblk);
            let found = inventory.members(&inventory.devices[0]).unwrap_or_default();
            assert!("sda sdb".contains(&names(found)), "{lsblk}");
        }
    }
}
