//! What `skip_block_devices` keeps besides the disks that the agent matches with it.

use super::count::{Attachment, arrays, entries};
use super::node::{is_skipped, skip_hints};
use super::record::Disk;
use super::root_volume::OVERHEAD_BYTES_MAX;
use super::software_raid::has_software_raid;
use crate::hardware::root_device::choice::{Hints, matches};
use crate::machine::Volume;
use crate::node::record::NodeRecord;
use serde_json::{Value, json};

/// Returns the disks of an inventory that `skip_block_devices` names, and the others.
fn partition<'a>(node: &NodeRecord, inventory: &'a Value) -> (Vec<&'a Value>, Vec<&'a Value>) {
    let hints = skip_hints(node);
    let disks = entries(inventory).filter(|entry| Attachment::of(entry) != Attachment::Array);
    disks.partition(|entry| is_skipped(&hints, entry) == Some(true))
}

/// Whether `skip_block_devices` names disks that the agent's RAID steps would take. These steps
/// obey only entries with `volume_name`, and a node with such an entry relies on that.
#[must_use]
pub fn has_skipped_disks(node: &NodeRecord, inventory: &Value) -> bool {
    let hints = skip_hints(node);
    !hints.iter().any(|hints| hints.contains_key("volume_name"))
        && !partition(node, inventory).0.is_empty()
}

/// Returns the arrays that can consist of skipped disks. The agent assembles such an array, and
/// would erase it. An inventory shows no members, so the array is known by its size.
#[must_use]
pub fn skipped_arrays<'a>(node: &NodeRecord, inventory: &'a Value) -> Vec<&'a Value> {
    let (skipped, others) = partition(node, inventory);
    let may_be_on = |array: &Value, disks: &[&Value]| {
        let fits = |bytes: u64, count: u64| {
            let least = bytes.saturating_sub(OVERHEAD_BYTES_MAX);
            (least.saturating_mul(count)..=bytes.saturating_mul(count))
                .contains(&Disk::of(array).size)
        };
        let mut sizes = disks.iter().filter_map(|disk| disk["size"].as_u64());
        disks.len() >= 2 && sizes.any(|bytes| (1..=disks.len() as u64).any(|n| fits(bytes, n)))
    };
    let is_system = |array: &Value| Some(Disk::of(array).size) == node.system_array_bytes();
    let has_new_array = has_software_raid(&node.raid_config) && !arrays(inventory).any(is_system);
    let is_own = |array: &Value| is_system(array) || has_new_array && may_be_on(array, &others);
    Vec::from_iter(arrays(inventory).filter(|array| may_be_on(array, &skipped) && !is_own(array)))
}

/// Returns entries for `skip_block_devices` that match [`skipped_arrays`] and their partitions.
pub(super) fn array_hints(node: &NodeRecord, inventory: &Value) -> Vec<Hints> {
    let names = skipped_arrays(node, inventory).into_iter().map(Disk::of);
    let names = names.flat_map(|array| [array.name.to_string(), format!("<in> {}p", array.name)]);
    Vec::from_iter(names.map(|name| Hints::from_iter([("name".to_owned(), name.into())])))
}

/// Whether one hint fits a controller's volume; `None` if the BMC does not show that.
fn fits(volume: &Volume, key: &str, hint: &Value) -> Option<bool> {
    let with = |value: Value| {
        let hints = Hints::from_iter([(key.to_owned(), hint.clone())]);
        matches(&json!({key: value}), &hints)
    };
    match key {
        "wwn" | "wwn_with_extension" => with(format!("0x{}", volume.wwn.as_ref()?).into()),
        // A BMC can round the size, so it only rules a volume out.
        "size" if volume.bytes > 0 => {
            let gib = volume.bytes >> 30;
            let mut sizes = [gib, gib + 1].into_iter();
            (sizes.all(|gib| with((gib << 30).into()) == Some(false))).then_some(false)
        }
        "volume_name" => Some(*hint == *volume.name),
        _ => None,
    }
}

impl NodeRecord {
    /// Whether `skip_block_devices` names a controller's volume; `None` if the BMC shows too little
    /// of the volume to tell.
    #[must_use]
    pub fn skips_volume(&self, volume: &Volume) -> Option<bool> {
        let names = |hints: &Hints| {
            let all = Vec::from_iter(hints.iter().map(|(key, hint)| fits(volume, key, hint)));
            match all.contains(&Some(false)) {
                true => Some(false),
                false => (!all.contains(&None)).then_some(true),
            }
        };
        let results = Vec::from_iter(skip_hints(self).iter().map(names));
        match results.contains(&Some(true)) {
            true => Some(true),
            false => (!results.contains(&None)).then_some(false),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Json;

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
            let hints = array_hints(&node, &json!({"disks": disks}));
            assert_eq!(
                is_skipped(&hints, &disks[4]),
                Some(is_kept),
                "{skipped} {array}"
            );
        }
    }
}
