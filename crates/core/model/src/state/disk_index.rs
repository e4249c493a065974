//! The index that finds the nodes which have shown a disk: as a remote disk, or as their system's.

use super::ClusterState;
use crate::disks::Disk;
use crate::ids::NodeId;
use crate::node::record::NodeRecord;
use crate::shared_map::SharedSet;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use uuid::Uuid;

/// Has the hashes of WWNs and serial numbers, which take less memory than these.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub(super) struct DiskIndex(SharedSet<(u64, NodeId)>);

fn keys(identifiers: [&str; 2]) -> impl Iterator<Item = u64> {
    identifiers
        .into_iter()
        .filter(|one| !one.is_empty())
        .map(|one| {
            let mut hasher = DefaultHasher::new();
            one.hash(&mut hasher);
            hasher.finish()
        })
}

fn entries(node: &NodeRecord) -> impl Iterator<Item = (u64, NodeId)> {
    let shown = node.shown_disks();
    (shown.flat_map(|shown| keys([&shown.wwn, &shown.disk.serial]))).map(|key| (key, node.id))
}

impl DiskIndex {
    /// Notes that a node was created, changed or deleted.
    pub(super) fn replace(&mut self, old: Option<&NodeRecord>, new: Option<&NodeRecord>) {
        if (old.zip(new)).is_some_and(|(old, new)| old.shown_disks().eq(new.shown_disks())) {
            return;
        }
        for entry in old.into_iter().flat_map(entries) {
            self.0.remove(&entry);
        }
        for entry in new.into_iter().flat_map(entries) {
            self.0.insert(entry, ());
        }
    }
}

impl ClusterState {
    /// Returns at least the nodes that have shown a disk with the WWN or the serial number of one
    /// of `disks`, in the order of their ids.
    pub(crate) fn with_shown_disk<'a>(
        &self,
        disks: impl Iterator<Item = &'a Disk>,
    ) -> Vec<&Arc<NodeRecord>> {
        let of_key = |key| (key, NodeId(Uuid::nil()))..=(key, NodeId(Uuid::max()));
        let found = disks.flat_map(|disk| keys([&disk.wwn, &disk.serial]));
        let found = found.flat_map(|key| self.disks.0.range(of_key(key)));
        let ids = BTreeSet::from_iter(found.map(|((_, id), ())| *id));
        ids.into_iter().filter_map(|id| self.node(id)).collect()
    }
}
