//! Finds the remote disks, such as LUNs, that can have the data of another machine (ADR 77).

use super::array::arrays_on;
use super::count::{Attachment, arrays, entries};
use super::lsblk::members;
use super::node::{hints, is_skipped, skip_hints};
use super::record::{KeepReason, RemoteDisk, SystemDisk};
use super::software_raid::{is_software, volumes};
use crate::hardware::root_device::choice::{Hints, matches, names_one_disk};
use crate::machine::DISK_BYTES_MIN;
use crate::node::record::NodeRecord;
use crate::object::Kind;
use crate::state::ClusterState;
use crate::stored_inventory::{inventory_text, stored_inventory};
use serde_json::{Value, json};

/// How many stored inspections one boot reads, which takes a fraction of a second. Each cleaning
/// and deployment stores a node's remote disks, so inspections matter only for the other nodes.
const INSPECTIONS_MAX: usize = 2000;

fn remote(inventory: &Value) -> impl Iterator<Item = &Value> {
    entries(inventory).filter(|entry| Attachment::of(entry) == Attachment::Remote)
}

/// Whether two machines, or two paths of one machine, lead to the same disk.
fn is_same(one: &SystemDisk, other: &SystemDisk) -> bool {
    if !one.wwn.is_empty() && !other.wwn.is_empty() {
        return one.wwn == other.wwn;
    }
    let (one, other) = (&one.disk, &other.disk);
    !one.serial.is_empty() && (&one.serial, one.size) == (&other.serial, other.size)
}

/// Like [`is_same`], for one boot of one machine, in which a name identifies a disk too.
fn is_same_here(one: &SystemDisk, other: &SystemDisk) -> bool {
    one == other || is_same(one, other)
}

/// Whether an entry of the inventory is one of [`NodeRecord::kept_disks`].
pub(super) fn is_kept(node: &NodeRecord, entry: &Value) -> bool {
    let mut kept = node.kept_disks();
    kept.any(|kept| is_same_here(&kept.disk, &SystemDisk::of(entry)))
}

/// The remote disks of a machine, while baton looks for other nodes that have shown them.
pub struct RemoteDisks<'a> {
    node: &'a NodeRecord,
    inventory: &'a Value,
    disks: Vec<RemoteDisk>,
    /// Whether an image is going to be written.
    gets_image: bool,
}

impl<'a> RemoteDisks<'a> {
    /// Takes them from an agent's inventory.
    #[must_use]
    pub fn of(node: &'a NodeRecord, inventory: &'a Value) -> Self {
        let disks = remote(inventory).map(|entry| RemoteDisk {
            disk: SystemDisk::of(entry),
            kept: None,
        });
        Self {
            node,
            inventory,
            disks: disks.collect(),
            gets_image: node.is_deploying() || node.expects_image(),
        }
    }

    /// Returns the remote disks of a boot, and which of them are kept. If the agent has listed no
    /// disks, those of an earlier boot count (`None`), and else those of the last inspection. This
    /// reads the disk.
    #[must_use]
    pub fn of_boot(
        state: &ClusterState,
        node: &NodeRecord,
        mut inventory: Value,
    ) -> Option<Box<[RemoteDisk]>> {
        if !inventory["disks"].is_array() {
            let is_first_boot = node.remote_disks().is_empty();
            inventory = is_first_boot
                .then(|| stored_inventory(state, node.id))?
                .ok()?;
        }
        let found = RemoteDisks::of(node, &inventory).compare_with_records(state);
        Some(found.compare_with_inspections(state).decide())
    }

