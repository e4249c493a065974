//! Makes the record of an erasure, which claims no more than the agent has shown.

use super::count::{Missing, counted, entries, missing, own};
use super::lsblk::{BlockDevice, has_lsblk};
use super::node::{is_skipped, skip_hints};
use super::record::{AgentErasure, DISKS_MAX, Disk, ErasureRecord, Fate, Unerased, is_array, text};
use super::remote::is_kept;
use super::separation::is_beside_array;
use super::skipped::skipped_arrays;
use crate::ids::WallMs;
use crate::node::record::NodeRecord;
use serde_json::{Value, json};

fn is_read_only(entry: &Value) -> bool {
    BlockDevice::of(entry).is_some_and(|device| device.is_read_only)
}

impl ErasureRecord {
    /// Returns the record of an erasure, and the disks that it has missed. `has_deleted_raid` is
    /// whether the agent has taken software RAID apart just before.
    #[must_use]
    pub fn of(
        node: &NodeRecord,
        found: &AgentErasure,
        has_deleted_raid: bool,
    ) -> (Self, Option<Missing>) {
        let (mut inventory, hints) = (Value::Object(found.inventory.to_map()), skip_hints(node));
        let has_inventory = inventory["disks"].is_array();
        let handled = found.handled_disks();
        let is_handled = |entry: &Value| Some(handled?.iter().any(|name| entry["name"] == **name));
        let is_array = |entry: &Value| is_array(&text(&entry["name"]));
        let is_unlisted = |name: &&str| !entries(&inventory).any(|entry| entry["name"] == *name);
        let unlisted = handled
            .into_iter()
            .flatten()
            .map(|name| &**name)
            .filter(is_unlisted);
        let unlisted = Vec::from_iter(unlisted.map(|name| json!({"name": name})));
        let all = Vec::from_iter(entries(&inventory).chain(&unlisted).take(DISKS_MAX));
        let listed = inventory["disks"].as_array().map_or(0, Vec::len);
        let total = listed.max(handled.map_or(0, <[_]>::len));
        let too_many = (total > DISKS_MAX).then(|| {
            format!("baton counts and records only the first {DISKS_MAX} of {total} disks")
        });
        // The result lists a disk that was skipped as a RAID member like one that was erased.
        let has_array = all.iter().any(|entry| is_array(entry));
        let may_be_member =
            |entry: &Value| BlockDevice::of(entry).map_or(has_array, |one| one.is_raid_member);
        let on_skipped = skipped_arrays(node, &inventory);
        let is_spared = |entry: &Value| match is_kept(node, entry) || on_skipped.contains(&entry) {
            true => Some(true),
            false => is_skipped(&hints, entry),
        };
        let fate = |entry: &Value| match (is_handled(entry), is_spared(entry)) {
            // An array that has appeared late can have members that the agent has skipped.
            (Some(false), Some(false)) if is_array(entry) => Fate::Unknown,
            (Some(false), _) | (None, Some(true)) => Fate::Kept,
            _ if is_read_only(entry) => Fate::Unknown,
            (Some(true), _) if is_array(entry) || !may_be_member(entry) => Fate::Erased,
            _ => Fate::Unknown,
        };
        let disks = Vec::from_iter(all.iter().map(|entry| (Disk::of(entry), fate(entry))));
        let serial = text(&inventory["system_vendor"]["serial_number"]);

        // A disk that has appeared since the step began does not count as found.
        if let Some(all) = inventory["disks"].as_array_mut() {
            all.retain(|entry| {
                is_handled(entry) != Some(false) || is_skipped(&hints, entry) != Some(false)
            });
            all.extend(unlisted);
        }
        let stored = node.known_disks();
        // An inventory can be older than a deployment with fewer disks.
        let by_inspection = || {
            let found =
                missing(node, &found.inspected, &inventory).filter(|_| stored.is_empty())?;
            Some(Missing {
                is_certain: false,
                ..found
            })
        };
        let missed = missing(node, stored, &inventory).or_else(by_inspection);
        let missed = missed.filter(|_| has_inventory).map(|one| Missing {
            // The disk can be among those beyond the limit.
            is_certain: one.is_certain && too_many.is_none(),
            ..one
        });
        let skips_read_only = found.options.to_map().get("erase_skip_read_only")
            == Some(&Value::Bool(true))
            && !has_lsblk(&inventory);
        let warnings = [
            missed.as_ref().map(|one| one.text.as_str()),
            too_many.as_deref(),
            (!has_inventory).then_some("the agent has sent no inventory, so a disk may be missing"),
            (!has_deleted_raid || has_array).then_some("the agent reports a disk with a member of a software RAID as erased, although it skips it"),
            skips_read_only
                .then_some("the agent reports a read-only disk as erased, although it skips it"),
        ];
        let record = Self {
            unerased: found.unerased(node, missed.as_ref()),
            at: WallMs(0),
            user: None,
            serial,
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

    /// Returns a local disk that the step has left out without a reason, as when it appears late.
    #[must_use]
    pub fn left_out(&self, node: &NodeRecord) -> Option<Disk> {
        let (handled, inventory) = (self.handled_disks()?, self.inventory.to_map().into());
        let mut disks = counted(node, &inventory).into_iter();
        disks.find(|disk| !handled.contains(&disk.name))
    }

    /// Returns the disks that have kept their data, apart from the skipped ones.
    fn unerased(&self, node: &NodeRecord, missed: Option<&Missing>) -> Vec<(Disk, Unerased)> {
        let (inventory, hints) = (Value::Object(self.inventory.to_map()), skip_hints(node));
        let mut erased = counted(node, &inventory).into_vec();
        let is_handled = |disk: &Disk| {
            self.handled_disks()
                .is_none_or(|all| all.contains(&disk.name))
        };
        let late = Vec::from_iter(erased.extract_if(.., |disk| !is_handled(disk)));
        let lost = missed.filter(|one| one.is_certain).into_iter();
        let absent = lost
            .flat_map(|one| one.disks.clone())
            .chain(late)
            .map(|disk| {
                let alike = disk.count_in(&erased);
                (disk, Unerased::Missing(alike))
            });
        let cause = |entry: &Value| match () {
            () if is_skipped(&hints, entry) != Some(false) => None,
            () if is_read_only(entry) => Some(Unerased::ReadOnly),
            () => is_beside_array(entry).then_some(Unerased::BesideArray),
        };
        let present = own(&inventory).filter_map(|entry| Some((Disk::of(entry), cause(entry)?)));
        let shared = node.kept_disks().map(|one| one.disk.with_wwn());
        let shared = shared.filter(|disk| !is_array(&disk.name));
        let all = absent.chain(present);
        let all = all.chain(shared.map(|disk| (disk, Unerased::Shared)));
        all.take(DISKS_MAX).collect()
    }

    /// Returns the disks that the next erasure has to find, unless those are fewer than before.
    #[must_use]
    pub fn known(&self, node: &NodeRecord) -> Option<Box<[Disk]>> {
        let found = counted(node, &Value::Object(self.inventory.to_map()));
        let before = node.known_disks().len();
        (found.len() >= before.max(1)).then_some(found)
    }
}
