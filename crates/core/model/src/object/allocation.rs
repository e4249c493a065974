//! Allocations: choosing the node for a claim.
//!
//! The conductor that receives the request searches for matching nodes, ranks them, and proposes
//! the list to the Raft log. When that log entry is applied, the first node that still matches is
//! bound to the allocation. An allocation is therefore decided as soon as it exists, two
//! allocations never get the same node, and nothing has to be taken over when a conductor fails.

use super::{Kind, Object};
use crate::command::Refusal;
use crate::ids::{NodeId, WallMs};
use crate::json::Json;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use crate::node::verdict::{self, Action, Initiator, Verdict};
use crate::state::ClusterState;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::sync::Arc;
use uuid::Uuid;

/// The maximum number of nodes that are proposed for one allocation. Another allocation can take a
/// proposed node, but only in the milliseconds between the search and the commit. With sixteen
/// nodes, it hardly ever happens that all are taken and a new search is needed.
pub const CHOICES_MAX: usize = 16;

/// See [`super::ObjectCommand::Allocate`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Allocate {
    /// The allocation, without a node yet.
    pub object: Object,
    /// The nodes that matched during the search, best first.
    pub choices: Vec<NodeId>,
    /// Set for a backfilled allocation: the node on which its instance is already deployed.
    pub backfill: Option<NodeId>,
    /// The reason why no node matches, if `choices` is empty.
    pub failure: Box<str>,
}

/// The criteria that a node must meet for an allocation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AllocationCriteria {
    /// `resource_class`
    pub resource_class: Option<Box<str>>,
    /// `traits`
    pub traits: Vec<Box<str>>,
    /// `candidate_nodes`; empty: any.
    pub candidates: Vec<NodeId>,
    /// `owner`
    pub owner: Option<Box<str>>,
}

impl AllocationCriteria {
    /// Parses the criteria from an allocation's body.
    #[must_use]
    pub fn of(body: &Map<String, Value>) -> Self {
        let text = |key: &str| body.get(key).and_then(Value::as_str).map(Box::from);
        let list = |key: &str| {
            body.get(key)
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
        };
        Self {
            resource_class: text("resource_class"),
            traits: list("traits").map(Box::from).collect(),
            candidates: list("candidate_nodes")
                .filter_map(|id| Uuid::try_parse(id).ok().map(NodeId))
                .collect(),
            owner: text("owner"),
        }
    }

    /// Whether an allocation may choose the node, if it has the traits.
    #[must_use]
    pub fn may_choose(&self, node: &NodeRecord) -> bool {
        self.fits_class(node)
            && verdict::decide(node, Initiator::Program, Action::Allocate) == Verdict::Go
    }

    /// Whether the node is free and matches all criteria except traits. `apply` runs this code.
    fn fits_class(&self, node: &NodeRecord) -> bool {
        node.provision_state == ProvisionState::Available
            && node.instance_uuid.is_none()
            && node.power_state.is_some()
            && !node.maintenance
            && node.held.is_none()
            && node.intent.is_none()
            && node.resource_class == self.resource_class
            && self
                .owner
                .as_ref()
                .is_none_or(|owner| [&node.owner, &node.lessee].contains(&&Some(owner.clone())))
            && (self.candidates.is_empty() || self.candidates.contains(&node.id))
    }

    /// Whether the node has every wanted trait.
    #[must_use]
    pub fn fits_traits(&self, node: &NodeRecord) -> bool {
        self.traits.iter().all(|name| node.traits.contains(name))
    }

    fn first_of<'a>(
        &self,
        state: &'a ClusterState,
        choices: &[NodeId],
    ) -> Option<&'a Arc<NodeRecord>> {
        let mut nodes = choices.iter().filter_map(|id| state.node(*id));
        nodes.find(|node| self.fits_class(node) && self.fits_traits(node))
    }
}

impl Allocate {
    /// Returns the node in whose `instance_info` [`decide`] would store the traits.
    pub(crate) fn edited_node<'a>(&self, state: &'a ClusterState) -> Option<&'a Arc<NodeRecord>> {
        let wanted = AllocationCriteria::of(&self.object.fields());
        match self.backfill {
            Some(node) => state.node(node).filter(|_| !wanted.traits.is_empty()),
            None => wanted.first_of(state, &self.choices),
        }
    }
}

/// An allocation and the node that it got, both as they are to be stored.
pub(crate) struct Decided {
    pub(crate) object: Object,
    pub(crate) node: Option<NodeRecord>,
}

/// Chooses the node for an allocation, or records that the allocation has failed.
pub(crate) fn decide(
    state: &ClusterState,
    request: Allocate,
    at: WallMs,
) -> Result<Decided, Refusal> {
    let mut object = request.object;
    let mut body = object.fields();
    let wanted = AllocationCriteria::of(&body);
    let found = match request.backfill {
        Some(node) => backfill(state, node, object.id),
        None if request.choices.is_empty() => Err(request.failure.into_string()),
        // If other allocations took all of the choices, the proposer has to search again.
        None => Ok(wanted
            .first_of(state, &request.choices)
            .ok_or(Refusal::Moved {
                revision: object.revision,
            })?),
    };
    let node = match found {
        Ok(found) => {
            let mut node = NodeRecord::clone(found);
            node.allocation_uuid = Some(object.id);
            node.instance_uuid = Some(object.id);
            if request.backfill.is_none() || !wanted.traits.is_empty() {
                // The state machine has loaded it, see `large::needed_by`.
                assert!(node.instance_info.as_offloaded().is_none());
                let mut info = node.instance_info.summary_map();
                info.insert("traits".to_owned(), Value::from(names(&wanted.traits)));
                node.instance_info = Json::from_map(&info).into();
            }
            if let (Some(class), None) = (&node.resource_class, &wanted.resource_class) {
                body.insert("resource_class".to_owned(), Value::from(&**class));
            }
            node.updated_at = Some(at);
            body.insert("state".to_owned(), Value::from("active"));
            object.node = Some(node.id);
            Some(node)
        }
        Err(reason) => {
            body.insert("state".to_owned(), Value::from("error"));
            body.insert("last_error".to_owned(), Value::from(reason));
            object.node = None;
            None
        }
    };
    object.body = Json::from_map(&body).into();
    Ok(Decided { object, node })
}

fn names(traits: &[Box<str>]) -> Vec<&str> {
    traits.iter().map(|name| &**name).collect()
}

fn backfill(
    state: &ClusterState,
    id: NodeId,
    allocation: Uuid,
) -> Result<&Arc<NodeRecord>, String> {
    let failed = |reason: &str| format!("Cannot backfill an allocation for node {id}: {reason}");
    let node = state
        .node(id)
        .ok_or_else(|| failed("the node could not be found."))?;
    if node.provision_state != ProvisionState::Active {
        return Err(failed(&format!(
            "Node must be in the \"active\" state, but the current state is \"{}\".",
            node.provision_state
        )));
    }
    if let Some(instance) = node
        .instance_uuid
        .filter(|instance| *instance != allocation)
    {
        return Err(failed(&format!(
            "Node is associated with instance {instance}."
        )));
    }
    Ok(node)
}

/// Whether an object is an allocation that has not failed.
#[must_use]
pub fn is_active(object: &Object) -> bool {
    object.kind == Kind::Allocation && object.node.is_some()
}
