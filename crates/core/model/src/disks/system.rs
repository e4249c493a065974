//! Finds the disk that has the system of a machine, for a reinstallation that keeps the other
//! disks (ADR 77). The kernel's name of a disk can differ at each boot, so it identifies nothing.

use super::count::entries;
use super::node::{is_skipped, skip_hints};
use super::record::{Disk, SystemDisk, text};
use crate::hardware::root_device::choice::{Hints, hints_in, matches, names_one_disk};
use crate::machine::DISK_BYTES_MIN;
use crate::node::record::NodeRecord;
use serde_json::Value;
use std::fmt;

/// The argument of `deploy.write_image` that sends the image to the disk of the former system.
pub const SAME_DISK: &str = "baton_same_disk";

/// Why no disk is known to have the system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoSystemDisk {
    /// The machine lacks the recorded disk.
    Gone(Disk),
    /// Several disks can have it.
    Several,
    /// No disk fits the hints, or the machine has none.
    NoMatch,
}

impl fmt::Display for NoSystemDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gone(disk) => write!(f, "the disk of its system is missing: {disk}"),
            Self::Several => f.write_str("baton cannot tell which of its disks has the system"),
            Self::NoMatch => f.write_str("no disk fits its root device hints"),
        }?;
        f.write_str(
            r#"; name the disk with `baton edit NAME --set 'properties/root_device:={"serial": "SERIAL"}'`"#,
        )
    }
}

impl SystemDisk {
    /// Returns the disk with this name in the agent's inventory.
    #[must_use]
    pub fn named(inventory: &Value, name: &str) -> Option<Self> {
        let found = entries(inventory).find(|entry| entry["name"] == name);
        found.map(Self::of)
    }

    fn of(entry: &Value) -> Self {
        let long = Some(text(&entry["wwn_with_extension"])).filter(|wwn| !wwn.is_empty());
        Self {
            disk: Disk::of(entry),
            wwn: long.unwrap_or_else(|| text(&entry["wwn"])),
        }
    }

    /// Volumes of one controller can share a serial number, and another ramdisk can report one of
    /// the two identifiers in another form. A software RAID has neither.
    fn candidates<'a>(&self, disks: &[&'a Value]) -> Vec<&'a Value> {
        let is_array = |one: &Self| super::root_volume::is_array(&one.disk.name);
        let with = |is_same: &dyn Fn(&Self) -> bool| {
            let all = disks.iter().copied();
            Vec::from_iter(all.filter(|entry| is_same(&Self::of(entry))))
        };
        let (serial, size, wwn) = (&self.disk.serial, self.disk.size, &self.wwn);
        let exact = with(&|other| {
            (&other.disk.serial, &other.wwn) == (serial, wwn)
                && is_array(other) == is_array(self)
                && (other.disk.size == size || !wwn.is_empty())
        });
        if !exact.is_empty() {
            return exact;
        }
        let agrees = |own: &str, other: &str| !own.is_empty() && own == other;
        with(&|other| {
            let lacks_wwn = wwn.is_empty() || other.wwn.is_empty();
            other.disk.size == size
                && (agrees(wwn, &other.wwn) || lacks_wwn && agrees(serial, &other.disk.serial))
        })
    }
}

/// Returns the part of a name that a disk keeps when the order of the disks changes.
fn family(entry: &Value) -> String {
    let name = entry["name"].as_str().unwrap_or_default();
    name.chars().take("/dev/sd".len()).collect()
}

/// Returns the disks that the hints fit at some boot. A disk that only may fit can have data.
fn hinted<'a>(disks: &[&'a Value], hints: &Hints) -> Vec<&'a Value> {
    let fitting = |hints: &Hints| {
        let all = disks.iter().copied();
        Vec::from_iter(all.filter(|entry| matches(entry, hints) == Some(true)))
    };
    let (today, mut lasting) = (fitting(hints), hints.clone());
    lasting.retain(|key, _| !["name", "hctl"].contains(&key.as_str()));
    let mut all = fitting(&lasting);
    all.retain(|entry| today.iter().any(|one| family(one) == family(entry)));
    all
}

