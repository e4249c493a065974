//! What goes into the node core and what comes out of it: context, inputs, effects, notes.

use super::early_end::Environment;
use super::held::HoldReason;
use super::knobs::Knobs;
use super::power::{PowerCause, PowerRequest, PowerState};
use super::provision::{ProvisionState, Verb};
use super::queued::Turn;
use super::ramdisk::Chance;
use super::record::NodeRecord;
use super::relatives::{Parent, Relatives};
use crate::command::{NodeChange, Reply};
use crate::corrections;
use crate::env::Mono;
use crate::ids::{Epoch, RequestId, Revision, Ticket, WallMs};
use crate::machine::{AgentFailure, Answer, BmcError, BmcSession, Call, ErrorClass, SensorCounts};
use crate::object::Object;
use crate::planted::planted;
use crate::pool::Priority;
use crate::port::cluster::ProposeError;
use crate::port::node::{NodeAnswer, NodeError, NodeRequest, Reach};
use std::sync::Arc;
use std::time::Duration;

/// What holds while one input is handled.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// Monotonic now.
    pub now: Mono,
    /// Wall now, for labels.
    pub wall: WallMs,
    /// The feature level of the cluster.
    pub level: u32,
    /// Until when this conductor may act on the node. Past it nothing is sent to a BMC.
    pub lease_until: Mono,
    /// Whether this conductor owns the node now. A holder that does not finishes its work and begins nothing new.
    pub is_owner: bool,
    /// Whether the node's open intent is held by another conductor that lives. It finishes its work; nobody claims it.
    pub other_holds: bool,
    /// Whether nodes without a power supply of their own have this one as their parent.
    pub has_children: bool,
    /// Whether its parent or one of its children has a firmware update.
    pub relative_flashes: bool,
    /// The node that this one takes its power from.
    pub parent: Option<Parent>,
    /// The turn of its queued power change.
    pub turn: Option<Turn>,
    /// How long machines like this one usually take until their deploy agent calls, if that is known.
    pub usual_boot: Option<Duration>,
    /// The objects that the work at hand reads: the [inputs](crate::inspection::report::inputs) of an inspection, the runbook of
    /// automated cleaning.
    pub written: &'a [Arc<Object>],
    /// The options.
    pub knobs: &'a Knobs,
    /// The name of this conductor, for texts.
    pub host: &'a str,
    /// Random bits, other ones each time.
    pub chance: Chance,
}

impl Context<'_> {
    /// What work that ends early needs to know.
    pub(super) const fn environment(&self) -> Environment {
        Environment {
            level: self.level,
            provided: self.knobs.provided,
        }
    }

    /// Whether power sync has its safeguards: they are switched on, and the cluster can store holds.
    pub(super) const fn has_brake(&self) -> bool {
        self.level >= corrections::LEVEL && self.knobs.safeguards.limit.is_some()
    }

    /// Whether the machine is read and nothing follows from what it says: firmware is written to it or to a relative, or its parent is
    /// off or in maintenance, and then a child without power, or without an answer, is as it should be.
    pub(super) fn is_only_observed(&self, node: &NodeRecord) -> bool {
        /// `driver_internal_info` key that says a firmware update runs.
        const FIRMWARE_UPDATE: &str = "\"redfish_fw_updates\"";
        node.driver_internal_info.as_str().contains(FIRMWARE_UPDATE)
            || self.relative_flashes
            || !planted("sync-parents") && self.parent.is_some_and(|parent| !parent.gives_power())
    }

    /// Whether power sync may change the machine's power, or what is recorded of it.
    pub(super) fn is_synced(&self, node: &NodeRecord) -> bool {
        node.wants_power_sync() && !self.is_only_observed(node)
    }
}

/// Who asked, so that the answer finds its way back. Chosen by the actor.
pub type Asker = u64;

/// What can happen to a node.
#[derive(Clone, Debug)]
pub enum Input {
    /// The timer fired, or somebody wants the schedule to be looked at.
    Wake,
    /// The record was changed by an applied entry.
    Record(Arc<NodeRecord>),
    /// The answer to [`Effect::Call`].
    Answer {
        /// The call's ticket.
        ticket: Ticket,
        /// What the machine said, or why it said nothing.
        result: Result<Answer, ReadError>,
        /// How long the BMC took.
        rtt: Duration,
    },
    /// The answer to [`Effect::SwitchRelatives`].
    Relatives {
        /// The question's ticket.
        ticket: Ticket,
        /// `Ok` once all of them are where they were to be, or which is not and why.
        result: Result<(), Box<str>>,
    },
    /// The answer to [`Effect::Propose`]. The actor hands in the record as applied first.
    Proposed {
        /// The proposal's ticket.
        ticket: Ticket,
        /// What came of it.
        result: Result<Reply, ProposeError>,
    },
    /// The answer to [`Effect::Probe`].
    Probed {
        /// The probe's ticket.
        ticket: Ticket,
        /// `None` if there is no such conductor.
        probed: Option<Probed>,
    },
    /// A request for work.
    Request {
        /// Who asked.
        asker: Asker,
        /// The API request's id.
        id: RequestId,
        /// What is wanted.
        request: NodeRequest,
    },
}

