//! The one function by which provision work ends early: [`end_early`].
//!
//! It depends on the record and the cause alone, so the result is the same whether the holder of
//! the lock, the next owner or an administrator ends the work. It sends nothing. What has to be
//! done to the machine is stored in the same log entry, and `work/clean_up.rs` does it.

use super::steps::{defer_abort, has_begun};
use crate::interface::Environment;
use baton_model::command::{BreakLock, NodeChange, by};
use baton_model::hardware::Provided;
use baton_model::json::Json;
use baton_model::machine::Flow;
use baton_model::node::edit::Refused;
use baton_model::node::intent::{IntentKind, Rewiring};
use baton_model::node::power::PowerCause;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::ramdisk::{self, BootMethod};
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::node::steps::{self, Progress};
use baton_model::node::unfinished::{self, PowerCleanup, Unfinished};
use baton_model::node::{cleanup, jobs};
use baton_model::state::ClusterState;

/// The end of `last_error` if a job may still run.
const JOB_WARNING: &str = "The BMC may still be writing firmware or changing RAID volumes. Check its \
                           tasks before you end the maintenance.";

/// The change that marks the power state as unknown, so that none is enforced.
pub(super) const POWER_UNKNOWN: NodeChange = NodeChange::Power {
    state: None,
    cause: PowerCause::Step,
    notify: false,
};

/// Why work ends early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    /// A step has failed, and nothing of it still runs.
    Failure,
    /// A deadline has passed, or the BMC or the deploy agent kept returning errors.
    Timeout,
    /// A user has aborted it.
    Abort,
    /// An administrator has broken its lock.
    BrokenLock,
    /// Its conductor has failed, and the next one cannot continue.
    Takeover,
    /// The cluster was restored from a backup, so the record may be long out of date.
    Restore,
}

/// The changes that end the provision work of a node. Releasing the lock is left to the caller.
pub(crate) fn end_early(
    node: &NodeRecord,
    cause: Cause,
    error: &str,
    environment: Environment,
) -> Vec<NodeChange> {
    let state = node.provision_state;
    let left = left_to_do(node, cause, environment);
    let error = &if left.job {
        format!("{}. {JOB_WARNING}", error.trim_end_matches('.'))
    } else {
        error.to_owned()
    };
    let mut changes = vec![NodeChange::LastError(Some(error.as_str().into()))];

    // The token of the agent, and the mark for the clean-up of networks and volumes.
    let mut info = node.driver_internal_info.to_map();
    ramdisk::forget(&mut info);
    // Ironic removes the instance regardless of the state of its machine.
    if state == ProvisionState::Deleting && matches!(cause, Cause::Failure | Cause::Timeout) {
        changes.extend(steps::end_lease(&mut info));
        changes.push(NodeChange::ForgetInstance);
    }
    let mut info = Json::from_map(&info);
    if cause != Cause::Restore && cleanup::is_needed(node, environment.provided) {
        info = cleanup::marked(&info, true);
    }
    changes.push(NodeChange::InternalInfo(info));
    let mut instance = node.instance_info.to_map();
    if ramdisk::is_rescued(node) && instance.remove(ramdisk::HASHED_PASSWORD).is_some() {
        changes.push(NodeChange::InstanceInfo(Json::from_map(&instance)));
    }

    // Power sync must not enforce a state that the work has changed, nor one that was never
    // adopted.
    if state == ProvisionState::Adopting
        || cause == Cause::BrokenLock && cleanup::may_have_switched(node)
    {
        changes.push(POWER_UNKNOWN);
    }

    changes.extend(maintenance(node, cause, left.job, error));

    // `Fail` and `Abort` lead to the same state, but not every state has both.
    let aborts = match cause {
        Cause::Abort => state.after(Verb::Abort).is_some(),
        _ => state.after(Verb::Fail).is_none(),
    };
    changes.push(by(if aborts { Verb::Abort } else { Verb::Fail }));
    // An aborted service ends in `active`, by way of `service failed`.
    if cause == Cause::Abort && Flow::of(state) == Some(Flow::Service) && left.power.is_none() {
        changes.push(by(Verb::Abort));
    }
    if environment.level >= unfinished::LEVEL {
        changes.push(NodeChange::Unfinished(left));
    }
    changes
}

