//! Classifies the devices of one boot by the node's record: which ones a step may write to, and
//! whether the agent may delete software RAID (ADR 77).

use super::inventory::{Access, Device, DiskInventory};
use super::raid_config::RaidConfig;
use super::record::Disk;
use crate::hardware::root_device::choice::Hints;
use crate::node::record::NodeRecord;

/// How much smaller than requested a mirror can be: by the EFI partition, mdadm's metadata of up to
/// 264 MiB, and the alignment of the partitions.
pub(super) const OVERHEAD_BYTES_MAX: u64 = 1536 << 20;

/// The disks of a machine, with all that its node says about them.
pub struct MachineDisks<'a> {
    pub(super) node: &'a NodeRecord,
    pub(super) inventory: DiskInventory,
    /// The root device hints.
    pub(super) hints: Option<Hints>,
    /// The entries of `skip_block_devices`.
    pub(super) skip_hints: Vec<Hints>,
    /// The node's `raid_config`.
    pub(super) raid: RaidConfig,
}

/// What the agent's deletion of software RAID would do. It takes all arrays apart, and ignores
/// `skip_block_devices`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArrayDeletion {
    /// It writes to no disk that has to be kept.
    Safe,
    /// It may write to a skipped disk, so it runs only on request.
    Uncertain,
    /// There is no array, but it would write to a kept remote disk.
    Needless,
    /// It would destroy data that has to be kept.
    Harmful(ArraysStay),
}

/// Why the agent must delete no software RAID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArraysStay {
    /// A remote disk is kept.
    #[error(
        "the deploy agent cannot delete a software RAID without writing to all disks, so unmap the \
         remote ones first"
    )]
    KeptRemote,
    /// The array with this name is kept.
    #[error(
        "the deploy agent deletes all software RAID, and {0} may be on skipped disks. Name that \
         array with `volume_name`"
    )]
    OnSkippedDisk(Box<str>),
}

/// Whether one of the `results` is true; `None` if that depends on an unknown one.
pub(super) fn any_of(results: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let results = Vec::from_iter(results);
    let is_true = results.contains(&Some(true));
    (is_true || !results.contains(&None)).then_some(is_true)
}

/// Whether an entry keeps the device; `None` if that is unknown. An entry with `volume_name` names
/// a software RAID, whose disks an inventory does not show.
pub(super) fn is_skipped(skip_hints: &[Hints], device: &Device) -> Option<bool> {
    any_of(skip_hints.iter().map(|hints| {
        let is_match = device.matches(hints);
        is_match.filter(|_| !hints.contains_key("volume_name"))
    }))
}

/// Whether some of `disks` can make an array of this size.
fn can_make(array: &Device, disks: &[&Device]) -> bool {
    let is_made_of = |bytes: u64, count: u64| {
        let least = bytes.saturating_sub(OVERHEAD_BYTES_MAX);
        (least.saturating_mul(count)..=bytes.saturating_mul(count)).contains(&array.disk.size)
    };
    let mut sizes = disks.iter().filter_map(|disk| disk.size_bytes());
    sizes.any(|bytes| (1..=disks.len() as u64).any(|count| is_made_of(bytes, count)))
}

impl<'a> MachineDisks<'a> {
    /// Classifies the devices of an inventory.
    #[must_use]
    pub fn of(node: &'a NodeRecord, inventory: &DiskInventory) -> Self {
        let kept = node.kept_disks().map(|remote| remote.disk.with_wwn());
        Self::with_kept(node, inventory, &Vec::from_iter(kept))
    }

    /// Like [`Self::of`], with other remote disks than those that the node has stored.
    pub(super) fn with_kept(
        node: &'a NodeRecord,
        inventory: &DiskInventory,
        kept: &[Disk],
    ) -> Self {
        let mut machine = Self {
            node,
            inventory: inventory.clone(),
            hints: node.root_device_hints(),
            skip_hints: node.skip_hints(),
            raid: RaidConfig::of(&node.raid_config),
        };
        for device in &mut machine.inventory.devices {
            device.access = match is_skipped(&machine.skip_hints, device) {
                _ if kept.iter().any(|disk| disk.is_path_of(&device.disk)) => Access::KeptRemote,
                Some(true) => Access::Skipped,
                Some(false) => Access::Writable,
                None => Access::MaybeSkipped,
            };
        }
        let arrays = machine.skipped_arrays().into_iter();
        let arrays = Vec::from_iter(arrays.map(|array| array.path().to_owned()));
        for device in &mut machine.inventory.devices {
            let array_name = device.path().split('p').next().unwrap_or_default();
            if !device.is_kept() && arrays.iter().any(|name| name == array_name) {
                device.access = Access::OnSkippedDisk;
            }
        }
        machine
    }

