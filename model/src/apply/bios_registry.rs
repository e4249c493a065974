//! The part of `apply` that stores each BIOS registry once, for as long as a node has it.

use super::Entry;
use crate::machine::BiosRegistry;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object};

impl Entry<'_> {
    pub(super) fn put_registry(&mut self, node: &mut NodeRecord, registry: BiosRegistry) {
        let BiosRegistry { id, body } = registry;
        if node.bios_registry == Some(id) {
            return;
        }
        if self.state.objects().get(Kind::BiosRegistry, id).is_none() {
            // Its last node was deleted after the proposal was made.
            if body.is_empty() {
                return;
            }
            let object = Object::new(Kind::BiosRegistry, id, self.at);
            self.put_new(Object { body, ..object });
        }
        self.release_registry(node);
        node.bios_registry = Some(id);
    }

    /// Deletes the registry of this node, unless another node has it too.
    pub(super) fn release_registry(&mut self, node: &NodeRecord) {
        let Some(id) = node.bios_registry else { return };
        let shares = |other: &NodeRecord| other.id != node.id && other.bios_registry == Some(id);
        if !self.state.nodes().any(|other| shares(other)) {
            self.remove_object(Kind::BiosRegistry, id);
        }
    }
}