/// The conductor that is to try the BMC.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Prober {
    /// The one at this place of [`others`](crate::ownership::others), counted round and round.
    Other(usize),
    /// The one of this name.
    Host(Box<str>),
}

/// What another conductor has found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Probed {
    /// Its name.
    pub host: Box<str>,
    /// How many conductors could have been asked.
    pub others: usize,
    /// The result.
    pub reach: Reach,
}

/// Why a question to a BMC got no answer. The text is for `last_error`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// The BMC, or the way to it, failed.
    #[error(transparent)]
    Bmc(#[from] BmcError),
    /// A breaker answered from memory: nothing was sent this time.
    #[error("{words}")]
    Barred {
        /// What the BMC did when it was asked last.
        last: BmcError,
        /// The same, and when it is asked again.
        words: Box<str>,
    },
    /// The deploy agent, or what is done for it, failed.
    #[error(transparent)]
    Agent(#[from] AgentFailure),
    /// The pool had no room; nothing was sent and nothing is known of the BMC.
    #[error("{0}")]
    NoRoom(Box<str>),
}

impl ReadError {
    /// The status of the answer to a caller who waits: 400 where the machine cannot do it, else 500 as in Ironic.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::Bmc(BmcError::Unsupported { .. }) => 400,
            Self::Agent(failure) if failure.is_final => 400,
            Self::Agent(_) => 503,
            _ => 500,
        }
    }

    /// What the BMC did, now or when it was asked last; `None` if that is not what stood in the way.
    #[must_use]
    pub const fn bmc(&self) -> Option<&BmcError> {
        match self {
            Self::Bmc(error) | Self::Barred { last: error, .. } => Some(error),
            Self::Agent(_) | Self::NoRoom(_) => None,
        }
    }

    /// Whether time may heal it: the BMC is busy, restarts, or did not answer.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        self.bmc()
            .is_some_and(|error| matches!(error.class(), ErrorClass::Transient))
    }

    /// Whether it is certain that nothing was carried out, so that any command may be sent again.
    #[must_use]
    pub const fn had_no_effect(&self) -> bool {
        match self {
            Self::Barred { .. } | Self::NoRoom(_) => true,
            Self::Bmc(error) => {
                matches!(error, BmcError::Busy { .. } | BmcError::SessionOver { .. })
            }
            Self::Agent(_) => false,
        }
    }
}

/// What the actor is to do.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Say something to the machine, under the present tenure.
    Call {
        /// Comes back with the answer.
        ticket: Ticket,
        /// What.
        call: Call,
        /// Who waits for it.
        priority: Priority,
    },
    /// Have another conductor try the BMC.
    Probe {
        /// Comes back with the answer.
        ticket: Ticket,
        /// Which one.
        prober: Prober,
        /// Whether work waits for the result.
        is_urgent: bool,
    },
    /// Switch other machines, and wait until they are there.
    SwitchRelatives {
        /// Comes back with the answer.
        ticket: Ticket,
        /// Which ones.
        whom: Relatives,
        /// The id of the request to each of them.
        id: RequestId,
        /// What.
        request: PowerRequest,
        /// How long it may take.
        limit: Duration,
    },
    /// Propose changes of the record.
    Propose {
        /// Comes back with the reply.
        ticket: Ticket,
        /// The tenure.
        epoch: Epoch,
        /// Refuse if the record moved on.
        expect: Option<Revision>,
        /// The changes.
        changes: Vec<NodeChange>,
    },
    /// Answer a request.
    Answer {
        /// Who asked.
        asker: Asker,
        /// The answer.
        answer: Result<NodeAnswer, NodeError>,
    },
    /// Be woken at this time, and forget any earlier wish. Emitted last.
    WakeAt(Mono),
    /// Forget what is remembered about the BMC: its address or credentials changed.
    ForgetBmc,
    /// Sensors and event log have been read.
    Sensed {
        /// For the metrics.
        counts: SensorCounts,
        /// Whether there are new readings for a notification.
        is_to_send: bool,
    },
    /// Log this.
    Note(Note),
}

/// Something worth a line in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are the log line's fields")]
pub enum Note {
    /// The deploy agent has called after a boot.
    Booted {
        took: Duration,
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
    WorkFailed {
        error: Box<str>,
    },
    /// The BMC did not take a command, and the work goes on without it.
    GoneWithout {
        command: &'static str,
        error: Box<str>,
    },
    Moved {
        from: ProvisionState,
        /// None if the node was moved by somebody else, and in several steps at once.
        event: Option<Verb>,
        to: ProvisionState,
    },
    LockWanted {
        purpose: &'static str,
    },
    LockTaken {
        purpose: &'static str,
        waited: Duration,
    },
    LockRefused {
        purpose: &'static str,
        /// What it is held for.
        held_for: Option<&'static str>,
    },
    LockReleased {
        purpose: &'static str,
        held: Duration,
    },
    TookOver {
        purpose: &'static str,
    },
    Fenced {
        session: BmcSession,
    },
    NotFenced {
        session: BmcSession,
        error: Box<str>,
    },
    WaitedOut {
        session: BmcSession,
    },
    LateAnswer {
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
