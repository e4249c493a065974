//! What enters the Raft log, and what comes back from applying it.
//!
//! These types are persisted. They grow as [`crate::level`] says; nothing is edited, reordered or removed, and golden bytes in
//! `cluster` freeze them. Every time, id and draw that `apply` needs was chosen before the proposal.

pub use crate::ids::Session;

use crate::corrections::{Correction, CorrectionsCommand};
use crate::ids::{
    ConductorId, Epoch, IntentId, LogIndex, NodeId, RequestId, Revision, StartCount, WallMs,
};
use crate::json::Json;
#[cfg(feature = "next-version")]
use crate::level::NEXT;
use crate::level::Since;
use crate::machine::{BiosRegistry, BootMode, FoundPort, LogAlarm};
use crate::node::detour::Detour;
use crate::node::edit::{NodeEdit, Refused};
use crate::node::held::Held;
use crate::node::intent::{BmcWrite, Intent, IntentKind};
use crate::node::logins::LoginReport;
use crate::node::power::{PowerCause, PowerState};
use crate::node::provision::{ProvisionState, Verb};
use crate::node::queued::Queued;
use crate::node::record::{Fault, NodeRecord, RefusedLogin};
use crate::node::steps::Flow;
use crate::node::unfinished::{self, Unfinished};
use crate::object::{Kind, ObjectCommand};
use crate::outbox::Told;
use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

/// Names one proposal, so that a retry after a lost answer is recognised. `seq` counts up from each start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ProposalId {
    /// The proposing conductor.
    pub conductor: ConductorId,
    /// Which start of it.
    pub starts: StartCount,
    /// Its count.
    pub seq: u64,
}

/// One log entry's content.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proposal {
    /// For recognising retries.
    pub id: ProposalId,
    /// When it was proposed, by the proposer's wall clock: the label of everything it changes.
    pub at: WallMs,
    /// What to change.
    pub command: Command,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} #{} of conductor {}",
            self.command.name(),
            self.id.seq,
            self.id.conductor
        )
    }
}

/// A change of the replicated state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// A conductor begins a life.
    ConductorUp(ConductorUp),
    /// A conductor hands its nodes over and takes none, until its life ends: it is about to stop.
    ConductorDraining(Session),
    /// A conductor's life ended: it said so, or its session expired.
    ConductorDown(Session),
    /// A conductor's record goes for good.
    ConductorRemove(ConductorId),
    /// A new node, complete with its defaults.
    NodeCreate(Box<NodeRecord>),
    /// A user's edit. All of it, or nothing.
    NodeEdit(EditNode),
    /// A user's deletion.
    NodeDelete(DeleteNode),
    /// What the owner of a node did, found or is about to do. All of it, or nothing.
    NodeAct(ActOnNode),
    /// The compute service took events, or will never take them.
    EventsDone(Vec<EventDone>),
    /// An administrator takes the lock away from its holder.
    LockBreak(BreakLock),
    /// An object that is no node is made, changed or deleted.
    Object(ObjectCommand),
    /// An operator takes a conductor out of service, or puts it back. It holds for the host name, so for every later life
    /// and for a successor whose disk was lost.
    DrainOrder(DrainOrder),
    /// A conductor makes the events of its nodes its own, before it sends what another one may have sent.
    EventsClaim(ClaimEvents),
    /// An operator decides about dead letters.
    DeadLetters(DecideDeadLetters),
    /// A conductor hands events over to those that own their nodes now. It has nothing about them on its way.
    EventsRelease(ReleaseEvents),
    /// Every member has this feature level: what belongs to it may be used from now on.
    RaiseLevel(u32),
    /// A new node for a machine that nobody has enrolled. Refused if another node has one of its ports.
    NodeDiscover(Box<DiscoveredNode>),
    /// What the collectors of the agent have found in the machine of this node. Ignored unless an inspection waits for it.
    #[serde(serialize_with = "Since::<2>::variant")]
    NodeReport((NodeId, Json)),
    /// An operator holds, resumes or drops power corrections.
    #[serde(serialize_with = "Since::<3>::variant")]
    Corrections(CorrectionsCommand),
    /// Stands for a command of the next version.
    #[cfg(feature = "next-version")]
    #[serde(serialize_with = "Since::<NEXT>::variant")]
    NextVersion(Box<str>),
}

