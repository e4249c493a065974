//! Finds the disk that has the system of a machine, for a rebuild, which keeps the other disks
//! (ADR 77). The kernel's name of a disk can differ at each boot, so it identifies nothing.

use super::classify::{MachineDisks, is_skipped};
use super::identity::candidates;
use super::inventory::{Device, DiskInventory, choose};
use super::record::{Disk, SystemDisk};
use crate::hardware::root_device::choice::{Choice, Hints, names_one_disk};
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

/// Returns the part of a name that a disk keeps when the order of the disks changes.
fn family(device: &Device) -> &str {
    device.path().get(.."/dev/sd".len()).unwrap_or_default()
}

impl MachineDisks<'_> {
    /// Returns the devices that can be the `recorded` disk. Among arrays of one size, those with a
    /// recorded member come first.
    fn find(&self, recorded: &SystemDisk) -> Vec<&Device> {
        let mut same = candidates(&recorded.with_wwn(), &self.inventory.devices);
        let has_member = |array: &&Device| {
            let members = self.inventory.member_identifiers(array);
            members.iter().any(|it| recorded.members.contains(it))
        };
        if same.iter().any(has_member) {
            same.retain(has_member);
        }
        same
    }

    /// Returns the only one of `devices` that the agent could have chosen at some boot. A device
    /// that only may fit the hints can have data.
    fn only_fit<'a>(
        &self,
        devices: impl IntoIterator<Item = &'a Device>,
    ) -> Result<&'a Device, NoSystemDisk> {
        let mut skip_hints = self.skip_hints.clone();
        skip_hints.retain(|hints| !hints.contains_key("name"));
        let mut devices = Vec::from_iter(devices);
        devices.retain(|device| is_skipped(&skip_hints, device) != Some(true));
        if let Some(hints) = &self.hints {
            let today = devices.iter().filter(|device| device.fits(hints));
            let families = Vec::from_iter(today.map(|device| family(device)));
            let mut lasting = hints.clone();
            lasting.retain(|key, _| !["name", "hctl"].contains(&key.as_str()));
            devices.retain(|device| device.fits(&lasting) && families.contains(&family(device)));
        } else {
            devices.retain(|device| device.is_large());
        }
        match devices[..] {
            [only] => Ok(only),
            [] => Err(NoSystemDisk::NoMatch),
            _ => Err(NoSystemDisk::Several),
        }
    }

    /// Returns the device that has the system for certain: the recorded disk, or the one that a
    /// hint identifies, or the one that was the only fit in the inventory `inspected`. The only
    /// disk of today can be a data disk that has outlived the system's.
    ///
    /// # Errors
    /// Any choice could overwrite data.
    pub(super) fn find_system_disk(
        &self,
        inspected: &DiskInventory,
    ) -> Result<&Device, NoSystemDisk> {
        let is_identified = self.hints.as_ref().is_some_and(names_one_disk);
        if let Some(recorded) = self.node.system_disk() {
            let same = self.find(recorded);
            return match same[..] {
                [only] => Ok(only),
                [] if is_identified => self.only_fit(self.inventory.devices()),
                [] => Err(NoSystemDisk::Gone(recorded.disk.clone())),
                _ => self.only_fit(same),
            };
        }
        // An array has no identifier but its name.
        if is_identified || self.node.hints_name("/dev/md") {
            return self.only_fit(self.inventory.devices());
        }
        let former = match self.only_fit(inspected.devices()) {
            Ok(former) => &former.disk,
            Err(NoSystemDisk::NoMatch) => return self.only_one_of_model(),
            Err(_) => return Err(NoSystemDisk::Unrecorded),
        };
        let mut same = candidates(former, &self.inventory.devices);
        // A BMC can list a disk without its serial number.
        if former.serial.is_empty() && !former.name.starts_with("/dev/") {
            same = Vec::from_iter(self.inventory.devices());
            same.retain(|device| device.disk.size == former.size);
        }
        if same.is_empty() {
            return Err(NoSystemDisk::Gone(former.clone()));
        }
        self.only_fit(same)
    }

    /// Returns the only one of several disks that has the model in the hints, such as a boot card.
    fn only_one_of_model(&self) -> Result<&Device, NoSystemDisk> {
        let model = self.hints.as_ref().and_then(|hints| hints.get("model"));
        let model = model.ok_or(NoSystemDisk::Unrecorded)?;
        let hints = Hints::from_iter([("model".to_owned(), model.clone())]);
        let disks = Vec::from_iter(self.inventory.local().filter(|disk| disk.is_large()));
        let of_model = Vec::from_iter(self.inventory.disks().filter(|disk| disk.may_fit(&hints)));
        match of_model[..] {
            [only] if disks.iter().any(|disk| *disk != only) => self.only_fit([only]),
            [] => Err(NoSystemDisk::NoMatch),
            _ => Err(NoSystemDisk::Several),
        }
    }

    /// Returns the root device hints if the operator has changed them since the last deployment.
    /// For a record without its hints, `are_new` decides.
    fn changed_hints(&self, are_new: impl Fn(&Hints) -> bool) -> Option<&Hints> {
        let former = self.node.disks.as_ref()?.system_hints.as_ref();
        (self.hints.as_ref())
            .filter(|hints| former.map_or_else(|| are_new(hints), |it| it.to_map() != **hints))
    }

    /// Returns the recorded disk of the system, unless it is gone, or the operator has chosen
    /// another one since its deployment.
    pub(super) fn rebuild_disk(&self) -> Option<&Device> {
        let recorded = self.node.system_disk()?;
        let mut same = self.find(recorded);
        same.retain(|device| !self.skips(device));
        let device = match (&same[..], choose(&same, self.hints.as_ref(), &[])) {
            (&[device], _) | (_, Choice::Disk(device)) => device,
            _ => return None,
        };
        // Hints that would not have chosen the disk under its former name have changed.
        let former = device.renamed(&recorded.disk.name);
        let changed = self.changed_hints(|hints| !former.may_fit(hints));
        changed
            .is_none_or(|hints| device.fits(hints))
            .then_some(device)
    }

    /// Returns the recorded disk of the system if the machine lacks it, and no hint that was
    /// changed since its deployment names another one. A size or a model can fit a data disk.
    pub(super) fn lost_disk(&self) -> Option<&SystemDisk> {
        let recorded = self.node.system_disk()?;
        let is_gone = self.inventory.is_listed() && self.find(recorded).is_empty();
        let changed = self.changed_hints(names_one_disk);
        let has_exact_name = |hints: &Hints| {
            let name = hints.get("name").and_then(|name| name.as_str());
            name.is_some_and(|name| name.starts_with("/dev/") || name.contains("/dev/md"))
        };
        let is_named = changed.is_some_and(|hints| names_one_disk(hints) || has_exact_name(hints));
        (is_gone && !is_named).then_some(recorded)
    }

    /// Returns the disk that replaces a lost disk of the system: the only local one that is new
    /// since the last deployment, and that the agent could choose.
    #[must_use]
    pub fn replacement_disk(&self) -> Option<SystemDisk> {
        self.lost_disk()?;
        let is_candidate = |device: &&Device| {
            let fits = (self.hints.as_ref()).map_or(device.is_large(), |hints| device.fits(hints));
            fits && device.is_writable() && !self.is_known(device)
        };
        match Vec::from_iter(self.inventory.local().filter(is_candidate))[..] {
            [only] if !self.node.known_disks().is_empty() => Some(SystemDisk::of(&only.disk)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Json;
    use crate::node::record::NodeRecord;
    use serde_json::{Value, json};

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
        let system =
            (!recorded.is_empty()).then(|| SystemDisk::of(&Device::of(entry(recorded)).disk));
        node.edit_disks(|disks| disks.system = system);
        let inventory = DiskInventory::of_list(&today.split(' ').map(entry).collect());
        match MachineDisks::of(&node, &inventory).find_system_disk(&inventory) {
            Ok(device) => device.path().replace("/dev/", ""),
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
            let mut inventory = DiskInventory::of_list(&json!(([&disks[..], &arrays].concat())));
            let lsblk =
                format!("KNAME=\"md0\" PKNAME=\"{first}\"\nKNAME=\"md1\" PKNAME=\"{second}\"");
            inventory.add_lsblk(&lsblk);
            inventory
        };
        let recorded = inventory("A", "B").as_system_disk("/dev/md0").unwrap();
        let node = NodeRecord::default();
        let renamed = MachineDisks::of(&node, &inventory("B", "A"));
        assert_eq!(renamed.find(&recorded), [&renamed.inventory.devices[4]]);
        let replaced = MachineDisks::of(&node, &inventory("B", "C"));
        assert_eq!(replaced.find(&recorded).len(), 2);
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
