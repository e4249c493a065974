//! The ways to tell whether two reports describe one disk.

use super::inventory::Device;
use super::record::{Disk, SystemDisk, is_array};

impl Disk {
    /// Compares the WWNs; `None` if one is unknown, or another ramdisk reports it in another form.
    fn has_wwn_of(&self, other: &Self) -> Option<bool> {
        let is_comparable = !self.wwn.is_empty() && self.wwn.len() == other.wwn.len();
        is_comparable.then(|| self.wwn.eq_ignore_ascii_case(&other.wwn))
    }

    /// Whether this can be `other` at another boot of one machine. The volumes of a controller can
    /// share a serial number, so the size and the WWN count too.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        (&self.serial, self.size) == (&other.serial, other.size)
            && (!self.serial.is_empty() || self.model == other.model)
            && self.has_wwn_of(other) != Some(false)
    }

    /// Whether an identifier shows that both are one device, although two machines may report them.
    #[must_use]
    pub fn is_same_device(&self, other: &Self) -> bool {
        let has_serial = !self.serial.is_empty() && self.serial == other.serial;
        (self.has_wwn_of(other)).unwrap_or(has_serial && self.size == other.size)
    }

    /// Like [`Self::is_same_device`], for one boot, in which a name identifies a disk too.
    pub(super) fn is_path_of(&self, other: &Self) -> bool {
        self == other || self.is_same_device(other)
    }

    /// Counts the disks that can be this one.
    pub(super) fn count_in<'a>(&self, all: impl IntoIterator<Item = &'a Self>) -> usize {
        all.into_iter().filter(|other| other.is_same(self)).count()
    }
}

/// Returns those of `disks` that `others` lacks. Disks can look the same, so each counts once.
pub(super) fn difference(disks: &[Disk], others: &[Disk]) -> Vec<Disk> {
    let mut rest = disks.to_vec();
    for other in others {
        if let Some(position) = rest.iter().position(|disk| disk.is_same(other)) {
            rest.remove(position);
        }
    }
    rest
}

impl SystemDisk {
    pub(super) fn of(disk: &Disk) -> Self {
        let mut disk = disk.clone();
        Self {
            wwn: std::mem::take(&mut disk.wwn),
            disk,
            members: Box::default(),
        }
    }

    /// Returns the disk as an inventory shows it.
    #[must_use]
    pub fn with_wwn(&self) -> Disk {
        Disk {
            wwn: self.wwn.clone(),
            ..self.disk.clone()
        }
    }
}

/// Returns the devices that can be the disk of a `system`. Volumes of one controller can share a
/// serial number, and another ramdisk can report one of the two identifiers in another form. A
/// software RAID has neither.
pub(super) fn candidates<'a>(system: &Disk, devices: &'a [Device]) -> Vec<&'a Device> {
    let is_exact = |device: &&Device| {
        (&device.disk.serial, &device.disk.wwn) == (&system.serial, &system.wwn)
            && device.is_array() == is_array(&system.name)
            && (device.disk.size == system.size || !system.wwn.is_empty())
    };
    let exact = Vec::from_iter(devices.iter().filter(is_exact));
    if !exact.is_empty() {
        return exact;
    }
    let is_similar =
        |device: &&Device| device.disk.size == system.size && device.disk.is_same_device(system);
    devices.iter().filter(is_similar).collect()
}
