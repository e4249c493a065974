//! Machines that share a power supply. A child node (a DPU, a blade) without its own supply cannot
//! be on while its parent is off. So before a user's request powers a child on, the parent is
//! powered on. And before a hard power-off of a parent, its children are powered off. Source:
//! Ironic `conductor/utils.py:node_power_action`.
//!
//! The power of each *relative* (parent or child) is changed by the conductor that manages the
//! relative, under the relative's own node lock. Power sync never changes the power of a relative.

use baton_model::ids::{NodeId, RequestId};
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::decide_emergency;
use baton_model::state::ClusterState;

/// The state of the parent node that supplies a child with power.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Parent {
    /// The parent is recorded as off, or a change of its power state is pending.
    pub is_off: bool,
    /// The parent is being powered on, or its power-on is queued.
    pub is_starting: bool,
    /// The parent is in maintenance: somebody may be working on it.
    pub in_maintenance: bool,
}

impl Parent {
    /// The parent of `node`; `None` if there is none, or if the node has a power supply of its own.
    #[must_use]
    pub fn of(state: &ClusterState, node: &NodeRecord) -> Option<Self> {
        let parent = state.node(node.parent_node?)?;
        (!node.has_own_supply()).then(|| Self {
            is_off: parent.power_state == Some(PowerState::Off)
                || parent.target_power_state.is_some(),
            is_starting: parent.target_power_state == Some(PowerState::On),
            in_maintenance: parent.maintenance,
        })
    }

    /// Whether the parent supplies power, so that the child's power state is meaningful.
    pub(super) const fn gives_power(self) -> bool {
        !self.is_off && !self.in_maintenance
    }
}

/// Returns the children of `parent` that have no power supply of their own.
pub fn dependents(state: &ClusterState, parent: NodeId) -> impl Iterator<Item = NodeId> {
    let children = state.children_of(parent);
    children
        .filter(|child| !child.has_own_supply())
        .map(|child| child.id)
}

/// Selects the relatives whose power is changed together with that of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Relatives {
    /// The relatives that share the node's power supply: its parent if the node is to be powered
    /// on, and otherwise its children.
    SamePower,
    /// All children, or only the listed ones. Used for a step that a user has requested on child
    /// nodes.
    Children(Option<Vec<NodeId>>),
}

impl Relatives {
    /// Returns the selected relatives of `node` that exist.
    ///
    /// # Errors
    /// A listed node is not a child, or an emergency power-off could damage a child.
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
            Self::SamePower if node.has_emergency_lock() => {
                check_children(state, node.id)?;
                // As in any reboot, the children come back with their parent.
                Ok(dependents(state, node.id)
                    .filter(|_| !node.is_fenced_for_reboot())
                    .collect())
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

/// The progress of a power request that was sent to a relative.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RelativeProgress {
    /// The request has not finished yet.
    Waiting,
    /// The relative has reached the target state.
    Reached,
    /// The request has failed, for this reason.
    Failed(Box<str>),
}

/// Returns the progress of the power request `request_id`, judging by the record of the relative
/// that it was sent to.
#[must_use]
pub fn relative_progress(
    relative: &NodeRecord,
    request_id: &RequestId,
    request: PowerRequest,
) -> RelativeProgress {
    if !relative.requests.contains(request_id)
        || relative.is_locked() && !relative.waits_with_lock()
    {
        return RelativeProgress::Waiting;
    }
    // After a failed reboot the machine can still be on, so the power state alone does not show
    // that a reboot has succeeded.
    let has_failed = request.is_reboot() && relative.last_error.is_some();
    if relative.power_state == Some(request.target()) && !has_failed {
        return RelativeProgress::Reached;
    }
    let reason = relative.last_error.as_deref();
    RelativeProgress::Failed(
        reason
            .unwrap_or("another request has changed the power state")
            .into(),
    )
}

/// Returns the origin of the power requests that the node's work sends to its relatives. An
/// emergency extends to the children, and does not wait for them.
#[must_use]
pub fn caller_for_relatives(node: &NodeRecord) -> Caller {
    match node.lock_caller() {
        Some(Caller::Emergency | Caller::Fence) => Caller::Emergency,
        _ => Caller::Relative,
    }
}

/// Checks that an emergency power-off may take the power from the children of `parent`.
pub(crate) fn check_children(state: &ClusterState, parent: NodeId) -> Result<(), String> {
    let mut children = dependents(state, parent).filter_map(|id| state.node(id));
    children.try_for_each(|child| {
        decide_emergency(child).map_err(|refused| {
            format!(
                "it supplies power to its child node {}, where {}",
                child.id, refused.text
            )
        })
    })
}
