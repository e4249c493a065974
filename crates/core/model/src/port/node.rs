//! Requests to the *owner* of a node, which is the conductor that manages it. The trait is
//! implemented by the node actors for the nodes of this conductor, and by the router that forwards
//! a request to the owner.

use super::BoxFuture;
use super::console::{ConsoleRequest, ConsoleResponse};
use crate::command::UserAction;
use crate::ids::{ConductorId, NodeId, RequestId, WallMs};
use crate::json::Json;
use crate::level::Since;
use crate::machine::{BmcCommand, Call, CallResponse, Coverage};
use crate::node::edit::Refused;
use crate::node::intent::{EarlyBoot, IntentKind, PasswordWork, Rewiring};
pub use crate::node::power::Caller;
use crate::node::power::{PowerRequest, PowerState};
use crate::node::provision::Verb;
use crate::node::ramdisk::Heartbeat;
use crate::node::record::RefusedLogin;
use crate::rollout::Guard;
use crate::timeline::Entry;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A request to a node's owner. Sent between conductors; append variants only.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NodeRequest {
    /// `PUT …/states/power`. The API has already made all checks that do not need the node's lock.
    Power {
        /// The requested power change.
        request: PowerRequest,
        /// Caller's timeout in seconds.
        timeout_s: Option<u32>,
        /// The origin of the request.
        caller: Caller,
    },
    /// `PUT …/states/provision`.
    Provision {
        /// The verb.
        verb: Verb,
        /// The rest of the body (`clean_steps`, `configdrive`, …).
        arguments: Json,
    },
    /// Send one command to the machine's BMC.
    Command(BmcCommand),
    /// Read the power state now, outside the schedule (admin endpoint).
    SyncNow,
    /// Return the owner's in-memory state of the node.
    Inspect,
    /// Make a call to the machine, without waiting for the node's lock.
    Ask(Call),
    /// A heartbeat of the deploy agent.
    Heartbeat(Heartbeat),
    /// Keeps the place of a variant that no supported version sends.
    Seen(Box<str>),
    /// Connect a running instance to the networks of its VIFs.
    #[serde(serialize_with = "Since::<2>::variant")]
    Connect(Rewiring),
    /// Use the serial console; waits for no lock.
    #[serde(serialize_with = "Since::<2>::variant")]
    Console(ConsoleRequest),
    /// An operator's power request and its timeout in seconds, as part of a bulk action. A power-on
    /// or reboot is queued, because the machines of a rack are powered on one at a time.
    #[serde(serialize_with = "Since::<3>::variant")]
    PacedPower((PowerRequest, Option<u32>)),
    /// Check whether the receiving conductor can reach the BMC of a node that another conductor
    /// owns. The flag says whether a user waits for the result.
    #[serde(serialize_with = "Since::<3>::variant")]
    Probe(bool),
    /// Check or change the password of the BMC.
    #[serde(serialize_with = "Since::<3>::variant")]
    Password(PasswordWork),
    /// Somebody has pushed a Redfish event to the node's URL with this token.
    #[serde(serialize_with = "Since::<3>::variant")]
    Event(Uuid),
    /// Stop waiting for the tasks that the BMC is known to run.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    IgnoreUpdate,
    /// An observation of the machine, such as `10.0.0.5 fetched the image: 40 %`. It replaces a
    /// recent entry of the timeline with the same subject.
    #[serde(serialize_with = "Since::<4>::variant")]
    Observed(Entry),
    /// A power request or provision request of a fleet operation.
    #[serde(serialize_with = "Since::<4>::variant")]
    Guarded(Box<(Guard, Self)>),
    /// A user's request that takes the lock, with its row for the node history.
    #[serde(serialize_with = "Since::<4>::variant")]
    Attributed(Box<(UserAction, Self)>),
    /// Begin or end an early boot.
    #[serde(serialize_with = "Since::<9>::variant")]
    EarlyBoot(EarlyBoot),
}

impl NodeRequest {
    /// Adds the guard, if there is one.
    #[must_use]
    pub fn guarded(self, guard: Option<Guard>) -> Self {
        match guard {
            Some(guard) => Self::Guarded(Box::new((guard, self))),
            None => self,
        }
    }

    /// Whether the request begins work. The node's record then has its id.
    #[must_use]
    pub fn is_work(&self) -> bool {
        matches!(
            self.inner(),
            Self::Power { .. }
                | Self::PacedPower(_)
                | Self::Provision { .. }
                | Self::Command(_)
                | Self::Connect(_)
                | Self::Password(_)
                | Self::EarlyBoot(_)
        )
    }

    /// Whether the request would undo a power-off.
    #[must_use]
    pub fn asks_for_start(&self) -> bool {
        match *self.inner() {
            Self::Power { request, .. } | Self::PacedPower((request, _)) => {
                request.target() == PowerState::On
            }
            Self::Provision { verb, .. } => IntentKind::Provision { verb }.asks_for_start(),
            Self::EarlyBoot(work) => work == EarlyBoot::Start,
            _ => false,
        }
    }