/// Returns the clean-up that the machine needs. Only an abort changes its power: after a failure
/// the deploy agent may still be writing, and an operator needs its ramdisk to find the cause.
fn left_to_do(node: &NodeRecord, cause: Cause, environment: Environment) -> Unfinished {
    if environment.level < unfinished::LEVEL {
        return Unfinished::default();
    }
    let is_service = Flow::of(node.provision_state) == Some(Flow::Service);
    let has_ramdisk = ramdisk::is_left(node);
    let has_live_medium = !is_service && ramdisk::is_live(node) && cleanup::is_touched(node);
    let power = if is_service {
        PowerCleanup::StartInstance
    } else {
        PowerCleanup::Stop
    };
    Unfinished {
        suspended: None,
        power: (cause == Cause::Abort && has_ramdisk).then_some(power),
        eject: (has_ramdisk || has_live_medium) && BootMethod::of(node) == Some(BootMethod::Media),
        ramdisk: has_ramdisk && is_service,
        job: node.unfinished.job || cause != Cause::Failure && jobs::may_be_running(node),
        late_requests: node.unfinished.late_requests
            || cause == Cause::BrokenLock && cleanup::is_needed(node, environment.provided),
    }
}

/// Returns the changes that enter maintenance if a step may be half done or the BMC may still run a
/// job.
fn maintenance(node: &NodeRecord, cause: Cause, has_job: bool, error: &str) -> Vec<NodeChange> {
    let Some(flow) = Flow::of(node.provision_state) else {
        return Vec::new();
    };
    let is_half_done = flow != Flow::Deploy && cause != Cause::Abort && has_begun(node, flow);
    if !is_half_done && !has_job {
        return Vec::new();
    }
    // Ironic has no fault for a deployment. Its RAID jobs prepare disks, as cleaning does.
    let fault = match flow {
        Flow::Clean | Flow::Deploy => Fault::Clean,
        Flow::Service => Fault::Service,
    };
    let reason = error.into();
    vec![
        // The maintenance of a power fault would end by itself.
        NodeChange::LeaveMaintenance(Fault::Power),
        NodeChange::EnterMaintenance { fault, reason },
    ]
}

/// The changes for a user's `abort`. A step that must not be interrupted is only marked, and the
/// flow ends after it.
///
/// # Errors
/// 400 where Ironic refuses an abort.
pub(crate) fn abort(
    node: &NodeRecord,
    environment: Environment,
) -> Result<Vec<NodeChange>, Refused> {
    if node.provision_state != ProvisionState::ServiceFailed {
        return Ok(defer_abort(node).map_or_else(|| aborted(node, environment), |mark| vec![mark]));
    }
    if node.maintenance {
        let text = format!(
            "The aborting operation can't be performed on node {} because it's in maintenance mode.",
            node.id
        );
        return Err(Refused::new(400, text));
    }
    if !ramdisk::is_left(node) || environment.level < unfinished::LEVEL {
        let token = steps::forget_ramdisk(node);
        return Ok(token.into_iter().chain([by(Verb::Abort)]).collect());
    }
    let left = Unfinished {
        power: Some(PowerCleanup::StartInstance),
        ..node.unfinished
    };
    Ok(Vec::from_iter(left.change(node, environment.level)))
}

/// The changes that end work now because a user has aborted it. The texts are Ironic's.
pub(super) fn aborted(node: &NodeRecord, environment: Environment) -> Vec<NodeChange> {
    let error = match Flow::of(node.provision_state) {
        Some(flow) => {
            let step = Progress::of(node, flow).running().map(steps::name);
            let during = step.map_or_else(String::new, |step| {
                format!(" during or after the completion of step \"{step}\"")
            });
            let flow = flow.as_str();
            format!("By request, the {flow} operation was aborted{during}")
        }
        None if ramdisk::is_rescued(node) => {
            "By request, the rescue operation was aborted".to_owned()
        }
        None => "Inspection was aborted by request.".to_owned(),
    };
    end_early(node, Cause::Abort, &error, environment)
}

/// The command that breaks the lock of a node and ends its work; `None` if it is not locked.
#[must_use]
pub fn break_lock(state: &ClusterState, node: &NodeRecord, reason: &str) -> Option<BreakLock> {
    let intent = node.intent.as_ref()?;
    let level = state.level();
    let mut command = BreakLock {
        node: node.id,
        intent: intent.id,
        reason: reason.into(),
        outcome: None,
    };
    // Assume all services: only the owner of the node can tell which are configured.
    let provided = Provided {
        networks: true,
        volumes: true,
        switches: true,
        ..Provided::default()
    };
    let mut left = node.unfinished;
    let changes = match &intent.kind {
        _ if level < unfinished::LEVEL => return Some(command),
        IntentKind::Provision { .. } => {
            let error = command.error(&state.host_of(intent.holder), &intent.kind);
            end_early(
                node,
                Cause::BrokenLock,
                &error,
                Environment { level, provided },
            )
        }
        IntentKind::Connect(reason) => {
            left.late_requests |= provided.connects(node);
            // The administrator decides about the power now.
            let was_switching = *reason == Rewiring::CleanUp && left.power.take().is_some();
            let power = was_switching.then_some(POWER_UNKNOWN);
            power.into_iter().chain(left.change(node, level)).collect()
        }
        IntentKind::Power { .. } | IntentKind::Command(_) => return Some(command),
    };
    command.outcome = Some((node.revision, changes));
    Some(command)
}