    /// Whether the machine has none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.disks.is_empty()
    }

    fn mark(&mut self, other: &NodeRecord, shown: &SystemDisk) {
        let open = self.disks.iter_mut().filter(|one| one.kept.is_none());
        for own in open.filter(|own| is_same(&own.disk, shown)) {
            own.kept = Some(KeepReason::Shared(other.label()));
        }
    }

    /// Compares them with the remote disks and the system disks that other nodes have stored.
    #[must_use]
    pub fn compare_with_records(mut self, state: &ClusterState) -> Self {
        let others = state.with_shown_disk(self.disks.iter().map(|one| &one.disk));
        for other in others.into_iter().filter(|other| other.id != self.node.id) {
            if self.disks.iter().all(|one| one.kept.is_some()) {
                break;
            }
            for disk in other.shown_disks() {
                self.mark(other, disk);
            }
        }
        self
    }

    /// Compares them with the inspections of other nodes, first those with an instance. This reads
    /// the disk.
    #[must_use]
    pub fn compare_with_inspections(mut self, state: &ClusterState) -> Self {
        let mut others = Vec::from_iter(state.nodes());
        others.retain(|other| other.id != self.node.id && other.remote_disks().is_empty());
        others.sort_by_key(|other| !other.has_instance());
        others.retain(|other| state.objects().get(Kind::Inventory, other.id.0).is_some());
        for other in others.into_iter().take(INSPECTIONS_MAX) {
            if self.disks.iter().all(|one| one.kept.is_some()) {
                break;
            }
            let inspected = inventory_text(state, other.id).unwrap_or_default();
            let has = |text: &str| !text.is_empty() && inspected.contains(text);
            let mut own = self.disks.iter().map(|one| &one.disk);
            if own.any(|own| has(&own.wwn) || has(&own.disk.serial)) {
                let inventory = inspected.parse().unwrap_or_default();
                remote(&inventory).for_each(|entry| self.mark(other, &SystemDisk::of(entry)));
            }
        }
        self
    }

    /// Decides which of them are kept, and returns them for the node's record.
    #[must_use]
    pub fn decide(mut self) -> Box<[RemoteDisk]> {
        let node = self.node;
        if !node.has_had_instance() {
            for one in &mut self.disks {
                one.kept.get_or_insert(KeepReason::NoFormerInstance);
            }
        }
        let hints = hints(node);
        let raid = volumes(&node.target_raid_config);
        let members = raid
            .iter()
            .filter_map(|one| one["physical_disks"].as_array());
        let members = members.flatten().filter_map(Value::as_object);
        let named = Vec::from_iter(
            hints
                .iter()
                .chain(members)
                .filter(|one| names_one_disk(one)),
        );
        let recorded = node.system_disk();
        let wanted = remote(self.inventory).filter(|entry| {
            named.iter().any(|one| matches(entry, one) == Some(true))
                || recorded.is_some_and(|disk| is_same(disk, &SystemDisk::of(entry)))
        });
        wanted.for_each(|entry| self.release(entry));
        if let Some(entry) = self.boot_disk(hints.as_ref()) {
            self.release(entry);
        }
        self.keep_arrays();
        self.disks.into()
    }

    fn release(&mut self, entry: &Value) {
        let own = SystemDisk::of(entry);
        let paths = self.disks.iter_mut();
        for path in paths.filter(|one| is_same_here(&one.disk, &own)) {
            path.kept = None;
        }
    }

    fn reason(&self, entry: &Value) -> Option<&KeepReason> {
        let disk = SystemDisk::of(entry);
        let found = self.disks.iter().find(|one| one.disk == disk);
        found?.kept.as_ref()
    }

    /// Returns the disk that the machine boots from, if only a kept one can get the image.
    fn boot_disk(&self, hints: Option<&Hints>) -> Option<&'a Value> {
        let is_large = |entry: &Value| entry["size"].as_u64() >= Some(DISK_BYTES_MIN);
        let fits = |entry: &Value| hints.map_or(Some(is_large(entry)), |all| matches(entry, all));
        let (mut kept, free): (Vec<_>, Vec<_>) =
            entries(self.inventory).partition(|entry| self.reason(entry).is_some());
        let skipped = skip_hints(self.node);
        let may_be_written = |entry: &Value| is_skipped(&skipped, entry) != Some(true);
        let fitting = Vec::from_iter(free.iter().filter(|entry| fits(entry) == Some(true)));
        // A cleaning alone does not show that the machine boots from a LUN beside skipped disks.
        if (fitting.iter()).any(|entry| may_be_written(entry) || !self.gets_image) {
            return None;
        }
        kept.retain(|entry| fits(entry) != Some(false));
        let is_shared = |entry: &Value| matches!(self.reason(entry), Some(KeepReason::Shared(_)));
        let size = |entry: &Value| entry["size"].as_u64().filter(|_| hints.is_none());
        let writable = kept.iter().filter(|entry| may_be_written(entry));
        let first = *writable.min_by_key(|entry| (is_shared(entry), size(entry)))?;
        let is_path = |entry: &&Value| is_same_here(&SystemDisk::of(entry), &SystemDisk::of(first));
        let is_only = !free.iter().any(|entry| is_large(entry)) && kept.iter().all(is_path);
        // The name of a local disk can be that of a LUN at the next boot.
        let is_hinted =
            hints.is_some_and(|hints| !hints.contains_key("name")) && fitting.is_empty();
        (!is_shared(first) || is_only || is_hinted).then_some(first)
    }

    /// Keeps each array on kept disks, for the reason of one of them.
    fn keep_arrays(&mut self) {
        let kept = Vec::from_iter(remote(self.inventory).filter(|one| self.reason(one).is_some()));
        for array in arrays_on(self.node, self.inventory, &kept) {
            let disks = members(self.inventory, array).unwrap_or_else(|| kept.clone());
            let kept = disks.into_iter().find_map(|one| self.reason(one)).cloned();
            let disk = SystemDisk::of(array);
            self.disks.push(RemoteDisk { disk, kept });
        }
    }
}

