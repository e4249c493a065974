//! Finds the disk that has the system of a machine, for a rebuild, which keeps the other disks
//! (ADR 77). The kernel's name of a disk can differ at each boot, so it identifies nothing.

use super::count::{entries, is_known, own};
use super::lsblk::members;
use super::node::{hints, is_skipped, skip_hints};
use super::record::{Disk, SystemDisk, wwn};
use crate::hardware::root_device::choice::{Choice, Hints, choose, matches, names_one_disk};
use crate::machine::DISK_BYTES_MIN;
use crate::node::record::NodeRecord;
use serde_json::{Value, json};
use std::fmt;

/// The end of each message about a disk that is not certain.
pub(super) const NAME_A_DISK: &str =
    r#"name the disk with `baton edit NAME --set 'properties/root_device:={"serial": "SERIAL"}'`"#;

/// Why no disk is known to have the system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoSystemDisk {
    /// The machine lacks the recorded disk.
    Gone(Disk),
    /// Several disks can have it.
    Several,
    /// No disk fits the hints, or the machine has none.
    NoMatch,
    /// Neither a record, a hint nor an inspection tells it from a data disk.
    Unrecorded,
}

impl fmt::Display for NoSystemDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Gone(disk) => write!(f, "the disk of its system is missing: {disk}"),
            Self::Several => f.write_str("baton cannot tell which of its disks has the system"),
            Self::NoMatch => f.write_str("no disk fits its root device hints"),
            Self::Unrecorded => f.write_str("baton has no record of the disk of its system"),
        }?;
        write!(f, "; {NAME_A_DISK}")
    }
}

fn member_identifiers(inventory: &Value, array: &Value) -> Box<[Box<str>]> {
    let disks = members(inventory, array).unwrap_or_default().into_iter();
    let identifier = |disk| {
        let mut all = [wwn(disk), Disk::of(disk).serial].into_iter();
        all.find(|one| !one.is_empty())
    };
    disks.filter_map(identifier).collect()
}

impl SystemDisk {
    /// Returns the disk with this name in the agent's inventory.
    #[must_use]
    pub fn named(inventory: &Value, name: &str) -> Option<Self> {
        let found = entries(inventory).find(|entry| entry["name"] == name);
        found.map(|entry| Self {
            members: member_identifiers(inventory, entry),
            ..Self::of(entry)
        })
    }

    pub(super) fn of(entry: &Value) -> Self {
        Self {
            disk: Disk {
                wwn: Box::default(),
                ..Disk::of(entry)
            },
            wwn: wwn(entry),
            members: Box::default(),
        }
    }

    /// Returns the entries of an inventory that can be this disk. Among arrays of one size, those
    /// with a recorded member come first.
    fn find<'a>(&self, inventory: &'a Value) -> Vec<&'a Value> {
        let same = self.candidates(&Vec::from_iter(entries(inventory)));
        let has_member = |entry: &&Value| {
            let today = member_identifiers(inventory, entry);
            today.iter().any(|member| self.members.contains(member))
        };
        match same.iter().any(has_member) {
            true => same.into_iter().filter(has_member).collect(),
            false => same,
        }
    }

    /// Volumes of one controller can share a serial number, and another ramdisk can report one of
    /// the two identifiers in another form. A software RAID has neither.
    fn candidates<'a>(&self, disks: &[&'a Value]) -> Vec<&'a Value> {
        let is_array = |one: &Self| super::record::is_array(&one.disk.name);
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

/// Returns the only one of `disks` that the agent could have chosen at some boot.
fn only_fit<'a>(node: &NodeRecord, mut disks: Vec<&'a Value>) -> Result<&'a Value, NoSystemDisk> {
    let mut skipped = skip_hints(node);
    skipped.retain(|hints| !hints.contains_key("name"));
    disks.retain(|entry| is_skipped(&skipped, entry) != Some(true));
    match hints(node) {
        Some(hints) => disks = hinted(&disks, &hints),
        None => disks.retain(|entry| entry["size"].as_u64() >= Some(DISK_BYTES_MIN)),
    }
    match disks[..] {
        [only] => Ok(only),
        [] => Err(NoSystemDisk::NoMatch),
        _ => Err(NoSystemDisk::Several),
    }
}

/// Returns the entry of an agent's inventory that has the system for certain: the recorded disk, or
/// the one that a hint identifies, or the one that was the only fit in the inventory `inspected`.
/// The only disk of today can be a data disk that has outlived the system's.
///
/// # Errors
/// Any choice could overwrite data.
pub(super) fn find_system_disk<'a>(
    node: &NodeRecord,
    inventory: &'a Value,
    inspected: &Value,
) -> Result<&'a Value, NoSystemDisk> {
    let (disks, hints) = (Vec::from_iter(entries(inventory)), hints(node));
    let is_identified = hints.as_ref().is_some_and(names_one_disk);
    if let Some(recorded) = node.system_disk() {
        return match recorded.find(inventory) {
            same if same.len() == 1 => Ok(same[0]),
            same if !same.is_empty() => only_fit(node, same),
            _ if is_identified => only_fit(node, disks),
            _ => Err(NoSystemDisk::Gone(recorded.disk.clone())),
        };
    }
    // An array has no identifier but its name.
    let name = hints.as_ref().and_then(|hints| hints.get("name")?.as_str());
    if is_identified || name.is_some_and(|name| name.contains("/dev/md")) {
        return only_fit(node, disks);
    }
    let former = only_fit(node, entries(inspected).collect());
    let former = SystemDisk::of(former.map_err(|_| NoSystemDisk::Unrecorded)?);
    let mut same = former.candidates(&disks);
    // A BMC can list a disk without its serial number.
    if former.disk.serial.is_empty() && !former.disk.name.starts_with("/dev/") {
        same = disks;
        same.retain(|one| one["size"] == former.disk.size);
    }
    match same.is_empty() {
        true => Err(NoSystemDisk::Gone(former.disk)),
        false => only_fit(node, same),
    }
}