    /// Returns the devices that were classified.
    #[must_use]
    pub const fn disk_inventory(&self) -> &DiskInventory {
        &self.inventory
    }

    /// Whether the machine has had this disk before.
    pub(super) fn is_known(&self, device: &Device) -> bool {
        device.disk.count_in(self.node.known_disks()) > 0
    }

    /// Returns the arrays with the size of the one that the last deployment has written.
    pub(super) fn system_arrays(&self) -> Vec<&Device> {
        let written = self.node.system_array_bytes();
        let arrays = self.inventory.arrays();
        Vec::from_iter(arrays.filter(|array| Some(array.disk.size) == written))
    }

    /// Whether `skip_block_devices` names a device, which can be a kept remote disk too.
    pub(super) fn skips(&self, device: &Device) -> bool {
        device.is_kept() && is_skipped(&self.skip_hints, device) == Some(true)
    }

    fn skipped_disks(&self) -> Vec<&Device> {
        Vec::from_iter(self.inventory.disks().filter(|disk| self.skips(disk)))
    }

    pub(super) fn skipped_arrays(&self) -> Vec<&Device> {
        self.arrays_on(&self.skipped_disks())
    }

    /// Returns the arrays that have one of the `kept` disks, except the machine's own RAID. Without
    /// its members, an array is known by its size.
    pub(super) fn arrays_on(&self, kept: &[&Device]) -> Vec<&Device> {
        let others = Vec::from_iter(self.inventory.disks().filter(|disk| !kept.contains(disk)));
        let systems = self.system_arrays();
        // A user can have put another array on these disks, and named one to keep it.
        let is_configured = |disk: &&Device| {
            !self.skips(disk) && self.raid.software().any(|one| one.may_name(disk))
        };
        let has_new_array = self.raid.has_software() && systems.is_empty();
        let is_kept = |array: &&Device| match self.inventory.members(array) {
            Some(members) => {
                members.iter().any(|disk| kept.contains(disk))
                    && !members.iter().all(is_configured)
                    && systems != [*array]
            }
            None => {
                let may_be_on_others =
                    can_make(array, &others) && (has_new_array || kept.len() < 2);
                can_make(array, kept) && !may_be_on_others && !systems.contains(array)
            }
        };
        self.inventory.arrays().filter(is_kept).collect()
    }

    /// Whether the agent's RAID steps would take a disk that has to be kept. They obey only entries
    /// with `volume_name`, and a node with such an entry relies on that.
    #[must_use]
    pub fn restricts_raid_steps(&self) -> bool {
        let names_volume = |hints: &Hints| hints.contains_key("volume_name");
        self.node.keeps_remote_disk()
            || !self.skipped_disks().is_empty() && !self.skip_hints.iter().any(names_volume)
    }

    /// Returns what a deletion of software RAID would do.
    #[must_use]
    pub fn array_deletion(&self) -> ArrayDeletion {
        if self.node.keeps_remote_disk() && self.inventory.may_have_array() {
            return ArrayDeletion::Harmful(ArraysStay::KeptRemote);
        } else if self.node.keeps_remote_disk() {
            return ArrayDeletion::Needless;
        } else if let Some(array) = self.skipped_arrays().first() {
            return ArrayDeletion::Harmful(ArraysStay::OnSkippedDisk(array.disk.name.clone()));
        }
        let is_no_member = |disk: &Device| disk.block.as_ref().is_some_and(|it| !it.is_raid_member);
        let spares_skipped = self.inventory.has_array()
            && self.inventory.arrays().all(Device::is_writable)
            && (self.inventory.disks()).all(|disk| disk.is_writable() || is_no_member(disk));
        if self.skip_hints.is_empty() || spares_skipped {
            ArrayDeletion::Safe
        } else {
            ArrayDeletion::Uncertain
        }
    }
}

impl Device {
    /// Whether it is certain that a step may write to the device.
    pub(super) fn is_writable(&self) -> bool {
        self.access == Access::Writable
    }

    /// Whether it is certain that no step may.
    pub(super) const fn is_kept(&self) -> bool {
        match self.access {
            Access::Skipped | Access::OnSkippedDisk | Access::KeptRemote => true,
            Access::Writable | Access::MaybeSkipped => false,
        }
    }

    /// Whether the device is left alone only because baton tells the agent so.
    pub(super) const fn is_kept_by_baton(&self) -> bool {
        match self.access {
            Access::OnSkippedDisk | Access::KeptRemote => true,
            Access::Writable | Access::MaybeSkipped | Access::Skipped => false,
        }
    }
}
