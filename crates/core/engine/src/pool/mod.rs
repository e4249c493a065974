//! The sync pool: decides when a call to a BMC is allowed to start. It schedules all such calls,
//! not only those of power sync.
//!
//! The pool handles priorities, limits, pacing, learned timeouts, the adaptive concurrency limit,
//! and the circuit breaker for a BMC that does not respond. [`crate::login`] tells it whether a
//! call may log in. The pool has no socket, timer or clock: its actor passes in `now` and carries
//! out the effects. Invariants: **at most one call per BMC is in flight**, and every submitted job
//! is either started or rejected, exactly once.

mod bmc_state;
mod concurrency_limit;
mod core;
mod histogram;
mod job;
mod pace;
mod precedence;
mod stats;

pub use self::core::{Effect, Ended, Outcome, SyncPool};
pub use histogram::Histogram;
pub use job::{Failure, Job, JobId, NotStarted, Priority, Report};
pub use stats::{BLOCKED_LOGINS_MAX, BlockedLogin, Counters, PoolStats, SLOWEST_MAX, SlowBmc};

#[cfg(test)]
mod tests;
