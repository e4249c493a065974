//! Intents: the exclusive lock of a node *is* the work that holds it.
//!
//! An intent enters the log before its first effect and leaves it in the same entry that records the result. So
//! whoever owns the node next can see what was going on, for whom, and since when.

use super::power::{Caller, PowerRequest};
use super::provision::Verb;
use crate::command::Session;
use crate::ids::{ConductorId, Epoch, Incarnation, IntentId, RequestId, WallMs};
use crate::level::Since;
use crate::machine::{BmcCommand, BmcSession, PowerAction};
use serde::{Deserialize, Serialize};

/// Work that holds a node's lock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Intent {
    /// Unique per node, growing.
    pub id: IntentId,
    /// What is being done.
    pub kind: IntentKind,
    /// Who does it.
    pub holder: ConductorId,
    /// In which life.
    pub incarnation: Incarnation,
    /// Under which tenure.
    pub epoch: Epoch,
    /// When it was opened, by the holder's wall clock; a label.
    pub since: WallMs,
    /// How long it may take, in seconds; after that it is failed by whoever owns the node.
    pub limit_s: u32,
    /// The API request that asked for it.
    pub request: Option<RequestId>,
    /// The last BMC write that was announced. None leaves before its announcement is in the log, so a successor knows
    /// which session to end, and what may have happened.
    pub write: Option<BmcWrite>,
}

impl Intent {
    /// The life of the conductor that holds it.
    #[must_use]
    pub const fn holder_session(&self) -> Session {
        Session {
            conductor: self.holder,
            incarnation: self.incarnation,
        }
    }
}

/// A BMC write that is about to leave, or has left.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BmcWrite {
    /// The session that it uses; it leaves in no other.
    pub session: BmcSession,
    /// The command.
    pub command: BmcCommand,
    /// The BMC took it. Noted only where a repetition would do harm ([`BmcCommand::is_repeatable`]).
    pub accepted: bool,
}

/// Where the log says what becomes of locks. Operators of Ironic search for this name.
pub const LOCK_LOG: &str = "ironic.conductor.task_manager";

/// Where the log says how nodes move through the provision states. Operators of Ironic search for this name.
pub const STATE_LOG: &str = "ironic.common.states";

/// What an intent does.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IntentKind {
    /// A power change.
    Power {
        /// What was asked for.
        request: PowerRequest,
        /// The caller's timeout in seconds, if it gave one.
        timeout_s: Option<u32>,
        /// On whose behalf; power sync, if nobody's.
        caller: Option<Caller>,
    },
    /// A provision verb with a worker behind it.
    Provision {
        /// The verb.
        verb: Verb,
    },
    /// A single command to the machine's BMC that is no power change.
    Command(BmcCommand),
    /// A change of the machine's networks and volumes alone.
    #[serde(serialize_with = "Since::<2>::variant")]
    Connect(Rewiring),
}

/// Why a machine is connected anew outside of provision work.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Rewiring {
    /// Work has failed or was aborted, and may have left it anywhere.
    CleanUp,
    /// Its instance has got another VIF.
    Attach,
    /// Its instance is to lose this VIF.
    Detach(Box<str>),
}

impl IntentKind {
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
