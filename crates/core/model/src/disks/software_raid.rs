//! Chooses the members of a software RAID, records them, and finds them again after an erasure
//! (ADR 74).
//!
//! The agent returns the request as its result, and a request without `physical_disks` means all
//! disks of that boot. So baton adds the members before it stores `raid_config`.

use super::classify::MachineDisks;
use super::inventory::{Device, DiskInventory};
use super::raid_config::{LogicalDisk, RaidConfig};
use super::record::{Disk, list};
use crate::hardware::root_device::choice::{Hints, names_one_disk};

/// What identifies a disk at every boot, best first.
const IDENTIFIERS: [&str; 4] = ["serial", "wwn_with_extension", "wwn", "by_path"];

/// A message names no more disks of a storage server.
const NAMED_DISKS_MAX: usize = 4;

/// Returns a hint that fits `disk`, and no other of `all`. The name is the last resort.
pub(super) fn identify(disk: &Device, all: &[&Device]) -> Hints {
    let is_unique = |hint: &Hints| all.iter().filter(|other| other.fits(hint)).count() == 1;
    let mut hints = IDENTIFIERS.into_iter().map(|key| disk.hint(key));
    let found = hints.find(|hint| disk.fits(hint) && is_unique(hint));
    found.unwrap_or_else(|| disk.hint("name"))
}

/// Names the members that the agent chooses among `disks`: for each hint the first fit that is
/// left, and without hints all (`raid_utils.py`, `get_block_devices_for_raid`). `all` has the disks
/// from which the members must differ. Returns `None` if there are too few.
fn choose_members(volume: &mut LogicalDisk, disks: &[&Device], all: &[&Device]) -> Option<()> {
    let mut left = disks.to_vec();
    for member in &mut volume.members {
        if names_one_disk(member) && disks.iter().filter(|disk| disk.fits(member)).count() <= 1 {
            left.retain(|disk| !disk.fits(member));
        } else {
            let first = left.iter().position(|disk| disk.may_fit(member))?;
            *member = identify(left.remove(first), all);
        }
    }
    if volume.members.is_empty() {
        volume.members = disks.iter().map(|disk| identify(disk, all)).collect();
    }
    (volume.members.len() >= 2).then_some(())
}

impl DiskInventory {
    /// Returns the software volumes of `config` with the members that this agent gives them.
    #[must_use]
    pub fn with_chosen_members(&self, config: RaidConfig) -> RaidConfig {
        let requested = config.into_software();
        let disks = Vec::from_iter(self.disks());
        let mut chosen = requested.clone();
        let mut volumes = chosen.volumes.iter_mut();
        let result = volumes.try_for_each(|volume| choose_members(volume, &disks, &disks));
        result.map_or(requested, |()| chosen)
    }
}

