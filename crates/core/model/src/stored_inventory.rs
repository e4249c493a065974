//! Reads the inventory of a node's last inspection. It is stored on disk together with the much
//! larger `plugin_data`, and a command for a fleet needs it several times for each machine.

use crate::disks::DiskInventory;
use crate::ids::NodeId;
use crate::json::member;
use crate::large::Unreadable;
use crate::object::{Kind, Object};
use crate::state::ClusterState;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Room for 10,000 machines with a dozen disks each.
const CACHE_BYTES_MAX: usize = 64 << 20;

/// What an entry takes besides its text, including the record that it points to.
const ENTRY_BYTES: usize = 256;

static CACHE: Mutex<Cache> = Mutex::new(Cache {
    entries: BTreeMap::new(),
    bytes: 0,
    misses: 0,
});

/// A command goes through all machines, so a full cache keeps what it has. Replacing the oldest
/// entry would lose each one just before its next use.
struct Cache {
    entries: BTreeMap<NodeId, (Weak<Object>, Arc<str>)>,
    bytes: usize,
    /// The texts that have found no room since the outdated entries were dropped.
    misses: usize,
}

impl Cache {
    fn insert(&mut self, node: NodeId, source: &Arc<Object>, text: &Arc<str>) {
        let size = |text: &str| ENTRY_BYTES + text.len();
        if let Some((_, former)) = self.entries.remove(&node) {
            self.bytes -= size(&former);
        }
        if self.misses > self.entries.len() {
            self.entries.retain(|_, (one, _)| one.strong_count() > 0);
            self.bytes = self.entries.values().map(|(_, text)| size(text)).sum();
            self.misses = 0;
        }
        if self.bytes + size(text) > CACHE_BYTES_MAX {
            self.misses += 1;
            return;
        }
        self.bytes += size(text);
        (self.entries).insert(node, (Arc::downgrade(source), Arc::clone(text)));
    }
}

/// Returns the inventory as JSON text, which is empty without an inspection. This can read the
/// disk, so `state` should be a copy.
///
/// # Errors
/// If the inventory is damaged.
pub fn inventory_text(state: &ClusterState, node: NodeId) -> Result<Arc<str>, Unreadable> {
    let Some(stored) = state.objects().get(Kind::Inventory, node.0) else {
        return Ok(Arc::default());
    };
    let cache = || CACHE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((source, text)) = cache().entries.get(&node)
        && source.as_ptr() == Arc::as_ptr(stored)
    {
        return Ok(Arc::clone(text));
    }
    let body = stored.load_body()?;
    let text = Arc::from(member(body.text(), "inventory").unwrap_or_default());
    cache().insert(node, stored, &text);
    Ok(text)
}

/// Like [`inventory_text`], but parsed. It is null without an inspection.
///
/// # Errors
/// If the inventory is damaged.
pub fn stored_inventory(state: &ClusterState, node: NodeId) -> Result<Value, Unreadable> {
    Ok(inventory_text(state, node)?.parse().unwrap_or_default())
}

/// Returns one member of the inventory, such as `disks`; null if it is missing or damaged.
#[must_use]
pub fn inventory_member(state: &ClusterState, node: NodeId, name: &str) -> Value {
    let text = inventory_text(state, node).unwrap_or_default();
    let found = member(&text, name).and_then(|text| text.parse().ok());
    found.unwrap_or_default()
}

/// Returns the disks of the inventory; no list if it is missing or damaged.
#[must_use]
pub fn inspected_disks(state: &ClusterState, node: NodeId) -> DiskInventory {
    DiskInventory::of_list(&inventory_member(state, node, "disks"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::WallMs;
    use crate::json::Json;
    use crate::state::Stored;
    use uuid::Uuid;

    fn inspection(node: NodeId, serial: &str) -> Arc<Object> {
        let mut stored = Object::new(Kind::Inventory, node.0, WallMs(0));
        let body = format!(r#"{{"inventory": {{"serial": "{serial}"}}, "plugin_data": {{}}}}"#);
        stored.body = Json::parse(&body).unwrap().into();
        Arc::new(stored)
    }

    #[test]
    fn a_new_inspection_replaces_the_inventory_that_was_read() {
        let node = NodeId(Uuid::from_u128(0x1234_5678));
        for serial in ["former", "present"] {
            let state = ClusterState::restore([Stored::Object(inspection(node, serial))]);
            for _ in 0..2 {
                assert_eq!(inventory_member(&state, node, "serial"), serial);
            }
        }
        assert!(
            stored_inventory(&ClusterState::default(), node)
                .unwrap()
                .is_null()
        );
    }

    #[test]
    fn a_full_cache_makes_room_only_by_dropping_deleted_inventories() {
        let (entries, text) = (
            BTreeMap::new(),
            Arc::from("x".repeat(CACHE_BYTES_MAX / 5 * 2)),
        );
        let mut cache = Cache {
            entries,
            bytes: 0,
            misses: 0,
        };
        let ids = [1, 2, 3].map(|number| NodeId(Uuid::from_u128(number)));
        let [first, second, third] = ids.map(|id| inspection(id, ""));
        cache.insert(ids[0], &first, &text);
        cache.insert(ids[1], &second, &text);
        (0..9).for_each(|_| cache.insert(ids[2], &third, &text));
        assert!(cache.entries.keys().eq(&ids[..2]));
        drop(first);
        (0..9).for_each(|_| cache.insert(ids[2], &third, &text));
        assert!(cache.entries.keys().eq(&ids[1..]));
    }
}
