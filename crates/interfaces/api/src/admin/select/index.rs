//! Finds the nodes of a selector without a scan, if it only lists names, UUIDs and MAC addresses.

use super::{MachineIdent, Matcher};
use crate::http::ident::is_name;
use baton_model::ids::NodeId;
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::state::ClusterState;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use uuid::Uuid;

impl Matcher {
    /// Returns the nodes that can match or that [`super::Expected`] must see, in UUID order.
    pub(in crate::admin) fn candidates<'a>(
        &self,
        state: &'a ClusterState,
    ) -> Box<dyn Iterator<Item = &'a Arc<NodeRecord>> + 'a> {
        match self.look_up(state) {
            Some(ids) => Box::new(ids.into_iter().filter_map(|id| state.node(id))),
            None => Box::new(state.nodes()),
        }
    }

    fn look_up(&self, state: &ClusterState) -> Option<BTreeSet<NodeId>> {
        if self.names.is_empty()
            || !self.patterns.is_empty()
            || self.has_groups()
            || !self.tests.is_empty()
        {
            return None;
        }
        let mut found = BTreeSet::new();
        for name in &self.names {
            match MachineIdent::parse(name) {
                Some(MachineIdent::Mac(address)) => {
                    let port = state.objects().by_address(Kind::Port, &address);
                    found.extend(port.and_then(|port| port.node));
                }
                Some(MachineIdent::Uuid(start)) => {
                    let digits = format!("{:0<32}", start.replace('-', ""));
                    let first = NodeId(Uuid::try_parse(&digits).ok()?);
                    let ids = state.nodes_by_id(first..).map(|node| node.id);
                    found.extend(ids.take_while(|id| id.to_string().starts_with(&start)));
                }
                None if is_name(name) => {}
                Some(MachineIdent::Bmc(_)) | None => return None,
            }
            let is_meant = |id: &NodeId| {
                state
                    .node(*id)
                    .is_some_and(|node| !self.means_namesake(state, node))
            };
            found.extend(named(state, name).into_iter().filter(is_meant));
        }
        Some(found)
    }
}

/// Returns the nodes that have this lowercase name in any case. The index distinguishes case, so
/// this tries both cases of each letter, and keeps the spellings with which some name begins.
pub(super) fn named(state: &ClusterState, name: &str) -> Vec<NodeId> {
    let is_prefix = |start: &String| {
        let mut following = state.nodes_by_name((Bound::Included(&**start), Bound::Unbounded));
        let next = following.next().and_then(|node| node.name.as_deref());
        next.is_some_and(|name| name.starts_with(&**start))
    };
    let mut spellings = BTreeSet::from([String::new()]);
    for letter in name.chars() {
        let cases = [letter, letter.to_ascii_uppercase()];
        let longer = |start: String| cases.map(|letter| format!("{start}{letter}"));
        spellings = spellings.into_iter().flat_map(longer).collect();
        spellings.retain(is_prefix);
    }
    let nodes = spellings.iter().filter_map(|name| state.node_by_name(name));
    nodes.map(|node| node.id).collect()
}
