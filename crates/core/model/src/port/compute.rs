//! The traits for sending power events to Nova and reading its servers. They belong to the
//! *notifier*, the actor that delivers power events.

use super::BoxFuture;
use crate::node::power::{PowerRequest, PowerState};
use crate::outbox::{Contradiction, OutboxStats};
use std::borrow::Cow;
use std::fmt;
use std::time::Duration;
use uuid::Uuid;

/// One `power-update` event (Nova `os-server-external-events`, microversion 2.76).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PowerUpdate {
    /// The server.
    pub instance: Uuid,
    /// Its machine's state: on or off.
    pub state: PowerState,
}

/// Nova's status code for one event of a batch: 200 accepted, 400 invalid event, 404 server not
/// found, 422 server on no host. A batch that was accepted as a whole has a 200 for each event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ItemResult(pub u16);

/// What the compute service records of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerPower {
    /// The server's power state, and whether a task is running on the server. Nova drops power
    /// events during a task.
    Known {
        /// The state; `None` for those that are neither on nor off.
        state: Option<PowerState>,
        /// A task state is set.
        busy: bool,
    },
    /// Nova did not find the server.
    Gone,
}

/// Who is behind the stop that Nova is carrying out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopAuthor {
    /// A user of Nova.
    Tenant,
    /// Nova's periodic comparison of its servers with their machines.
    Comparison,
}

/// The reason why Nova is unavailable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnavailableCause {
    /// No connection.
    Unreachable,
    /// No response in time.
    Timeout,
    /// The connection broke before the response arrived.
    Reset,
    /// The response was malformed.
    Garbled,
    /// The identity service gave no token or no endpoint.
    Identity,
    /// An HTTP status that indicates a temporary failure.
    Status(u16),
}

impl fmt::Display for UnavailableCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable => f.write_str("unreachable"),
            Self::Timeout => f.write_str("timeout"),
            Self::Reset => f.write_str("reset"),
            Self::Garbled => f.write_str("garbled"),
            Self::Identity => f.write_str("identity"),
            Self::Status(code) => write!(f, "HTTP {code}"),
        }
    }
}

/// The failure of a whole batch. All its events are sent again: Nova may or may not have seen them,
/// and a duplicate does no harm.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ComputeError {
    /// Nova could not be reached or was busy (connection, time-out, 409, 429, 502, 503, 504).
    #[error("could not send power events to Nova: {reason}")]
    Unavailable {
        /// The kind of failure.
        cause: UnavailableCause,
        /// The error message of the network or of Nova.
        reason: Box<str>,
        /// The delay before a retry, if Nova sent one (`Retry-After`).
        retry_after: Option<Duration>,
    },
    /// Nova rejected the whole request, possibly because of one event in it (400, 404, 413, 500).
    #[error("Nova rejected a batch of power events (HTTP {code}): {reason}")]
    Batch {
        /// The status.
        code: u16,
        /// Nova's error message.
        reason: Box<str>,
    },
    /// Nova refused even a fresh token, or no token could be obtained. An operator has to check
    /// `[nova]`.
    #[error("Nova refused the power events; check [nova]: {reason}")]
    Refused {
        /// The status, if one came.
        code: u16,
        /// The service's error message.
        reason: Box<str>,
    },
    /// Nothing was sent, because this conductor lost the right to manage the nodes before the
    /// request went out.
    #[error("power events were not sent: this conductor does not manage the nodes any more")]
    Withheld,
}

impl ServerPower {
    /// Whether the server is at rest in this state.
    #[must_use]
    pub fn has_applied(self, wanted: PowerState) -> bool {
        matches!(self, Self::Known { state, busy: false } if state == Some(wanted))
    }
}

impl ComputeError {
    /// Returns a short label for statistics.
    #[must_use]
    pub fn label(&self) -> Cow<'static, str> {
        match self {
            Self::Unavailable { cause: trouble, .. } => trouble.to_string().into(),
            Self::Batch { code, .. } | Self::Refused { code, .. } => format!("HTTP {code}").into(),
            Self::Withheld => "withheld".into(),
        }
    }
}

/// Checks whether the sender may still send. Called right before a request is sent, after any
/// waiting.
pub type MaySend<'a> = &'a (dyn Fn() -> bool + Send + Sync);

/// Access to the compute service.
pub trait Compute: Send + Sync {
    /// Sends a batch in one request and returns one result per event, in order. Ends within a
    /// bounded time.
    fn power_update<'a>(
        &'a self,
        batch: &'a [PowerUpdate],
        may_send: MaySend<'a>,
    ) -> BoxFuture<'a, Result<Vec<ItemResult>, ComputeError>>;

    /// Reads Nova's power states of these servers; one result each, in order. Ends within a bounded
    /// time.
    fn server_power<'a>(
        &'a self,
        servers: &'a [Uuid],
    ) -> BoxFuture<'a, Result<Vec<ServerPower>, ComputeError>>;

    /// Finds out who is behind the running stop of a server; `None` if Nova does not say. The
    /// caller must set a timeout.
    fn stop_author(&self, _server: Uuid) -> BoxFuture<'_, Option<StopAuthor>> {
        Box::pin(async { None })
    }

    /// Returns the time since the last successful read, which tells a busy Nova from one that
    /// hangs; `None` before the first.
    fn time_since_read(&self) -> Option<Duration> {
        None
    }
}

/// What the API asks about Nova.
pub trait Notifier: Send + Sync {
    /// Like [`Compute::stop_author`], but ends within a minute.
    fn stop_author(&self, _instance: Uuid) -> BoxFuture<'_, Option<StopAuthor>> {
        Box::pin(async { None })
    }

    /// Returns the power change that Nova's `request` would undo, if Nova has not yet processed the
    /// event about that change.
    fn contradiction(&self, instance: Uuid, request: PowerRequest) -> Option<Contradiction>;

    /// Returns the delivery statistics for operators; at most a second old.
    fn stats(&self) -> OutboxStats;

    /// Whether a compute service is configured at all.
    fn is_sending(&self) -> bool;
}

/// A notifier that sends nothing, for a standalone baton and for tests.
#[derive(Clone, Copy, Debug, Default)]
pub struct Standalone;

impl Notifier for Standalone {
    fn contradiction(&self, _: Uuid, _: PowerRequest) -> Option<Contradiction> {
        None
    }

    fn stats(&self) -> OutboxStats {
        OutboxStats::default()
    }

    fn is_sending(&self) -> bool {
        false
    }
}
