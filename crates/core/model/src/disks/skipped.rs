//! What `skip_block_devices` keeps besides the disks that the agent matches with it.

use super::array::arrays_on;
use super::count::{arrays, disks};
use super::lsblk::BlockDevice;
use super::node::{any_of, is_skipped, skip_hints};
use super::record::Disk;
use crate::hardware::root_device::choice::{Hints, has_other_link, matches};
use crate::machine::Volume;
use crate::node::record::NodeRecord;
use serde_json::{Value, json};

/// Returns the disks of an inventory that `skip_block_devices` names.
fn skipped_disks<'a>(node: &NodeRecord, inventory: &'a Value) -> Vec<&'a Value> {
    let hints = skip_hints(node);
    Vec::from_iter(disks(inventory).filter(|entry| is_skipped(&hints, entry) == Some(true)))
}

/// Whether `skip_block_devices` names disks that the agent's RAID steps would take. These steps
/// obey only entries with `volume_name`, and a node with such an entry relies on that.
#[must_use]
pub fn has_skipped_disks(node: &NodeRecord, inventory: &Value) -> bool {
    let hints = skip_hints(node);
    !hints.iter().any(|hints| hints.contains_key("volume_name"))
        && !skipped_disks(node, inventory).is_empty()
}

/// Returns the arrays on skipped disks.
#[must_use]
pub fn skipped_arrays<'a>(node: &NodeRecord, inventory: &'a Value) -> Vec<&'a Value> {
    match &skipped_disks(node, inventory)[..] {
        [] => Vec::new(),
        skipped => arrays_on(node, inventory, skipped),
    }
}

/// Whether the agent's deletion of software RAID, which ignores `skip_block_devices`, certainly
/// writes to nothing that this property names.
#[must_use]
pub fn skips_no_raid(node: &NodeRecord, inventory: &Value) -> bool {
    let hints = skip_hints(node);
    let is_given_up = |entry: &Value| is_skipped(&hints, entry) == Some(false);
    let is_no_member = |disk: &Value| BlockDevice::of(disk).is_some_and(|one| !one.is_raid_member);
    hints.is_empty()
        || arrays(inventory).next().is_some()
            && arrays(inventory).all(is_given_up)
            && disks(inventory).all(|disk| is_given_up(disk) || is_no_member(disk))
}

/// Returns entries for `skip_block_devices` that match what the agent would not skip by itself:
/// [`skipped_arrays`] with their partitions, and a disk that is named by its other link.
pub(super) fn added_hints(node: &NodeRecord, inventory: &Value) -> Vec<Hints> {
    let own = skip_hints(node);
    if own.is_empty() {
        return Vec::new();
    }
    let names = skipped_arrays(node, inventory).into_iter().map(Disk::of);
    let names = names.flat_map(|array| [array.name.to_string(), format!("<in> {}p", array.name)]);
    let missed = disks(inventory).filter(|disk| own.iter().any(|one| has_other_link(disk, one)));
    let names = names.chain(missed.map(|disk| Disk::of(disk).name.into()));
    Vec::from_iter(names.map(|name| Hints::from_iter([("name".to_owned(), name.into())])))
}

/// Whether one hint fits a controller's volume, which an agent may have shown as the disk `known`;
/// `None` if neither that agent nor the BMC shows that.
fn fits(volume: &Volume, known: Option<&Disk>, key: &str, hint: &Value) -> Option<bool> {
    let with = |value: Value| {
        let hints = Hints::from_iter([(key.to_owned(), hint.clone())]);
        matches(&json!({key: value}), &hints)
    };
    let non_empty = |text: &str| (!text.is_empty()).then(|| text.into());
    match key {
        "wwn" | "wwn_with_extension" => with(format!("0x{}", volume.wwn.as_ref()?).into()),
        // A BMC can round the size, so it only rules a volume out.
        "size" if volume.bytes > 0 => {
            let gib = volume.bytes >> 30;
            let mut sizes = [gib, gib + 1].into_iter();
            (sizes.all(|gib| with((gib << 30).into()) == Some(false))).then_some(false)
        }
        "serial" => known.and_then(|disk| with(non_empty(&disk.serial)?)),
        "model" => known.and_then(|disk| with(non_empty(&disk.model)?)),
        "volume_name" => Some(*hint == *volume.name),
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
        let names = |hints: &Hints| {
            let all = hints
                .iter()
                .map(|(key, hint)| fits(volume, known, key, hint));
            let all = Vec::from_iter(all);
            match all.contains(&Some(false)) {
                true => Some(false),
                false => (!all.contains(&None)).then_some(true),
            }
        };
        any_of(skip_hints(self).iter().map(names))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Json;

    #[test]
    fn a_serial_number_names_a_volume_only_if_an_agent_has_not_shown_another_one() {
        let mut node = NodeRecord {
            properties: Json::parse(r#"{"skip_block_devices": [{"serial": "CEPH"}]}"#).unwrap(),
            ..NodeRecord::default()
        };
        let disk = |wwn, serial| Disk::of(&json!({"wwn_with_extension": wwn, "serial": serial}));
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
            let hints = added_hints(&node, &json!({"disks": disks}));
            assert_eq!(
                is_skipped(&hints, &disks[4]),
                Some(is_kept),
                "{skipped} {array}"
            );
        }
    }
}
