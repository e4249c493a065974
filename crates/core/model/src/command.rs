//! The commands of the Raft log and their replies. A conductor (one baton process) proposes a
//! command, and the function `apply` executes it on every conductor.
//!
//! These types are persisted. They may only be extended as described in [`crate::level`]; nothing
//! is edited, reordered or removed. Tests in the crate `cluster` enforce that by comparing with
//! stored encodings. Every timestamp, id and random value that `apply` needs is chosen by the
//! proposer, so that all conductors get the same result.
//!
//! Terms:
//! - The *owner* of a node is the conductor that manages it.
//! - A *session* is the right of a conductor to manage nodes. Its *incarnation* is its number.
//! - *Work* is an operation that needs exclusive use of a node, such as a deployment.
//! - An *intent* is the lock of a node, together with a description of the work that holds the
//!   lock.
//! - The *epoch* of a node counts its owners: changes proposed with an old epoch are refused.
//! - A *power event* tells Nova that a machine was powered on or off. A *dead letter* is an event
//!   that could not be delivered.
//! - A *correction* powers a machine on or off to restore its recorded power state.
//! - The *feature level* of the cluster says which commands all conductors understand.

pub use crate::ids::Session;

use crate::corrections::{Correction, CorrectionsCommand};
use crate::driver::layout::Layout;
use crate::ids::{
    ConductorId, Epoch, IntentId, LogIndex, NodeId, RequestId, Revision, StartCount, WallMs,
};
use crate::json::Json;
#[cfg(feature = "next-version")]
use crate::level::NEXT;
use crate::level::{Feature, Since};
use crate::machine::{BiosRegistry, BootMode, Flow, FoundPort, LogAlarm};
use crate::node::detour::Detour;
use crate::node::edit::{NodeEdit, Refused};
use crate::node::error_info::ErrorInfo;
use crate::node::held::Held;
use crate::node::intent::{BmcWrite, Intent, IntentKind};
use crate::node::logins::LoginReport;
use crate::node::power::{PowerCause, PowerState};
use crate::node::provision::{ProvisionState, Verb};
use crate::node::queued::Queued;
use crate::node::record::{Fault, Imported, NodeRecord, RefusedLogin};
use crate::node::unfinished::Unfinished;
use crate::object::{Kind, ObjectCommand};
use crate::outbox::Delivery;
use crate::precondition::Precondition;
use crate::rollout::{Guard, RolloutCommand};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// Identifies one proposal, so that a retry after a lost response is recognised.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ProposalId {
    /// The proposing conductor.
    pub conductor: ConductorId,
    /// How many times that conductor's process has been started.
    pub starts: StartCount,
    /// A sequence number, which restarts when the process restarts.
    pub seq: u64,
}