/// Returns the recorded disk of the system, unless it is gone, or the operator has chosen another
/// one since its deployment.
pub(super) fn rebuild_disk<'a>(node: &NodeRecord, inventory: &'a Value) -> Option<&'a Value> {
    let (recorded, hints, skipped) = (node.system_disk()?, hints(node), skip_hints(node));
    let mut same = recorded.find(inventory);
    same.retain(|entry| is_skipped(&skipped, entry) != Some(true));
    let disk = match same[..] {
        [only] => only,
        _ => {
            let alike = Vec::from_iter(same.iter().copied().cloned());
            let Choice::Disk(chosen) = choose(&alike, hints.as_ref(), &Value::Null) else {
                return None;
            };
            same.into_iter().find(|entry| *entry == chosen)?
        }
    };
    let Some(hints) = hints else {
        return Some(disk);
    };
    let is_overruled = match &node.disks.as_ref()?.system_hints {
        Some(former) => former.to_map() != hints && matches(disk, &hints) != Some(true),
        // Hints that would not have chosen the disk under its former name have changed.
        None => {
            let mut former = disk.clone();
            former["name"] = json!(recorded.disk.name);
            matches(&former, &hints) == Some(false)
        }
    };
    (!is_overruled).then_some(disk)
}

/// Returns the recorded disk of the system if the machine lacks it, and the operator has not
/// changed the hints since its deployment.
pub(super) fn lost_disk<'a>(node: &'a NodeRecord, inventory: &Value) -> Option<&'a SystemDisk> {
    let recorded = node.system_disk()?;
    let former_hints = node.disks.as_ref()?.system_hints.as_ref();
    let has_new_hints = hints(node).is_some_and(|hints| match former_hints {
        Some(former) => former.to_map() != hints,
        None => names_one_disk(&hints),
    });
    let is_gone = inventory["disks"].is_array() && recorded.find(inventory).is_empty();
    (is_gone && !has_new_hints).then_some(recorded)
}

/// Returns the disk that replaces a lost disk of the system: the only local one that is new since
/// the last deployment, and that the agent could choose.
#[must_use]
pub fn replacement_disk(node: &NodeRecord, inventory: &Value) -> Option<SystemDisk> {
    lost_disk(node, inventory).filter(|_| !node.known_disks().is_empty())?;
    let (hints, skipped) = (hints(node), skip_hints(node));
    let fits = |entry: &Value| match &hints {
        Some(hints) => matches(entry, hints) == Some(true),
        None => entry["size"].as_u64() >= Some(DISK_BYTES_MIN),
    };
    let is_candidate = |entry: &&Value| {
        !is_known(node, entry) && fits(entry) && is_skipped(&skipped, entry) == Some(false)
    };
    match Vec::from_iter(own(inventory).filter(is_candidate))[..] {
        [only] => Some(SystemDisk::of(only)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disks::record::text;
    use crate::json::Json;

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
        match find_system_disk(&node, &inventory, &inventory) {
            Ok(entry) => text(&entry["name"]).replace("/dev/", ""),
            Err(NoSystemDisk::Gone(_)) => "gone".to_owned(),
            Err(NoSystemDisk::Several) => "several".to_owned(),
            Err(NoSystemDisk::Unrecorded) => "unrecorded".to_owned(),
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
    fn of_two_equal_arrays_the_one_with_a_recorded_member_has_the_system() {
        let inventory = |first: &str, second: &str| {
            let disks =
                ["A", "B", "C"].map(|one| json!({"name": format!("/dev/{one}"), "serial": one}));
            let arrays = ["/dev/md0", "/dev/md1"].map(|name| json!({"name": name, "size": 9}));
            let mut inventory = json!({"disks": ([&disks[..], &arrays].concat())});
            let lsblk =
                format!("KNAME=\"md0\" PKNAME=\"{first}\"\nKNAME=\"md1\" PKNAME=\"{second}\"");
            crate::disks::add_lsblk(&mut inventory, &lsblk);
            inventory
        };
        let recorded = SystemDisk::named(&inventory("A", "B"), "/dev/md0").unwrap();
        let (renamed, replaced) = (inventory("B", "A"), inventory("B", "C"));
        assert_eq!(recorded.find(&renamed), [&renamed["disks"][4]]);
        assert_eq!(recorded.find(&replaced).len(), 2);
    }

    #[test]
    fn an_inspected_system_needs_a_single_disk_or_a_hint_that_always_fits_the_same_one() {
        let first = json!({"name": "/dev/sda"});
        for (hints, today, expected) in [
            (&json!({}), "sda:A::9 sdb:STICK::1", "sda"),
            (&json!({}), "sda:A::9 sdb:B::20", "unrecorded"),
            (&json!({"serial": "B"}), "sda:A::9 sdb:B::9", "sdb"),
            (&json!({"size": 9}), "sda:A::9 sdb:B::20", "sda"),
            (&json!({"size": 9}), "sda:A::9 sdb:B::9", "unrecorded"),
            (&json!({"serial": "<in> B"}), "sda:A::9 sdb:B1::9", "sdb"),
            (&json!({"serial": "<in> B"}), "sda:A::9", "unrecorded"),
            (&json!({"serial": "C"}), "sda:A::9", "none"),
            (&first, "sda:A::9 nvme0n1:B::9", "sda"),
            (&first, "sda:A::9 sdb:B::20", "unrecorded"),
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
