//! The jobs that are submitted to the sync pool (the scheduler of BMC calls), and their results.

use crate::login::Permit;
use baton_model::endpoint::Endpoint;
use baton_model::env::Mono;
use baton_model::ids::{Epoch, NodeId, Ticket};
use baton_model::machine::{BmcError, Call, CallResponse, ErrorClass};
use baton_model::settings::PoolSettings;
use std::num::NonZeroU64;
use std::time::Duration;

/// The least time that a periodic read gets: enough for a login and a few requests to a slow BMC.
/// With a backlog, each job starts as late as it may, so with less they would all time out.
const PERIODIC_LEFT_MIN: Duration = Duration::from_secs(10);

/// The priority of a job, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Priority {
    /// A call of an emergency power-off. It goes first at its BMC, passes an open circuit breaker,
    /// and cancels a slow read. Otherwise it counts as `User`.
    Emergency,
    /// A person or a service is waiting for the result.
    User,
    /// A read of a machine that must be off, and may still run. It passes an open circuit breaker,
    /// because the node core paces these reads. Otherwise it counts as `Recovery`.
    StopCheck,
    /// A read that checks whether a node has recovered from a power fault.
    Recovery,
    /// The regular read of the power state.
    Sync,
    /// Sensor reads. They use only spare capacity, and their outcome neither opens nor closes the
    /// BMC's circuit breaker.
    Sensors,
}

impl Priority {
    /// The number of priorities that are scheduled and counted apart.
    pub const COUNT: usize = 4;
    /// Those priorities, most urgent first.
    pub const ALL: [Self; Self::COUNT] = [Self::User, Self::Recovery, Self::Sync, Self::Sensors];

    /// The position of this priority in [`Priority::ALL`].
    #[must_use]
    pub const fn index(self) -> usize {
        self.rank() as usize
    }

    const fn rank(self) -> u8 {
        match self {
            Self::Emergency | Self::User => 0,
            Self::StopCheck | Self::Recovery => 1,
            Self::Sync => 2,
            Self::Sensors => 3,
        }
    }
}

/// One call to a BMC, with its scheduling data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Job {
    /// The node that the call is made for.
    pub node: NodeId,
    /// The BMC to call, as returned by [`Endpoint::of`].
    pub endpoint: Endpoint,
    /// The priority of the job.
    pub priority: Priority,
    /// The call to make.
    pub call: Call,
    /// When the response is no longer useful. The pool rejects the job when too little time is
    /// left, and never gives the call a timeout that ends after this deadline.
    pub deadline: Mono,
    /// Replaces the timeout that the pool would choose. It is for checks, whose failure and
    /// duration say nothing about the BMC as a whole.
    pub limit: Option<Duration>,
    /// Whether a read of the power state counts only with the UUID of the machine, as during a
    /// fence. Otherwise that request is optional, and gets little time.
    pub needs_uuid: bool,
    /// The caller's id for this job; returned in the [`Report`].
    pub ticket: Ticket,
    /// The node's epoch when the job was submitted. The epoch is a counter that increases when
    /// another conductor takes the node over. It is checked before a write is sent to the BMC, so
    /// that a conductor that has lost the node sends none.
    pub epoch: Epoch,
    /// Decides whether the job starts after the BMC has refused a login.
    pub permit: Permit,
}

impl Job {
    /// Returns the time at which the job is rejected if it is still waiting.
    pub(super) fn start_by(&self, settings: &PoolSettings) -> Mono {
        let is_periodic = self.priority >= Priority::Sync && !self.call.is_write();
        self.deadline
            - if is_periodic {
                PERIODIC_LEFT_MIN
            } else {
                settings.left_min
            }
    }
}