/// One log entry's content.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proposal {
    /// Used to recognise retries.
    pub id: ProposalId,
    /// The proposer's wall-clock time; the timestamp of everything that the proposal changes.
    pub at: WallMs,
    /// The change to apply.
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
    /// Starts a session of a conductor.
    ConductorUp(ConductorUp),
    /// A conductor is shutting down: it hands its nodes over and takes no new ones until its
    /// session ends.
    ConductorDraining(Session),
    /// Ends a conductor's session, at its own request or because the session expired.
    ConductorDown(Session),
    /// Deletes a conductor's record permanently.
    ConductorRemove(ConductorId),
    /// Creates a node. The defaults are already filled in.
    NodeCreate(Box<NodeRecord>),
    /// A user's edit of a node, applied atomically.
    NodeEdit(EditNode),
    /// Deletes a node at the request of an API user.
    NodeDelete(DeleteNode),
    /// Changes made by the owner of a node, applied atomically.
    NodeAct(ActOnNode),
    /// Nova accepted these power events, or rejected them permanently.
    EventsDone(Vec<EventDone>),
    /// An administrator takes the lock away from its holder.
    LockBreak(BreakLock),
    /// Creates, changes or deletes an object other than a node.
    Object(ObjectCommand),
    /// An operator takes a conductor out of service, or puts it back. The order is stored for the
    /// host name. So it also applies to later sessions of the conductor, and to a new conductor
    /// that replaces it on that host after a disk failure.
    DrainOrder(DrainOrder),
    /// A conductor records itself as the sender of the power events of its nodes. It must do so
    /// before it sends an event that the node's previous owner might have sent already.
    EventsClaim(ClaimEvents),
    /// An operator resends or deletes dead letters.
    DeadLetters(DecideDeadLetters),
    /// A conductor hands power events over to the current owners of their nodes. It thereby states
    /// that it has no requests to Nova in flight for these events.
    EventsRelease(ReleaseEvents),
    /// All members support this feature level, so its features may be used from now on.
    RaiseLevel(u32),
    /// Creates a node for a discovered machine that nobody has enrolled. Refused if another node
    /// has a port with one of the machine's MAC addresses.
    NodeDiscover(Box<DiscoveredNode>),
    /// Stores the data that the inspection collectors of the deploy agent (IPA) sent for this node.
    /// Ignored unless an inspection is waiting for that data.
    #[serde(serialize_with = "Since::<2>::variant")]
    NodeReport((NodeId, Json)),
    /// An operator suspends or resumes power corrections, or accepts the actual power state of
    /// machines.
    #[serde(serialize_with = "Since::<3>::variant")]
    Corrections(CorrectionsCommand),
    /// Creates or changes a rollout.
    #[serde(serialize_with = "Since::<3>::variant")]
    Rollout(RolloutCommand),
    /// Records an emergency power-off that a conductor has made without a majority.
    #[serde(serialize_with = "Since::<4>::variant")]
    EmergencyOff(EmergencyOff),
    /// An emergency power-off has not switched this node. It stops older fleet operations anyway.
    #[serde(serialize_with = "Since::<4>::variant")]
    EmergencyFailed(NodeId),
    /// A user's command, with its row for the node history.
    #[serde(serialize_with = "Since::<4>::variant")]
    Attributed((UserAction, Box<Self>)),
    /// Adds what Ironic knows about an imported node, and its API cannot set.
    #[serde(serialize_with = "Since::<5>::variant")]
    NodeImport(Box<ImportNode>),
    /// Sets [`ClusterState::session_extension`](crate::state::ClusterState::session_extension).
    #[serde(serialize_with = "Since::<6>::variant")]
    SessionExtension(Duration),
    /// Nova's comparison has requested a stop of this node's running machine, and baton sends none.
    #[serde(serialize_with = "Since::<8>::variant")]
    ComparisonStop(NodeId),
    /// Simulates a command that a future version of baton adds, for upgrade tests.
    #[cfg(feature = "next-version")]
    #[serde(serialize_with = "Since::<NEXT>::variant")]
    NextVersion(Box<str>),
}

impl Command {
    /// Returns the command without its user.
    #[must_use]
    pub fn inner(&self) -> &Self {
        match self {
            Self::Attributed((_, command)) => command,
            other => other,
        }
    }

    /// Returns the name of the command, for logs.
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
            Self::SessionExtension(_) => "session-extension",
            Self::RaiseLevel(_) => "raise-level",
            Self::NodeDiscover(_) => "node-discover",
            Self::NodeReport(_) => "node-report",
            Self::NodeImport(_) => "node-import",
            Self::Corrections(_) => "corrections",
            Self::Rollout(_) => "rollout",
            Self::EmergencyOff(_) => "emergency-off",
            Self::EmergencyFailed(_) => "emergency-failed",
            Self::ComparisonStop(_) => "comparison-stop",
            Self::Attributed((_, command)) => command.name(),
            #[cfg(feature = "next-version")]
            Self::NextVersion(_) => "next-version",
        }
    }
}

/// What a user has done to a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UserAction {
    /// The node.
    pub node: NodeId,
    /// The user's name.
    pub user: Box<str>,
    /// The text of the history row.
    pub event: Box<str>,
}

/// See [`Command::ConductorUp`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConductorUp {
    /// The conductor and its new incarnation.
    pub session: Session,
    /// Host name; unique in the cluster, shown as `reservation` and in `/v1/conductors`.
    pub host: Box<str>,
    /// The one conductor group that it serves, in lower case.
    pub group: Box<str>,
    /// The rack of the conductor.
    pub rack: Box<str>,
    /// Enabled hardware types.
    pub drivers: Vec<Box<str>>,
    /// The version of baton that it runs.
    pub version: Box<str>,
    /// The URL of its dashboard.
    pub page: Box<str>,
}

/// See [`Command::DrainOrder`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DrainOrder {
    /// The host name of the conductor.
    pub host: Box<str>,
    /// `true` takes the conductor out of service; `false` puts it back.
    pub drained: bool,
}