impl Command {
    /// A word for logs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::ConductorUp(_) => "conductor-up",
            Self::ConductorDraining(_) => "conductor-draining",
            Self::ConductorDown(_) => "conductor-down",
            Self::ConductorRemove(_) => "conductor-remove",
            Self::NodeCreate(_) => "node-create",
            Self::NodeEdit(_) => "node-edit",
            Self::NodeDelete(_) => "node-delete",
            Self::NodeAct(_) => "node-act",
            Self::EventsDone(_) => "events-done",
            Self::LockBreak(_) => "lock-break",
            Self::Object(command) => command.name(),
            Self::DrainOrder(_) => "drain-order",
            Self::EventsClaim(_) => "events-claim",
            Self::DeadLetters(_) => "dead-letters",
            Self::EventsRelease(_) => "events-release",
            Self::RaiseLevel(_) => "raise-level",
            Self::NodeDiscover(_) => "node-discover",
            Self::NodeReport(_) => "node-report",
            Self::Corrections(_) => "corrections",
            #[cfg(feature = "next-version")]
            Self::NextVersion(_) => "next-version",
        }
    }
}

/// See [`Command::ConductorUp`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConductorUp {
    /// Who, in which life.
    pub session: Session,
    /// Host name; unique in the cluster, shown as `reservation` and in `/v1/conductors`.
    pub host: Box<str>,
    /// The one group it serves, lower case.
    pub group: Box<str>,
    /// Where it stands.
    pub rack: Box<str>,
    /// Enabled hardware types.
    pub drivers: Vec<Box<str>>,
    /// The version of baton that it runs.
    pub version: Box<str>,
    /// Where its page for operators listens, as a URL.
    pub page: Box<str>,
}

/// See [`Command::DrainOrder`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DrainOrder {
    /// The conductor.
    pub host: Box<str>,
    /// Out of service, or back.
    pub drained: bool,
}

/// See [`Command::NodeDiscover`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiscoveredNode {
    /// The node, complete with its defaults.
    pub node: NodeRecord,
    /// What its machine is made of, as the API shows it.
    pub inventory: Json,
    /// Its network cards.
    pub ports: Vec<FoundPort>,
    /// What hooks and rules change of their ports.
    #[serde(with = "Since::<2>")]
    pub port_edits: Vec<PortEdit>,
}

/// What an inspection changes of a port of its node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PortEdit {
    /// The address of the port.
    pub mac: Box<str>,
    /// The fields that change, with null for those that are removed; `None` deletes the port.
    pub fields: Option<Json>,
}

/// See [`Command::NodeEdit`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EditNode {
    /// The node.
    pub node: NodeId,
    /// Refuse if the record has moved on since the editor read it.
    pub expect: Option<Revision>,
    /// The edits, in order.
    pub edits: Vec<NodeEdit>,
}

impl EditNode {
    /// Whether the edits have to wait for the lock of their node, in a cluster of this level.
    #[must_use]
    pub fn needs_lock(&self, node: &NodeRecord, level: u32) -> bool {
        // In maintenance, an operator can always take a node away from its instance (Ironic `api/controllers/v1/node.py`, `patch`).
        // Work that waits for the machine does not keep him from it.
        let is_waiting = level >= 2 && node.maintenance && node.provision_state.is_waiting();
        let mut edits = self.edits.iter();
        edits.any(|edit| {
            edit.needs_lock() && !(is_waiting && matches!(edit, NodeEdit::InstanceUuid(None)))
        })
    }
}

/// See [`Command::NodeDelete`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeleteNode {
    /// The node.
    pub node: NodeId,
    /// `[conductor]allow_deleting_available_nodes` of the conductor that was asked.
    pub available_too: bool,
}

/// Proof that an owner's proposal is not late: `apply` refuses it when the conductor no longer owns the node in this
/// life, or when the node's tenure has moved on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fence {
    /// Who claims to own the node.
    pub session: Session,
    /// The tenure that it saw.
    pub epoch: Epoch,
}

/// See [`Command::NodeAct`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ActOnNode {
    /// The node.
    pub node: NodeId,
    /// Who acts.
    pub fence: Fence,
    /// Refuse if the record has moved on since the decision. `None` where the change holds whatever else was edited.
    pub expect: Option<Revision>,
    /// The changes, in order.
    pub changes: Vec<NodeChange>,
}

