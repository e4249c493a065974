//! Finds the remote disks, such as LUNs, that can have the data of another machine (ADR 77).

use super::classify::MachineDisks;
use super::inventory::{Device, DiskInventory};
use super::raid_config::RaidConfig;
use super::record::{Disk, KeepReason, RemoteDisk, SystemDisk};
use super::report::RemoteDisks;
use crate::hardware::root_device::choice::names_one_disk;
use crate::machine::Flow;
use crate::node::record::NodeRecord;
use crate::object::Kind;
use crate::state::ClusterState;
use crate::stored_inventory::{inspected_disks, inventory_text};

/// How many stored inspections one boot reads, which takes a fraction of a second. Each cleaning
/// and deployment stores a node's remote disks, so inspections matter only for the other nodes.
const INSPECTIONS_MAX: usize = 2000;

/// Which remote disks some work may write, beside those that the node names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteUse {
    /// Whether a disk that no other node has shown counts as the machine's own, once the machine
    /// has had an instance.
    pub takes_unnamed: bool,
    /// Whether an image is going to be written, which may take the only disk that fits.
    pub gets_image: bool,
}

impl RemoteUse {
    /// That of a deployment.
    pub const DEPLOYMENT: Self = Self {
        takes_unnamed: true,
        gets_image: true,
    };

    /// Returns that of a flow. An adopted instance can have shared a disk with machines whose agent
    /// has never run, so only a requested erasure takes its disks.
    #[must_use]
    pub fn of(node: &NodeRecord, flow: Flow, is_handover: bool) -> Self {
        let takes_unnamed = if is_handover {
            node.has_had_instance() && !node.holders().is_adopted
        } else {
            flow != Flow::Clean
        };
        Self {
            takes_unnamed: takes_unnamed || node.owes_strict_erasure(),
            gets_image: flow == Flow::Deploy || node.expects_image(),
        }
    }
}

impl RemoteDisks {
    /// Takes them from an agent's inventory.
    #[must_use]
    pub fn of(inventory: &DiskInventory) -> Self {
        let disks = inventory.remote().map(|device| (device.disk.clone(), None));
        Self {
            disks: disks.collect(),
            inventory: inventory.clone(),
        }
    }

    /// Compares the remote disks of a boot with those of all other nodes. If the agent has listed
    /// no disks, those of an earlier boot count (`None`), and else those of the last inspection.
    /// This reads the disk.
    #[must_use]
    pub fn of_boot(
        state: &ClusterState,
        node: &NodeRecord,
        inventory: &DiskInventory,
    ) -> Option<Self> {
        let mut found = match node.remote_disks() {
            _ if inventory.is_listed() => Self::of(inventory),
            [] => Self::of(&inspected_disks(state, node.id)),
            _ => return None,
        };
        found.compare_with_records(state, node);
        found.compare_with_inspections(state, node);
        Some(found)
    }

