//! What fleet operations need from their conductor.

use baton_model::hardware::Provided;
use baton_model::ids::{NodeId, RequestId, Revision, WallMs};
use baton_model::machine::{BmcCommand, Call, CallResponse};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::intent::{EarlyBoot, PasswordWork};
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::Verb;
use baton_model::port::BoxFuture;
use baton_model::port::console::{ConsoleRequest, ConsoleResponse};
use baton_model::port::node::{NodeLive, NodeResponse};
use baton_model::precondition::{Confirmation, Precondition};
use baton_model::rollout::Guard;
use baton_model::state::StateView;
use serde_json::{Map, Value};
use tokio::sync::futures::Notified;

/// A request for one node. Its JSON values are those of the Bare Metal API, and can have passwords.
#[derive(Clone)]
pub enum Request {
    /// A power change. A start waits for its turn in the rack. The caller is `Operator` if the
    /// operator has asked for the power of this very machine, and otherwise `Fleet`.
    Power(PowerRequest, Caller),
    /// One command to the BMC.
    Command(BmcCommand),
    /// A command that undoes an earlier one, and is therefore sent after an intervention too.
    RestoreSetting(BmcCommand),
    /// Edits of this revision of the record, which have no effect on the machine.
    Edit(Revision, Vec<NodeEdit>),
    /// Uses the serial console.
    Console(ConsoleRequest),
    /// A provision verb with its arguments.
    Provision(Verb, Map<String, Value>),
    /// Begins or ends an early boot.
    EarlyBoot(EarlyBoot),
    /// A JSON patch of `instance_info`.
    SetInstance(Value),
    /// Ends the maintenance, with every protection that an operator's request for one node ends.
    EndMaintenance,
    /// Sets maintenance, with a reason.
    SetMaintenance(Option<String>),
    /// Adds a protection.
    Protect(ProtectionKind),
    /// Ends one protection.
    Lift(ProtectionKind),
    /// Adds or ends the fence of a reboot.
    RebootFence(bool),
    /// A hard power-off that waits for no update.
    EmergencyOff,
    /// The same for a fence.
    FenceOff,
    /// Records that it has failed.
    EmergencyFailed,
    /// Breaks the lock if `kinds::emergency::may_break` holds for the same revision of the record.
    BreakLock,
    /// Makes a running power-off stop waiting for an update.
    IgnoreUpdate,
    /// Creates a node. The response is [`Response::Created`].
    Create(Value),
    /// A JSON patch that has no effect on the machine.
    Patch(Value),
    /// A JSON patch that changes the driver, and resets the interfaces.
    ChangeDriver(Value),
    /// Deletes the node.
    Delete,
    /// Creates a port of the node.
    CreatePort(Map<String, Value>),
    /// A JSON patch of the port with this UUID.
    PatchPort(String, Value),
    /// Deletes the port with this UUID.
    DeletePort(String),
    /// Replaces the traits.
    SetTraits(Vec<Value>),
    /// Replaces `target_raid_config`.
    SetRaid(Value),
    /// Sets the rack.
    SetRack(Box<str>),
    /// Checks or changes the password of the BMC.
    Password(PasswordWork),
    /// Runs power sync now.
    Sync,
    /// Reads from the BMC.
    Ask(Call),
    /// Asks the node's conductor what it waits for.
    ReadLive,
    /// Compares the machine with a baseline.
    Compare {
        /// The name of the baseline.
        runbook: Box<str>,
        /// Whether to read the values from the BMC first.
        read: bool,
    },
}

impl Request {
    pub(crate) fn verb(verb: Verb) -> Self {
        Self::Provision(verb, Map::new())
    }

    pub(crate) fn verb_with(verb: Verb, key: &str, value: Value) -> Self {
        Self::Provision(verb, Map::from_iter([(key.to_owned(), value)]))
    }