/// One thing that the owner changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NodeChange {
    /// Take the lock. Its `id`, `epoch` and `holder` are filled in by `apply`.
    OpenIntent(Box<Intent>),
    /// Release the lock; refused if another intent holds it.
    CloseIntent(IntentId),
    /// Set or clear `target_power_state`.
    TargetPower(Option<PowerState>),
    /// Record the power state. When it differs from the recorded one, a node with an instance gets a compute event in
    /// this very entry if `notify`.
    Power {
        /// The state; `None` when the BMC cannot tell.
        state: Option<PowerState>,
        /// Why it is what it is now.
        cause: PowerCause,
        /// Whether the compute service is told (`[nova]send_power_notifications`).
        notify: bool,
    },
    /// Move the provision state by the table.
    Provision {
        /// The verb or event.
        verb: Verb,
        /// Overrides the state's default target (manual cleaning targets `manageable`).
        target: Option<ProvisionState>,
    },
    /// Set or clear `last_error`.
    LastError(Option<Box<str>>),
    /// Automatic maintenance with its fault. A node already in maintenance keeps its reason and gets no fault.
    EnterMaintenance {
        /// The fault.
        fault: Fault,
        /// The reason.
        reason: Box<str>,
    },
    /// Leave automatic maintenance, if `fault` is still the one set.
    LeaveMaintenance(Fault),
    /// Replace `driver_internal_info`.
    InternalInfo(Json),
    /// Set a field that users may set too. An edit that is against the rules is left out, and `last_error` tells why.
    Edit(NodeEdit),
    /// Replace `raid_config`.
    RaidConfig(Json),
    /// Clear what belongs to the instance, after a tear-down.
    ForgetInstance,
    /// Become the holder of the intent that a former owner left open. Raises the epoch, so that nothing that the former
    /// holder has under way is valid any more, and notes the session that its write may still use.
    ClaimIntent(IntentId),
    /// Announce the next BMC write of the intent that the proposer holds. Refused while a former holder's session is not
    /// known to have ended.
    AnnounceWrite {
        /// The intent.
        intent: IntentId,
        /// The write.
        write: BmcWrite,
    },
    /// The BMC took the announced write of this intent.
    WriteAccepted(IntentId),
    /// The session that a former holder's write might have used has ended, or can do no harm any more.
    Fenced,
    /// These changes are what an API request asked for; asked again, it is answered from memory.
    Asked {
        /// The request.
        id: RequestId,
        /// Nobody repeats the ones before it any more: they are forgotten.
        alone: bool,
    },
    /// The running step of a flow; empty: none.
    Step {
        /// Which of `clean_step`, `deploy_step` and `service_step`.
        flow: Flow,
        /// The step, as Ironic shows it.
        step: Json,
    },
    /// Replace `instance_info`.
    InstanceInfo(Json),
    /// Refuse everything when this many nodes are at this kind of work already.
    CheckLimit {
        /// What is limited.
        work: LimitedWork,
        /// The most.
        max: u32,
    },
    /// The BMC refused the login, or lets us in again.
    LoginRefused(Option<Box<RefusedLogin>>),
    /// Record how the machine boots, as far as its BMC tells.
    Boots {
        /// `boot_mode`
        mode: Option<BootMode>,
        /// `secure_boot`
        secure: Option<bool>,
    },
    /// Keep what the BMC told of the machine's firmware.
    Findings {
        /// [`Kind::Bios`], [`Kind::Firmware`], [`Kind::Inventory`] or [`Kind::Report`].
        kind: Kind,
        /// Everything, by name.
        body: Json,
    },
    /// Make a port for each of these that no port has yet, and note the switch of those that have none.
    Ports(Vec<FoundPort>),
    /// What was done and seen during the work that ends here, for the node's history.
    Summary(Box<str>),
    /// Clear what belongs to the ramdisk that the machine has booted.
    ForgetRamdisk,
    /// Changes nothing. It has steps with jobs of the BMC refused while a conductor could not take them over.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    UsesJobs,
    /// Record a critical entry of the event log, or that it needs no more attention.
    #[serde(serialize_with = "Since::<2>::variant")]
    LogAlarm(Box<LogAlarm>),
    /// Change or delete ports, after [`Self::Ports`].
    #[serde(serialize_with = "Since::<2>::variant")]
    PortEdits(Vec<PortEdit>),
    /// The BIOS settings have this registry. Its body may be left out if it is stored already.
    #[serde(serialize_with = "Since::<2>::variant")]
    BiosRegistry(BiosRegistry),
    /// Replace what interrupted work has left to do.
    #[serde(serialize_with = "Since::<3>::variant")]
    Unfinished(Unfinished),
    /// Queue a correction of the power state, unless the cluster holds it.
    #[serde(serialize_with = "Since::<3>::variant")]
    Correct(Correction),
    /// Set or replace the hold of the node.
    #[serde(serialize_with = "Since::<3>::variant")]
    Hold(Box<Held>),
    /// Queue a power change in place of the queued one, or cancel that.
    #[serde(serialize_with = "Since::<3>::variant")]
    Queue(Option<Queued>),
    /// The BMC has accepted or refused a password.
    #[serde(serialize_with = "Since::<3>::variant")]
    Logins(Box<LoginReport>),
    /// Replace the conductors that cannot reach the BMC. That may give the node another owner.
    #[serde(serialize_with = "Since::<3>::variant")]
    Detour(Box<Detour>),
    /// Leave this intent to the owner of the node, which claims it as if the proposer had failed.
    #[serde(serialize_with = "Since::<3>::variant")]
    ReleaseIntent(IntentId),
}