    /// Whether the machine has none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.disks.is_empty()
    }

    /// Notes that the `other` node has shown a disk.
    pub fn mark_shared(&mut self, other: &NodeRecord, shown: &Disk) {
        for (disk, kept) in &mut self.disks {
            if kept.is_none() && disk.is_same_device(shown) {
                *kept = Some(KeepReason::Shared(other.label()));
            }
        }
    }

    fn are_all_shared(&self) -> bool {
        self.disks.iter().all(|(_, kept)| kept.is_some())
    }

    /// Compares them with the remote disks and the system disks that other nodes have stored.
    fn compare_with_records(&mut self, state: &ClusterState, node: &NodeRecord) {
        let others = state.with_shown_disk(self.disks.iter().map(|(disk, _)| disk));
        for other in others.into_iter().filter(|other| other.id != node.id) {
            if self.are_all_shared() {
                break;
            }
            for shown in other.shown_disks() {
                self.mark_shared(other, &shown.with_wwn());
            }
        }
    }

    /// Compares them with the inspections of other nodes, first those with an instance.
    fn compare_with_inspections(&mut self, state: &ClusterState, node: &NodeRecord) {
        let mut others = Vec::from_iter(state.nodes());
        others.retain(|other| other.id != node.id && other.remote_disks().is_empty());
        others.sort_by_key(|other| !other.has_instance());
        others.retain(|other| state.objects().get(Kind::Inventory, other.id.0).is_some());
        for other in others.into_iter().take(INSPECTIONS_MAX) {
            if self.are_all_shared() {
                break;
            }
            let inspected = inventory_text(state, other.id).unwrap_or_default();
            let has = |text: &str| !text.is_empty() && inspected.contains(text);
            if (self.disks.iter()).any(|(disk, _)| has(&disk.wwn) || has(&disk.serial)) {
                for shown in inspected_disks(state, other.id).remote() {
                    self.mark_shared(other, &shown.disk);
                }
            }
        }
    }

    /// Decides which of them are kept, and returns them for the node's record.
    #[must_use]
    pub fn decide_kept(mut self, node: &NodeRecord, usage: RemoteUse) -> Box<[RemoteDisk]> {
        let machine = MachineDisks::with_kept(node, &self.inventory, &[]);
        for (_, kept) in &mut self.disks {
            if !node.has_had_instance() {
                kept.get_or_insert(KeepReason::NoFormerInstance);
            } else if !usage.takes_unnamed {
                kept.get_or_insert(KeepReason::Unnamed);
            }
        }
        for device in machine.inventory.remote().filter(|it| node.names_disk(it)) {
            self.release(device);
        }
        if (usage.takes_unnamed || usage.gets_image)
            && let Some(device) = self.boot_disk(&machine, usage.gets_image)
        {
            self.release(device);
        }
        // An array on kept disks is kept for the reason of one of them.
        let kept = Vec::from_iter(
            machine
                .inventory
                .remote()
                .filter(|it| self.reason(it).is_some()),
        );
        for array in machine.arrays_on(&kept) {
            let members = machine.inventory.members(array);
            let mut members = members.iter().flatten().chain(&kept);
            let reason = members.find_map(|member| self.reason(member)).cloned();
            self.disks.push((array.disk.clone(), reason));
        }
        let record = |(disk, kept)| RemoteDisk {
            disk: SystemDisk::of(&disk),
            kept,
        };
        self.disks.into_iter().map(record).collect()
    }

    fn release(&mut self, device: &Device) {
        for (disk, kept) in &mut self.disks {
            kept.take_if(|_| disk.is_path_of(&device.disk));
        }
    }

    fn reason(&self, device: &Device) -> Option<&KeepReason> {
        let (_, kept) = self.disks.iter().find(|(disk, _)| *disk == device.disk)?;
        kept.as_ref()
    }

    /// Returns the disk that the machine boots from, if only a kept one can get the image.
    fn boot_disk<'a>(&self, machine: &'a MachineDisks<'_>, gets_image: bool) -> Option<&'a Device> {
        let hints = machine.hints.as_ref();
        let fits = |device: &Device| hints.map_or(Some(device.is_large()), |it| device.matches(it));
        let (mut kept, free): (Vec<_>, Vec<_>) =
            (machine.inventory.devices()).partition(|device| self.reason(device).is_some());
        let fitting = Vec::from_iter(free.iter().filter(|device| fits(device) == Some(true)));
        // A cleaning alone does not show that the machine boots from a LUN beside skipped disks.
        if (fitting.iter()).any(|device| !machine.skips(device) || !gets_image) {
            return None;
        }
        kept.retain(|device| fits(device) != Some(false));
        let is_shared =
            |device: &Device| matches!(self.reason(device), Some(KeepReason::Shared(_)));
        let size = |device: &Device| device.size_bytes().filter(|_| hints.is_none());
        let unskipped = kept.iter().filter(|device| !machine.skips(device));
        let first = *unskipped.min_by_key(|device| (is_shared(device), size(device)))?;
        let is_only = !free.iter().any(|device| device.is_large())
            && kept
                .iter()
                .all(|device| device.disk.is_path_of(&first.disk));
        // The name of a local disk can be that of a LUN at the next boot.
        let is_hinted =
            hints.is_some_and(|hints| !hints.contains_key("name")) && fitting.is_empty();
        (!is_shared(first) || is_only || is_hinted).then_some(first)
    }
}

impl NodeRecord {
    /// Whether a hint, `target_raid_config` or the record of the system identifies a device.
    fn names_disk(&self, device: &Device) -> bool {
        let hints = self.root_device_hints();
        let target = RaidConfig::of(&self.target_raid_config);
        let mut named = hints.iter().chain(target.members());
        let system = self.system_disk().map(SystemDisk::with_wwn);
        system.is_some_and(|system| system.is_same_device(&device.disk))
            || named.any(|hints| names_one_disk(hints) && device.fits(hints))
    }

    /// Returns the node with the remote disks that its next boot will probably keep, for a preview.
    /// `inspected` is the inventory of its last inspection.
    #[must_use]
    pub fn with_expected_remote_disks(
        &self,
        state: &ClusterState,
        inspected: &DiskInventory,
        usage: RemoteUse,
    ) -> Self {
        let mut node = self.clone();
        if inspected.remote().next().is_some() {
            let mut found = RemoteDisks::of(inspected);
            found.compare_with_records(state, self);
            node.set_remote_disks(found.decide_kept(self, usage));
            return node;
        }
        // Any LUN of the last boot can be the only place for the image, unless a disk is known.
        let may_get_image =
            usage.gets_image && (self.skips_disks() || self.known_disks().is_empty());
        let expected = |remote: &RemoteDisk| {
            let kept = match &remote.kept {
                Some(KeepReason::Shared(_)) => remote.kept.clone(),
                _ if may_get_image
                    || self.names_disk(&Device::of_record(&remote.disk.with_wwn())) =>
                {
                    None
                }
                _ if !self.has_had_instance() => remote.kept.clone(),
                _ => (!usage.takes_unnamed).then_some(KeepReason::Unnamed),
            };
            let disk = remote.disk.clone();
            RemoteDisk { disk, kept }
        };
        node.set_remote_disks(self.remote_disks().iter().map(expected).collect());
        node
    }
}
