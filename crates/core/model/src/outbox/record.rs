//! The replicated records of power events, which tell Nova that a machine was powered on or off. A
//! record holds the newest event of an instance and the outcome of its delivery. A *dead letter* is
//! an event that could not be delivered and waits for an operator.
//!
//! There is one record per instance, so waiting events, dead letters and delivered events together
//! are bounded by the number of instances. A record is deleted when its instance has left the node
//! and nothing remains to be sent.

use crate::command::Session;
use crate::ids::{NodeId, WallMs};
use crate::level::Since;
use crate::node::power::{PowerCause, PowerState};
use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

/// Limit of waiting events: two for each machine of the largest fleet (100,000). A further event
/// becomes a dead letter of its instance, so memory is bounded and no event is lost silently.
pub const WAITING_MAX: usize = 200_000;

/// The maximum number of events that one command in the Raft log refers to. At 32 bytes per event,
/// the log entry stays far below the store's limit of 64 KiB.
pub const NAMED_MAX: usize = 1000;

/// The newest power change of an instance, and the status of its delivery to Nova.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OutboxEvent {
    /// The position of the change in the Raft log (`Position::serial`). A newer event has a higher
    /// position, so a late acknowledgement of an old event cannot be mistaken for an
    /// acknowledgement of the new event.
    pub seq: u64,
    /// The machine.
    pub node: NodeId,
    /// The instance on it.
    pub instance: Uuid,
    /// The state to report: on or off.
    pub state: PowerState,
    /// Why it changed.
    pub cause: PowerCause,
    /// When it changed, by the wall clock of the node's conductor.
    pub at: WallMs,
    /// The conductor that could have a request to Nova in flight for this instance, identified by
    /// its cluster session. Any other session that wants to send the event must first record itself
    /// here, and then wait until such a request has ended.
    pub sender: Session,
    /// The delivery status.
    pub status: EventStatus,
    /// Whether a request from `sender` to Nova could still be in flight for this instance, although
    /// the outcome of this event is known.
    pub in_doubt: bool,
    /// The state that Nova is shown until it has accepted the event.
    #[serde(with = "Since::<2>")]
    pub before: Option<PowerState>,
}

/// The delivery status of a power event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum EventStatus {
    /// Not delivered yet.
    Waiting,
    /// Delivered to Nova.
    Delivered {
        /// When the delivery was recorded in the log.
        at: WallMs,
        /// Whether baton read the server's state back from Nova to confirm the delivery, and with
        /// what result.
        how: Delivery,
    },
    /// A dead letter: Nova will never accept the event. An operator resends or drops it.
    Dead {
        /// When it was given up.
        at: WallMs,
        /// The reason why it was given up.
        reason: DeadReason,
    },
}

/// How certain it is that Nova has recorded a delivered event.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Delivery {
    /// Nova accepted the event, and baton did not read the server's state back to check it.
    Accepted,
    /// Nova accepted the event, and its record of the server matched afterwards.
    Confirmed,
    /// Nova accepted the event each time it was sent, but Nova's record of the server still
    /// differed after the last attempt.
    Unconfirmed,
}

impl Delivery {
    /// Returns a description for operators.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Confirmed => "confirmed",
            Self::Unconfirmed => "accepted, but the server's recorded state differs",
        }
    }
}

/// Why an event became a dead letter.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum DeadReason {
    /// Nova's status code for the last attempt.
    Code(u16),
    /// [`WAITING_MAX`] other events were already waiting.
    NoRoom,
}

impl fmt::Display for DeadReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Code(400) => {
                f.write_str("the compute service rejected the event as malformed (400)")
            }
            Self::Code(404) => f.write_str("the compute service did not find the server (404)"),
            Self::Code(422) => f.write_str("the server is on no host of the compute service (422)"),
            Self::Code(code) => write!(f, "the compute service failed on this event ({code})"),
            Self::NoRoom => write!(f, "{WAITING_MAX} events were waiting already"),
        }
    }
}

impl OutboxEvent {
    /// Whether the event is still to be delivered.
    #[must_use]
    pub fn is_waiting(&self) -> bool {
        self.status == EventStatus::Waiting
    }

    /// Whether Nova has recorded the change, as far as baton knows.
    #[must_use]
    pub fn is_recorded(&self) -> bool {
        matches!(self.status, EventStatus::Delivered { how, .. } if how != Delivery::Unconfirmed)
    }

    /// Whether Nova had another state for the server when baton last looked.
    #[must_use]
    pub fn is_unconfirmed(&self) -> bool {
        matches!(self.status, EventStatus::Delivered { how, .. } if how == Delivery::Unconfirmed)
    }

    /// Whether an operator has to decide about it.
    #[must_use]
    pub const fn is_dead(&self) -> bool {
        matches!(self.status, EventStatus::Dead { .. })
    }
}