impl NodeRecord {
    /// Returns the node with the remote disks that its next boot will probably keep, for a preview.
    /// `inspected` is the inventory of its last inspection.
    #[must_use]
    pub fn with_expected_remote_disks(
        &self,
        state: &ClusterState,
        inspected: &Value,
        gets_image: bool,
    ) -> Self {
        let mut node = self.clone();
        let found = RemoteDisks {
            gets_image,
            ..RemoteDisks::of(self, inspected)
        };
        // Without an inventory, any LUN beside skipped disks can be the only place for the image.
        let is_certain = |one: &&RemoteDisk| {
            !(gets_image && self.skips_disks()) || one.kept != Some(KeepReason::NoFormerInstance)
        };
        node.set_remote_disks(match found.is_empty() {
            true => self.kept_disks().filter(is_certain).cloned().collect(),
            false => found.compare_with_records(state).decide(),
        });
        node
    }
}

/// Returns entries for `skip_block_devices` that match the kept disks with their partitions, and no
/// other disk. Without an inventory, they have only the identifiers of an earlier boot.
pub(super) fn kept_hints(node: &NodeRecord, inventory: &Value) -> Vec<Hints> {
    let (kept, others): (Vec<_>, Vec<_>) =
        entries(inventory).partition(|entry| is_kept(node, entry));
    let own = node.remote_disks().iter().filter(|one| one.kept.is_none());
    let own = Vec::from_iter(
        own.map(|one| json!({"serial": one.disk.disk.serial, "wwn_with_extension": one.disk.wwn})),
    );
    let identifiers = node.kept_disks().flat_map(|one| {
        let SystemDisk { disk, wwn, .. } = &one.disk;
        [("serial", &disk.serial), ("wwn_with_extension", wwn)]
            .map(|(key, value)| (key, value.to_string()))
    });
    let names = kept.iter().filter_map(|entry| entry["name"].as_str());
    // The name of a partition begins with that of its disk.
    let names =
        names.flat_map(|name| [("name", name.to_owned()), ("name", format!("<in> {name}"))]);
    let mut all = Vec::new();
    for (key, value) in identifiers.chain(names).filter(|one| !one.1.is_empty()) {
        let hints = Hints::from_iter([(key.to_owned(), value.into())]);
        let mut others = others
            .iter()
            .copied()
            .chain(own.iter().filter(|_| key != "name"));
        if others.all(|other| matches(other, &hints) == Some(false)) && !all.contains(&hints) {
            all.push(hints);
        }
    }
    all
}

/// Returns a RAID configuration whose software volumes take no kept disk. The agent's RAID steps
/// ignore `skip_block_devices`, and a volume without `physical_disks` takes all disks.
///
/// # Errors
/// A member fits only a kept disk.
pub fn without_kept_members(
    node: &NodeRecord,
    mut config: Value,
    inventory: &Value,
) -> Result<Value, &'static str> {
    let is_array = |entry: &Value| arrays(inventory).any(|array| array == entry);
    let skipped = skip_hints(node);
    let (kept, free): (Vec<_>, Vec<_>) = entries(inventory)
        .filter(|entry| !is_array(entry))
        .partition(|entry| is_kept(node, entry) || is_skipped(&skipped, entry) == Some(true));
    let named = |disk: &Value| {
        let serial = &disk["serial"];
        let is_unique = entries(inventory).filter(|one| one["serial"] == *serial);
        match serial.as_str().is_some_and(|text| !text.is_empty()) && is_unique.count() == 1 {
            true => json!({"serial": serial}),
            false => json!({"name": disk["name"]}),
        }
    };
    let fits = |member: &Value, disk: &Value| matches(disk, member.as_object()?);
    let all = config
        .get_mut("logical_disks")
        .and_then(Value::as_array_mut);
    for volume in all.into_iter().flatten().filter(|one| is_software(one)) {
        let members = volume["physical_disks"].as_array().cloned();
        let members = members.unwrap_or_default();
        let may_take_kept = |member| kept.iter().any(|disk| fits(member, disk) != Some(false));
        if members.is_empty() && !free.is_empty() {
            volume["physical_disks"] = free.iter().map(|disk| named(disk)).collect();
        } else if members.is_empty() {
            return Err("baton cannot tell which disks its software RAID may use");
        } else if members.iter().any(may_take_kept) {
            let mut left = free.clone();
            let mut take = |member: &Value| {
                let found = left
                    .iter()
                    .position(|disk| fits(member, disk) == Some(true));
                Some(named(left.remove(found?)))
            };
            let chosen: Option<Value> = members.iter().map(&mut take).collect();
            volume["physical_disks"] =
                chosen.ok_or("its software RAID could take a disk that is kept")?;
        }
    }
    Ok(config)
}