/// The error of a job. Its text can end up in the node's `last_error`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failure {
    /// The BMC call was made and failed.
    #[error(transparent)]
    Bmc(#[from] BmcError),
    /// The call was never made, or was a read that was cancelled.
    #[error(transparent)]
    NotStarted(#[from] NotStarted),
    /// The call was made, but an internal fault of baton lost its outcome. If the call was a write,
    /// it is unknown whether it took effect.
    #[error("the outcome of `{operation}` was lost inside the conductor; see its log")]
    Lost {
        /// The name of the operation that was started.
        operation: &'static str,
    },
}

impl Failure {
    /// Returns the error class, which decides whether the job is retried and who is notified.
    #[must_use]
    pub const fn class(&self) -> ErrorClass {
        match self {
            Self::Bmc(error) => error.class(),
            Self::NotStarted(reason) => reason.class(),
            Self::Lost { .. } => ErrorClass::Transient,
        }
    }
}

/// The reason why the pool did not start a job.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotStarted {
    /// The circuit breaker of this BMC is open, because the BMC failed to respond several times in
    /// a row.
    #[error("{last} ({failures} failures in a row; baton tries again within {} s)", ceil_secs(.retry_in))]
    Silent {
        /// The error of the last call that was actually made.
        last: Box<BmcError>,
        /// The number of consecutive failures.
        failures: u32,
        /// The time until a job of the same priority is let through to test the BMC.
        retry_in: Duration,
    },
    /// The BMC has refused the job's credentials, and BMCs lock an account after repeated attempts.
    #[error(
        "{last}. baton does not log in again for {} s, so that the BMC does not lock the account. New credentials in \
         driver_info, the end of the maintenance or a later request allow a login earlier, within a limit",
        ceil_secs(.retry_in)
    )]
    LoginBlocked {
        /// The refusal of the BMC.
        last: Box<BmcError>,
        /// The time until one login is attempted even without new credentials.
        retry_in: Duration,
    },
    /// The BMC asked for a pause that ends after the job's deadline.
    #[error("{last}; the BMC requested a pause of {} s", ceil_secs(.retry_in))]
    Busy {
        /// The BMC's error.
        last: Box<BmcError>,
        /// The time until the pause ends.
        retry_in: Duration,
    },
    /// The job could not be started in time for its deadline.
    #[error("`{operation}` timed out after {} ms in the queue: {reason}", waited.as_millis())]
    Late {
        /// The name of the job's operation.
        operation: &'static str,
        /// How long the job has waited.
        waited: Duration,
        /// What the job was waiting for.
        reason: &'static str,
    },
    /// The queue of this BMC, or of the whole pool, is full.
    #[error("`{operation}` was not queued: {waiting} jobs wait {scope}, which is the queue limit")]
    PoolFull {
        /// The name of the job's operation.
        operation: &'static str,
        /// The number of waiting jobs.
        waiting: usize,
        /// `for this BMC` or `in this conductor`.
        scope: &'static str,
    },
    /// The conductor is not allowed to write to this node's BMC. Either its lease (its time-limited
    /// session in the cluster) has ended, or another conductor has taken the node over, which
    /// changes the node's epoch.
    #[error("`{operation}` was not sent: this conductor's lease has expired")]
    LeaseOver {
        /// The name of the job's operation.
        operation: &'static str,
    },
    /// The read had begun, and was in the way of a more urgent call.
    #[error("`{operation}` was cancelled for a more urgent call")]
    Cancelled {
        /// The name of the job's operation.
        operation: &'static str,
    },
    /// The node was deleted or has moved to another BMC.
    #[error("`{operation}` was dropped: the node no longer uses this BMC")]
    Forgotten {
        /// The name of the job's operation.
        operation: &'static str,
    },
}

impl NotStarted {
    /// Returns the error class, which decides whether the job is retried and who is notified.
    #[must_use]
    pub const fn class(&self) -> ErrorClass {
        match self {
            Self::LoginBlocked { .. } => ErrorClass::NeedsOperator,
            Self::Silent { .. }
            | Self::Busy { .. }
            | Self::Late { .. }
            | Self::PoolFull { .. }
            | Self::LeaseOver { .. }
            | Self::Cancelled { .. }
            | Self::Forgotten { .. } => ErrorClass::Transient,
        }
    }