/// See [`Command::NodeDiscover`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiscoveredNode {
    /// The node, complete with its defaults.
    pub node: NodeRecord,
    /// The hardware inventory, as the API shows it.
    pub inventory: Json,
    /// The machine's NICs, for which ports are created.
    pub ports: Vec<FoundPort>,
    /// The changes that hooks and inspection rules make to those ports.
    #[serde(with = "Since::<2>")]
    pub port_edits: Vec<PortEdit>,
}

/// A change that an inspection makes to a port of its node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PortEdit {
    /// The MAC address of the port.
    pub mac: Box<str>,
    /// The fields that change, with null for those that are removed; `None` deletes the port.
    pub fields: Option<Json>,
}

/// See [`Command::NodeEdit`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EditNode {
    /// The node.
    pub node: NodeId,
    /// The revision that the editor read. The edit is refused if the record has changed since.
    pub expect: Option<Revision>,
    /// The edits, in order.
    pub edits: Vec<NodeEdit>,
}

impl EditNode {
    /// Whether the edits have to wait for the lock of their node. `level` is the cluster's feature
    /// level.
    #[must_use]
    pub fn needs_lock(&self, node: &NodeRecord, level: u32) -> bool {
        // In maintenance, an operator can always remove the instance from a node (Ironic
        // `api/controllers/v1/node.py`, `patch`), even in a wait state such as `clean wait`.
        let is_waiting = Feature::InstanceRemovalWhileWaiting.is_in(level)
            && node.maintenance
            && node.provision_state.is_waiting();
        let mut edits = self.edits.iter();
        edits.any(|edit| match edit {
            NodeEdit::InstanceUuid(None) => !is_waiting,
            // The edit could replace the password that the BMC is just being given.
            NodeEdit::DriverInfo(_) => node.has_password_lock(),
            _ => edit.needs_lock(),
        })
    }
}

/// See [`Command::NodeDelete`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeleteNode {
    /// The node.
    pub node: NodeId,
    /// `[conductor]allow_deleting_available_nodes` of the conductor that received the request.
    pub available_too: bool,
    /// Set if a fleet operation deletes the node.
    #[serde(with = "Since::<4>")]
    pub precondition: Option<Precondition>,
}

/// See [`Command::NodeImport`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImportNode {
    /// The node, which exists already.
    pub node: NodeId,
    /// For its record.
    pub imported: Imported,
    /// Some of the `INTERNAL_KEYS` of an import.
    pub internal_info: Json,
    /// `raid_config`
    pub raid_config: Json,
    /// The result of Ironic's last inspection; empty without one.
    pub inventory: Json,
    /// Whether the node is `available` in Ironic, which has cleaned its disks.
    #[serde(with = "Since::<10>")]
    pub is_cleaned: bool,
}

/// The token of an owner's proposal. `apply` refuses the proposal if the session no longer
/// owns the node, or if the node's epoch has changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OwnerToken {
    /// The session that claims to own the node.
    pub session: Session,
    /// The epoch that the proposer saw.
    pub epoch: Epoch,
}

/// See [`Command::NodeAct`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ActOnNode {
    /// The node.
    pub node: NodeId,
    /// The proposer's session and the epoch that it saw.
    pub token: OwnerToken,
    /// The revision that the decision was based on; the changes are refused if the record has
    /// changed since. `None` if they are valid regardless of other edits.
    pub expect: Option<Revision>,
    /// The changes, in order.
    pub changes: Vec<NodeChange>,
}

