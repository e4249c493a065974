//! Chooses the disks of `baton deploy --mirror`: the two smallest.

use super::classify::MachineDisks;
use super::inventory::Device;
use super::raid_config::RaidConfig;
use super::record::{Disk, list};
use super::software_raid::identify;
use serde_json::json;

/// A message names no more disks of a storage server.
const NAMED_DISKS_MAX: usize = 8;

/// Whether the larger disk exceeds the smaller one by at most 1 %.
const fn is_as_small(larger: &Device, smaller: &Device) -> bool {
    larger.disk.size - smaller.disk.size <= smaller.disk.size / 100
}

impl RaidConfig {
    /// Returns a software mirror for the system, without its members.
    #[must_use]
    pub fn root_mirror() -> Self {
        let volume = json!({"raid_level": "1", "size_gb": "MAX", "controller": "software", "is_root_volume": true});
        Self::of_value(&json!({"logical_disks": [volume]}))
    }
}

impl MachineDisks<'_> {
    /// Returns the mirror of the two smallest disks, and these disks.
    ///
    /// # Errors
    /// Why the choice is not clear, with the disks.
    pub fn smallest_mirror(&self) -> Result<(RaidConfig, [&Disk; 2]), String> {
        let counts = |it: &&Device| it.is_writable() && it.is_large() && !it.is_read_only();
        let mut disks = Vec::from_iter(self.inventory.local().filter(counts));
        disks.sort_by_key(|device| device.disk.size);
        let members = self.mirror_members(&disks).map_err(|cause| {
            let named = list(disks.iter().take(NAMED_DISKS_MAX).map(|it| &it.disk));
            format!("--mirror finds no two disks: {cause}; the machine has [{named}]")
        })?;
        let all = Vec::from_iter(self.inventory.disks());
        let mut config = RaidConfig::root_mirror();
        for volume in &mut config.volumes {
            volume.members = members.map(|member| identify(member, &all)).into();
        }
        Ok((config, members.map(|member| &member.disk)))
    }

    /// `disks` are sorted by size.
    fn mirror_members<'a>(&self, disks: &[&'a Device]) -> Result<[&'a Device; 2], String> {
        let [first, second, others @ ..] = disks else {
            return Err(
                "fewer than two local disks have 4 GiB, and are writable and not skipped"
                    .to_owned(),
            );
        };
        let members = [*first, *second];
        let names_other_disk = |hints: &_| {
            let mut own = members.into_iter().chain(self.inventory.arrays());
            !own.any(|device| device.fits(hints)) && !self.node.hints_name("/dev/md")
        };
        let mut arrays = self.inventory.arrays();
        if !is_as_small(second, first) {
            Err("the two smallest differ by more than 1 %".to_owned())
        } else if others
            .first()
            .is_some_and(|third| is_as_small(third, second))
        {
            Err("a third is as small, so name two in target_raid_config, and use --raid".to_owned())
        } else if self.hints.as_ref().is_some_and(names_other_disk) {
            Err("the root device hints name another disk than the two smallest".to_owned())
        } else if let Some(array) = arrays.find(|array| !self.is_only_on(array, members)) {
            Err(format!(
                "the software RAID {} is on other disks, and would be deleted",
                array.disk.name
            ))
        } else {
            Ok(members)
        }
    }

    /// Whether an array has no other disks than these. Without `lsblk`, only the record tells.
    fn is_only_on(&self, array: &Device, disks: [&Device; 2]) -> bool {
        if let Some(members) = self.inventory.members(array) {
            return members.iter().all(|member| disks.contains(member));
        }
        self.inventory.arrays().count() == 1
            && self.raid.has_identified_members()
            && (self.raid.members()).all(|member| disks.iter().any(|disk| disk.fits(member)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::DiskInventory;
    use crate::json::Json;
    use crate::node::record::NodeRecord;
    use serde_json::Value;

    fn disk(letter: char, gb: u64) -> Value {
        json!({"name": format!("/dev/sd{letter}"), "serial": letter.to_uppercase().to_string(), "size": gb * 1_000_000_000})
    }

    fn outcome(disks: &[Value], properties: &str, lsblk: &str) -> String {
        let node = NodeRecord {
            properties: Json::parse(properties).unwrap(),
            ..NodeRecord::default()
        };
        let mut inventory = DiskInventory::of_list(&json!(disks));
        inventory.add_lsblk(lsblk);
        match MachineDisks::of(&node, &inventory).smallest_mirror() {
            Ok((config, _)) => {
                config.to_argument()["logical_disks"][0]["physical_disks"].to_string()
            }
            Err(cause) => cause,
        }
    }

    #[test]
    fn the_two_smallest_disks_are_taken_only_if_that_is_clear() {
        const TAKEN: &str = r#"[{"serial":"B"},{"serial":"C"}]"#;
        let usb = json!({"name": "/dev/sdu", "size": 480_000_000_000_u64, "tran": "usb"});
        let array = json!({"name": "/dev/md127", "size": 4_000_000_000_000_u64});
        for (further, properties, lsblk, expected) in [
            (disk('d', 2), "{}", "", TAKEN),
            (usb, "{}", "", TAKEN),
            (
                disk('d', 240),
                r#"{"skip_block_devices": [{"serial": "D"}]}"#,
                "",
                TAKEN,
            ),
            (disk('d', 240), "{}", r#"KNAME="sdd" RO="1""#, TAKEN),
            (
                disk('d', 960),
                r#"{"root_device": {"serial": "C"}}"#,
                "",
                TAKEN,
            ),
            (
                disk('d', 240),
                "{}",
                "",
                "differ by more than 1 %; the machine has [/dev/sdd",
            ),
            (disk('d', 484), "{}", "", "a third is as small"),
            (
                disk('d', 960),
                r#"{"root_device": {"serial": "D"}}"#,
                "",
                "another disk",
            ),
            (array, "{}", "", "/dev/md127 is on other disks"),
        ] {
            let found = outcome(
                &[disk('a', 4000), disk('b', 480), disk('c', 482), further],
                properties,
                lsblk,
            );
            assert!(found.contains(expected), "{found}");
        }
        assert!(outcome(&[disk('a', 480)], "{}", "").contains("fewer than two"));
    }
}
