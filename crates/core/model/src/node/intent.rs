//! An *intent* is a node's exclusive lock, together with a description of the *work* that holds the
//! lock: an operation such as a power change or a deployment.
//!
//! An intent is committed to the Raft log before the work has any effect, and removed by the same
//! log entry that records the result. A conductor that takes over the node can therefore see which
//! work was running, for whom, and since when.

use super::power::{Caller, PowerRequest, PowerState};
use super::provision::Verb;
use crate::command::Session;
use crate::ids::{ConductorId, Epoch, Incarnation, IntentId, LogIndex, RequestId, WallMs};
use crate::level::Since;
use crate::machine::{BmcCommand, BmcSession, PowerAction};
use serde::{Deserialize, Serialize};

/// Work that holds a node's lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Intent {
    /// Unique per node, and increasing.
    pub id: IntentId,
    /// The kind of work.
    pub kind: IntentKind,
    /// The conductor that holds the lock.
    pub holder: ConductorId,
    /// The number of the holder's session (its right to manage nodes, which expires unless
    /// renewed).
    pub incarnation: Incarnation,
    /// The node's epoch when the holder took the lock.
    pub epoch: Epoch,
    /// When the lock was taken, by the holder's wall clock; only for display.
    pub since: WallMs,
    /// The time limit in seconds. After it, the node's conductor ends the work as failed.
    pub limit_s: u32,
    /// The API request that started the work.
    pub request: Option<RequestId>,
    /// The last BMC write (a command that changes the machine) that the holder was about to send. A
    /// write is only sent after it has been stored here and committed to the Raft log. So a
    /// conductor that takes over the node can tell which BMC session to end, and which command
    /// might have been executed.
    pub write: Option<BmcWrite>,
}

impl Intent {
    /// Whether the work is a reboot whose last command has switched the machine off.
    #[must_use]
    pub fn has_begun_reboot(&self) -> bool {
        let leads_to = self.write.as_ref().and_then(|one| one.command.leads_to());
        matches!(self.kind, IntentKind::Power { request, .. } if request.is_reboot())
            && leads_to == Some(crate::machine::PowerReading::Off)
    }

    /// Returns the session of the conductor that holds the lock.
    #[must_use]
    pub const fn holder_session(&self) -> Session {
        Session {
            conductor: self.holder,
            incarnation: self.incarnation,
        }
    }
}

/// A BMC write that is about to be sent, or has been sent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BmcWrite {
    /// The only BMC session in which the write may be sent.
    pub session: BmcSession,
    /// The command.
    pub command: BmcCommand,
    /// Whether the BMC accepted the write. Recorded only for commands that would do harm if sent
    /// twice; see [`BmcCommand::is_repeatable`].
    pub accepted: bool,
}

/// The log target for lock changes. Operators of Ironic search for this name.
pub const LOCK_LOG: &str = "ironic.conductor.task_manager";

/// The log target for provision state changes. Operators of Ironic search for this name.
pub const STATE_LOG: &str = "ironic.common.states";

/// The kind of work that holds a lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IntentKind {
    /// A power change.
    Power {
        /// The requested change.
        request: PowerRequest,
        /// The caller's timeout in seconds, if it gave one.
        timeout_s: Option<u32>,
        /// Who requested the change; `None` for power sync.
        caller: Option<Caller>,
    },
    /// The work of a provision verb.
    Provision {
        /// The verb.
        verb: Verb,
    },
    /// A single BMC command other than a power change.
    Command(BmcCommand),
    /// A change of only the machine's networks and volumes, without a provision verb.
    #[serde(serialize_with = "Since::<2>::variant")]
    Connect(Rewiring),
    /// A check or a change of the BMC's password.
    #[serde(serialize_with = "Since::<3>::variant")]
    Password(PasswordWork),
    /// The beginning or the end of an early boot.
    #[serde(serialize_with = "Since::<9>::variant")]
    EarlyBoot(EarlyBoot),
}

