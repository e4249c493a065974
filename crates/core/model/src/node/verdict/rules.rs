//! The rules of [`Facts::decide`]. `docs/explanation/guarantees.md` shows them as a table.

use super::Initiator::{
    CleanUp, Compute, Emergency, Fleet, Operator, PowerSync, Program, Relative, Work,
};
use super::{Action, Facts, Initiator, Verdict};
use crate::machine::PowerAction;
use crate::node::edit::{Refused, check_unprotected};
use crate::node::flash_guard::may_write_firmware;
use crate::node::held::{Held, HoldReason};
use crate::node::power::{PowerRequest, PowerState, show};
use crate::node::protection::{Protection, ProtectionKind as Kind};
use crate::node::provision::{ProvisionState, Verb};
use crate::node::record::NodeRecord;

const UNFINISHED_JOB: &str = "its BMC may still be writing firmware or changing RAID volumes. Check \
    the tasks of the BMC, then end the maintenance with `baton maintenance off`";

// --- Protections ---------------------------------------------------------------------------------

pub(super) fn protections(node: &NodeRecord, initiator: Initiator, action: Action) -> Verdict {
    let all = node.protections();
    let Some(found) = all.iter().find(|one| forbids(one, node, initiator, action)) else {
        // Until the first read after a restore, a node has only the hold.
        let is_unread = node.is_held_for(HoldReason::Restore) && needs_free_machine(action);
        let refuse = || Verdict::Refuse(refusal(node, action, Kind::Restore, None));
        return if is_unread { refuse() } else { Verdict::Go };
    };
    let refused = refusal(node, action, found.kind, found.reason.as_deref());
    // Work would wait for ever for a leak to end: its lock keeps power sync from reading.
    if matches!(initiator, Work | CleanUp) && found.kind.is_maintenance() {
        Verdict::Wait(refused)
    } else {
        Verdict::Refuse(refused)
    }
}

fn forbids(
    protection: &Protection,
    node: &NodeRecord,
    initiator: Initiator,
    action: Action,
) -> bool {
    use Verb::{Abort, Adopt, Clean, Delete, Deploy, Manage, Provide, Rebuild};
    let kind = protection.kind;
    match action {
        Action::Power(_) | Action::Command(_) => {
            action.starts() && forbids_start(protection, node, initiator, action)
        }
        Action::Provision(verb) => match kind {
            // An undeployment switches the machine off, and its cleaning then waits or fails.
            Kind::Lockout | Kind::Fence => !matches!(verb, Manage | Delete),
            Kind::Leak => !matches!(verb, Manage | Delete | Abort | Adopt),
            // Automated cleaning goes on with the erasure that it has begun.
            Kind::Erasure if verb == Provide => node.holders().handover.is_none(),
            Kind::Erasure => matches!(verb, Deploy | Rebuild | Adopt),
            // A qualification uses these three verbs itself.
            Kind::Qualification => !matches!(verb, Clean | Abort | Manage),
            Kind::Restore => needs_free_machine(action),
            Kind::Maintenance | Kind::Fault(_) | Kind::EmergencyStop | Kind::Identity => false,
        },
        // The erasure's undeployment would have ended the deployment, unless it was interrupted.
        Action::DeployStep => kind == Kind::Erasure,
        Action::Select => kind.is_maintenance() || kind == Kind::Qualification,
        Action::Allocate => kind != Kind::EmergencyStop,
        // Metal3 creates the node again, and would then start the machine.
        Action::Delete => matches!(kind, Kind::Lockout | Kind::Fence) && initiator != Operator,
        Action::EndMaintenance => {
            kind == Kind::Lockout
                || matches!(kind, Kind::Fence | Kind::Restore) && initiator != Operator
        }
    }
}

fn forbids_start(
    protection: &Protection,
    node: &NodeRecord,
    initiator: Initiator,
    action: Action,
) -> bool {
    match protection.kind {
        Kind::Lockout | Kind::Fence => true,
        Kind::Leak => initiator != Operator,
        // Ironic accepts some provision requests during maintenance, such as an inspection.
        Kind::Maintenance => match initiator {
            Fleet | PowerSync | CleanUp => true,
            Work => protection.is_newer_than_provision_request(node),
            // A request that arrives now is the newest.
            Operator | Emergency | Compute | Program | Relative => {
                matches!(action, Action::Command(_)) && protection.is_newer_than_power_request(node)
            }
        },
        Kind::EmergencyStop | Kind::Identity => matches!(initiator, PowerSync | CleanUp),
        Kind::Restore | Kind::Fault(_) => initiator == PowerSync,
        Kind::Erasure | Kind::Qualification => false,
    }
}

/// Whether the action would restart or erase a system of which baton does not know.
const fn needs_free_machine(action: Action) -> bool {
    matches!(action, Action::Provision(verb) if !matches!(verb, Verb::Manage | Verb::Adopt))
}