    /// Returns the request without its guard and its user.
    #[must_use]
    pub fn inner(&self) -> &Self {
        match self {
            Self::Guarded(guarded) => guarded.1.inner(),
            Self::Attributed(attributed) => attributed.1.inner(),
            other => other,
        }
    }
}

/// The owner's response to a request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NodeResponse {
    /// The operation's lock is committed in the Raft log and the operation will run, or nothing had
    /// to be done: 202.
    Accepted,
    /// The work is done: 204.
    Done,
    /// Response to [`NodeRequest::Inspect`].
    Live(NodeLive),
    /// Response to [`NodeRequest::Ask`].
    Machine(Box<CallResponse>),
    /// Response to [`NodeRequest::Console`].
    #[serde(serialize_with = "Since::<2>::variant")]
    Console(ConsoleResponse),
    /// Response to [`NodeRequest::Probe`].
    #[serde(serialize_with = "Since::<3>::variant")]
    Probed(ProbeResult),
}

/// The result of probing a BMC on behalf of another conductor.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ProbeResult {
    /// The probing conductor could not make the call.
    #[default]
    Unknown,
    /// The probing conductor has read the power state.
    Read,
    /// The BMC has refused the login.
    Refused(RefusedLogin),
    /// The BMC did not respond, or not in a useful way.
    Failed,
}

impl ProbeResult {
    /// Whether the route to the BMC works.
    #[must_use]
    pub const fn has_reached(&self) -> bool {
        matches!(self, Self::Read | Self::Refused(_))
    }
}

/// The state of a node that exists only in its owner's memory, such as the age of the last read.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeLive {
    /// When the recorded power state was last confirmed by the BMC.
    pub confirmed_at: Option<WallMs>,
    /// Age of that read in milliseconds, by the owner's monotonic clock.
    pub confirmed_age_ms: Option<u64>,
    /// Milliseconds until the next read is due.
    pub next_sync_in_ms: Option<u64>,
    /// What the node waits for, if for anything.
    pub waiting_for: Option<Box<str>>,
    /// Requests waiting for the lock.
    pub queued: u32,
    /// The number of consecutive failures of power sync since this conductor became the node's
    /// owner.
    pub sync_failures: u32,
    /// The last error of a BMC call.
    pub bmc_error: Option<Box<str>>,
    /// Round-trip time of the last read, in microseconds.
    pub rtt_us: Option<u64>,
    /// The node's timeline: recent actions of its owner and observations of the machine, the oldest
    /// first.
    pub timeline: Vec<(WallMs, Box<str>)>,
    /// Why the deploy agent that the node waits for does not call, and what to check.
    #[serde(with = "Since::<3>")]
    pub boot_problem: Option<Box<str>>,
    /// How the owner learns of a power change at the machine.
    #[serde(with = "Since::<3>")]
    pub coverage: Coverage,
    /// Why the owner gets no events from the BMC, although it has tried.
    #[serde(with = "Since::<3>")]
    pub event_problem: Option<Box<str>>,
    /// The number of events that have arrived from the BMC. It wraps around.
    #[serde(with = "Since::<4>")]
    pub events_received: u16,
}

/// In an error, the text before the last timeline entry. What follows it differs between machines
/// with the same problem.
pub const LAST_ACTIVITY: &str = ". Last activity: ";

/// A finished operation on a node, such as a deployment, as the node's owner observed it.
#[derive(Clone, Debug)]
pub struct EndedWork {
    /// The node.
    pub node: NodeId,
    /// Its name.
    pub name: Option<Box<str>>,
    /// What the lock was held for.
    pub purpose: &'static str,
    /// When the work began.
    pub since: WallMs,
    /// When it ended.
    pub until: WallMs,
    /// The timeline of the work, the oldest entry first.
    pub seen: Vec<(WallMs, Entry)>,
}

/// Why a request was not taken.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum NodeError {
    /// The request violates a rule of the API.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// This conductor does not own the node (any more). Contains the owner, if it is known.
    #[error("the node is managed by another conductor")]
    NotOwner(Option<ConductorId>),
    /// No conductor can handle the request now; retry later. 503 with `Retry-After`.
    #[error("{reason}")]
    Unavailable {
        /// What is missing.
        reason: Box<str>,
        /// Seconds to wait.
        retry_after_s: u32,
    },
    /// The request may or may not be carried out, so only a retry with the same id is safe. 504.
    #[error("it is not known whether the request is carried out: {0}")]
    #[serde(serialize_with = "Since::<6>::variant")]
    Unknown(Box<str>),
}

impl NodeError {
    /// Creates an `Unavailable` error that asks for a retry after one second.
    pub fn unavailable(reason: impl Into<Box<str>>) -> Self {
        Self::Unavailable {
            reason: reason.into(),
            retry_after_s: 1,
        }
    }
}

/// Takes requests for nodes.
pub trait NodeGateway: Send + Sync {
    /// Sends `request` to the owner of `node` and waits for its response.
    fn request(
        &self,
        node: NodeId,
        id: RequestId,
        request: NodeRequest,
    ) -> BoxFuture<'_, Result<NodeResponse, NodeError>>;
}
