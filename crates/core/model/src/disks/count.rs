//! Compares the disks that a ramdisk finds with those that the machine is known to have.

use super::classify::MachineDisks;
use super::identity::difference;
use super::inventory::{Attachment, Device};
use super::record::{Disk, list};
use crate::hardware::root_device::choice::Hints;

/// Disks that a ramdisk has not found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    /// Names them.
    pub text: String,
    /// False if changed RAID volumes or `skip_block_devices` can explain the difference.
    pub is_certain: bool,
    /// Those that are known.
    pub disks: Vec<Disk>,
}

impl MachineDisks<'_> {
    /// Returns the disks that an erasure has to find.
    #[must_use]
    pub fn counted_disks(&self) -> Box<[Disk]> {
        let erased = self.inventory.local().filter(|device| device.is_writable());
        let with_slot = |device: &Device| Disk {
            slot: device.slot(),
            ..device.disk.clone()
        };
        erased.map(with_slot).collect()
    }

    /// Returns what the machine lacks of the `known` disks. A replaced disk is not missing.
    #[must_use]
    pub fn missing_disks(&self, known: &[Disk]) -> Option<Missing> {
        let inventory = &self.inventory;
        // An older agent can have shown a remote disk as a local one.
        let attached = (inventory.devices()).filter(|it| it.attachment != Attachment::Local);
        let present = Vec::from_iter(inventory.local().chain(attached).map(|it| it.disk.clone()));
        let unskipped = inventory.local().filter(|device| !device.is_kept());
        let unskipped = Vec::from_iter(unskipped.map(|device| device.disk.clone()));
        let lost = difference(known, &present);
        let new = difference(&unskipped, known);
        if lost.len() <= new.len() {
            let has_run_system = self.node.disks.as_ref().is_some_and(|it| it.has_run_system);
            // The system can have been on a remote disk.
            return (has_run_system && inventory.local().next().is_none()).then(|| Missing {
                text: "the ramdisk has found no disk in the machine, although it has run a system"
                    .to_owned(),
                is_certain: inventory.devices.is_empty(),
                disks: Vec::new(),
            });
        }
        // Any new disk can be a volume of the lost ones. Two volumes with one serial number can
        // become one that only its WWN tells from either.
        let may_be_new =
            |found: &&Disk| found.wwn.is_empty() || !known.iter().any(|disk| disk.wwn == found.wwn);
        let may_be_merged = |disk: &Disk| {
            let has_serial = |other: &&Disk| other.serial == disk.serial;
            let volumes = known.iter().filter(has_serial).count();
            // If all volumes of a controller are gone, a skipped one can have taken their place.
            let is_rebuilt = lost.iter().filter(has_serial).count() == volumes;
            let found = if is_rebuilt { &present } else { &unskipped };
            !disk.serial.is_empty()
                && volumes > 1
                && found.iter().filter(may_be_new).any(|new| has_serial(&new))
        };
        // A skipped disk does not count as new, so only its slot shows that it is a replacement.
        let is_replaced = |disk: &Disk| {
            let mut unknown = inventory.local().filter(|it| it.disk.count_in(known) == 0);
            !disk.slot.is_empty() && unknown.any(|device| device.slot() == disk.slot)
        };
        let is_explained =
            |disk: &Disk| may_be_merged(disk) || self.may_skip_lost(disk) || is_replaced(disk);
        Some(Missing {
            text: format!(
                "the ramdisk has found {} of {} disks, but not {}",
                known.len() - lost.len() + new.len(),
                known.len(),
                list(&lost)
            ),
            is_certain: new.is_empty() && !lost.iter().all(is_explained),
            disks: lost,
        })
    }

    /// Whether an entry of `skip_block_devices` that matches no device can name a lost disk.
    fn may_skip_lost(&self, disk: &Disk) -> bool {
        let is_unused = |hints: &&Hints| !self.inventory.devices().any(|it| it.fits(hints));
        self.skip_hints.iter().filter(is_unused).any(|hints| {
            let mut stored = hints.clone();
            stored.retain(|key, _| ["serial", "model"].contains(&key.as_str()));
            Device::of_record(disk).may_fit(&stored)
        })
    }
}
