//! An emergency power-off that no request undoes: a fence for cluster managers such as Pacemaker,
//! or an operator's lockout.
//!
//! The power-off ends what has begun on the node. The protection stops what would begin later.

use super::emergency::EmergencyOff;
use super::power::result;
use crate::backend::Request;
use crate::kind::{Failure, Kind, Next, Step, View};
use crate::retry::Retries;
use crate::runner::Runner;
use baton_model::ids::NodeId;
use baton_model::node::held::HoldReason;
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::protection::ProtectionKind::{self, Fence};
use baton_model::node::provision::ProvisionState::{CleanFailed, ServiceFailed};
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::decide_emergency;

/// Adds the protection, and powers the machine off. The protection outlasts a failed power-off,
/// because a cluster manager may then cut the power with another device.
pub(super) enum KeepOff {
    With(ProtectionKind),
    ForReboot,
}

/// After a failed reboot, the next fencing device restarts the machine, and nobody would end the
/// fence.
pub(super) async fn fence_for_reboot(runner: &Runner, node: NodeId) -> Result<(), Failure> {
    let result = runner.run(node, &KeepOff::ForReboot).await;
    if result.is_err() {
        drop(
            runner
                .request(node, Request::RebootFence(false), Retries::TAKEOVER)
                .await,
        );
    }
    result
}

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
        if let Stage::Result = stage {
            return result(PowerRequest::Off, view);
        }
        let node = view.node;
        // This comes first, because maintenance would interrupt a firmware step.
        decide_emergency(node)?;
        Ok(match (stage, self) {
            (Stage::Protection, Self::ForReboot) => {
                Step::Send(Request::RebootFence(true), Stage::Power)
            }
            (Stage::Protection, Self::With(kind))
                if !node.is_protected_by(*kind) || node.is_fenced_for_reboot() =>
            {
                Step::Send(Request::Protect(*kind), Stage::Power)
            }
            (_, Self::ForReboot | Self::With(Fence)) => {
                Step::Send(Request::FenceOff, Stage::Result)
            }
            _ => Step::Send(Request::EmergencyOff, Stage::Result),
        })
    }

    /// The protection comes first. Otherwise the clean-up of interrupted work could start the
    /// machine. The power-off waits for no work, even if an operator has ended the protection.
    fn unblock(next: &Request, node: &NodeRecord) -> Option<Request> {
        let is_power_off = matches!(next, Request::FenceOff | Request::EmergencyOff);
        EmergencyOff::unblock(next, node).filter(|_| is_power_off)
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
            // It ends even if a newer power-off forbids the start.
            Stage::Protection if node.is_fenced_for_reboot() && !needs_operator(node) => {
                Ok(Step::Send(Request::RebootFence(false), Stage::Power))
            }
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
/// A record from before feature level 5 has no room for that reason.
fn needs_operator(node: &NodeRecord) -> bool {
    matches!(node.provision_state, CleanFailed | ServiceFailed)
        || node.unfinished.job
        || node.is_held_for(HoldReason::Restore)
}