fn refusal(node: &NodeRecord, action: Action, kind: Kind, reason: Option<&str>) -> Refused {
    if action == Action::Select {
        let reason = node.maintenance_reason.as_deref().unwrap_or("no reason");
        return match kind {
            Kind::Qualification => Refused::new(409, "it is being qualified"),
            _ => Refused::new(409, format!("it is in maintenance: {reason}")),
        };
    }
    let is_accepted = matches!(action, Action::Command(_)) && node.lock_caller().is_some();
    let state = match kind {
        Kind::Maintenance if is_accepted => "is in maintenance, which has begun after this request",
        Kind::Maintenance | Kind::Fault(_) => "is in maintenance",
        Kind::Lockout => "is locked out",
        Kind::Fence => "is fenced",
        Kind::Restore if node.power_state.is_none() => {
            "may be in use: the cluster was restored from a backup, and its power state has not been read since"
        }
        Kind::Restore => {
            "may be in use: the cluster was restored from a backup, and the machine may have been deployed since"
        }
        Kind::EmergencyStop => "was stopped in an emergency",
        Kind::Leak => "must stay off",
        Kind::Erasure => "must be erased first",
        Kind::Qualification => "is being qualified",
        Kind::Identity => "has another machine at the address of its BMC",
    };
    // The reason of a user is not for the tenant, who can read this text.
    let cause = reason.filter(|_| kind == Kind::Leak);
    let cause = cause.map_or_else(String::new, |cause| format!(", because {cause}"));
    // Clients retry after 409, and a fence has always given 400.
    let is_final = matches!(kind, Kind::Lockout | Kind::Fence) && action != Action::Delete;
    let text = format!("Node {} {state}{cause}. {}", node.id, kind.remedy());
    Refused::new(if is_final { 400 } else { 409 }, text)
}

// --- Flags, running updates and holds ------------------------------------------------------------

pub(super) fn others(
    facts: Facts,
    node: &NodeRecord,
    initiator: Initiator,
    action: Action,
) -> Result<(), Refused> {
    let never_off = |change: String| {
        let text = format!(
            "Failed to set node power state to {change}. The flag disable_power_off is set on node {}.",
            node.id
        );
        Err(Refused::new(409, text))
    };
    let must_stay_on = node.disable_power_off && initiator != Emergency;
    match action {
        Action::Power(request) if must_stay_on && !action.starts() => {
            never_off(request.to_string())
        }
        Action::Command(off @ (PowerAction::Off | PowerAction::SoftOff | PowerAction::Cycle))
            if must_stay_on =>
        {
            never_off(off.to_string())
        }
        Action::Power(PowerRequest::On) if initiator == Relative && node.maintenance => {
            Err(Refused::parent_in_maintenance(node.id))
        }
        Action::Power(request) => {
            damage(facts, node, initiator).and_then(|()| hold(facts, node, initiator, request))
        }
        Action::Command(_) => damage(facts, node, initiator),
        Action::Provision(verb) => provision(node, verb),
        Action::Delete => check_unprotected(node),
        Action::DeployStep | Action::Select | Action::Allocate | Action::EndMaintenance => Ok(()),
    }
}

/// Refuses a power change that could do lasting damage. An operator can take that risk.
fn damage(facts: Facts, node: &NodeRecord, initiator: Initiator) -> Result<(), Refused> {
    let reason = match initiator {
        Emergency if node.disable_power_off => {
            "disable_power_off is set: its BMC may not be able to switch it on again"
        }
        Emergency if may_write_firmware(node) => {
            "a firmware update or RAID job may be running: a power-off can damage the machine"
        }
        Operator | Fleet | Emergency => return Ok(()),
        _ if node.unfinished.job => UNFINISHED_JOB,
        Compute | Program | Relative if facts.runs_critical_step => {
            "its deploy agent runs a step that must not be interrupted"
        }
        // A relative has checked its own state.
        _ if facts.relative_flashes && initiator != Relative => {
            "its parent or a child has a firmware update"
        }
        Compute | Program | Relative | PowerSync | CleanUp | Work => return Ok(()),
    };
    Err(match initiator {
        // Its output names the machine already.
        Emergency => Refused::new(409, reason),
        _ => Refused::power_change(node.id, reason),
    })
}

/// Refuses to bring a held node into its expected power state, if that can do harm. Nova starts a
/// machine only for a user, but it also stops each machine that it believes to be off.
fn hold(
    facts: Facts,
    node: &NodeRecord,
    initiator: Initiator,
    request: PowerRequest,
) -> Result<(), Refused> {
    let forbids = |held: &&Held| match initiator {
        Compute if held.reason == HoldReason::Restore && request.target() == PowerState::Off => {
            true
        }
        _ if request.target() != held.expected => false,
        Compute | Relative if held.fault.is_some() && !held.allows_tenant => true,
        Compute => {
            held.reason == HoldReason::Restore
                || held.expected == PowerState::Off && facts.is_compute_stale
        }
        _ => false,
    };
    let Some(held) = node.awaiting_decision().filter(forbids) else {
        return Ok(());
    };
    let text = format!(
        "Node {} stays in the state \"{}\" until an operator decides, because {}. See `baton \
         corrections`.",
        node.id,
        show(node.power_state),
        held.fault.as_deref().unwrap_or(held.reason.explanation())
    );
    Err(Refused::new(409, text))
}

fn provision(node: &NodeRecord, verb: Verb) -> Result<(), Refused> {
    if node.unfinished.job && !matches!(verb, Verb::Manage | Verb::Adopt) {
        return Err(Refused::power_change(node.id, UNFINISHED_JOB));
    }
    if matches!(verb, Verb::Delete | Verb::Rebuild) {
        check_unprotected(node)?;
    }
    let operation = match verb {
        _ if !node.maintenance => return Ok(()),
        Verb::Deploy | Verb::Rebuild => "provisioning",
        Verb::Clean => "cleaning",
        Verb::Service => "service",
        Verb::Rescue => "rescuing",
        Verb::Unrescue => "unrescuing",
        Verb::Abort if node.provision_state == ProvisionState::ServiceFailed => "aborting",
        _ => return Ok(()),
    };
    let text = format!(
        "The {operation} operation can't be performed on node {} because it's in maintenance mode.",
        node.id
    );
    Err(Refused::new(400, text))
}