impl Unfinished {
    /// The change that stores this value; `None` if the node has it, or the cluster cannot store it.
    pub(crate) fn change(self, node: &NodeRecord, level: u32) -> Option<NodeChange> {
        let is_stored = level >= unfinished::LEVEL && self != node.unfinished;
        is_stored.then_some(NodeChange::Unfinished(self))
    }
}

/// A move of the provision state to its default target.
pub(crate) const fn by(verb: Verb) -> NodeChange {
    NodeChange::Provision { verb, target: None }
}

/// Work of which only so much may go on at once in the whole cluster (Ironic's `ConcurrentActionLimit`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LimitedWork {
    /// Deploying and rebuilding; counts nodes that deploy.
    Provisioning,
    /// Tearing down; counts nodes that are torn down or cleaned.
    Unprovisioning,
    /// Cleaning; counts the same.
    Cleaning,
}

impl LimitedWork {
    /// The word of the refusal.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Provisioning => "provisioning",
            Self::Unprovisioning => "unprovisioning",
            Self::Cleaning => "cleaning",
        }
    }

    /// The states whose nodes count.
    #[must_use]
    pub const fn states(self) -> &'static [ProvisionState] {
        match self {
            Self::Provisioning => &[ProvisionState::Deploying, ProvisionState::WaitCallBack],
            Self::Unprovisioning | Self::Cleaning => &[
                ProvisionState::Deleting,
                ProvisionState::Cleaning,
                ProvisionState::CleanWait,
            ],
        }
    }
}

/// See [`Command::EventsDone`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EventDone {
    /// The instance.
    pub instance: Uuid,
    /// The event's number; a newer event of the instance stays.
    pub seq: u64,
    /// What became of it.
    pub outcome: EventOutcome,
    /// An older request about the instance may still reach the compute service.
    pub in_doubt: bool,
}

/// What became of an event that needs no more sending.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EventOutcome {
    /// The compute service was told.
    Told(Told),
    /// It will never take the event; its last code. A dead letter, if the instance is still on the node.
    Rejected(u16),
}

/// See [`Command::EventsClaim`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClaimEvents {
    /// Who claims. Events of nodes that it does not own, or that are not waiting, are left alone.
    pub session: Session,
    /// The instances.
    pub instances: Vec<Uuid>,
}

/// See [`Command::EventsRelease`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReleaseEvents {
    /// Who hands over. Events that name another sender are left alone, and so are those of nodes that it owns.
    pub session: Session,
    /// The instances, each with its event's number; a newer event is left alone.
    pub events: Vec<(Uuid, u64)>,
}

/// See [`Command::DeadLetters`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DecideDeadLetters {
    /// The instances; those without a dead letter are left alone.
    pub instances: Vec<Uuid>,
    /// What to do with each.
    pub decision: Decision,
}

/// What to do with a dead letter.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Decision {
    /// Send it again, as a new event.
    Resend,
    /// Forget it.
    Drop,
}

/// See [`Command::LockBreak`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BreakLock {
    /// The node.
    pub node: NodeId,
    /// The intent to break; a newer one is left alone.
    pub intent: IntentId,
    /// Kept in `last_error`.
    pub reason: Box<str>,
    /// The changes that end the work, and the revision for which the proposer has decided them; see
    /// [`break_lock`](crate::node::early_end::break_lock). Without them, `apply` fails a working state.
    #[serde(default, with = "Since::<3>")]
    pub outcome: Option<(Revision, Vec<NodeChange>)>,
}

impl BreakLock {
    /// The text for `last_error`, where `host` has held the lock for this work.
    pub(crate) fn error(&self, host: &str, work: &IntentKind) -> String {
        let (purpose, reason) = (work.purpose(), &self.reason);
        format!("An administrator broke the lock of {host} ({purpose}): {reason}")
    }
}

/// The result of one command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// Applied. The record's new revision, where one record was changed.
    Done {
        /// The entry that did it.
        index: LogIndex,
        /// The node's new revision.
        revision: Revision,
        /// The node's tenure.
        epoch: Epoch,
    },
    /// Not applied; nothing was changed.
    Refused(Refusal),
}

/// Why a command changed nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Refusal {
    /// The record has moved on; read again and decide again.
    Moved {
        /// The revision it has now.
        revision: Revision,
    },
    /// The proposer does not own the node, or not in this life or tenure.
    Fenced {
        /// The tenure now.
        epoch: Epoch,
    },
    /// Another intent holds the lock.
    Locked {
        /// The holder's host name.
        host: Box<str>,
    },
    /// No such node.
    NoSuchNode,
    /// The conductor's life is over: a younger incarnation or a `ConductorDown` has been applied.
    SessionOver,
    /// Another conductor, alive, has this host name.
    HostTaken,
    /// A rule of the API, with its status and text.
    Rule(Refused),
}
