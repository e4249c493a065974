//! Chooses the index from which a list of nodes is read, so that a page takes time for its own
//! nodes and not for the fleet.

use crate::resource::item::{Order, Records};
use baton_model::node::record::NodeRecord;
use baton_model::state::{Attribute, AttributeKey, ClusterState};
use std::ops::Bound;
use std::sync::Arc;

/// An attribute is rare if fewer than one of this many nodes have it. Sorting these nodes is then
/// faster than searching for them in the index of the order.
const RARE: usize = 16;

type Nodes<'a> = Box<dyn DoubleEndedIterator<Item = &'a Arc<NodeRecord>> + 'a>;

/// Returns the nodes after `marker` in `order`; `None` if they have to be sorted. Nodes that lack
/// one of the attributes in `required` may be left out.
pub(super) fn nodes_in_order<'a>(
    state: &'a ClusterState,
    required: &[AttributeKey],
    order: Order,
    marker: Option<&'a NodeRecord>,
) -> Option<Records<'a, Arc<NodeRecord>>> {
    let serials = order.beyond(marker.map(|node| node.serial));
    let nodes: Nodes<'a> = match order.field {
        None => by_serial(state, required, serials),
        Some(_) if matches!(rarest(state, required), Some((_, true))) => return None,
        Some("uuid") => Box::new(state.nodes_by_id(order.beyond(marker.map(|node| node.id)))),
        Some("name") => by_name(state, order, marker),
        Some(_) => return None,
    };
    let nodes = nodes.map(|node| (node.serial, node));
    Some(if order.descending {
        Box::new(nodes.rev())
    } else {
        Box::new(nodes)
    })
}

/// Returns the nodes whose serials are in a range, from the smallest index that has all with the
/// attributes in `required`.
pub(super) fn by_serial<'a>(
    state: &'a ClusterState,
    required: &[AttributeKey],
    serials: (Bound<u64>, Bound<u64>),
) -> Nodes<'a> {
    match rarest(state, required) {
        Some((key, _)) => Box::new(state.candidates(key, serials)),
        None => Box::new(state.nodes_by_serial(serials)),
    }
}

/// Nodes without a name come first, in creation order.
fn by_name<'a>(state: &'a ClusterState, order: Order, marker: Option<&'a NodeRecord>) -> Nodes<'a> {
    let unnamed = |marker| state.candidates(Attribute::Unnamed.key(), order.beyond(marker));
    let named = |marker: Option<&'a str>| state.nodes_by_name(order.beyond(marker));
    match marker.map(|node| (node.name.as_deref(), node.serial)) {
        None => Box::new(unnamed(None).chain(named(None))),
        Some((None, serial)) if order.descending => Box::new(unnamed(Some(serial))),
        Some((None, serial)) => Box::new(unnamed(Some(serial)).chain(named(None))),
        Some((name, _)) if order.descending => Box::new(unnamed(None).chain(named(name))),
        Some((name, _)) => Box::new(named(name)),
    }
}

/// Returns the attribute that the fewest nodes have, and whether it is rare.
fn rarest(state: &ClusterState, required: &[AttributeKey]) -> Option<(AttributeKey, bool)> {
    let common = state.node_count() / RARE + 1;
    let count = |key| state.candidate_serials(key, ..).take(common).count();
    let (count, key) = required.iter().map(|key| (count(*key), *key)).min()?;
    Some((key, count < common))
}
