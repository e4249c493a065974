//! Finds the root volume of an existing RAID. The agent knows that of a software RAID only in the
//! boot that has created it, and that of a controller only if the BMC has reported its WWN.

use super::classify::{MachineDisks, OVERHEAD_BYTES_MAX};
use super::inventory::{Device, choose};
use super::raid_config::{LogicalDisk, RaidConfig};
use super::record::Instances;
use crate::hardware::root_device::choice::{Choice, Hints, names_one_disk};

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

impl MachineDisks<'_> {
    /// Returns the arrays with a size that the root volume of `raid_config` can have.
    fn arrays_of_root_size(&self) -> Vec<&Device> {
        let root_mirror = self.raid.software().find(|it| it.is_root && it.is_mirror());
        let Some(root) = root_mirror else {
            // The size of another level depends on the number of its members.
            return self.system_arrays();
        };
        let mut sizes = Vec::from_iter(root.fixed_bytes());
        if sizes.is_empty() {
            // The size `MAX` is what the other volumes leave of a member. They include the EFI
            // partition.
            let others = self.raid.software().filter_map(LogicalDisk::fixed_bytes);
            let taken = others.fold(0, u64::saturating_add).max(EFI_BYTES);
            let members = self.inventory.local().filter(|disk| root.may_use(disk));
            sizes.extend(members.filter_map(|member| member.disk.size.checked_sub(taken)));
        }
        let has_size = |array: &&Device| {
            let mut overheads = sizes
                .iter()
                .filter_map(|it| it.checked_sub(array.size_bytes()?));
            overheads.any(|overhead| overhead <= OVERHEAD_BYTES_MAX)
        };
        self.inventory.arrays().filter(has_size).collect()
    }

    /// Whether an array is on disks that the machine has had before, and that `raid_config` does
    /// not name for the root volume. A new disk can be a replacement.
    fn is_on_other_disks(&self, array: &Device) -> bool {
        let members = self.inventory.members(array).unwrap_or_default();
        self.raid.root_volume().is_some_and(|root| {
            !members.iter().any(|disk| root.may_use(disk))
                && members.iter().any(|disk| self.is_known(disk))
        })
    }

    /// Returns the root volume that the running deployment has created. The agent numbers the
    /// arrays in the order of the volumes, with the size `MAX` last (`hardware.py`). A site's
    /// hardware manager or a reboot can give them other names, so a size that only one mirror has
    /// comes first.
    pub(super) fn find_new_root_volume(&self) -> Option<&Device> {
        let mut volumes = Vec::from_iter(&self.raid.volumes);
        volumes.sort_by_key(|volume| volume.fixed_bytes().is_none());
        let number = volumes.iter().position(|volume| volume.is_root)?;
        match self.arrays_of_root_size()[..] {
            [only] if volumes[number].is_mirror() => Some(only),
            _ => (self.inventory.arrays()).find(|array| array.path() == format!("/dev/md{number}")),
        }
    }

    /// Returns the array with the size of the one that the last deployment has written, or else
    /// with the size that `raid_config` gives.
    ///
    /// # Errors
    /// Any choice could overwrite data.
    pub(super) fn find_root_volume(&self) -> Result<&Device, NoRootVolume> {
        let mut found = self.arrays_of_root_size();
        if self.node.system_array_bytes().is_some() {
            let written = self.system_arrays();
            // Without `--raid`, a deployment can have written another array.
            let is_other_volume = self.raid.volumes.len() > 1
                && !found.is_empty()
                && !found.iter().any(|array| written.contains(array));
            let has_missed_root =
                is_other_volume || written.iter().all(|array| self.is_on_other_disks(array));
            if written.is_empty() || !has_missed_root {
                found = written;
            }
        }
        found.retain(|array| !self.is_on_other_disks(array));
        match found[..] {
            [only] => Ok(only),
            [] => Err(NoRootVolume::Missing),
            _ => Err(NoRootVolume::Several),
        }
    }

    /// Whether the machine may have a mirror that its deployments rely on: its system has run from
    /// an array, or the next one is meant to.
    #[must_use]
    pub fn needs_its_arrays(&self) -> bool {
        if !self.inventory.is_listed() || !self.system_arrays().is_empty() {
            return true;
        }
        let devices = Vec::from_iter(self.inventory.devices());
        let hints = self.hints.as_ref();
        let chosen = choose(&devices, hints, &self.skip_hints);
        let chooses_array = (self.inventory.arrays()).any(|array| chosen == Choice::Disk(array))
            && (hints.is_some() || self.node.system_disk().is_none());
        let has_only_data = |array: &Device| {
            self.is_on_other_disks(array) && !hints.is_some_and(|hints| array.may_fit(hints))
        };
        (chooses_array || self.raid.has_software()) && !self.inventory.arrays().all(has_only_data)
    }

    /// Whether the root volume is gone, and `target_raid_config` identifies disks that are in none
    /// of the remaining arrays. The agent can then create it without deleting those.
    #[must_use]
    pub fn has_room_for_root_volume(&self) -> bool {
        let target = RaidConfig::of(&self.node.target_raid_config);
        // After a replacement, a name or a size can fit a data disk.
        let may_be_wanted = |disk: &&Device| {
            let mut volumes = target.volumes.iter();
            volumes.any(|volume| !volume.has_identified_members() || volume.may_name(disk))
        };
        let is_elsewhere = |array: &Device| {
            let members = self.inventory.members(array);
            members.is_some_and(|members| !members.iter().any(may_be_wanted))
        };
        self.inventory.is_listed()
            && self.find_root_volume() == Err(NoRootVolume::Missing)
            && self.inventory.arrays().all(is_elsewhere)
    }

    /// Returns the volume that `raid_config` marks as the root, unless it is kept, or the hints
    /// choose another place. A present system can be on another disk, and the volume can then have
    /// its data.
    pub(super) fn marked_root_volume(&self) -> Option<&Device> {
        let root = self.raid.root_volume()?;
        let volume = if root.is_software {
            self.find_root_volume().ok()?
        } else {
            // A BMC can round the size.
            let gib = root.fixed_bytes()? >> 30;
            let has_size = |device: &&Device| (device.disk.size >> 30).abs_diff(gib) <= 1;
            let [only] = Vec::from_iter(self.inventory.local().filter(has_size))[..] else {
                return None;
            };
            only
        };
        // A hint that names no single disk, such as a size, means the array of a fitting member.
        let means_volume = |hints: &Hints| {
            let mut members = self.inventory.members(volume).into_iter().flatten();
            !hints.contains_key("name")
                && !names_one_disk(hints)
                && members.any(|it| it.fits(hints))
        };
        let is_wanted = self.hints.as_ref().is_none_or(means_volume);
        (is_wanted && volume.is_writable() && self.node.instances() != Instances::Present)
            .then_some(volume)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::DiskInventory;
    use crate::json::Json;
    use crate::node::record::NodeRecord;
    use NoRootVolume::{Missing, Several};
    use serde_json::{Value, json};

    #[test]
    fn the_size_of_the_array_outlasts_its_system_but_not_a_new_raid_or_a_newly_skipped_disk() {
        let inventory = DiskInventory::of_list(&json!([{"name": "/dev/md0", "size": 7}]));
        let mut deployed = NodeRecord::default();
        deployed.edit_disks(|disks| disks.system = inventory.as_system_disk("/dev/md0"));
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
        let root = json!({"controller": "software", "is_root_volume": true, "physical_disks": [{"serial": "A"}]});
        let config = json!({"logical_disks": [root]}).to_string();
        for (member, written, expected) in [("C", 9, true), ("C", 7, false), ("A", 9, false)] {
            let disk = json!({"name": "/dev/sda", "serial": member});
            let mut inventory =
                DiskInventory::of_list(&json!([disk, {"name": "/dev/md127", "size": 7}]));
            inventory.add_lsblk(r#"KNAME="md127" PKNAME="sda""#);
            let mut node = NodeRecord {
                raid_config: Json::parse(&config).unwrap(),
                ..NodeRecord::default()
            };
            let known = crate::disks::tests::counted(&node, &inventory);
            node.edit_disks(|one| (one.known, one.system_array_bytes) = (known, Some(written)));
            assert_eq!(
                !MachineDisks::of(&node, &inventory).needs_its_arrays(),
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
            let machine = MachineDisks::of(&node, &DiskInventory::of_list(&disks.collect()));
            let chosen = machine.find_root_volume().map(|array| &*array.disk.serial);
            assert_eq!(chosen, expected, "{config} {found}");
        }
    }
}
