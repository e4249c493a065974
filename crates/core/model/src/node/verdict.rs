//! Decides whether an action on a machine is allowed.
//!
//! [`decide`] runs when a request arrives, and again before each power command. [`must_be_off`]
//! says whether baton switches a running machine off without a request.

mod rules;

use super::edit::Refused;
use super::intent::IntentKind;
use super::power::{Caller, PowerRequest, PowerState};
use super::protection::ProtectionKind;
use super::provision::Verb;
use super::record::NodeRecord;
use crate::ids::NodeId;
use crate::machine::{BmcCommand, PowerAction};

/// Who wants an action.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Initiator {
    /// A person or a tool whose request names this one machine.
    Operator,
    /// An emergency power-off, a lockout or a fence.
    Emergency,
    /// Nova.
    Compute,
    /// Metal3, which acts without a person who has looked at the machine. Provision requests count
    /// as this too, because they do not name their sender.
    Program,
    /// The request for a parent or child node.
    Relative,
    /// A fleet operation, such as a start by selector. Unlike a program, it respects maintenance.
    Fleet,
    /// Power sync.
    PowerSync,
    /// The clean-up after work that has ended early.
    CleanUp,
    /// The provision work that holds the lock.
    Work,
}

impl From<Option<Caller>> for Initiator {
    fn from(caller: Option<Caller>) -> Self {
        match caller {
            Some(Caller::Operator) => Self::Operator,
            Some(Caller::Emergency | Caller::Fence) => Self::Emergency,
            Some(Caller::Compute) => Self::Compute,
            Some(Caller::Program) => Self::Program,
            Some(Caller::Relative) => Self::Relative,
            Some(Caller::Fleet) => Self::Fleet,
            None => Self::PowerSync,
        }
    }
}

impl Initiator {
    /// Returns for whom the node's lock is held.
    #[must_use]
    pub fn of_lock(node: &NodeRecord) -> Self {
        match &node.intent {
            Some(intent) if matches!(intent.kind, IntentKind::Provision { .. }) => Self::Work,
            Some(intent) if matches!(intent.kind, IntentKind::Connect(_)) => Self::CleanUp,
            Some(intent) if matches!(intent.kind, IntentKind::EarlyBoot(_)) => Self::Fleet,
            _ => node.lock_caller().into(),
        }
    }
}

/// What can be forbidden.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// A power request.
    Power(PowerRequest),
    /// A power command to the BMC.
    Command(PowerAction),
    /// A provision request.
    Provision(Verb),
    /// The next step of a deployment that has begun.
    DeployStep,
    /// A fleet operation begins with the machine.
    Select,
    /// An allocation chooses the node.
    Allocate,
    /// The deletion of the node.
    Delete,
    /// The end of the maintenance of this one node.
    EndMaintenance,
}

impl Action {
    /// Whether this is a power-on or a restart.
    fn starts(self) -> bool {
        match self {
            Self::Power(request) => request.target() == PowerState::On,
            Self::Command(action) => BmcCommand::Power(action).is_start(),
            _ => false,
        }
    }
}

/// The result of [`decide`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Nothing is in the way.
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
    /// The cause and its remedy.
    pub fn into_result(self) -> Result<(), Refused> {
        match self {
            Self::Go => Ok(()),
            Self::Wait(refused) | Self::Refuse(refused) => Err(refused),
        }
    }
}

/// What a decision needs besides the node's record. Whoever lacks a fact leaves it false, because
/// the node's conductor decides again.
#[derive(Clone, Copy, Default, Debug)]
pub struct Facts {
    /// The parent or a child has a firmware update.
    pub relative_flashes: bool,
    /// The deploy agent runs a step that must not be interrupted.
    pub runs_critical_step: bool,
    /// Nova may not know the recorded power state yet.
    pub is_compute_stale: bool,
}

impl Facts {
    /// Decides whether `initiator` may do `action` now.
    #[must_use]
    pub fn decide(self, node: &NodeRecord, initiator: Initiator, action: Action) -> Verdict {
        match rules::protections(node, initiator, action) {
            Verdict::Go => rules::others(self, node, initiator, action)
                .map_or_else(Verdict::Refuse, |()| Verdict::Go),
            verdict => verdict,
        }
    }

    /// Decides whether the holder of the node's lock may send this command now.
    #[must_use]
    pub fn decide_command(self, node: &NodeRecord, command: &BmcCommand) -> Verdict {
        match command {
            BmcCommand::Power(action) => {
                self.decide(node, Initiator::of_lock(node), Action::Command(*action))
            }
            _ => Verdict::Go,
        }
    }
}

/// Calls [`Facts::decide`] with the record alone.
#[must_use]
pub fn decide(node: &NodeRecord, initiator: Initiator, action: Action) -> Verdict {
    Facts::default().decide(node, initiator, action)
}

/// Calls [`decide`] for an emergency power-off.
///
/// # Errors
/// The lasting damage that it could do.
pub fn decide_emergency(node: &NodeRecord) -> Result<(), Refused> {
    decide(node, Initiator::Emergency, Action::Power(PowerRequest::Off)).into_result()
}

/// The result of [`must_be_off`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MustBeOff {
    /// The node has no emergency stop, lockout or fence.
    No,
    /// The node has one of them, but baton leaves a running machine alone for now: the BMC's
    /// address leads to another machine, or a plain stop meets a user's maintenance or a hold.
    Suspended,
    /// An emergency stop stands. A request for a start ends it.
    Stopped,
    /// A lockout or a fence stands. No request ends it, and no maintenance suspends it.
    Barred,
}

impl MustBeOff {
    /// Whether a stop, a lockout or a fence stands.
    #[must_use]
    pub const fn stands(self) -> bool {
        matches!(self, Self::Stopped | Self::Barred)
    }
}

/// Says whether the machine must be off because of an emergency stop, a lockout or a fence.
/// [`decide_emergency`] says whether it is safe to switch it off now. `apply` does not call this
/// function, so the function can change without a new feature level.
#[must_use]
pub fn must_be_off(node: &NodeRecord) -> MustBeOff {
    use ProtectionKind::{EmergencyStop, Fault, Fence, Lockout};
    // A fault is baton's own maintenance, which the stop itself can have caused.
    let suspends = |kind: ProtectionKind| kind.is_maintenance() && !matches!(kind, Fault(_));
    let is_suspended = || node.protections().iter().any(|found| suspends(found.kind));
    let is_barred = node.is_protected_by(Lockout) || node.is_protected_by(Fence);
    if !is_barred && !node.is_protected_by(EmergencyStop) {
        MustBeOff::No
    } else if node.has_other_machine() {
        MustBeOff::Suspended
    } else if is_barred {
        MustBeOff::Barred
    } else if is_suspended() || node.held.is_some() {
        MustBeOff::Suspended
    } else {
        MustBeOff::Stopped
    }
}

impl Refused {
    /// The power of a machine must not change now.
    #[must_use]
    pub fn power_change(node: NodeId, reason: &str) -> Self {
        Self::new(
            409,
            format!("The power of node {node} cannot be changed: {reason}."),
        )
    }

    /// A technician might be working on a parent, so it is not started for the sake of a child.
    #[must_use]
    pub fn parent_in_maintenance(parent: NodeId) -> Self {
        let text = format!(
            "The parent node {parent} is off and in maintenance. End that with `baton maintenance off`, or switch it on first."
        );
        Self::new(409, text)
    }
}
