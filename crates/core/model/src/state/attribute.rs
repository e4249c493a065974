//! The index that finds nodes by the value of a field, in creation order. With it, a filter of a
//! list or a check in `apply` takes time for the nodes that match, not for the whole fleet.

use super::ClusterState;
use crate::node::provision::ProvisionState;
use crate::node::record::{Fault, NodeRecord};
use crate::shared_map::SharedSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use uuid::Uuid;

/// Something that a node has. Each costs 16 bytes for each node that has it, so defaults such as
/// "not in maintenance" are left out.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[expect(
    missing_docs,
    reason = "each is the field of the record with that name"
)]
pub enum Attribute<'a> {
    ProvisionState(ProvisionState),
    Driver(&'a str),
    ResourceClass(&'a str),
    /// Any group except the default one.
    ConductorGroup(&'a str),
    /// The `owner` or the `lessee`.
    Project(&'a str),
    /// As JSON text.
    Shard(&'a str),
    /// As JSON text.
    InstanceName(&'a str),
    Fault(Fault),
    Chassis(Uuid),
    Parent(Uuid),
    BiosRegistry(Uuid),
    Unnamed,
    HasInstance,
    HasDescription,
    HasShard,
    Maintenance,
    Retired,
    Locked,
    Pinned,
    LoginRefused,
    Held,
    Queued,
}

/// The hash of an attribute. It is not stored, and can differ between versions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AttributeKey(u64);

impl<'a> Attribute<'a> {
    fn of(node: &'a NodeRecord) -> impl Iterator<Item = Self> {
        let group = Some(&*node.conductor_group).filter(|group| !group.is_empty());
        let shard = node.kept.get("shard");
        let all = [
            Some(Self::ProvisionState(node.provision_state)),
            Some(Self::Driver(&node.driver)),
            node.resource_class.as_deref().map(Self::ResourceClass),
            group.map(Self::ConductorGroup),
            node.owner.as_deref().map(Self::Project),
            node.lessee.as_deref().map(Self::Project),
            shard.map(Self::Shard),
            node.kept.get("instance_name").map(Self::InstanceName),
            node.fault.map(Self::Fault),
            node.chassis_uuid.map(Self::Chassis),
            node.parent_node.map(|parent| Self::Parent(parent.0)),
            node.bios_registry.map(Self::BiosRegistry),
            node.name.is_none().then_some(Self::Unnamed),
            node.instance_uuid.map(|_| Self::HasInstance),
            node.kept.get("description").map(|_| Self::HasDescription),
            shard.map(|_| Self::HasShard),
            node.maintenance.then_some(Self::Maintenance),
            node.retired.then_some(Self::Retired),
            node.is_locked().then_some(Self::Locked),
            node.pin.as_ref().map(|_| Self::Pinned),
            node.login_refused.as_ref().map(|_| Self::LoginRefused),
            node.held.as_ref().map(|_| Self::Held),
            node.queued.as_ref().map(|_| Self::Queued),
        ];
        all.into_iter().flatten()
    }

    /// Returns the key for [`ClusterState::candidates`].
    #[must_use]
    pub fn key(self) -> AttributeKey {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        AttributeKey(hasher.finish())
    }
}

/// Attributes, each with the serial of a node that has it.
#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub(super) struct AttributeIndex(SharedSet<(AttributeKey, u64)>);

impl AttributeIndex {
    /// Notes that a node was created, changed or deleted.
    pub(super) fn replace(&mut self, old: Option<&NodeRecord>, new: Option<&NodeRecord>) {
        fn entries(node: Option<&NodeRecord>) -> Vec<(Attribute<'_>, u64)> {
            let of = |node| Attribute::of(node).map(move |one| (one, node.serial));
            node.into_iter().flat_map(of).collect()
        }
        let (old, new) = (entries(old), entries(new));
        let key = |(attribute, serial): &(Attribute<'_>, u64)| (attribute.key(), *serial);
        for entry in old.iter().filter(|entry| !new.contains(entry)) {
            self.0.remove(&key(entry));
        }
        for entry in new.iter().filter(|entry| !old.contains(entry)) {
            self.0.insert(key(entry), ());
        }
    }
}

impl ClusterState {
    /// Returns the nodes with an attribute, in creation order.
    pub fn nodes_with<'a>(
        &'a self,
        attribute: Attribute<'a>,
    ) -> impl Iterator<Item = &'a Arc<NodeRecord>> {
        let candidates = self.candidates(attribute.key(), ..);
        candidates.filter(move |node| Attribute::of(node).any(|one| one == attribute))
    }

    /// Returns the nodes whose serials are in a range and that probably have an attribute, in
    /// creation order. None that has it is left out.
    pub fn candidates<R: RangeBounds<u64>>(
        &self,
        key: AttributeKey,
        serials: R,
    ) -> impl DoubleEndedIterator<Item = &Arc<NodeRecord>> + use<'_, R> {
        let serials = self.candidate_serials(key, serials);
        serials.filter_map(|serial| self.by_serial.get(&serial))
    }

    /// Like [`Self::candidates`], but does not look the nodes up. Counting a million takes about a
    /// millisecond.
    pub fn candidate_serials<R: RangeBounds<u64>>(
        &self,
        key: AttributeKey,
        serials: R,
    ) -> impl DoubleEndedIterator<Item = u64> + use<'_, R> {
        let with_key = |bound: Bound<&u64>, otherwise| match bound {
            Bound::Unbounded => Bound::Included((key, otherwise)),
            bound => bound.map(|serial| (key, *serial)),
        };
        let start = with_key(serials.start_bound(), 0);
        let end = with_key(serials.end_bound(), u64::MAX);
        let entries = self.attributes.0.range((start, end));
        entries.map(|((_, serial), ())| *serial)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, WallMs};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_indexes_follow_every_change(changes in prop::collection::vec((0..6_u64, any::<u8>()), 0..40)) {
            let mut state = ClusterState::default();
            for (serial, bits) in changes {
                let id = NodeId(Uuid::from_u128(u128::from(9 - serial)));
                let bit = |number: u8| bits >> number & 1 == 1;
                let mut node = NodeRecord::new(id, "ipmi".into(), WallMs(0));
                node.serial = serial;
                node.name = bit(0).then(|| format!("n{serial}-{bits}").into());
                node.owner = bit(1).then(|| "a".into());
                node.lessee = bit(2).then(|| if bit(3) { "a" } else { "b" }.into());
                node.maintenance = bit(4);
                if bits >> 5 == 0 {
                    state.remove_node(id);
                } else {
                    state.put_node(Arc::new(node));
                }
            }
            prop_assert_eq!(&ClusterState::restore(state.all_stored()), &state);
            let projects = [Attribute::Project("a"), Attribute::Project("b")];
            for attribute in [Attribute::Unnamed, Attribute::Maintenance].into_iter().chain(projects) {
                let all = state.nodes_by_serial(..);
                let wanted = all.filter(|node| Attribute::of(node).any(|one| one == attribute));
                prop_assert!(state.candidates(attribute.key(), ..).eq(wanted));
            }
        }
    }
}
