//! The objects of the replicated state, with the indexes that make lists and uniqueness cheap.

use super::{Kind, Object};
use crate::ids::NodeId;
use crate::shared_map::{SharedMap, SharedSet};
use std::sync::Arc;
use uuid::Uuid;

/// All objects. The other fields are indexes derived from `all`.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub struct Objects {
    all: SharedMap<(Kind, Uuid), Arc<Object>>,
    /// Excludes history rows, which are only listed by node and would dominate this index.
    by_serial: SharedMap<(Kind, u64), Uuid>,
    by_key: SharedMap<(Kind, super::Key), Uuid>,
    by_node: SharedMap<(NodeId, Kind, u64), Uuid>,
    /// The ports, indexed by the switch port in their `local_link_connection`.
    by_cable: SharedSet<(Box<str>, Uuid)>,
}

impl Objects {
    /// The object of this kind and id.
    #[must_use]
    pub fn get(&self, kind: Kind, id: Uuid) -> Option<&Arc<Object>> {
        self.all.get(&(kind, id))
    }

    /// The object of this kind and name.
    #[must_use]
    pub fn by_name(&self, kind: Kind, name: &str) -> Option<&Arc<Object>> {
        self.holder(kind, &super::Key::Name(name.into()))
    }

    /// The port or port group with this MAC address, in lower case.
    #[must_use]
    pub fn by_address(&self, kind: Kind, address: &str) -> Option<&Arc<Object>> {
        self.holder(kind, &super::Key::Address(address.into()))
    }

    /// Returns the ports whose `local_link_connection` names the same switch port as that of
    /// `port`, including `port` itself. Operators can use any value as a placeholder for
    /// `switch_id`. So two ports with the same `switch_id` but different `switch_info` count as
    /// connected to different switches.
    pub(crate) fn with_same_cable(&self, port: &Object) -> impl Iterator<Item = &Arc<Object>> {
        let range = |cable: Box<str>| (cable.clone(), Uuid::nil())..=(cable, Uuid::max());
        let found = port.cable().map(|cable| self.by_cable.range(range(cable)));
        let found = found.into_iter().flatten();
        let found = found.filter_map(|((_, id), ())| self.get(Kind::Port, *id));
        let name = port.switch_name();
        found.filter(move |other| {
            name.is_none()
                || other
                    .switch_name()
                    .is_none_or(|other| name.as_ref() == Some(&other))
        })
    }

    /// Objects of a kind, history excepted, in creation order, after the one with serial `after`.
    pub fn after(&self, kind: Kind, after: Option<u64>) -> impl Iterator<Item = &Arc<Object>> {
        let start = after.map_or(0, |serial| serial.saturating_add(1));
        self.by_serial
            .range((kind, start)..=(kind, u64::MAX))
            .filter_map(move |(_, id)| self.get(kind, *id))
    }

    /// Objects of a kind on one node, in creation order, after the one with serial `after`.
    pub fn of_node(
        &self,
        node: NodeId,
        kind: Kind,
        after: Option<u64>,
    ) -> impl DoubleEndedIterator<Item = &Arc<Object>> {
        let start = after.map_or(0, |serial| serial.saturating_add(1));
        self.by_node
            .range((node, kind, start)..=(node, kind, u64::MAX))
            .filter_map(move |(_, id)| self.get(kind, *id))
    }

    /// Returns the number of objects of this kind on the node, which is what [`Self::of_node`]
    /// yields without `after`.
    #[must_use]
    pub fn count_of_node(&self, node: NodeId, kind: Kind) -> usize {
        self.by_node
            .range((node, kind, 0)..=(node, kind, u64::MAX))
            .count()
    }

    /// Every object.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.all.values()
    }

    pub(crate) fn cloned(&self) -> impl Iterator<Item = Arc<Object>> + use<> {
        self.all.cloned_values()
    }

    /// Ids of everything that belongs to a node.
    pub(crate) fn all_of_node(&self, node: NodeId) -> Vec<(Kind, Uuid)> {
        Kind::ALL
            .into_iter()
            .flat_map(|kind| self.of_node(node, kind, None))
            .map(|object| (object.kind, object.id))
            .collect()
    }

    /// Returns the object that has this unique key.
    pub(crate) fn holder(&self, kind: Kind, key: &super::Key) -> Option<&Arc<Object>> {
        let id = self.by_key.get(&(kind, key.clone()))?;
        self.get(kind, *id)
    }

    pub(crate) fn put(&mut self, object: Arc<Object>) {
        let kind = object.kind;
        // Most objects are new, so a single insert both stores the object and finds a previous
        // version.
        if let Some(old) = self.all.insert((kind, object.id), Arc::clone(&object)) {
            self.unlist(&old);
        }
        for key in object.keys() {
            self.by_key.insert((kind, key), object.id);
        }
        if let Some(cable) = object.cable() {
            self.by_cable.insert((cable, object.id), ());
        }
        if let Some(node) = object.node {
            self.by_node.insert((node, kind, object.serial), object.id);
        }
        if !matches!(kind, Kind::History | Kind::HistoryPage) {
            self.by_serial.insert((kind, object.serial), object.id);
        }
    }

    pub(crate) fn remove(&mut self, kind: Kind, id: Uuid) -> Option<Arc<Object>> {
        let old = self.all.remove(&(kind, id))?;
        self.unlist(&old);
        Some(old)
    }

    fn unlist(&mut self, old: &Object) {
        let kind = old.kind;
        for key in old.keys() {
            self.by_key.remove(&(kind, key));
        }
        if let Some(cable) = old.cable() {
            self.by_cable.remove(&(cable, old.id));
        }
        if let Some(node) = old.node {
            self.by_node.remove(&(node, kind, old.serial));
        }
        self.by_serial.remove(&(kind, old.serial));
    }
}