/// One change that the owner makes to a node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NodeChange {
    /// Take the lock. Its `id`, `epoch` and `holder` are filled in by `apply`.
    OpenIntent(Box<Intent>),
    /// Release the lock; refused if another intent holds it.
    CloseIntent(IntentId),
    /// Set or clear `target_power_state`.
    TargetPower(Option<PowerState>),
    /// Record the power state. If it differs from the recorded one and `notify` is set, the same
    /// log entry creates a power event for the node's instance.
    Power {
        /// The state; `None` if it is unknown.
        state: Option<PowerState>,
        /// The cause of this state.
        cause: PowerCause,
        /// Whether Nova is notified (`[nova]send_power_notifications`).
        notify: bool,
    },
    /// Change the provision state according to the transition table.
    Provision {
        /// The verb or event.
        verb: Verb,
        /// Overrides the state's default target (manual cleaning targets `manageable`).
        target: Option<ProvisionState>,
    },
    /// Set or clear `last_error`.
    LastError(Option<Box<str>>),
    /// Put the node into maintenance because of a fault. If the node is already in maintenance, its
    /// `maintenance_reason` and `fault` stay as they are.
    EnterMaintenance {
        /// The fault.
        fault: Fault,
        /// The reason.
        reason: Box<str>,
    },
    /// Leave automatic maintenance, if the node still has this fault.
    LeaveMaintenance(Fault),
    /// Replace `driver_internal_info`.
    InternalInfo(Json),
    /// Set a field that users may set too. An invalid edit is skipped, and `last_error` gets the
    /// reason.
    Edit(NodeEdit),
    /// Replace `raid_config`.
    RaidConfig(Json),
    /// Clear what belongs to the instance, after a tear-down.
    ForgetInstance,
    /// Take over the lock that a previous owner still holds. This increases the epoch, which
    /// invalidates the previous holder's queued BMC calls. If that holder had recorded a BMC write
    /// with `AnnounceWrite`, the write could still be in flight. The write and its BMC session
    /// (login) are then stored in the node's `stale_write` field.
    ClaimIntent(IntentId),
    /// Record the BMC write (a command that changes the machine) that the lock holder is about to
    /// send. Refused while a write of a previous lock holder could still take effect, that is,
    /// until `WriteRevoked` has cleared `stale_write`.
    AnnounceWrite {
        /// The intent.
        intent: IntentId,
        /// The write.
        write: BmcWrite,
    },
    /// The BMC accepted the announced write of this intent.
    WriteAccepted(IntentId),
    /// Clear `stale_write`: a previous lock holder's BMC write can no longer take effect, because
    /// its BMC session has ended or can do no harm any more.
    WriteRevoked,
    /// Record the API request that caused these changes, so that a retry of it is not executed
    /// again.
    Asked {
        /// The request.
        id: RequestId,
        /// If true, only this id is kept. The ids of earlier requests are dropped, because those
        /// requests are no longer retried.
        alone: bool,
    },
    /// Set the running clean, deploy or service step; an empty object means none.
    Step {
        /// Which of `clean_step`, `deploy_step` and `service_step`.
        flow: Flow,
        /// The step, as Ironic shows it.
        step: Json,
    },
    /// Replace `instance_info`.
    InstanceInfo(Json),
    /// Refuse the whole command if `max` nodes are already doing this kind of work.
    CheckLimit {
        /// The kind of work that is limited.
        work: LimitedWork,
        /// The maximum number of nodes.
        max: u32,
    },
    /// Record that the BMC refused the login, or with `None` that it accepts logins again.
    LoginRefused(Option<Box<RefusedLogin>>),
    /// Record the boot mode and secure boot state, as far as the BMC reports them.
    Boots {
        /// `boot_mode`
        mode: Option<BootMode>,
        /// `secure_boot`
        secure: Option<bool>,
    },
    /// Store data collected from the machine, such as BIOS settings or firmware versions.
    Findings {
        /// [`Kind::Bios`], [`Kind::Firmware`], [`Kind::Inventory`] or [`Kind::Report`].
        kind: Kind,
        /// The complete data, keyed by name.
        body: Json,
    },
    /// Create a port for each MAC address that has none, and store `local_link_connection` where it
    /// is missing.
    Ports(Vec<FoundPort>),
    /// A summary of the work that ends with this command, for the node's history.
    Summary(Box<str>),
    /// Clear the node's data about the deploy ramdisk that the machine has booted.
    ForgetRamdisk,
    /// The same as [`Self::RequireLevel`] with 2, as a variant that conductors of level 2 can
    /// decode.
    #[serde(serialize_with = "Since::<2>::unit_variant")]
    RequireLevel2,
    /// Record a critical entry of the BMC's event log, or that this entry needs no more attention.
    #[serde(serialize_with = "Since::<2>::variant")]
    LogAlarm(Box<LogAlarm>),
    /// Change or delete ports, after [`Self::Ports`].
    #[serde(serialize_with = "Since::<2>::variant")]
    PortEdits(Vec<PortEdit>),
    /// Set the attribute registry that describes the node's BIOS settings. The body of the registry
    /// can be left out if the cluster has stored it already.
    #[serde(serialize_with = "Since::<2>::variant")]
    BiosRegistry(BiosRegistry),
    /// Replace the node's record of the clean-up that is still to be done after interrupted work.
    #[serde(serialize_with = "Since::<3>::variant")]
    Unfinished(Unfinished),
    /// Queue a correction of the power state. If corrections are not allowed now, the node is
    /// marked as waiting for an operator's decision instead; see `Hold`.
    #[serde(serialize_with = "Since::<3>::variant")]
    Correct(Correction),
    /// Mark the node as held: its power state is not corrected until an operator decides. Replaces
    /// an existing hold.
    #[serde(serialize_with = "Since::<3>::variant")]
    Hold(Box<Held>),
    /// Queue a power change, replacing any that is queued. `None` cancels the queued change.
    #[serde(serialize_with = "Since::<3>::variant")]
    Queue(Option<Queued>),
    /// The BMC has accepted or refused a password.
    #[serde(serialize_with = "Since::<3>::variant")]
    Logins(Box<LoginReport>),
    /// Replace the list of conductors that cannot reach the node's BMC. That can give the node
    /// another owner.
    #[serde(serialize_with = "Since::<3>::variant")]
    Detour(Box<Detour>),
    /// Give up this lock without ending its work. The owner of the node then takes it over with
    /// `ClaimIntent`, as if the proposer had failed.
    #[serde(serialize_with = "Since::<3>::variant")]
    ReleaseIntent(IntentId),
    /// Changes nothing, but the cluster refuses the log entry while its feature level is below the
    /// given level. New variants and fields raise the required level automatically, but new content
    /// inside a JSON value does not. So this change is added for such content, for example a step
    /// that an older conductor could not take over.
    #[serde(serialize_with = "crate::level::require")]
    RequireLevel(u32),
    /// Set `last_error` together with its description.
    #[serde(serialize_with = "Since::<4>::variant")]
    Error((ErrorInfo, Box<str>)),
    /// Refuse the whole command unless this guard of a fleet operation holds.
    #[serde(serialize_with = "Since::<4>::variant")]
    Guard(Box<Guard>),
    /// Add the request that caused these changes to the node history.
    #[serde(serialize_with = "Since::<4>::variant")]
    UserAction(Box<UserAction>),
    /// Set the UUID of the node's machine.
    #[serde(serialize_with = "Since::<5>::variant")]
    Identity(crate::machine::SystemUuid),
    /// Add a warning to the node's history: the work has gone on although a check has failed.
    #[serde(serialize_with = "Since::<5>::variant")]
    Warning(Box<str>),
    /// Set the paths of the node's Redfish BMC.
    #[serde(serialize_with = "Since::<5>::variant")]
    Layout(Arc<Layout>),
    /// End the node's possible stop: the machine was running after the reboot at this log position.
    #[serde(serialize_with = "Since::<5>::variant")]
    RanAfterReboot(u64),
    /// Set the paths of the machine's leak detectors.
    #[serde(serialize_with = "Since::<7>::variant")]
    LeakDetectors(Box<crate::machine::LeakDetectors>),
    /// Set `has_failed_part`.
    #[serde(serialize_with = "Since::<8>::variant")]
    FailedPart(bool),
    /// Set the disks that an erasure has to find.
    #[serde(serialize_with = "Since::<8>::variant")]
    KnownDisks(Box<[crate::disks::Disk]>),
    /// Store the record of an erasure, and add it to the node's history.
    #[serde(serialize_with = "Since::<8>::variant")]
    Erased(Box<crate::disks::ErasureRecord>),
    /// Set the disk that has the system.
    #[serde(serialize_with = "Since::<8>::variant")]
    SystemDisk(Option<Box<crate::disks::SystemDisk>>),
    /// Set the machine's remote disks.
    #[serde(serialize_with = "Since::<9>::variant")]
    RemoteDisks(Box<[crate::disks::RemoteDisk]>),
    /// Begin the erasure of a former holder's data.
    #[serde(serialize_with = "Since::<9>::variant")]
    Handover(crate::disks::Handover),
    /// Set whether the agent has found no local disk.
    #[serde(serialize_with = "Since::<10>::variant")]
    NoLocalDisk(bool),
    /// Give the operator the data of a disk that no erasure has seen.
    #[serde(serialize_with = "Since::<10>::unit_variant")]
    AddedDisk,
    /// Set how far a deployment with kexec has come.
    #[serde(serialize_with = "Since::<10>::variant")]
    Kexec(Option<Box<crate::node::system::Kexec>>),
}