/// Returns the entry of an agent's inventory that has the system: the recorded disk, or else the
/// only one that fits the root device hints, or else the only disk.
///
/// # Errors
/// Any choice could overwrite data.
pub fn find_system_disk<'a>(
    node: &NodeRecord,
    inventory: &'a Value,
) -> Result<&'a Value, NoSystemDisk> {
    let mut disks = Vec::from_iter(entries(inventory));
    let hints = hints_in(&node.instance_info.summary_map(), &node.properties.to_map());
    if let Some(recorded) = node.system_disk() {
        match recorded.candidates(&disks) {
            same if same.len() == 1 => return Ok(same[0]),
            same if !same.is_empty() => disks = same,
            // A hint such as a size may now fit a disk with data.
            _ if hints.as_ref().is_some_and(names_one_disk) => {}
            _ => return Err(NoSystemDisk::Gone(recorded.disk.clone())),
        }
    }
    let mut skipped = skip_hints(node);
    skipped.retain(|hints| !hints.contains_key("name"));
    disks.retain(|entry| is_skipped(&skipped, entry) != Some(true));
    match &hints {
        Some(hints) => disks = hinted(&disks, hints),
        None => disks.retain(|entry| entry["size"].as_u64() >= Some(DISK_BYTES_MIN)),
    }
    match disks[..] {
        [only] => Ok(only),
        [] => Err(NoSystemDisk::NoMatch),
        _ => Err(NoSystemDisk::Several),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Json;
    use serde_json::json;

    /// Each disk is `name:serial:wwn:GiB`. Returns the chosen name, or the kind of the error.
    fn found(recorded: &str, hints: &Value, today: &str) -> String {
        let entry = |disk: &str| {
            let parts = Vec::from_iter(disk.split(':'));
            let (name, gib) = (format!("/dev/{}", parts[0]), parts[3].parse::<u64>());
            json!({"name": name, "serial": parts[1], "wwn": parts[2], "size": gib.unwrap() << 30})
        };
        let properties = Json::parse(&json!({"root_device": hints}).to_string()).unwrap();
        let mut node = NodeRecord {
            properties,
            ..NodeRecord::default()
        };
        let system = (!recorded.is_empty()).then(|| SystemDisk::of(&entry(recorded)));
        node.edit_disks(|disks| disks.system = system);
        let inventory = json!({"disks": Vec::from_iter(today.split(' ').map(entry))});
        match find_system_disk(&node, &inventory) {
            Ok(entry) => text(&entry["name"]).replace("/dev/", ""),
            Err(NoSystemDisk::Gone(_)) => "gone".to_owned(),
            Err(NoSystemDisk::Several) => "several".to_owned(),
            Err(NoSystemDisk::NoMatch) => "none".to_owned(),
        }
    }

    #[test]
    fn the_recorded_disk_is_found_under_any_name_and_no_other_takes_its_place() {
        let [none, first, size] = [json!({}), json!({"name": "/dev/sda"}), json!({"size": 9})];
        let [new, longer] = [json!({"serial": "N"}), json!({"serial": "B0"})];
        let [part, not] = [json!({"serial": "<in> A"}), json!({"serial": "s!= C"})];
        for (recorded, hints, today, expected) in [
            ("sda:A::9", &none, "sda:B::9 sdb:A::9", "sdb"),
            ("sda:A::9", &first, "sda:B::9 sdb:A::9", "sdb"),
            // Volumes of one controller.
            ("sda:A:1:9", &none, "sda:A:2:9 sdb:A:1:20", "sdb"),
            ("sda:A:1:9", &none, "sda:A:2:9", "gone"),
            // Another ramdisk reports other forms.
            ("sda:A:1:9", &none, "sda:B::9 sdb:A::9", "sdb"),
            ("sda:A:1:9", &none, "sda:B:2:9 sdb:X_A:1:9", "sdb"),
            ("md0:::9", &none, "sda:::9 md126:::20 md127:::9", "md127"),
            ("md0:::9", &none, "md126:::9 md127:::9", "several"),
            ("vda:::9", &first, "vda:::9 vdb:::9", "none"),
            // The disk has died.
            ("sda:A::9", &none, "sda:B::9", "gone"),
            ("sda:A::9", &first, "sda:B::9", "gone"),
            ("sda:A::9", &size, "sda:B::9", "gone"),
            ("sda:A::9", &part, "sda:B::9", "gone"),
            ("sda:A::9", &not, "sda:B::9", "gone"),
            ("sda:A::9", &longer, "sda:B::9", "none"),
            ("sda:A::9", &new, "sda:B::9 sdb:N::9", "sdb"),
        ] {
            assert_eq!(
                found(recorded, hints, today),
                expected,
                "{recorded} {today}"
            );
        }
    }

    #[test]
    fn an_older_system_needs_a_single_disk_or_a_hint_that_always_fits_the_same_one() {
        let first = json!({"name": "/dev/sda"});
        for (hints, today, expected) in [
            (&json!({}), "sda:A::9 sdb:STICK::1", "sda"),
            (&json!({}), "sda:A::9 sdb:B::20", "several"),
            (&json!({"serial": "B"}), "sda:A::9 sdb:B::9", "sdb"),
            (&json!({"size": 9}), "sda:A::9 sdb:B::20", "sda"),
            (&json!({"size": 9}), "sda:A::9 sdb:B::9", "several"),
            (&json!({"serial": "<in> B"}), "sda:A::9 sdb:B1::9", "sdb"),
            (&json!({"serial": "<in> B"}), "sda:A::9", "none"),
            (&json!({"serial": "C"}), "sda:A::9", "none"),
            (&first, "sda:A::9 nvme0n1:B::9", "sda"),
            (&first, "sda:A::9 sdb:B::20", "several"),
            (
                &json!({"name": "<in> /dev/md"}),
                "sda:A::9 md127:::9",
                "md127",
            ),
        ] {
            assert_eq!(found("", hints, today), expected, "{hints} {today}");
        }
    }
}
