//! Decides which disk gets the image, which disks the agent must leave alone, and whether the work
//! has to stop (ADR 77). Each step of the agent passes it with the inventory of its boot, and a
//! preview with that of the last inspection.

use super::classify::{MachineDisks, is_skipped};
use super::inventory::{Access, Device, DiskInventory, choose};
use super::keys::OnlyDisk;
use super::record::{Disk, Instances};
use super::root_volume::NoRootVolume;
use super::system::{NAME_A_DISK, NoSystemDisk};
use super::work::{Target, Work};
use crate::hardware::root_device::choice::{Choice, Hints};
use std::fmt;

/// Why the work must not write to any disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Only one disk may be written, and the agent has listed none.
    NoInventory,
    /// The disk of the system is not certain.
    SystemDisk(NoSystemDisk),
    /// The root volume is not certain among the arrays with these names.
    RootVolume(NoRootVolume, String),
    /// No disk fits the hints, or has the smallest size that the agent accepts.
    NoDisk,
    /// The agent would choose this remote disk, which another machine may use.
    Remote(Disk),
    /// The agent would choose this array, or this member of one, which is kept with a skipped disk.
    SkippedArray(Disk),
    /// This disk has fewer bytes than are needed.
    TooSmall(Disk, u64),
    /// This disk has other logical sectors than the image, whose sectors have so many bytes.
    OtherSectors(Disk, u64),
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoInventory => f.write_str(
                "the deploy agent has listed no disks, so baton cannot find that of the system",
            ),
            Self::SystemDisk(cause) => write!(f, "{cause}"),
            Self::RootVolume(cause, arrays) => write!(
                f,
                "{cause}; it has [{arrays}]. Name the root volume with `baton edit NAME --set \
                 'properties/root_device:={{\"name\": \"/dev/md127\"}}'`, or give up all data with \
                 `baton release NAME --erase`"
            ),
            Self::NoDisk => write!(
                f,
                "no disk outside skip_block_devices fits its root device hints, or has 4 GiB; \
                 {NAME_A_DISK}"
            ),
            Self::Remote(disk) => write!(
                f,
                "the image would go to {disk}, which another machine may use; {NAME_A_DISK}"
            ),
            Self::SkippedArray(disk) => write!(
                f,
                "the system may be on {disk}, whose software RAID has a skipped disk. To write that \
                 array, remove its disks from skip_block_devices; or {NAME_A_DISK}"
            ),
            Self::TooSmall(disk, needed) => write!(
                f,
                "the image needs {} MiB, and does not fit {disk}; use a smaller image, or \
                 {NAME_A_DISK}",
                needed.div_ceil(1 << 20)
            ),
            Self::OtherSectors(disk, bytes) => write!(
                f,
                "the image is for sectors of {bytes} bytes, and cannot boot from {disk}; use an \
                 image for the sectors of that disk, or {NAME_A_DISK}"
            ),
        }
    }
}

/// What happens to the disks of one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskPlan<'a> {
    /// The device that gets the image.
    pub image: Choice<&'a Device>,
    /// Whether the agent needs the name of that device, because it could choose another one.
    pub names_image_disk: bool,
    /// What the agent gets beside the node's own `skip_block_devices`.
    pub skipped: Vec<Hints>,
    /// Set if no step may write.
    pub stop: Option<Stop>,
}