impl NodeChange {
    /// Returns the change that sets `last_error`.
    pub fn error(info: impl Into<ErrorInfo>, text: &str) -> Self {
        Self::Error((info.into(), text.into()))
    }
}

impl Unfinished {
    /// Returns the change that stores `self` in the node. Returns `None` if the node already has
    /// this value.
    pub fn change(self, node: &NodeRecord) -> Option<NodeChange> {
        (self != node.unfinished).then_some(NodeChange::Unfinished(self))
    }
}

/// Returns the change that applies `verb` with the default target state.
pub const fn by(verb: Verb) -> NodeChange {
    NodeChange::Provision { verb, target: None }
}

/// Work with a cluster-wide concurrency limit (Ironic's `ConcurrentActionLimit`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LimitedWork {
    /// Deploying and rebuilding; counts nodes that deploy.
    Provisioning,
    /// Tearing down; counts nodes that are torn down or cleaned.
    Unprovisioning,
    /// Cleaning; counts the same nodes as `Unprovisioning`.
    Cleaning,
}

impl LimitedWork {
    /// Returns the name used in the error message.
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
    /// The sequence number of the event. If the instance has a newer event by now, the newer event
    /// is not changed.
    pub seq: u64,
    /// The outcome of the delivery.
    pub outcome: EventOutcome,
    /// Whether an earlier HTTP request about the instance could still be in flight to Nova.
    pub in_doubt: bool,
}

