//! An emergency power-off that no request undoes: a fence for cluster managers such as Pacemaker,
//! or an operator's lockout.
//!
//! The power-off ends what has begun on the node. The protection stops what would begin later.

use super::emergency::EmergencyOff;
use super::power::result;
use crate::backend::Request;
use crate::kind::{Kind, Next, Step, View};
use crate::retry::Retries;
use baton_model::node::emergency::obstacle;
use baton_model::node::held::HoldReason;
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::protection::ProtectionKind::{self, Fence};
use baton_model::node::provision::ProvisionState::{CleanFailed, ServiceFailed};
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::state::ClusterState;

/// Adds the protection, and powers the machine off. The protection outlasts a failed power-off,
/// because a cluster manager may then cut the power with another device.
pub(super) struct KeepOff(pub(super) ProtectionKind);

pub(super) enum Stage {
    Protection,
    Power,
    Result,
}

impl Kind for KeepOff {
    type Stage = Stage;
    const FIRST: Stage = Stage::Protection;
    const RETRIES: Retries = EmergencyOff::RETRIES;
    const OUTLASTS_CLIENT: bool = true;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        match (stage, obstacle(view.node)) {
            (Stage::Result, _) => result(PowerRequest::Off, view),
            // This comes first, because maintenance would interrupt a firmware step.
            (_, Some(obstacle)) => Err(obstacle.into()),
            (Stage::Protection, None) if !view.node.is_protected_by(self.0) => {
                Ok(Step::Send(Request::Protect(self.0), Stage::Power))
            }
            (_, None) => Ok(Step::Send(Request::EmergencyOff, Stage::Result)),
        }
    }

    /// The protection comes first. Otherwise the clean-up of interrupted work could start the
    /// machine.
    fn unblock(state: &ClusterState, node: &NodeRecord) -> Option<Request> {
        let is_protected = node.maintenance && node.fault != Some(Fault::Power);
        EmergencyOff::unblock(state, node).filter(|_| is_protected)
    }
}

/// Ends the fence, and powers the machine on.
pub(super) struct Unfence;

impl Kind for Unfence {
    type Stage = Stage;
    const FIRST: Stage = Stage::Protection;
    const RETRIES: Retries = Retries::TAKEOVER;
    const OUTLASTS_CLIENT: bool = true;

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        let node = view.node;
        match stage {
            Stage::Result => result(PowerRequest::On, view),
            Stage::Protection if node.is_protected_by(Fence) && !needs_operator(node) => {
                Ok(Step::Send(Request::Lift(Fence), Stage::Power))
            }
            // A technician might be working inside the machine.
            _ if node.maintenance => {
                Err("the node is in a maintenance that only an operator can end".into())
            }
            _ => Ok(Step::Send(
                Request::Power(PowerRequest::On, Caller::Fleet),
                Stage::Result,
            )),
        }
    }
}

/// Whether baton may have had a reason of its own for maintenance since the node was fenced.
/// Below feature level 5, the record has no room for that reason.
fn needs_operator(node: &NodeRecord) -> bool {
    matches!(node.provision_state, CleanFailed | ServiceFailed)
        || node.unfinished.job
        || node.is_held_for(HoldReason::Restore)
}