impl MachineDisks<'_> {
    /// Decides what `work` does. `inspected` is the inventory of the last inspection, which only
    /// [`OnlyDisk::System`] needs.
    #[must_use]
    pub fn disk_plan(&self, work: Work, inspected: &DiskInventory) -> DiskPlan<'_> {
        let skipped = self.added_skip_hints();
        let (image, names_image_disk, stop) = match self.known_disk(work, inspected) {
            Ok(Some(device)) => (Choice::Disk(device), true, misfit(device, work)),
            Ok(None) if work.target == Target::Nothing || !self.inventory.is_listed() => {
                (Choice::Unknown, false, None)
            }
            Ok(None) => {
                // An older agent looks its node up again, and forgets what baton has skipped.
                let has_added = !skipped.is_empty();
                let (image, stop) = match self.choice_of_agent(work, has_added) {
                    (Choice::Unknown, None) if has_added && self.hints.is_none() => {
                        self.certain_choice(work)
                    }
                    chosen => chosen,
                };
                let misses_disk = match (image, &self.hints) {
                    (Choice::Disk(device), Some(hints)) => device.has_other_link(hints),
                    _ => false,
                };
                (image, misses_disk || has_added, stop)
            }
            Err(stop) => (Choice::NoDisk, false, Some(stop)),
        };
        DiskPlan {
            image,
            names_image_disk,
            skipped,
            stop,
        }
    }

    /// Returns the device for the image if baton knows it better than the agent.
    fn known_disk(&self, work: Work, inspected: &DiskInventory) -> Result<Option<&Device>, Stop> {
        let is_listed = self.inventory.is_listed();
        match work.target {
            Target::Nothing => Ok(None),
            Target::NextBoot => Ok(self.marked_root_volume()),
            Target::Usual => {
                let device = self.rebuild_disk().or_else(|| self.marked_root_volume());
                // The agent would take a disk with data.
                match self.lost_disk().filter(|_| device.is_none()) {
                    Some(lost) => Err(Stop::SystemDisk(NoSystemDisk::Gone(lost.disk.clone()))),
                    None => Ok(device),
                }
            }
            Target::AfterRaid => Ok(self.disk_after_raid().or_else(|| self.marked_root_volume())),
            Target::Only(OnlyDisk::System) => match self.find_system_disk(inspected) {
                Err(cause) if cause != NoSystemDisk::Unrecorded && !is_listed => {
                    Err(Stop::NoInventory)
                }
                found => found.map(Some).map_err(Stop::SystemDisk),
            },
            Target::Only(OnlyDisk::RootVolume) if !is_listed => Err(Stop::NoInventory),
            Target::Only(OnlyDisk::RootVolume) => {
                self.find_root_volume().map(Some).map_err(|cause| {
                    let names = Vec::from_iter(self.inventory.arrays().map(Device::path));
                    Stop::RootVolume(cause, names.join(", "))
                })
            }
        }
    }

    /// Agents before version 11.3 ignore `is_root_volume`, and take the smallest device.
    fn disk_after_raid(&self) -> Option<&Device> {
        if self.raid.has_software_root() {
            return self.find_new_root_volume();
        }
        let may_be_member = |disk: &Device| self.raid.software().any(|it| it.may_use(disk));
        self.rebuild_disk().filter(|disk| !may_be_member(disk))
    }

    /// Returns the device that the agent takes by the hints, if it leaves the kept ones out.
    fn choice_of_agent(&self, work: Work, has_added: bool) -> (Choice<&Device>, Option<Stop>) {
        let choose = |devices: &[_]| choose(devices, self.hints.as_ref(), &self.skip_hints);
        // An image on its other member would damage an array that is kept with a skipped disk.
        let kept_arrays = self.skipped_arrays();
        let members = kept_arrays
            .iter()
            .filter_map(|array| self.inventory.members(array));
        let members = Vec::from_iter(members.flatten());
        let is_unnamed_member = |device| self.hints.is_none() && members.contains(&device);

        let mut devices = Vec::from_iter(self.inventory.devices());
        let avoided = match choose(&devices) {
            Choice::Disk(device) if device.access == Access::KeptRemote => {
                Some(Stop::Remote(device.disk.clone()))
            }
            Choice::Disk(device) if kept_arrays.contains(&device) || is_unnamed_member(device) => {
                Some(Stop::SkippedArray(device.disk.clone()))
            }
            _ => None,
        };
        devices.retain(|device| !device.is_kept_by_baton());
        let mut choice = choose(&devices);
        // While a system is present, any other disk can have its data.
        let has_system = self.node.instances() == Instances::Present;
        devices.retain(|device| !members.contains(device));
        if !members.is_empty()
            && !has_system
            && let Choice::Disk(other) = choose(&devices)
            && misfit(other, work).is_none()
        {
            choice = Choice::Disk(other);
        }

        let lacks_record = has_system && self.node.system_disk().is_none();
        let stop = match (choice, avoided, &self.hints) {
            (Choice::NoDisk, Some(stop @ Stop::Remote(_)), _) => Some(stop),
            // The system can be on the kept disk, and the other one can have its data.
            (_, Some(stop), _) if lacks_record && work.target == Target::Usual => Some(stop),
            (Choice::Unknown, ..) => None,
            (_, _, Some(hints)) if work.target == Target::NextBoot => {
                self.misfit_at_any_boot(work, hints)
            }
            (Choice::Disk(device), ..) => misfit(device, work),
            // The agent fails by itself, unless a site's hardware manager has other rules.
            (Choice::NoDisk, ..) => (work.erases_first || has_added).then_some(Stop::NoDisk),
        };
        (choice, stop)
    }

    /// Returns the smallest device that is certainly not skipped, if baton cannot evaluate an entry
    /// of `skip_block_devices` for each one.
    fn certain_choice(&self, work: Work) -> (Choice<&Device>, Option<Stop>) {
        let large = || self.inventory.devices().filter(|device| device.is_large());
        let writable = large().filter(|device| device.is_writable());
        if let Some(device) = writable.min_by_key(|device| device.disk.size) {
            return (Choice::Disk(device), misfit(device, work));
        }
        let remote = large().find(|device| device.access == Access::KeptRemote);
        let stop = remote.map(|device| Stop::Remote(device.disk.clone()));
        (Choice::Unknown, stop)
    }

    /// The devices can change their names and their order until the image is written.
    fn misfit_at_any_boot(&self, work: Work, hints: &Hints) -> Option<Stop> {
        let mut lasting = hints.clone();
        lasting.remove("hctl");
        if let Some(name) = lasting.remove_entry("name") {
            let may_be_array = self.node.hints_name("/dev/md") && self.inventory.has_array();
            let name = Hints::from_iter([name]);
            if !may_be_array && !self.inventory.devices().any(|device| device.may_fit(&name)) {
                return Some(Stop::NoDisk);
            }
        }
        let mut skip_hints = self.skip_hints.clone();
        skip_hints.retain(|hints| !hints.contains_key("name") && !hints.contains_key("hctl"));
        let possible = self.inventory.devices().filter(|device| {
            device.may_fit(&lasting)
                && is_skipped(&skip_hints, device) != Some(true)
                && device.access != Access::KeptRemote
        });
        let best = possible.max_by_key(|device| (misfit(device, work).is_none(), device.disk.size));
        best.map_or(Some(Stop::NoDisk), |device| misfit(device, work))
    }
}

/// Returns why the image cannot go to this device.
fn misfit(device: &Device, work: Work) -> Option<Stop> {
    if let Some((own, needed)) = device.size_bytes().zip(work.needs.bytes)
        && own < needed
    {
        return Some(Stop::TooSmall(device.disk.clone(), needed));
    }
    let (own, needed) = device.sector_bytes().zip(work.needs.sector_bytes)?;
    (own != needed).then(|| Stop::OtherSectors(device.disk.clone(), needed))
}

#[cfg(test)]
mod tests;