/// The outcome of delivering a power event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EventOutcome {
    /// Nova was notified.
    Delivered(Delivery),
    /// Nova rejected the event permanently, with this status code. The event becomes a dead letter
    /// if the instance is still on the node.
    Rejected(u16),
    /// Nova has accepted the event, which now waits for its read-back.
    #[serde(serialize_with = "Since::<8>::unit_variant")]
    Accepted,
}

/// See [`Command::EventsClaim`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClaimEvents {
    /// The claiming session. An event is ignored if it is no longer waiting for delivery, or if
    /// this session does not own its node.
    pub session: Session,
    /// The instances.
    pub instances: Vec<Uuid>,
}

/// See [`Command::EventsRelease`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReleaseEvents {
    /// The releasing session. An event is ignored if another session is its sender, or if this
    /// session still owns its node.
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
    /// Delete it.
    Drop,
}

/// See [`Command::LockBreak`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BreakLock {
    /// The node.
    pub node: NodeId,
    /// The intent (lock) to remove. If the node has a newer intent by now, that intent stays.
    pub intent: IntentId,
    /// Kept in `last_error`.
    pub reason: Box<str>,
    /// The changes that end the interrupted work, and the revision of the node on which the
    /// proposer based them; see [`break_lock`](crate::port::work::WorkRules::break_lock). If
    /// `None`, `apply` itself moves a node in a working state, such as `deploying`, to the matching
    /// failed state.
    #[serde(default, with = "Since::<3>")]
    pub outcome: Option<(Revision, Vec<NodeChange>)>,
}

impl BreakLock {
    /// Returns the text for `last_error`. `host` is the conductor that held the lock for `work`.
    pub fn error(&self, host: &str, work: &IntentKind) -> String {
        let (purpose, reason) = (work.purpose(), &self.reason);
        format!("An administrator broke the lock of {host} ({purpose}): {reason}")
    }
}

/// See [`Command::EmergencyOff`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EmergencyOff {
    /// The node, which must not be locked.
    pub node: NodeId,
    /// The revision that the proposer read. The command is refused if the record has changed since.
    pub expect: Revision,
    /// When the power-off was requested.
    pub at: WallMs,
    /// The changes that end suspended work.
    pub changes: Vec<NodeChange>,
    /// Whether the node's conductor switches the machine off if it is on.
    pub repeats: bool,
}

/// The result of one command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The command was applied. `revision` and `epoch` are 0 if the command did not concern a
    /// record that has them.
    Done {
        /// The index of the log entry.
        index: LogIndex,
        /// The node's new revision.
        revision: Revision,
        /// The node's epoch.
        epoch: Epoch,
    },
    /// Not applied; nothing was changed.
    Refused(Refusal),
}

/// Why a command changed nothing.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Refusal {
    /// The record has changed since it was read; read it and decide again.
    Moved {
        /// The revision it has now.
        revision: Revision,
    },
    /// The proposer does not own the node, or its session or epoch is outdated.
    StaleToken {
        /// The node's current epoch.
        epoch: Epoch,
    },
    /// Another intent holds the lock.
    Locked {
        /// The holder's host name.
        host: Box<str>,
    },
    /// No such node.
    NoSuchNode,
    /// The conductor's session has ended: a newer incarnation or a `ConductorDown` has been
    /// applied.
    SessionOver,
    /// Another live conductor has this host name.
    HostTaken,
    /// The command violates a rule of the API; contains the HTTP status and message.
    Rule(Refused),
}