    /// Returns the delay after which a retry may succeed; `None` if that is not known.
    #[must_use]
    pub const fn retry_in(&self) -> Option<Duration> {
        match self {
            Self::Silent { retry_in, .. }
            | Self::LoginBlocked { retry_in, .. }
            | Self::Busy { retry_in, .. } => Some(*retry_in),
            Self::Late { .. }
            | Self::PoolFull { .. }
            | Self::LeaseOver { .. }
            | Self::Cancelled { .. }
            | Self::Forgotten { .. } => None,
        }
    }

    /// Returns the BMC's last error if that error is the reason. The caller then handles the
    /// reason like the error itself. Returns `None` for reasons that are unrelated to the
    /// BMC, such as a full queue.
    #[must_use]
    pub const fn last_error(&self) -> Option<&BmcError> {
        match self {
            Self::Silent { last, .. }
            | Self::LoginBlocked { last, .. }
            | Self::Busy { last, .. } => Some(last),
            Self::Late { .. }
            | Self::PoolFull { .. }
            | Self::LeaseOver { .. }
            | Self::Cancelled { .. }
            | Self::Forgotten { .. } => None,
        }
    }
}

/// Returns whole seconds for messages, rounded up so that they never show "in 0 s".
const fn ceil_secs(span: &Duration) -> u64 {
    span.as_secs() + if span.subsec_nanos() > 0 { 1 } else { 0 }
}

/// The result of one job, for its caller. There is exactly one per job.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// The node.
    pub node: NodeId,
    /// The caller's id for the job.
    pub ticket: Ticket,
    /// When the call started; `None` if it never did. A read that started before a power action
    /// ended proves nothing about the result of that action.
    pub started: Option<Mono>,
    /// When the outcome was known.
    pub finished: Mono,
    /// How long the call took, if one was made.
    pub rtt: Option<Duration>,
    /// The response or the error.
    pub outcome: Result<CallResponse, Failure>,
}

/// Names one submitted job, in order of arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct JobId(pub(super) NonZeroU64);

/// Which of two separate concurrency limits a call counts against. `Suspect` is for calls to BMCs
/// that failed last time, and for calls that take much longer than usual.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lane {
    Healthy = 0,
    Suspect = 1,
    /// The calls of a stop to a BMC that did not respond. No limit of a block applies, because the
    /// other BMCs of a row can stay dark for long.
    Stop = 2,
}

/// A `Lane` and a `Priority`, combined into one number. The pool keeps one set of startable jobs
/// per class, and this number is the index of the set.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Class(u8);

pub(super) const LANES: usize = 3;
pub(super) const CLASSES: usize = LANES * Priority::COUNT;

impl Class {
    pub(super) const fn new(lane: Lane, priority: Priority) -> Self {
        Self(lane as u8 * 4 + priority.rank())
    }

    pub(super) const fn index(self) -> usize {
        self.0 as usize
    }

    pub(super) const fn lane(self) -> Lane {
        match self.index() / Priority::COUNT {
            0 => Lane::Healthy,
            1 => Lane::Suspect,
            _ => Lane::Stop,
        }
    }

    pub(super) const fn is_user(self) -> bool {
        self.index().is_multiple_of(Priority::COUNT)
    }

    pub(super) const fn is_sensors(self) -> bool {
        self.index() % Priority::COUNT == Priority::Sensors.index()
    }

    /// Returns all classes, sorted by priority as given in `order`. The classes of sensor calls
    /// come last.
    pub(super) const fn all(order: [Priority; Priority::COUNT - 1]) -> [Self; CLASSES] {
        let [a, b, c] = order;
        [
            Self::new(Lane::Healthy, a),
            Self::new(Lane::Stop, a),
            Self::new(Lane::Suspect, a),
            Self::new(Lane::Healthy, b),
            Self::new(Lane::Stop, b),
            Self::new(Lane::Suspect, b),
            Self::new(Lane::Healthy, c),
            Self::new(Lane::Stop, c),
            Self::new(Lane::Suspect, c),
            Self::new(Lane::Healthy, Priority::Sensors),
            Self::new(Lane::Stop, Priority::Sensors),
            Self::new(Lane::Suspect, Priority::Sensors),
        ]
    }
}
