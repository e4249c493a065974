//! Extends `skip_block_devices` by what the agent would not skip by itself, and compares it with
//! the volumes of a controller.

use super::classify::{MachineDisks, any_of};
use super::inventory::{Access, Device};
use super::record::Disk;
use crate::hardware::root_device::choice::Hints;
use crate::machine::Volume;
use crate::node::record::NodeRecord;
use serde_json::{Value, json};

fn hint(key: &str, value: impl Into<Value>) -> Hints {
    Hints::from_iter([(key.to_owned(), value.into())])
}

impl MachineDisks<'_> {
    /// Returns the entries that the agent gets beside the node's own: for the kept remote disks,
    /// for the arrays on skipped disks, and for a disk that an entry names by its other link.
    pub(super) fn added_skip_hints(&self) -> Vec<Hints> {
        let mut added = self.remote_skip_hints();
        for array in self.skipped_arrays() {
            added.push(array.hint("name"));
            added.push(hint("name", format!("<in> {}p", array.path())));
        }
        let is_missed = |disk: &&Device| self.skip_hints.iter().any(|it| disk.has_other_link(it));
        let missed = self.inventory.disks().filter(is_missed);
        added.extend(missed.map(|disk| disk.hint("name")));
        added
    }

    /// Returns entries that match the kept remote disks with their partitions, and no other disk.
    /// Without an inventory, they have only the identifiers of an earlier boot.
    fn remote_skip_hints(&self) -> Vec<Hints> {
        let (kept, mut others): (Vec<_>, Vec<_>) =
            (self.inventory.devices()).partition(|device| device.access == Access::KeptRemote);
        let own = self.node.remote_disks().iter();
        let own = own.filter(|remote| remote.kept.is_none());
        let own = Vec::from_iter(own.map(|remote| Device::of_record(&remote.disk.with_wwn())));
        others.extend(&own);
        let mut candidates = Vec::new();
        for remote in self.node.kept_disks() {
            candidates.push(("serial", remote.disk.disk.serial.to_string()));
            candidates.push(("wwn_with_extension", remote.disk.wwn.to_string()));
        }
        for device in kept {
            candidates.push(("name", device.path().to_owned()));
            // The name of a partition begins with that of its disk.
            candidates.push(("name", format!("<in> {}", device.path())));
        }
        candidates.retain(|(_, value)| !value.is_empty());
        let mut entries = Vec::new();
        for entry in candidates.into_iter().map(|(key, value)| hint(key, value)) {
            if !others.iter().any(|other| other.may_fit(&entry)) && !entries.contains(&entry) {
                entries.push(entry);
            }
        }
        entries
    }
}

/// Whether one hint fits a controller's volume, which an agent may have shown as the disk `known`;
/// `None` if neither that agent nor the BMC shows that.
fn fits(volume: &Volume, known: Option<&Disk>, key: &str, wanted: &Value) -> Option<bool> {
    let hints = hint(key, wanted.clone());
    let with = |value: Value| Device::of(json!({key: value})).matches(&hints);
    let non_empty = |text: &str| (!text.is_empty()).then(|| text.into());
    match key {
        "wwn" | "wwn_with_extension" => with(format!("0x{}", volume.wwn.as_ref()?).into()),
        // A BMC can round the size, so it only rules a volume out.
        "size" if volume.bytes > 0 => {
            let gib = volume.bytes >> 30;
            let mut sizes = [gib, gib + 1].into_iter();
            (sizes.all(|gib| with((gib << 30).into()) == Some(false))).then_some(false)
        }
        "serial" => with(non_empty(&known?.serial)?),
        "model" => with(non_empty(&known?.model)?),
        "volume_name" => Some(*wanted == *volume.name),
        _ => None,
    }
}

impl NodeRecord {
    /// Whether `skip_block_devices` names a controller's volume; `None` if the BMC shows too little
    /// of the volume to tell.
    #[must_use]
    pub fn skips_volume(&self, volume: &Volume) -> Option<bool> {
        let known = volume.wwn.as_ref().and_then(|wwn| {
            let wwn = format!("0x{wwn}");
            let mut known = self.known_disks().iter();
            known.find(|disk| disk.wwn.eq_ignore_ascii_case(&wwn))
        });
        any_of(self.skip_hints().iter().map(|hints| {
            let differs = |(key, wanted): (&String, _)| Some(!fits(volume, known, key, wanted)?);
            Some(!any_of(hints.iter().map(differs))?)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::DiskInventory;
    use crate::disks::classify::is_skipped;
    use crate::json::Json;

    #[test]
    fn a_serial_number_names_a_volume_only_if_an_agent_has_not_shown_another_one() {
        let mut node = NodeRecord {
            properties: Json::parse(r#"{"skip_block_devices": [{"serial": "CEPH"}]}"#).unwrap(),
            ..NodeRecord::default()
        };
        let disk =
            |wwn, serial| Device::of(json!({"wwn_with_extension": wwn, "serial": serial})).disk;
        let known = [disk("0x6a", "ROOT"), disk("0x6b", "CEPH"), disk("0x6c", "")];
        node.edit_disks(|disks| disks.known = known.into());
        let skips = |wwn: &str| {
            node.skips_volume(&Volume {
                wwn: Some(wwn.into()),
                ..Volume::default()
            })
        };
        let found = ["6A", "6B", "6C", "6D"].map(skips);
        assert_eq!(found, [Some(false), Some(true), None, None]);
    }

    #[test]
    fn only_an_array_that_fits_several_skipped_disks_is_kept() {
        // Sizes are in MiB.
        for (skipped, array, system, is_kept) in [
            ("CD", 7_999_871, None, true),
            ("CD", 15_999_700, None, true),
            ("CD", 479_319, None, false),
            ("C", 7_999_871, None, false),
            ("AB", 479_871, Some(479_319), true),
            ("AB", 479_319, Some(479_319), false),
        ] {
            let hints = Vec::from_iter(skipped.chars().map(|serial| json!({"serial": serial})));
            let mut node = NodeRecord {
                properties: Json::parse(&json!({"skip_block_devices": hints}).to_string()).unwrap(),
                ..NodeRecord::default()
            };
            node.edit_disks(|disks| disks.system_array_bytes = system.map(|mib: u64| mib << 20));
            let sizes = [
                ("A", 480_000),
                ("B", 480_000),
                ("C", 8_000_000),
                ("D", 8_000_000),
                ("md1", array),
            ];
            let disks = sizes.map(|(name, mib): (_, u64)| {
                json!({"name": format!("/dev/{name}"), "serial": name, "size": mib << 20})
            });
            let machine = MachineDisks::of(&node, &DiskInventory::of_list(&json!(disks)));
            assert_eq!(
                is_skipped(&machine.added_skip_hints(), &machine.inventory.devices[4]),
                Some(is_kept),
                "{skipped} {array}"
            );
        }
    }
}