    /// Returns the precondition if the request can lead to a change of a machine's power or disks.
    /// Only the emergency power-off is exempt, and the end of an early boot, which any newer power
    /// request has ended already. No kind can choose otherwise.
    pub(crate) fn precondition(&self, confirmed: Confirmation) -> Option<Precondition> {
        let is_power_off = match self {
            Self::Power(request, _) => request.target() == PowerState::Off,
            Self::Provision(..)
            | Self::Command(_)
            | Self::EarlyBoot(EarlyBoot::Start)
            | Self::SetInstance(_)
            | Self::EndMaintenance
            | Self::Lift(_)
            | Self::Protect(ProtectionKind::Erasure)
            | Self::Delete => false,
            Self::SetMaintenance(_)
            | Self::Protect(_)
            | Self::RebootFence(_)
            | Self::EmergencyOff
            | Self::FenceOff
            | Self::EmergencyFailed
            | Self::BreakLock
            | Self::IgnoreUpdate
            | Self::Create(_)
            | Self::Patch(_)
            | Self::ChangeDriver(_)
            | Self::CreatePort(_)
            | Self::PatchPort(..)
            | Self::DeletePort(_)
            | Self::SetTraits(_)
            | Self::SetRaid(_)
            | Self::SetRack(_)
            | Self::Password(_)
            | Self::EarlyBoot(EarlyBoot::End)
            | Self::Sync
            | Self::RestoreSetting(_)
            | Self::Edit(..)
            | Self::Console(_)
            | Self::Ask(_)
            | Self::ReadLive
            | Self::Compare { .. } => return None,
        };
        Some(Precondition {
            confirmed,
            is_power_off,
        })
    }
}

/// The response to a [`Request`].
pub enum Response {
    /// The request was accepted.
    Done,
    /// The new node.
    Created(NodeId),
    /// What the BMC has responded.
    Machine(Box<CallResponse>),
    /// For [`Request::ReadLive`].
    Live(Box<NodeLive>),
    /// For [`Request::Console`].
    Console(ConsoleResponse),
    /// For [`Request::Compare`].
    Compared(Comparison),
}

impl From<NodeResponse> for Response {
    fn from(response: NodeResponse) -> Self {
        match response {
            NodeResponse::Machine(response) => Self::Machine(response),
            NodeResponse::Live(live) => Self::Live(Box::new(live)),
            NodeResponse::Console(response) => Self::Console(response),
            NodeResponse::Accepted | NodeResponse::Done | NodeResponse::Probed(_) => Self::Done,
        }
    }
}

/// The result of comparing a machine with a baseline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Comparison {
    /// The machine has all wanted values.
    Matching,
    /// At least one value differs.
    Differing,
    /// A wanted value is not recorded, or the baseline does not apply to the node.
    Unknown,
}

/// A conductor, as one caller may use it.
pub trait Backend: Send + Sync {
    /// This conductor's copy of the records.
    fn state(&self) -> &StateView;

    /// The wall clock of the cluster.
    fn now(&self) -> WallMs;

    /// What the configuration provides for deployments.
    fn provided(&self) -> Provided;

    /// `max_concurrent_deploy`
    fn deployments_max(&self) -> usize;

    /// Generates the id for a request.
    fn request_id(&self) -> RequestId;

    /// Waits until [`Self::state`] has all changes that were committed before this call.
    fn barrier(&self) -> BoxFuture<'_, Result<(), Refused>>;

    /// Returns a future that ends at the next change of this node after this call, or earlier.
    fn changed(&self, node: NodeId) -> Notified<'_>;

    /// Whether [`Self::send`] only checks a request. The runner then stops at the first request.
    fn is_dry_run(&self) -> bool {
        false
    }

    /// Returns why the caller's operation must begin no further machine: it was cancelled, or the
    /// caller has lost access.
    fn stop_reason(&self) -> Option<Box<str>> {
        None
    }

    /// Checks the caller's permission, carries out the request, and writes the audit log.
    fn send(
        &self,
        node: NodeId,
        id: RequestId,
        guard: Option<Guard>,
        request: Request,
    ) -> BoxFuture<'_, Result<Response, Refused>>;
}
