//! Makes the record of an erasure, which claims no more than the agent has shown.

use super::classify::{MachineDisks, is_skipped};
use super::count::Missing;
use super::inventory::{Device, DiskInventory};
use super::record::{DISKS_MAX, Disk, ErasureRecord, Fate, Unerased, UnerasedDisk, is_array};
use super::report::AgentErasure;
use crate::ids::WallMs;
use crate::node::record::NodeRecord;
use serde_json::Value;

impl ErasureRecord {
    /// Whether the agent has seen this disk, and has not erased it.
    #[must_use]
    pub fn has_passed(&self, unerased: &UnerasedDisk) -> bool {
        (self.unerased.iter())
            .any(|(disk, cause)| *cause == unerased.cause && disk.is_same(&unerased.disk))
    }

    /// Returns the record of an erasure, and the disks that it has missed. `has_deleted_raid` is
    /// whether the agent has taken software RAID apart just before.
    #[must_use]
    pub fn of(
        node: &NodeRecord,
        found: &AgentErasure,
        has_deleted_raid: bool,
    ) -> (Self, Option<Missing>) {
        let inventory = found.with_handled_disks();
        let machine = MachineDisks::of(node, &inventory);
        let has_array = inventory.devices().any(Device::is_array);
        let devices = machine.inventory.devices();
        let disks = devices.map(|device| (device.disk.clone(), found.fate(device, has_array)));
        let disks = disks.collect();

        let handled_count = found.handled_disks().map_or(0, <[_]>::len);
        let total = inventory.listed.unwrap_or_default().max(handled_count);
        let too_many = (total > DISKS_MAX).then(|| {
            format!("baton counts and records only the first {DISKS_MAX} of {total} disks")
        });
        let mut missed = found.missed(machine);
        if let Some(missed) = &mut missed {
            // The disk can be among those beyond the limit.
            missed.is_certain &= too_many.is_none();
        }
        let skips_read_only = !inventory.has_lsblk()
            && found.options.to_map().get("erase_skip_read_only") == Some(&Value::Bool(true));
        let warnings = [
            missed.as_ref().map(|missed| missed.text.as_str()),
            too_many.as_deref(),
            (!inventory.is_listed()).then_some("the agent has sent no inventory, so a disk may be missing"),
            (!has_deleted_raid || has_array).then_some("the agent reports a disk with a member of a software RAID as erased, although it skips it"),
            skips_read_only
                .then_some("the agent reports a read-only disk as erased, although it skips it"),
        ];
        let record = Self {
            unerased: found.unerased(node, missed.as_ref()),
            at: WallMs(0),
            user: None,
            serial: inventory.machine_serial.clone(),
            options: found.options.clone(),
            disks,
            warnings: warnings.into_iter().flatten().map(Into::into).collect(),
        };
        (record, missed)
    }
}

impl AgentErasure {
    /// Returns the disks in the step's result. A site's own hardware manager may return anything,
    /// so a result counts only if it has nothing but devices.
    fn handled_disks(&self) -> Option<&[Box<str>]> {
        let names = self.handled.as_deref().filter(|names| !names.is_empty())?;
        let is_list = names.iter().all(|name| name.starts_with("/dev/"));
        is_list.then_some(names)
    }

    /// Whether the step's result has this name; `None` if it lists no disks.
    fn has_handled(&self, name: &str) -> Option<bool> {
        Some(self.handled_disks()?.iter().any(|other| **other == *name))
    }

    /// Returns the inventory with the disks that only the step's result has.
    fn with_handled_disks(&self) -> DiskInventory {
        let names = self.handled_disks().into_iter().flatten();
        let unlisted =
            names.filter(|name| self.inventory.devices().all(|it| *it.path() != ***name));
        let mut inventory = self.inventory.clone();
        let room = DISKS_MAX - inventory.devices.len();
        (inventory.devices).extend(unlisted.take(room).map(|name| Device::named(name)));
        inventory
    }

    fn fate(&self, device: &Device, has_array: bool) -> Fate {
        // The result lists a disk that was skipped as a RAID member like one that was erased.
        let may_be_member = (device.block.as_ref()).map_or(has_array, |it| it.is_raid_member);
        match self.has_handled(device.path()) {
            // An array that has appeared late can have members that the agent has skipped.
            Some(false) if device.is_array() && device.is_writable() => Fate::Unknown,
            Some(false) => Fate::Kept,
            None if device.is_kept() => Fate::Kept,
            _ if device.is_read_only() => Fate::Unknown,
            Some(true) if device.is_array() || !may_be_member => Fate::Erased,
            _ => Fate::Unknown,
        }
    }

    /// Returns the disks that the step has not found. One that has appeared since does not count.
    fn missed(&self, mut machine: MachineDisks<'_>) -> Option<Missing> {
        self.inventory.listed?;
        machine.inventory.devices.retain(|device| {
            is_skipped(&machine.skip_hints, device) != Some(false)
                || self.has_handled(device.path()) != Some(false)
        });
        let known = machine.node.known_disks();
        machine.missing_disks(known).or_else(|| {
            // An inspection can be older than a deployment with fewer disks.
            let missed = machine.missing_disks(&self.inspected)?;
            known.is_empty().then_some(Missing {
                is_certain: false,
                ..missed
            })
        })
    }

    /// Returns a local disk that the step has left out without a reason, as when it appears late.
    #[must_use]
    pub fn left_out(&self, node: &NodeRecord) -> Option<Disk> {
        let counted = MachineDisks::of(node, &self.inventory).counted_disks();
        (counted.into_iter()).find(|disk| self.has_handled(&disk.name) == Some(false))
    }

    /// Returns the disks that have kept their data, apart from the skipped ones.
    fn unerased(&self, node: &NodeRecord, missed: Option<&Missing>) -> Vec<(Disk, Unerased)> {
        let machine = MachineDisks::of(node, &self.inventory);
        let (late, erased): (Vec<_>, Vec<_>) = (machine.counted_disks().into_iter())
            .partition(|disk| self.has_handled(&disk.name) == Some(false));
        let lost = missed.filter(|missed| missed.is_certain).into_iter();
        let mut unerased = Vec::new();
        for disk in lost.flat_map(|missed| &missed.disks).chain(&late) {
            unerased.push((disk.clone(), Unerased::Missing(disk.count_in(&erased))));
        }
        for device in machine.inventory.local().filter(|it| it.is_writable()) {
            if device.is_read_only() {
                unerased.push((device.disk.clone(), Unerased::ReadOnly));
            } else if device.is_beside_array() {
                unerased.push((device.disk.clone(), Unerased::BesideArray));
            }
        }
        // A remote disk has no holder until an instance has run.
        let kept = node.kept_disks().filter(|_| node.has_had_instance());
        let is_skipped = |disk: &Disk| {
            let mut paths = machine.inventory.disks();
            paths.any(|path| path.disk.is_path_of(disk) && machine.skips(path))
        };
        let kept = kept.map(|remote| remote.disk.with_wwn());
        let shared = kept.filter(|disk| !is_array(&disk.name) && !is_skipped(disk));
        unerased.extend(shared.map(|disk| (disk, Unerased::Shared)));
        unerased.truncate(DISKS_MAX);
        unerased
    }
}
