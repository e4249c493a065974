//! The part of `apply` (which executes Raft log entries) that stores BIOS attribute registries.
//! Nodes with the same registry share one copy, which is kept as long as any node refers to it.

use super::Entry;
use crate::machine::BiosRegistry;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object};
use crate::state::Attribute;

impl Entry<'_> {
    pub(super) fn put_registry(&mut self, node: &mut NodeRecord, registry: BiosRegistry) {
        let BiosRegistry { id, body } = registry;
        if node.bios_registry == Some(id) {
            return;
        }
        if self.state.objects().get(Kind::BiosRegistry, id).is_none() {
            // An empty body means that the registry was already stored when the proposal was made.
            // It is missing now because the last node that referred to it has been deleted in the
            // meantime. So there is nothing to store.
            if body.is_empty() {
                return;
            }
            let object = Object::new(Kind::BiosRegistry, id, self.at);
            let body = body.into();
            self.put_new(Object { body, ..object });
        }
        self.release_registry(node);
        node.bios_registry = Some(id);
    }

    /// Deletes the registry of this node, unless another node has it too.
    pub(super) fn release_registry(&mut self, node: &NodeRecord) {
        let Some(id) = node.bios_registry else { return };
        let is_shared = self
            .state
            .nodes_with(Attribute::BiosRegistry(id))
            .any(|other| other.id != node.id);
        if !is_shared {
            self.remove_object(Kind::BiosRegistry, id);
        }
    }
}
