//! Decides whether the [protections](super::protection) of a node allow an action.
//!
//! [`decide`] runs when a request arrives, and again before each power command.

use super::edit::Refused;
use super::held::HoldReason;
use super::intent::IntentKind;
use super::power::Caller;
use super::protection::{Protection, ProtectionKind};
use super::provision::Verb;
use super::record::NodeRecord;
use crate::ids::IntentId;
use crate::machine::BmcCommand;

/// Who wants an action.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Initiator {
    /// A person or a tool whose request names this one machine.
    Operator,
    /// Nova, Metal3, or the request for a parent or child node: nobody has looked at this machine.
    /// So are provision requests, because they do not name their sender.
    Program,
    /// A fleet operation, such as a start by selector. Unlike a program, it respects maintenance.
    Fleet,
    /// Power sync.
    PowerSync,
    /// The clean-up after work that has ended early.
    CleanUp,
    /// The provision work whose lock has this id.
    Work(IntentId),
}

impl From<Caller> for Initiator {
    fn from(caller: Caller) -> Self {
        match caller {
            Caller::Operator | Caller::Emergency => Self::Operator,
            Caller::Compute | Caller::Program | Caller::Relative => Self::Program,
            Caller::Fleet => Self::Fleet,
        }
    }
}

impl Initiator {
    /// Returns for whom the node's lock is held.
    fn of_lock(node: &NodeRecord) -> Self {
        match &node.intent {
            Some(intent) if matches!(intent.kind, IntentKind::Provision { .. }) => {
                Self::Work(intent.id)
            }
            Some(intent) if matches!(intent.kind, IntentKind::Connect(_)) => Self::CleanUp,
            _ => node.lock_caller().map_or(Self::PowerSync, Self::from),
        }
    }
}

/// What a protection can forbid. Nothing forbids a power-off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// A power-on or a restart.
    Start,
    /// A provision request.
    Provision(Verb),
    /// The end of the maintenance of this one node.
    EndMaintenance,
}

/// The result of [`decide`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// No protection is in the way.
    Go,
    /// Running work waits until the protection ends.
    Wait(Refused),
    /// The request or the work fails.
    Refuse(Refused),
}

impl Verdict {
    /// Returns the refusal, for a request that cannot wait.
    ///
    /// # Errors
    /// The protection and its remedy.
    pub fn into_result(self) -> Result<(), Refused> {
        match self {
            Self::Go => Ok(()),
            Self::Wait(refused) | Self::Refuse(refused) => Err(refused),
        }
    }
}

/// Decides whether `initiator` may do `action` now.
#[must_use]
pub fn decide(node: &NodeRecord, initiator: Initiator, action: Action) -> Verdict {
    let all = node.protections();
    let Some(found) = all.iter().find(|one| forbids(one, initiator, action)) else {
        // Until the first read after a restore, a node has only the hold.
        let is_unread = node.is_held_for(HoldReason::Restore) && needs_free_machine(action);
        let refuse = || Verdict::Refuse(refusal(node, ProtectionKind::Restore, None));
        return if is_unread { refuse() } else { Verdict::Go };
    };
    let refused = refusal(node, found.kind, found.reason.as_deref());
    // Work would wait for ever for a leak to end: its lock keeps power sync from reading.
    if matches!(initiator, Initiator::Work(_) | Initiator::CleanUp) && found.kind.is_maintenance() {
        Verdict::Wait(refused)
    } else {
        Verdict::Refuse(refused)
    }
}

/// Decides whether the holder of the node's lock may send this command now.
#[must_use]
pub fn decide_command(node: &NodeRecord, command: &BmcCommand) -> Verdict {
    if command.is_start() {
        decide(node, Initiator::of_lock(node), Action::Start)
    } else {
        Verdict::Go
    }
}

/// The rules. `docs/explanation/guarantees.md` shows them as a table.
fn forbids(protection: &Protection, initiator: Initiator, action: Action) -> bool {
    use Action::{EndMaintenance, Provision, Start};
    use ProtectionKind as Kind;
    use Verb::{Abort, Adopt, Clean, Delete, Deploy, Manage, Provide, Rebuild};
    match (protection.kind, action) {
        (Kind::Lockout, EndMaintenance) | (Kind::Lockout | Kind::Fence, Start) => true,
        (Kind::Fence | Kind::Restore, EndMaintenance) | (Kind::Leak, Start) => {
            initiator != Initiator::Operator
        }
        // An undeployment switches the machine off, and its cleaning then waits or fails.
        (Kind::Lockout | Kind::Fence, Provision(verb)) => !matches!(verb, Manage | Delete),
        (Kind::Leak, Provision(verb)) => !matches!(verb, Manage | Delete | Abort | Adopt),
        (Kind::Erasure, Provision(verb)) => matches!(verb, Provide | Deploy | Rebuild | Adopt),
        // A qualification uses these three verbs itself.
        (Kind::Qualification, Provision(verb)) => !matches!(verb, Clean | Abort | Manage),
        (Kind::Restore, Provision(_)) => needs_free_machine(action),
        // Ironic accepts some provision requests during maintenance, such as an inspection.
        (Kind::Maintenance, Start) => match initiator {
            Initiator::Fleet | Initiator::PowerSync | Initiator::CleanUp => true,
            Initiator::Work(lock) => lock < protection.first_work,
            Initiator::Operator | Initiator::Program => false,
        },
        (Kind::EmergencyStop | Kind::Identity, Start) => {
            matches!(initiator, Initiator::PowerSync | Initiator::CleanUp)
        }
        (
            Kind::Maintenance | Kind::EmergencyStop | Kind::Identity,
            Provision(_) | EndMaintenance,
        )
        | (Kind::Leak | Kind::Erasure | Kind::Qualification, EndMaintenance)
        | (Kind::Restore | Kind::Erasure | Kind::Qualification, Start)
        | (Kind::Fault(_), _) => false,
    }
}

/// Whether the action would restart or erase a system of which baton does not know.
const fn needs_free_machine(action: Action) -> bool {
    matches!(action, Action::Provision(verb) if !matches!(verb, Verb::Manage | Verb::Adopt))
}

fn refusal(node: &NodeRecord, kind: ProtectionKind, reason: Option<&str>) -> Refused {
    let state = match kind {
        ProtectionKind::Maintenance | ProtectionKind::Fault(_) => "is in maintenance",
        ProtectionKind::Lockout => "is locked out",
        ProtectionKind::Fence => "is fenced",
        ProtectionKind::Restore if node.power_state.is_none() => {
            "may be in use: the cluster was restored from a backup, and its power state has not been read since"
        }
        ProtectionKind::Restore => {
            "may be in use: the cluster was restored from a backup, and the machine may have been deployed since"
        }
        ProtectionKind::EmergencyStop => "was stopped in an emergency",
        ProtectionKind::Leak => "must stay off",
        ProtectionKind::Erasure => "must be erased first",
        ProtectionKind::Qualification => "is being qualified",
        ProtectionKind::Identity => "has another machine at the address of its BMC",
    };
    // The reason of a user is not for the tenant, who can read this text.
    let cause = reason.filter(|_| kind == ProtectionKind::Leak);
    let cause = cause.map_or_else(String::new, |cause| format!(", because {cause}"));
    // Clients retry after 409, and a fence has always given 400.
    let is_final = matches!(kind, ProtectionKind::Lockout | ProtectionKind::Fence);
    let text = format!("Node {} {state}{cause}. {}", node.id, kind.remedy());
    Refused::new(if is_final { 400 } else { 409 }, text)
}
