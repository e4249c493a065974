//! The inputs and outputs of the node core, the state machine that makes all decisions about one
//! node. The core performs no I/O: the node's *actor* passes it inputs, and performs the *effects*
//! that it returns.
//!
//! - The *owner* of a node is the conductor that manages it.
//! - *Work* is any operation that needs the node's lock. An *intent* is that lock as it is stored
//!   in the node record.
//! - A *ticket* is a number that matches a response to the effect that asked for it.
//! - The *sync pool* schedules all calls to BMCs.
//! - In a *probe*, another conductor checks whether it can reach the node's BMC.

use super::relatives::{Parent, Relatives};
use crate::pool::Priority;
use baton_model::command::{NodeChange, Reply};
use baton_model::env::Mono;
use baton_model::hardware::Provided;
use baton_model::ids::{Epoch, RequestId, Revision, Ticket, WallMs};
use baton_model::machine::{
    BmcError, BmcSession, Call, CallResponse, Delivery, ErrorClass, Flow, ProvisionError,
    SensorCounts,
};
use baton_model::node::held::HoldReason;
use baton_model::node::identity::Identity;
use baton_model::node::power::{PowerCause, PowerRequest, PowerState};
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::queued::QueueStatus;
use baton_model::node::ramdisk::Randomness;
use baton_model::node::record::NodeRecord;
use baton_model::node::verdict::{MustBeOff, must_be_off};
use baton_model::object::Object;
use baton_model::planted::planted;
use baton_model::port::cluster::ProposeError;
use baton_model::port::node::{NodeError, NodeRequest, NodeResponse, ProbeResult};
use baton_model::settings::NodeSettings;
use baton_model::state::ClusterState;
use std::sync::Arc;
use std::time::Duration;

/// The facts outside the node record that the core needs in order to handle one input.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The current monotonic time.
    pub now: Mono,
    /// The current wall-clock time, for timestamps.
    pub wall: WallMs,
    /// When this conductor's right to act on the node expires. No command is sent to the BMC after
    /// that.
    pub lease_until: Mono,
    /// Whether this conductor owns the node now. A conductor that holds the node's lock but is no
    /// longer the owner finishes its work and starts nothing new.
    pub is_owner: bool,
    /// Whether another live conductor holds the node's lock. That conductor finishes the work, so
    /// this conductor must not claim the lock.
    pub is_locked_by_other: bool,
    /// Whether any child node takes its power from this node.
    pub has_children: bool,
    /// Whether the node's parent or one of its children has a firmware update in progress.
    pub relative_flashes: bool,
    /// If the node has a [possible stop](baton_model::node::possible_stop), the log position of the
    /// reboot.
    pub possible_stop: Option<u64>,
    /// The result of [`Input::identity`].
    pub identity: Option<Identity>,
    /// The node that this one takes its power from.
    pub parent: Option<Parent>,
    /// If a power change of the node is queued, its position in the queue. Power-ons wait in one
    /// queue per rack.
    pub turn: Option<QueueStatus>,
    /// How long similar machines usually take until the first heartbeat of their deploy agent, if
    /// known.
    pub usual_boot: Option<Duration>,
    /// The stored objects that the current work reads: the
    /// [inputs](baton_model::inspection::report::inputs) of an inspection, the runbook of
    /// automated cleaning, or the recorded firmware versions.
    pub objects: &'a [Arc<Object>],
    /// The feature level of the cluster.
    pub level: u32,
    /// The configuration options that affect nodes.
    pub settings: &'a NodeSettings,
    /// The name of this conductor.
    pub host: &'a str,
    /// Fresh random bits for each input.
    pub randomness: Randomness,
    /// Further random bits, for the token of an event subscription. Every account of the BMC can
    /// read that token, so it must share no bits with other secrets.
    pub event_randomness: [u64; 2],
}