/// What the work for an [early boot](super::early_boot) does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EarlyBoot {
    /// Boots the ramdisk, and does not wait for its agent.
    Start,
    /// Has the machine switched off again, if it still waits.
    End,
}

/// What to do about the BMC's password.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum PasswordWork {
    /// Log in, with the password in `driver_info` or else the previous one. Afterwards the record
    /// has a previous password only if the BMC uses it.
    Check,
    /// Like `Check`, and give the BMC the password in `driver_info` if it has the previous one. The
    /// argument is the Raft log entry that stored the password, so that the BMC never gets a
    /// password that somebody else has stored since.
    Set(LogIndex),
}

impl PasswordWork {
    /// Returns the beginning of `last_error` after this work has failed.
    #[must_use]
    pub const fn failure_prefix(self) -> &'static str {
        match self {
            Self::Check => "Failed to check the BMC password: ",
            Self::Set(_) => "Failed to change the BMC password: ",
        }
    }
}

/// The reason to change a machine's networks and volumes outside of provision work.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Rewiring {
    /// An operation has failed or was aborted, and could have left the machine in the wrong
    /// network.
    CleanUp,
    /// A VIF was attached to its instance.
    Attach,
    /// This VIF is to be detached from its instance.
    Detach(Box<str>),
}

impl IntentKind {
    /// Whether a request for this work asks for a start of the machine.
    #[must_use]
    pub fn asks_for_start(&self) -> bool {
        match self {
            Self::Power { request, .. } => request.target() == PowerState::On,
            Self::Provision { verb } => !matches!(verb, Verb::Manage | Verb::Abort),
            // An early boot ends no stop.
            Self::Command(_) | Self::Connect(_) | Self::Password(_) | Self::EarlyBoot(_) => false,
        }
    }

    /// Whether the work cuts the power, in an emergency or not.
    #[must_use]
    pub const fn is_hard_power_off(&self) -> bool {
        matches!(
            self,
            Self::Power {
                request: PowerRequest::Off,
                ..
            }
        )
    }

    /// Ironic's purpose string of the lock.
    #[must_use]
    pub const fn purpose(&self) -> &'static str {
        match self {
            Self::Power { .. } => "changing node power state",
            Self::Provision { verb } => match verb {
                Verb::Deploy | Verb::Rebuild => "node deployment",
                Verb::Delete => "node tear down",
                Verb::Clean => "node manual cleaning",
                Verb::Service => "node service",
                Verb::Rescue => "node rescue",
                Verb::Unrescue => "node unrescue",
                Verb::Inspect => "hardware inspection",
                Verb::Manage => "provision action manage",
                Verb::Provide => "provision action provide",
                Verb::Adopt => "provision action adopt",
                Verb::Abort => "provision action abort",
                Verb::Unhold => "provision action unhold",
                Verb::Done | Verb::Fail | Verb::Wait | Verb::Resume | Verb::Hold => {
                    "provision action"
                }
            },
            Self::Connect(Rewiring::CleanUp) => "cleaning up networks and volumes",
            Self::Connect(Rewiring::Attach) => "attach vif",
            Self::Connect(Rewiring::Detach(_)) => "detach vif",
            Self::Password(PasswordWork::Check) => "checking BMC password",
            Self::Password(PasswordWork::Set(_)) => "changing BMC password",
            Self::EarlyBoot(EarlyBoot::Start) => "booting the deploy agent ahead of a deployment",
            Self::EarlyBoot(EarlyBoot::End) => "ending the wait for a deployment",
            Self::Command(command) => match command {
                BmcCommand::Power(PowerAction::Nmi) => "inject nmi",
                BmcCommand::SetBootDevice(_) => "setting boot device",
                BmcCommand::SetBootMode(_) => "changing node boot mode",
                BmcCommand::SetSecureBoot(_) => "changing node secure",
                BmcCommand::SetIndicator(_) => "indicator set",
                _ => "calling vendor passthru",
            },
        }
    }
}
