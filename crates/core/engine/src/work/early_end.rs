//! [`end_early`], the one function that ends provision work (such as a deployment, a cleaning or an
//! inspection) before it is complete.
//!
//! The function depends only on the node record and the cause. So the result is the same no matter
//! who ends the work: the conductor that holds the node's lock, a conductor that takes the node
//! over, or an administrator.
//!
//! The function sends nothing to the machine. It only records the clean-up that the machine needs,
//! in the same Raft log entry that ends the work. `work/clean_up.rs` carries out that clean-up
//! later.

use super::steps::{defer_abort, has_begun};
use crate::interface::Environment;
use baton_model::command::{BreakLock, NodeChange, by};
use baton_model::hardware::{PowerDriver, Provided};
use baton_model::json::Json;
use baton_model::machine::{BmcCommand, Flow, PowerAction};
use baton_model::node::edit::Refused;
use baton_model::node::intent::{IntentKind, Rewiring};
use baton_model::node::jobs::{Jobs, Stage};
use baton_model::node::power::PowerCause;
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::ramdisk::{self, BootMethod, Ramdisk};
use baton_model::node::record::{Fault, NodeRecord};
use baton_model::node::steps::{self, Progress};
use baton_model::node::unfinished::{PowerCleanup, Unfinished};
use baton_model::node::verdict::decide_emergency;
use baton_model::node::{cleanup, early_boot, jobs};
use baton_model::state::ClusterState;

/// The text that is appended to `last_error` if the BMC may still be running a firmware or RAID
/// job.
const JOB_WARNING: &str = "The BMC may still be writing firmware or changing RAID volumes. Check its \
                           tasks before you end the maintenance.";

/// The change that marks the power state as unknown, so that power sync does not enforce any state.
pub(super) const POWER_UNKNOWN: NodeChange = NodeChange::Power {
    state: None,
    cause: PowerCause::Step,
    notify: false,
};

/// Why work ends early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    /// A step has failed, and is known to have stopped.
    Failure,
    /// A deadline has passed, or the BMC or the deploy agent kept returning errors.
    Timeout,
    /// A user has aborted the work.
    Abort,
    /// An administrator has broken (forcibly released) the node's lock.
    BrokenLock,
    /// The conductor that ran the work has failed, and the next conductor cannot continue the work.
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

    // Update `driver_internal_info`: remove the agent's token, and mark that networks and volumes
    // need a clean-up.
    let mut info = node.driver_internal_info.to_map();
    ramdisk::forget(&mut info);
    // As in Ironic, a failed undeploy still removes the instance from the node, regardless of the
    // state of the machine.
    if state == ProvisionState::Deleting && matches!(cause, Cause::Failure | Cause::Timeout) {
        changes.extend(steps::end_lease(&mut info));
        changes.push(NodeChange::ForgetInstance);
    }
    let mut info = Json::from_map(&info);
    if cause != Cause::Restore && cleanup::is_needed(node, environment.provided) {
        info = cleanup::marked(&info, true);
    }
    changes.push(NodeChange::InternalInfo(info));
    if ramdisk::boots_rescue_ramdisk(node)
        && let mut instance = node.instance_info.summary_map()
        && instance.remove(ramdisk::HASHED_PASSWORD).is_some()
        // The work has to end. So the hash stays beside a damaged config drive.
        && let Ok(instance) = node.complete_instance_info(instance)
    {
        changes.push(NodeChange::InstanceInfo(instance));
    }

    // Power sync must not enforce the recorded power state if the adoption was not completed, or if
    // the lock was broken while the work may have powered the machine on or off.
    if state == ProvisionState::Adopting
        || cause == Cause::BrokenLock && cleanup::may_have_switched(node)
    {
        changes.push(POWER_UNKNOWN);
    }

    changes.extend(maintenance(node, cause, left.job, error));

    // The verbs `Fail` and `Abort` lead to the same provision state, but not every state accepts
    // both verbs.
    let aborts = match cause {
        Cause::Abort => state.after(Verb::Abort).is_some(),
        _ => state.after(Verb::Fail).is_none(),
    };
    changes.push(by(if aborts { Verb::Abort } else { Verb::Fail }));
    // An aborted service operation must end in `active`. The transition above only leads to
    // `service failed`, and a second `Abort` leads from there to `active`.
    if cause == Cause::Abort && Flow::of(state) == Some(Flow::Service) && left.power.is_none() {
        changes.push(by(Verb::Abort));
    }
    // A restore keeps the record of a job that may still run, and drops any other clean-up itself.
    if cause != Cause::Restore {
        changes.push(NodeChange::Unfinished(left));
    }
    changes
}