impl Context<'_> {
    /// Returns the part of the context that is needed by `end_early`, the function that ends a
    /// provisioning operation prematurely.
    pub(super) const fn environment(&self) -> Environment {
        Environment {
            provided: self.settings.provided,
            off_after_failed_cleaning: self.settings.off_after_failed_cleaning,
            off_after_failed_service: self.settings.off_after_failed_service,
        }
    }

    /// The change that records a power state.
    pub(super) const fn power(&self, state: Option<PowerState>, cause: PowerCause) -> NodeChange {
        NodeChange::Power {
            state,
            cause,
            notify: self.settings.notify,
        }
    }

    /// Whether the safeguards of power sync are active. They limit how many machines power sync
    /// powers on or off.
    pub(super) const fn has_safeguards(&self) -> bool {
        self.settings.safeguards.limit.is_some()
    }

    /// Whether power sync is allowed to read the machine but must not act on the result. That is
    /// the case during a firmware update of the node's parent or a child. It is also the case
    /// while the node's parent is off or in maintenance, because the node is then expected to be
    /// off or unreachable. The node's own update holds its lock, which stops power sync.
    pub(super) fn is_only_observed(&self) -> bool {
        self.relative_flashes
            || !planted("sync-parents") && self.parent.is_some_and(|parent| !parent.gives_power())
    }

    /// Whether power sync may change the machine's power state or the recorded one.
    pub(super) fn is_synced(&self, node: &NodeRecord) -> bool {
        node.wants_power_sync() && !self.is_only_observed()
    }

    /// Returns [`must_be_off`], with the exceptions that the node's record does not show.
    pub(super) fn must_be_off(&self, node: &NodeRecord) -> MustBeOff {
        match must_be_off(node) {
            MustBeOff::Stopped if !self.settings.force || self.is_only_observed() => {
                MustBeOff::Suspended
            }
            other => other,
        }
    }
}

/// Identifies the caller of a request, so that the actor can route the response. The actor assigns
/// it.
pub type CallerId = u64;

impl Input {
    /// If this is a power state, returns whose machine that is.
    #[must_use]
    pub fn identity(&self, state: &ClusterState, node: &NodeRecord) -> Option<Identity> {
        match self {
            Self::Response {
                result: Ok(CallResponse::Power(read)),
                ..
            } => state.identify(node, read),
            _ => None,
        }
    }
}

/// An event that the node core handles.
#[derive(Clone, Debug)]
pub enum Input {
    /// The timer has fired, or the actor wants the core to check its schedule.
    Wake,
    /// The node record has changed, because a Raft log entry was applied.
    Record(Arc<NodeRecord>),
    /// The response to [`Effect::Call`].
    Response {
        /// The call's ticket.
        ticket: Ticket,
        /// The response of the BMC or the deploy agent, or the error.
        result: Result<CallResponse, CallError>,
        /// How long the BMC took.
        rtt: Duration,
    },
    /// The response to [`Effect::SwitchRelatives`].
    Relatives {
        /// The effect's ticket.
        ticket: Ticket,
        /// `Ok` when all nodes have reached the power state; otherwise a message that names the
        /// failed node and the reason.
        result: Result<(), Box<str>>,
    },
    /// The response to [`Effect::Propose`]. The actor delivers the updated record before this
    /// input.
    Proposed {
        /// The proposal's ticket.
        ticket: Ticket,
        /// The reply of the Raft state machine, or the error with which the proposal has failed.
        result: Result<Reply, ProposeError>,
    },
    /// The response to [`Effect::Probe`].
    Probed {
        /// The probe's ticket.
        ticket: Ticket,
        /// The result; `None` if no conductor matches the `Prober`.
        probed: Option<Probed>,
    },
    /// The BMC has sent a Redfish event.
    Event {
        /// The earliest time for the read that the limit of the whole conductor allows.
        not_before: Mono,
    },
    /// The stream that `NodeCore::event_stream` names was opened, or has ended.
    Stream {
        /// The stream's ticket.
        ticket: Ticket,
        /// `Ok` if it is open; otherwise the reason why it is not.
        state: Result<(), Box<str>>,
    },
    /// The BMC has refused the login of the console, for this reason.
    ConsoleRefused(Box<str>),
    /// A request for this node.
    Request {
        /// The caller that gets the response.
        caller: CallerId,
        /// The API request's id.
        id: RequestId,
        /// The requested operation.
        request: NodeRequest,
    },
}

/// Selects the conductor that probes the BMC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Prober {
    /// The conductor at this index in the list that [`others`](baton_model::ownership::others)
    /// returns. The index wraps around at the end of the list.
    Other(usize),
    /// The conductor with this name.
    Host(Box<str>),
}

