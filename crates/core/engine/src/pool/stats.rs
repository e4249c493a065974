//! The counters and statistics of the sync pool (the scheduler of BMC calls), for the admin
//! endpoint and the metrics.
//!
//! The *suspect lane* is a separate concurrency limit for calls to failing BMCs, and for calls that
//! take much longer than usual.

use super::histogram::Histogram;
use super::job::{NotStarted, Priority};
use baton_model::duration::millis;
use baton_model::endpoint::BmcKey;
use baton_model::ids::NodeId;
use baton_model::port::power::{PoolReport, RefusedBmc, SlowNode};
use std::time::Duration;

/// The maximum number of BMCs in the list of the slowest BMCs.
pub const SLOWEST_MAX: usize = 20;
/// The maximum number of BMCs in the list of those that refused their credentials. A failed
/// password rotation affects thousands of BMCs in the same way, so a hundred examples suffice.
pub const BLOCKED_LOGINS_MAX: usize = 100;

/// Counts since the start of the process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Jobs submitted.
    pub submitted: u64,
    /// Jobs started, by [`Priority::index`].
    pub started: [u64; Priority::COUNT],
    /// Calls that a BMC responded to, including rejected commands.
    pub answered: u64,
    /// Calls without a response or connection.
    pub silent: u64,
    /// Calls that failed because the BMC refused the credentials.
    pub auth_refused: u64,
    /// Calls that failed otherwise.
    pub failed: u64,
    /// Jobs rejected by an open circuit breaker.
    pub refused_silent: u64,
    /// Jobs that did not start because the BMC has refused their credentials.
    pub refused_auth: u64,
    /// Jobs rejected because the BMC had asked for a pause.
    pub refused_busy: u64,
    /// Jobs that could not be started in time for their deadline.
    pub refused_late: u64,
    /// Jobs that did not fit into a queue.
    pub refused_full: u64,
    /// Jobs dropped because their node no longer uses the BMC.
    pub refused_forgotten: u64,
    /// Writes to BMCs that were not sent, because this conductor's lease on the node had expired.
    pub refused_lease: u64,
    /// Calls that took so long that they were moved to the suspect lane.
    pub moved_late: u64,
    /// Calls whose outcome was lost.
    pub lost: u64,
    /// The round-trip times of answered calls.
    pub rtt: Histogram,
    /// Waits from submission to start, by [`Priority::index`].
    pub waited: [Histogram; Priority::COUNT],
}

impl Counters {
    pub(super) fn record_start(&mut self, priority: Priority, waited: Duration) {
        self.started[priority.index()] += 1;
        self.waited[priority.index()].record(waited);
    }

    pub(super) const fn refused(&mut self, refusal: &NotStarted) {
        let count = match refusal {
            NotStarted::Silent { .. } => &mut self.refused_silent,
            NotStarted::LoginBlocked { .. } => &mut self.refused_auth,
            NotStarted::Busy { .. } => &mut self.refused_busy,
            NotStarted::Late { .. } => &mut self.refused_late,
            NotStarted::PoolFull { .. } => &mut self.refused_full,
            NotStarted::LeaseOver { .. } => &mut self.refused_lease,
            NotStarted::Forgotten { .. } | NotStarted::Cancelled { .. } => {
                &mut self.refused_forgotten
            }
        };
        *count += 1;
    }
}

/// The pool at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolStats {
    /// The current limit of concurrent calls to healthy BMCs.
    pub limit: usize,
    /// Calls in flight to healthy BMCs.
    pub in_flight: usize,
    /// Calls in flight in the suspect lane.
    pub suspects_in_flight: usize,
    /// Jobs waiting, by [`Priority::index`].
    pub waiting: [usize; Priority::COUNT],
    /// The number of BMCs whose state the pool keeps.
    pub bmcs: usize,
    /// BMCs that did not respond to their last call, including those with open breakers.
    pub silent: usize,
    /// Open circuit breakers.
    pub breakers_open: usize,
    /// The number of BMCs that have refused credentials, which are not tried now.
    pub blocked_logins_total: usize,
    /// Those BMCs, at most [`BLOCKED_LOGINS_MAX`].
    pub blocked_logins: Vec<BlockedLogin>,
    /// The slowest BMCs, slowest first, at most [`SLOWEST_MAX`].
    pub slowest: Vec<SlowBmc>,
    /// Counts since the start.
    pub counters: Counters,
}

/// A BMC that refused its credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedLogin {
    /// The BMC.
    pub bmc: BmcKey,
    /// The node that submitted the last job.
    pub node: NodeId,
    /// How long the BMC has been refusing the login.
    pub since: Duration,
    /// The time until the next login attempt.
    pub retry_in: Duration,
    /// The BMC's refusal.
    pub error: Box<str>,
}

/// A slow BMC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowBmc {
    /// The BMC.
    pub bmc: BmcKey,
    /// The node that submitted the last job.
    pub node: NodeId,
    /// The BMC's smoothed round-trip time.
    pub rtt: Duration,
}

impl From<PoolStats> for PoolReport {
    fn from(stats: PoolStats) -> Self {
        let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        Self {
            limit: count(stats.limit),
            in_flight: [stats.in_flight, stats.suspects_in_flight].map(count),
            waiting: std::array::from_fn(|priority| count(stats.waiting[priority])),
            bmcs: count(stats.bmcs),
            silent: count(stats.silent),
            breakers_open: count(stats.breakers_open),
            blocked_logins_total: count(stats.blocked_logins_total),
            blocked_logins: stats
                .blocked_logins
                .into_iter()
                .map(|broken| RefusedBmc {
                    node: broken.node,
                    since_ms: millis(broken.since),
                    retry_in_ms: millis(broken.retry_in),
                    error: broken.error,
                })
                .collect(),
            slowest: stats
                .slowest
                .into_iter()
                .map(|slow| SlowNode {
                    node: slow.node,
                    rtt_us: u64::try_from(slow.rtt.as_micros()).unwrap_or(u64::MAX),
                })
                .collect(),
        }
    }
}
