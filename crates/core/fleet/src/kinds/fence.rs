//! Fencing for cluster managers such as Pacemaker: an emergency power-off that baton does not undo.
//!
//! The power-off ends what has begun on the node. Maintenance stops what would begin later:
//! rollouts and bulk actions skip the node, and its conductor refuses requests that would start it.

use super::emergency::EmergencyOff;
use super::power::result;
use crate::backend::Request;
use crate::kind::{Kind, Next, Step, View};
use crate::retry::Retries;
use baton_model::node::emergency::{FENCED, is_fenced, obstacle};
use baton_model::node::held::HoldReason;
use baton_model::node::power::PowerRequest;
use baton_model::node::provision::ProvisionState::{CleanFailed, ServiceFailed};
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::state::ClusterState;

/// Sets maintenance, and powers the machine off. The maintenance outlasts a failed power-off,
/// because the cluster manager may then cut the power with another device.
pub(super) struct Fence;

/// The maintenance of a power fault ends by itself.
fn lacks_maintenance(node: &NodeRecord) -> bool {
    !node.maintenance || node.fault == Some(Fault::Power)
}

pub(super) enum Stage {
    Maintenance,
    Power,
    Result,
}

impl Kind for Fence {
    type Stage = Stage;
    const FIRST: Stage = Stage::Maintenance;
    const RETRIES: Retries = EmergencyOff::RETRIES;
    const OUTLASTS_CLIENT: bool = true;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        match (stage, obstacle(view.node)) {
            (Stage::Result, _) => result(PowerRequest::Off, view),
            // This comes first, because maintenance would interrupt a firmware step.
            (_, Some(obstacle)) => Err(obstacle.into()),
            (Stage::Maintenance, None) if lacks_maintenance(view.node) => Ok(Step::Send(
                Request::SetMaintenance(Some(FENCED.to_owned())),
                Stage::Power,
            )),
            (_, None) => Ok(Step::Send(Request::EmergencyOff, Stage::Result)),
        }
    }

    /// Interrupted work can set a maintenance of its own, so that of the fence comes first.
    fn unblock(state: &ClusterState, node: &NodeRecord) -> Option<Request> {
        EmergencyOff::unblock(state, node).filter(|_| !lacks_maintenance(node))
    }
}

/// Ends the maintenance that [`Fence`] has set, and powers the machine on.
pub(super) struct Unfence;

impl Kind for Unfence {
    type Stage = Stage;
    const FIRST: Stage = Stage::Maintenance;
    const RETRIES: Retries = Retries::TAKEOVER;
    const OUTLASTS_CLIENT: bool = true;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        let node = view.node;
        match stage {
            Stage::Result => result(PowerRequest::On, view),
            Stage::Maintenance if is_fenced(node) && !needs_operator(node) => {
                Ok(Step::Send(Request::EndMaintenance, Stage::Power))
            }
            // A technician might be working inside the machine.
            _ if node.maintenance => {
                Err("the node is in a maintenance that only an operator can end".into())
            }
            _ => Ok(Step::Send(Request::Power(PowerRequest::On), Stage::Result)),
        }
    }
}

/// Whether baton may have had a reason of its own for maintenance since the node was fenced.
fn needs_operator(node: &NodeRecord) -> bool {
    matches!(node.provision_state, CleanFailed | ServiceFailed)
        || node.unfinished.job
        || node.is_held_for(HoldReason::Restore)
}