/// The result of a probe by another conductor.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Probed {
    /// The name of that conductor.
    pub host: Box<str>,
    /// The number of conductors that were available for the probe.
    pub others: usize,
    /// Whether that conductor has reached the BMC.
    pub reach: ProbeResult,
}

/// The error of a [`Call`]. Its message is suitable for `last_error`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The BMC, or the connection to it, has failed.
    #[error(transparent)]
    Bmc(#[from] BmcError),
    /// An earlier error of the BMC forbids the call: its circuit breaker is open, or it has refused
    /// the credentials.
    #[error("{message}")]
    Blocked {
        /// The error of the last call that was sent.
        last: BmcError,
        /// The last error as text, with the time of the next attempt.
        message: Box<str>,
    },
    /// The deploy agent, or a service that is called for the deployment, has failed.
    #[error(transparent)]
    Provision(#[from] ProvisionError),
    /// The conductor has not made the call, for a reason of its own, such as a full queue. That
    /// says nothing about the BMC.
    #[error("{0}")]
    Postponed(Box<str>),
    /// The BMC has refused a login that will be retried soon.
    #[error("{0}, although the password has worked before")]
    AwaitsLoginRetry(Box<str>),
    /// A fault of the conductor has lost the outcome of the call.
    #[error("{0}")]
    Lost(Box<str>),
}

impl CallError {
    /// Returns the HTTP status for a caller that waits for the result: 400 for an unsupported
    /// operation or a permanent `ProvisionError`, 503 for a transient `ProvisionError`, and
    /// otherwise 500 as in Ironic.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::Bmc(BmcError::Unsupported { .. }) => 400,
            Self::Provision(failure) if failure.is_final => 400,
            Self::Provision(_) => 503,
            _ => 500,
        }
    }

    /// Returns the BMC's error, from this call or from the one that blocks it; `None`
    /// if the BMC is not the cause.
    #[must_use]
    pub const fn bmc(&self) -> Option<&BmcError> {
        match self {
            Self::Bmc(error) | Self::Blocked { last: error, .. } => Some(error),
            Self::Provision(_) | Self::Postponed(_) | Self::AwaitsLoginRetry(_) | Self::Lost(_) => {
                None
            }
        }
    }

    /// Whether the error is transient: the BMC is busy, restarts, or did not respond.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::AwaitsLoginRetry(_) | Self::Lost(_))
            || self.bmc().map(BmcError::class) == Some(ErrorClass::Transient)
    }

    /// Returns whether the command of the call can have had an effect. If not, it is safe to send
    /// the command again, even if it is not idempotent.
    #[must_use]
    pub const fn delivery(&self) -> Delivery {
        match self {
            Self::Bmc(error) => error.delivery(),
            Self::Blocked { .. } | Self::Postponed(_) | Self::AwaitsLoginRetry(_) => {
                Delivery::NotSent
            }
            Self::Provision(_) | Self::Lost(_) => Delivery::Unknown,
        }
    }
}

/// An action that the actor performs for the core.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Make a call to the BMC or the deploy agent, under the node's current epoch. The epoch is a
    /// number that increases when another conductor takes the node over.
    Call {
        /// Identifies the response.
        ticket: Ticket,
        /// The call to make.
        call: Call,
        /// The priority in the sync pool.
        priority: Priority,
        /// See [`Job::limit`](crate::pool::Job::limit).
        limit: Option<Duration>,
    },
    /// Let another conductor probe the BMC.
    Probe {
        /// Identifies the response.
        ticket: Ticket,
        /// The conductor that probes.
        prober: Prober,
        /// Whether a running operation on the node is waiting for the result.
        is_urgent: bool,
    },
    /// Power the parent or child nodes on or off, and wait until they have reached that power
    /// state.
    SwitchRelatives {
        /// Identifies the response.
        ticket: Ticket,
        /// The nodes to power on or off.
        targets: Relatives,
        /// The request id to use for each of those nodes.
        id: RequestId,
        /// The power change to request.
        request: PowerRequest,
        /// How long the power changes may take.
        limit: Duration,
    },
    /// Propose changes of the node record to the Raft leader.
    Propose {
        /// Identifies the reply.
        ticket: Ticket,
        /// The node's epoch as the core knows it. The proposal is refused if this epoch is
        /// outdated.
        epoch: Epoch,
        /// If set, the proposal is refused unless the record still has this revision.
        expect: Option<Revision>,
        /// The changes, which are applied together.
        changes: Vec<NodeChange>,
    },
    /// Respond to a request.
    Respond {
        /// The caller from `Input::Request`.
        caller: CallerId,
        /// The result of the request.
        response: Result<NodeResponse, NodeError>,
    },
    /// Set the timer to this time, replacing the previous setting. This is always the last effect.
    WakeAt(Mono),
    /// Drop all cached state of the BMC, because its address or credentials have changed.
    ForgetBmc,
    /// Report that one pass of reading the BMC's sensors and event log has ended.
    SensorsRead {
        /// The counts to add to the metrics.
        counts: SensorCounts,
        /// Whether there are new readings to publish in a notification.
        should_publish: bool,
    },
    /// Write this event to the process log.
    Log(LogEvent),
}

