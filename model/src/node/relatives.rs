//! Machines that share a power supply: a child node (a DPU, a blade) without one of its own cannot be on while its parent
//! is off. Before a user's request switches it on, its parent is switched on; before the parent is switched off, hard, its
//! children are. Source: Ironic `conductor/utils.py:node_power_action`. The relatives are asked through
//! their own owners, each under its own lock. Power sync never switches a relative.

use super::edit::Refused;
use super::power::{PowerRequest, PowerState};
use super::record::NodeRecord;
use crate::driver::python::flag;
use crate::ids::{NodeId, RequestId};
use crate::state::ClusterState;

/// `driver_info` key of a child that does not depend on its parent's power.
const OWN_SUPPLY: &str = "has_dedicated_power_supply";

/// Whether the machine has a power supply of its own.
#[must_use]
pub(crate) fn has_own_supply(node: &NodeRecord) -> bool {
    flag(&node.driver_info.to_map(), OWN_SUPPLY) == Some(true)
}

/// The node that another one takes its power from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parent {
    /// It is recorded off, or is being switched.
    pub is_off: bool,
    /// It is being switched on, or waits for its turn to be.
    pub is_starting: bool,
    /// It is in maintenance: somebody may be working on it.
    pub in_maintenance: bool,
}

impl Parent {
    /// The parent of `node`; `None` if there is none, or if the node has a power supply of its own.
    #[must_use]
    pub fn of(state: &ClusterState, node: &NodeRecord) -> Option<Self> {
        let parent = state.node(node.parent_node?)?;
        (!has_own_supply(node)).then(|| Self {
            is_off: parent.power_state == Some(PowerState::Off)
                || parent.target_power_state.is_some(),
            is_starting: parent.target_power_state == Some(PowerState::On),
            in_maintenance: parent.maintenance,
        })
    }

    /// Whether the child's power state says anything about the child.
    pub(super) const fn gives_power(self) -> bool {
        !self.is_off && !self.in_maintenance
    }
}

/// A node in maintenance is switched on by a request for itself, never for the sake of a child.
pub(super) fn parent_in_maintenance(parent: NodeId) -> Refused {
    let text = format!(
        "The parent node {parent} is off and in maintenance. End its maintenance, or switch it on first."
    );
    Refused::new(409, text)
}

/// The children of a node that have no power when it has none.
pub fn dependents(state: &ClusterState, parent: NodeId) -> impl Iterator<Item = NodeId> {
    let children = state.children_of(parent);
    children
        .filter(|child| !has_own_supply(child))
        .map(|child| child.id)
}

/// Which machines are switched for another one's sake.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Relatives {
    /// Those with the same power supply: the parent before a machine is on, the children before it is off.
    SamePower,
    /// The children, or only these of them: a step of the user.
    Children(Option<Vec<NodeId>>),
}

impl Relatives {
    /// Those of `node`, as far as they exist.
    ///
    /// # Errors
    /// A node that was named is not a child.
    pub fn find(
        &self,
        state: &ClusterState,
        node: &NodeRecord,
        request: PowerRequest,
    ) -> Result<Vec<NodeId>, Box<str>> {
        let children = || state.children_of(node.id).map(|child| child.id);
        match self {
            Self::SamePower if request == PowerRequest::On => {
                let parent = node.parent_node.into_iter();
                Ok(parent.filter(|id| state.node(*id).is_some()).collect())
            }
            Self::SamePower => Ok(dependents(state, node.id).collect()),
            Self::Children(None) => Ok(children().collect()),
            Self::Children(Some(named)) => {
                let children: Vec<NodeId> = children().collect();
                match named.iter().find(|id| !children.contains(id)) {
                    Some(id) => Err(format!("{id} is not a child node of this node").into()),
                    None => Ok(named.clone()),
                }
            }
        }
    }
}

/// How far a relative is that was asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Standing {
    /// Under way.
    Waiting,
    /// It is where it was to be.
    There,
    /// It will not get there; why.
    Failed(Box<str>),
}

/// What became of the request `asked` at a relative, as far as its record tells.
#[must_use]
pub fn standing(relative: &NodeRecord, asked: &RequestId, request: PowerRequest) -> Standing {
    if !relative.requests.contains(asked) || relative.is_locked() && !relative.waits_with_lock() {
        return Standing::Waiting;
    }
    // A machine that was not restarted is on as well.
    let has_failed = request.is_reboot() && relative.last_error.is_some();
    if relative.power_state == Some(request.target()) && !has_failed {
        return Standing::There;
    }
    let why = relative.last_error.as_deref();
    Standing::Failed(
        why.unwrap_or("another request has changed the power state")
            .into(),
    )
}