impl MachineDisks<'_> {
    /// Returns the disks of a software RAID that names none: all that are not kept.
    #[must_use]
    pub fn unnamed_members(&self) -> Vec<&Disk> {
        let taken = self.inventory.disks().filter(|disk| !disk.is_kept());
        taken.map(|device| &device.disk).collect()
    }

    /// Checks a software mirror that names no disks.
    ///
    /// # Errors
    /// It would take more than `disks_max`.
    pub fn check_unnamed_mirror(&self, disks_max: u64) -> Result<(), String> {
        let taken = self.unnamed_members();
        if taken.len() as u64 <= disks_max {
            return Ok(());
        }
        Err(format!(
            "its software mirror would take all {} disks, among them {}; name the members in \
             target_raid_config, as in `\"physical_disks\": [{{\"serial\": \"A\"}}, {{\"serial\": \"B\"}}]`",
            taken.len(),
            list(taken.iter().copied().take(NAMED_DISKS_MAX))
        ))
    }

    /// Returns a RAID configuration whose software volumes take no kept disk. The agent's RAID
    /// steps ignore `skip_block_devices`.
    ///
    /// # Errors
    /// A member fits only a kept disk.
    pub fn without_kept_members(&self, mut config: RaidConfig) -> Result<RaidConfig, &'static str> {
        let all = Vec::from_iter(self.inventory.disks());
        let (kept, free): (Vec<&Device>, Vec<_>) = all.iter().partition(|disk| disk.is_kept());
        for volume in config.volumes.iter_mut().filter(|it| it.is_software) {
            if volume.members.is_empty() && free.is_empty() {
                return Err("baton cannot tell which disks its software RAID may use");
            } else if volume.members.is_empty() {
                volume.members = free.iter().map(|disk| identify(disk, &all)).collect();
            } else if kept.iter().any(|disk| volume.may_name(disk)) {
                let mut left = free.clone();
                for member in &mut volume.members {
                    let first = left.iter().position(|disk| disk.fits(member));
                    let first = first.ok_or("its software RAID could take a disk that is kept")?;
                    *member = identify(left.remove(first), &all);
                }
            }
        }
        Ok(config)
    }

    /// Returns the software volumes of `raid_config` as the agent can create them again: on their
    /// own members, or on their replacements. A corrected `target_raid_config` names a replacement.
    /// Returns `None` if there are no such volumes, or if a member is unknown or gone.
    #[must_use]
    pub fn renewed_software_raid(&self) -> Option<RaidConfig> {
        let mut recorded = self.raid.clone().into_software();
        // The agent matches only the link of a slot that it reports in this boot.
        for member in recorded.members_mut() {
            if let Some(disk) = self.inventory.disks().find(|it| it.has_other_link(member)) {
                member.extend(disk.hint("by_path"));
            }
        }
        if recorded.volumes.is_empty() || !self.inventory.is_listed() {
            return recorded.has_identified_members().then_some(recorded);
        } else if !recorded.has_identified_members() {
            self.identify_known_members(&mut recorded)?;
        }
        let is_complete = |config: &RaidConfig| config.members().all(|it| self.may_have(it));
        let target = RaidConfig::of(&self.node.target_raid_config).into_software();
        if !is_complete(&recorded) && target.has_identified_members() && is_complete(&target) {
            return Some(target);
        }
        self.replace_lost_members(&mut recorded)?;
        Some(recorded)
    }

    fn may_have(&self, member: &Hints) -> bool {
        self.inventory.disks().any(|disk| disk.may_fit(member))
    }

    /// Completes a record that does not identify its members. These are among the disks that the
    /// machine is known to have had, whatever was added since.
    fn identify_known_members(&self, recorded: &mut RaidConfig) -> Option<()> {
        let today = Vec::from_iter(self.inventory.disks());
        let mut added = today.clone();
        let mut former = Vec::new();
        for known in self.node.known_disks() {
            let device = match added.iter().position(|device| known.is_same(&device.disk)) {
                Some(position) => added.remove(position).clone(),
                None if known.serial.is_empty() => return None,
                None => Device::of_record(known),
            };
            // A hint with a name has meant the name of that time.
            let alike = today.iter().filter(|it| it.disk.serial == known.serial);
            if !known.serial.is_empty() && alike.count() < 2 {
                former.push(device.renamed(&known.name));
            } else {
                former.push(device);
            }
        }
        let all = Vec::from_iter(former.iter().chain(added));
        // A machine with two disks leaves no choice.
        let disks = match former[..] {
            [] if today.len() == 2 => today,
            _ => Vec::from_iter(&former),
        };
        let volumes = recorded.volumes.iter_mut();
        let mut unidentified = volumes.filter(|volume| !volume.has_identified_members());
        unidentified.try_for_each(|volume| choose_members(volume, &disks, &all))
    }

    /// Returns the disks of the running arrays that have one of the `named` members. If all of
    /// these were replaced, the only array with the size of the system's counts.
    fn joined_disks(&self, named: &[Hints]) -> Vec<&Device> {
        let is_named = |disk: &&Device| named.iter().any(|member| disk.fits(member));
        match self.system_arrays()[..] {
            [only] if !self.inventory.disks().any(|disk| is_named(&disk)) => {
                // Only a new disk can replace a member; a known one may hold data.
                let members = self.inventory.members(only).into_iter().flatten();
                members.filter(|disk| !self.is_known(disk)).collect()
            }
            _ => {
                let arrays = (self.inventory.arrays()).filter_map(|it| self.inventory.members(it));
                let joined = arrays.filter(|members| members.iter().any(is_named));
                joined.flatten().collect()
            }
        }
    }

    /// Puts another disk in the place of each member that is gone: one that has joined the array,
    /// else the new one that is nearest in size and large enough. Returns `None` if there are too
    /// few.
    fn replace_lost_members(&self, config: &mut RaidConfig) -> Option<()> {
        let today = Vec::from_iter(self.inventory.disks());
        let known = self.node.known_disks();
        let named = Vec::from_iter(config.members().cloned());
        let joined = self.joined_disks(&named);
        let is_spare = |disk: &&Device| {
            (joined.contains(disk) || !known.is_empty() && !self.is_known(disk))
                && !named.iter().any(|member| disk.may_fit(member))
                && disk.is_writable()
        };
        let mut spares = Vec::from_iter(self.inventory.local().filter(is_spare));
        for lost in named.iter().filter(|member| !self.may_have(member)) {
            let Some(volume) = config.volumes.iter().find(|it| it.members.contains(lost)) else {
                continue;
            };
            let peers = today.iter().filter(|disk| volume.may_name(disk));
            let serial = lost.get("serial").and_then(|serial| serial.as_str());
            let former = known.iter().find(|disk| Some(&*disk.serial) == serial);
            let size = former.map(|disk| disk.size);
            let size = size.or(peers.map(|peer| peer.disk.size).min());
            let distance = |spare: &Device| {
                if joined.contains(&spare) {
                    return Some(None);
                }
                // Disks of one nominal size differ by a few percent.
                let size = size.filter(|size| spare.disk.size >= size - size / 10)?;
                Some(Some(spare.disk.size.abs_diff(size)))
            };
            let distances =
                (spares.iter().zip(0..)).filter_map(|(it, at)| Some((distance(it)?, at)));
            let (_, nearest) = distances.min()?;
            let replacement = identify(spares.remove(nearest), &today);
            for member in config.members_mut().filter(|member| *member == lost) {
                member.clone_from(&replacement);
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Json;
    use crate::node::record::NodeRecord;
    use serde_json::{Value, json};

    fn counted(node: &NodeRecord, inventory: &Value) -> Box<[Disk]> {
        MachineDisks::of(node, &DiskInventory::of(inventory)).counted_disks()
    }

    fn renewed(node: &NodeRecord, inventory: &Value) -> Option<RaidConfig> {
        let mut disks = DiskInventory::of(inventory);
        disks.add_lsblk(inventory["lsblk"].as_str().unwrap_or_default());
        MachineDisks::of(node, &disks).renewed_software_raid()
    }

    fn with_members(config: &Json, inventory: &Value) -> Json {
        let chosen = DiskInventory::of(inventory).with_chosen_members(RaidConfig::of(config));
        chosen.replace_software_in(config)
    }

    /// Each letter is a serial number. The disk `S` is smaller than the others, and `L` is larger.
    fn inventory(serials: &str) -> Value {
        let disk = |(serial, name)| {
            let size = 200 - 100 * u64::from(serial == 'S') + 800 * u64::from(serial == 'L');
            json!({"name": format!("/dev/sd{name}"), "serial": serial, "size": size})
        };
        json!({"disks": Vec::from_iter(serials.chars().zip('a'..).map(disk))})
    }

    fn config(members: &Value) -> Json {
        let volume = json!({"controller": "software", "physical_disks": members});
        Json::parse(&json!({"logical_disks": [volume, volume]}).to_string()).unwrap()
    }

    fn mirror(serials: &str) -> Json {
        config(&serials.chars().map(|one| json!({"serial": one})).collect())
    }

    fn again(recorded: &Json, target: &str, known: &str, today: &Value) -> Option<Json> {
        let mut node = NodeRecord::default();
        (node.raid_config, node.target_raid_config) = (recorded.clone(), mirror(target));
        let disks = counted(&node, &inventory(known));
        node.edit_disks(|record| record.known = disks);
        renewed(&node, today).map(|all| all.replace_software_in(recorded))
    }

    #[test]
    fn a_member_is_found_by_either_link_of_its_slot() {
        let link = |name: &str| json!({"by_path": format!("/dev/disk/by-path/{name}")});
        for (recorded, today, is_found) in [
            ("pci-0000:00:02.0", "virtio-pci-0000:00:02.0", true),
            ("virtio-pci-0000:00:02.0", "pci-0000:00:02.0", true),
            ("pci-0000:00:17.0-ata-1.0", "pci-0000:00:17.0-ata-1", true),
            ("pci-0000:00:02.0", "virtio-pci-0000:00:03.0", false),
        ] {
            let second = json!({"serial": "B"});
            let volume =
                json!({"controller": "software", "physical_disks": [link(recorded), second]});
            let node = NodeRecord {
                raid_config: Json::parse(&json!({"logical_disks": [volume]}).to_string()).unwrap(),
                ..NodeRecord::default()
            };
            let disks = [
                json!({"name": "/dev/vda", "by_path": link(today)["by_path"]}),
                json!({"name": "/dev/vdb", "by_path": link("other")["by_path"], "serial": "B"}),
            ];
            let found = renewed(&node, &json!({"disks": disks}));
            let first = found.map(|all| json!(all.volumes[0].members[0]));
            assert_eq!(first, is_found.then(|| link(today)), "{recorded}");
        }
    }

    #[test]
    fn the_record_names_the_members_that_the_agent_has_chosen() {
        let names = json!([{"name": "/dev/sdc"}, {"name": "/dev/sda"}]);
        for (request, expected) in [(Value::Null, "ABC"), (names, "CA")] {
            let made = with_members(&config(&request), &inventory("ABC"));
            assert_eq!(made, mirror(expected));
        }
        let mut volumes = inventory("AA");
        (volumes["disks"][0]["wwn"], volumes["disks"][1]["wwn"]) = ("0x1".into(), "0x2".into());
        let expected = config(&json!([{"wwn": "0x1"}, {"wwn": "0x2"}]));
        assert_eq!(with_members(&mirror("AA"), &volumes), expected);
        assert_eq!(with_members(&mirror(""), &Value::Null), mirror(""));
    }

    #[test]
    fn a_mirror_returns_only_on_its_members_or_their_replacement() {
        for (target, known, today, expected) in [
            ("AC", "ABC", "CBAN", Some("AB")),
            ("AB", "ABC", "ACN", Some("AN")),
            ("", "ABC", "ALCN", Some("AN")),
            ("", "AB", "NM", Some("NM")),
            ("AC", "ABC", "AC", Some("AC")),
            // A disk that the machine has had before is no replacement.
            ("", "ABC", "AC", None),
            ("", "", "AC", None),
            ("", "AB", "AS", None),
            ("", "AB", "A", None),
        ] {
            let made = again(&mirror("AB"), target, known, &inventory(today));
            assert_eq!(made, expected.map(mirror), "{known} {today}");
        }
        let mut remote = inventory("ABC");
        remote["disks"][1]["tran"] = "fc".into();
        for today in [remote, Value::Null] {
            assert_eq!(again(&mirror("AB"), "", "AC", &today), Some(mirror("AB")));
        }
    }

    #[test]
    fn a_disk_that_has_joined_the_mirror_replaces_its_lost_member() {
        // `baton lift erasure` forgets the known disks, so that no disk is new.
        for (known, today) in [("", "ANM"), ("ANM", "ANM"), ("AB", "ANM"), ("AB", "ANL")] {
            let mut today = inventory(today);
            let third = today["disks"][2]["serial"].as_str().unwrap().to_owned();
            let disks = today["disks"].as_array_mut().unwrap();
            disks.push(json!({"name": "/dev/md127", "size": 199}));
            let lines = ["sda", "sdc"].map(|disk| format!(r#"KNAME="md127" PKNAME="{disk}""#));
            today["lsblk"] = lines.join("\n").into();
            let made = again(&mirror("AB"), "", known, &today);
            assert_eq!(made, Some(mirror(&format!("A{third}"))), "{known} {third}");
        }
    }

    #[test]
    fn a_data_mirror_with_the_size_of_the_system_gives_no_replacement() {
        for (today, expected) in [("ACDN", Some("AN")), ("NCDM", Some("NM")), ("ACD", None)] {
            let (mut node, mut today) = (NodeRecord::default(), inventory(today));
            node.raid_config = mirror("AB");
            let known = counted(&node, &inventory("ABCD"));
            node.edit_disks(|disks| (disks.known, disks.system_array_bytes) = (known, Some(199)));
            let disks = today["disks"].as_array_mut().unwrap();
            disks.push(json!({"name": "/dev/md127", "size": 199}));
            let lines = ["sdb", "sdc"].map(|disk| format!(r#"KNAME="md127" PKNAME="{disk}""#));
            today["lsblk"] = lines.join("\n").into();
            let made = renewed(&node, &today);
            let made = made.map(|all| all.replace_software_in(&node.raid_config));
            assert_eq!(made, expected.map(mirror));
        }
    }

    #[test]
    fn a_volume_with_a_new_wwn_replaces_a_member_that_looked_the_same() {
        let volumes = |wwns: [&str; 3]| {
            let mut all = inventory("VVV");
            for (at, wwn) in wwns.into_iter().enumerate() {
                all["disks"][at]["wwn"] = wwn.into();
            }
            all
        };
        let (before, mut node) = (volumes(["0xa1", "0xb2", "0xc3"]), NodeRecord::default());
        node.raid_config = config(&json!([{"wwn": "0xa1"}, {"wwn": "0xb2"}]));
        let known = counted(&node, &before);
        node.edit_disks(|disks| disks.known = known);
        let made = renewed(&node, &volumes(["0xc3", "0xd4", "0xb2"])).unwrap();
        assert_eq!(
            json!(made.volumes[0].members),
            json!([{"wwn": "0xd4"}, {"wwn": "0xb2"}])
        );
    }

    #[test]
    fn a_mirror_without_recorded_members_returns_on_the_known_disks() {
        let names = config(&json!([{"name": "/dev/sda"}, {"name": "/dev/sdb"}]));
        for (recorded, known, today, expected) in [
            (mirror(""), "AB", "AB", Some("AB")),
            (mirror(""), "AB", "LABC", Some("AB")),
            (mirror(""), "AB", "AN", Some("AN")),
            (mirror(""), "", "AB", Some("AB")),
            (mirror(""), "", "ABC", None),
            (mirror(""), "AB", "A", None),
            (names, "ABC", "CAB", Some("AB")),
        ] {
            let made = again(&recorded, "", known, &inventory(today));
            assert_eq!(made, expected.map(mirror), "{known} {today}");
        }
        assert_eq!(again(&mirror(""), "", "AB", &Value::Null), None);
    }
}