/// Returns the clean-up that the machine needs. By default, it changes the power only after an
/// abort: after a failure the deploy agent may still be writing, and an operator needs the
/// running ramdisk to find the cause.
fn left_to_do(node: &NodeRecord, cause: Cause, environment: Environment) -> Unfinished {
    if cause == Cause::Restore {
        return Unfinished::default();
    }
    let is_service = Flow::of(node.provision_state) == Some(Flow::Service);
    let has_ramdisk = ramdisk::may_still_be_running(node);
    let has_live_medium = !is_service && ramdisk::is_live(node) && cleanup::is_touched(node);
    let powers_off = powers_off(node, cause, environment);
    let power = match cause {
        Cause::Abort if has_ramdisk && is_service => Some(PowerCleanup::StartInstance),
        Cause::Abort if has_ramdisk => Some(PowerCleanup::Stop),
        _ => powers_off.then_some(PowerCleanup::Stop),
    };
    Unfinished {
        suspended: None,
        power,
        eject: (has_ramdisk || has_live_medium) && BootMethod::of(node) == Some(BootMethod::Media),
        // This makes an abort, or the next service, start the instance.
        ramdisk: is_service && (has_ramdisk || powers_off || is_off_for_job(node)),
        job: node.unfinished.job || cause != Cause::Failure && jobs::may_be_running(node),
        late_requests: node.unfinished.late_requests
            || cause == Cause::BrokenLock && cleanup::is_needed(node, environment.provided),
    }
}

/// Whether the configuration or the request asks for a power-off after this failure, and that is
/// safe.
fn powers_off(node: &NodeRecord, cause: Cause, environment: Environment) -> bool {
    let is_wanted = match Flow::of(node.provision_state) {
        Some(Flow::Clean) => environment.off_after_failed_cleaning,
        Some(Flow::Service) => environment.off_after_failed_service,
        Some(Flow::Deploy) => false,
        // An inspection that has spared a system has started nothing.
        None if ramdisk::inspection_has(node, ramdisk::SPARES_SYSTEM) => {
            ramdisk::inspection_ends_off(node) && Ramdisk::of(node).is_some()
        }
        None => ramdisk::inspection_ends_off(node),
    };
    is_wanted
        && PowerDriver::of(node).has_bmc()
        && match cause {
            Cause::Failure => !node.disable_power_off && !node.unfinished.job,
            // The step may still be running.
            Cause::Timeout | Cause::Takeover => decide_emergency(node).is_ok(),
            Cause::Abort | Cause::BrokenLock | Cause::Restore => false,
        }
}

/// Whether a firmware or RAID step of a service may have switched the machine off, and not on
/// again.
fn is_off_for_job(node: &NodeRecord) -> bool {
    let progress = Progress::of(node, Flow::Service);
    let Some(Ok(Jobs { current, .. })) = progress.running().and_then(Jobs::of) else {
        return false;
    };
    let write = node
        .intent
        .as_ref()
        .and_then(|intent| intent.write.as_ref());
    // For a BIOS with a target of its own, the machine is switched off just before the job is sent.
    let is_sent = jobs::may_be_running(node);
    let was_restarted = current.stage.sent().is_some_and(|sent| sent.was_restarted);
    write.is_some_and(|write| {
        matches!(
            write.command,
            BmcCommand::Power(PowerAction::Off | PowerAction::SoftOff)
        )
    }) || matches!(current.stage, Stage::Start(_))
        || current.bios_target.is_some() && is_sent && !was_restarted
}