impl Effect {
    pub(crate) const fn accept(caller: CallerId) -> Self {
        let response = Ok(NodeResponse::Accepted);
        Self::Respond { caller, response }
    }

    pub(crate) fn refuse(caller: CallerId, error: impl Into<NodeError>) -> Self {
        let response = Err(error.into());
        Self::Respond { caller, response }
    }
}

/// An event for the process log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are the log line's fields")]
pub enum LogEvent {
    /// The deploy agent has sent its first heartbeat after a boot.
    Booted {
        took: Duration,
    },
    /// The deploy agent was refused, or its boot does not proceed.
    BootProblem {
        problem: Box<str>,
    },
    ReadFailed {
        attempt: u32,
        attempts_max: u32,
        error: Box<str>,
    },
    Held {
        expected: PowerState,
        reason: HoldReason,
    },
    Forcing {
        actual: PowerState,
        recorded: PowerState,
    },
    Recorded {
        actual: PowerState,
        recorded: PowerState,
    },
    FirstState {
        actual: PowerState,
    },
    Faulted {
        reason: Box<str>,
    },
    Recovered {
        actual: PowerState,
    },
    PowerChanged {
        from: Option<PowerState>,
        to: Option<PowerState>,
        cause: PowerCause,
    },
    /// A clean, deploy or service step was stored as the running one.
    StepStarted {
        flow: Flow,
        step: Box<str>,
    },
    WorkFailed {
        error: Box<str>,
    },
    /// An optional command has failed, and the work continues without it.
    CommandSkipped {
        command: &'static str,
        error: Box<str>,
    },
    BootDeviceNotShown {
        error: Box<str>,
    },
    TasksUnreadable {
        error: Box<str>,
    },
    Moved {
        from: ProvisionState,
        /// The provision verb that caused the transition. `None` if the verb is unknown: this core
        /// did not propose the transition, and no single verb leads from `from` to `to`.
        event: Option<Verb>,
        to: ProvisionState,
    },
    LockRequested {
        purpose: &'static str,
    },
    LockTaken {
        purpose: &'static str,
        waited: Duration,
    },
    LockRefused {
        purpose: &'static str,
        /// The purpose for which the lock is currently held.
        held_for: Option<&'static str>,
    },
    LockReleased {
        purpose: &'static str,
        held: Duration,
    },
    TookOver {
        purpose: &'static str,
    },
    SessionRevoked {
        session: BmcSession,
    },
    SessionNotRevoked {
        session: BmcSession,
        error: Box<str>,
    },
    StaleWriteExpired {
        session: BmcSession,
    },
    LateResponse {
        ticket: Ticket,
    },
    LeaseLost,
    /// This conductor does not reach the BMC, and another one does.
    RouteBroken {
        reached_by: Box<str>,
    },
    RouteRepaired {
        host: Box<str>,
    },
    UsesPreviousPassword,
    NewPasswordWorks,
}

/// What `end_early`, which ends a provisioning operation prematurely, needs to know about the
/// configuration.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Environment {
    /// What the configuration provides, such as the services that connect machines to networks and
    /// volumes.
    pub(crate) provided: Provided,
    /// `poweroff_in_cleanfail`
    pub(crate) off_after_failed_cleaning: bool,
    /// `poweroff_in_servicefail`
    pub(crate) off_after_failed_service: bool,
}