/// Returns the changes that put the node into maintenance if a step may be half done, or if the BMC
/// may still be running a firmware or RAID job.
fn maintenance(node: &NodeRecord, cause: Cause, has_job: bool, error: &str) -> Vec<NodeChange> {
    let Some(flow) = Flow::of(node.provision_state) else {
        return Vec::new();
    };
    let is_half_done = flow != Flow::Deploy && cause != Cause::Abort && has_begun(node, flow);
    if !is_half_done && !has_job {
        return Vec::new();
    }
    // Ironic has no fault type for a failed deployment. A deployment gets here only with an
    // unfinished BMC job. Its RAID jobs prepare disks, as cleaning does, so use the fault type of
    // cleaning.
    let fault = match flow {
        Flow::Clean | Flow::Deploy => Fault::Clean,
        Flow::Service => Fault::Service,
    };
    let reason = error.into();
    vec![
        // First end any maintenance that a power fault has caused. That kind of maintenance ends
        // automatically when the BMC responds again, whereas the new maintenance must last.
        NodeChange::LeaveMaintenance(Fault::Power),
        NodeChange::EnterMaintenance { fault, reason },
    ]
}

/// Returns the changes for a user's `abort`. If the running step must not be interrupted, the
/// changes only record the request, and the work ends after that step.
pub(crate) fn abort(
    node: &NodeRecord,
    environment: Environment,
) -> Result<Vec<NodeChange>, Refused> {
    if node.provision_state != ProvisionState::ServiceFailed {
        return Ok(defer_abort(node).map_or_else(|| aborted(node, environment), |mark| vec![mark]));
    }
    if !ramdisk::may_still_be_running(node) {
        let token = steps::forget_ramdisk(node);
        return Ok(token.into_iter().chain([by(Verb::Abort)]).collect());
    }
    let left = Unfinished {
        power: Some(PowerCleanup::StartInstance),
        ..node.unfinished
    };
    Ok(Vec::from_iter(left.change(node)))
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
        None if ramdisk::boots_rescue_ramdisk(node) => {
            "By request, the rescue operation was aborted".to_owned()
        }
        None => "Inspection was aborted by request.".to_owned(),
    };
    end_early(node, Cause::Abort, &error, environment)
}

/// Assumes that the network, volume and switch services are all configured, because only the
/// conductor that manages a node knows which of them are.
pub(crate) fn with_all_services() -> Environment {
    let provided = Provided {
        networks: true,
        volumes: true,
        switches: true,
        ..Provided::default()
    };
    Environment {
        provided,
        ..Environment::default()
    }
}

/// Returns the command that breaks (forcibly releases) the lock of a node and ends its work; `None`
/// if the node is not locked.
#[must_use]
pub fn break_lock(state: &ClusterState, node: &NodeRecord, reason: &str) -> Option<BreakLock> {
    let intent = node.intent.as_ref()?;
    let mut command = BreakLock {
        node: node.id,
        intent: intent.id,
        reason: reason.into(),
        outcome: None,
    };
    let environment = with_all_services();
    let mut left = node.unfinished;
    let changes = match &intent.kind {
        IntentKind::Provision { .. } => {
            let error = command.error(&state.host_of(intent.holder), &intent.kind);
            end_early(node, Cause::BrokenLock, &error, environment)
        }
        IntentKind::Connect(reason) => {
            left.late_requests |= environment.provided.connects(node);
            // Cancel the clean-up's pending power change: the administrator who breaks the lock
            // decides about the power now.
            let was_switching = *reason == Rewiring::CleanUp && left.power.take().is_some();
            let power = was_switching.then_some(POWER_UNKNOWN);
            power.into_iter().chain(left.change(node)).collect()
        }
        IntentKind::EarlyBoot(_) => {
            let power = Ramdisk::is_early(node).then_some(POWER_UNKNOWN);
            early_boot::end(node, None)
                .into_iter()
                .chain(power)
                .collect()
        }
        IntentKind::Power { .. } | IntentKind::Command(_) | IntentKind::Password(_) => {
            return Some(command);
        }
    };
    command.outcome = Some((node.revision, changes));
    Some(command)
}
