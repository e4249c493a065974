//! Learns from the outcome of a call to a BMC: updates the pool's state for that BMC, the
//! concurrency limit and the suspect quota. The pool is the scheduler of all BMC calls.
//!
//! *Suspects* are calls to a BMC that did not respond last time, and calls that take much longer
//! than usual. They run in a separate set of slots, the *suspect lane*. The *suspect quota* is the
//! number of these slots.

use super::{BmcError, BmcKey, Flight, Job, Lane, Mono, Outcome, Priority, SyncPool};
use baton_model::machine::Call;
use std::time::Duration;

/// The minimum number of concurrent calls in the suspect lane.
const SUSPECT_QUOTA_MIN: usize = 32;
/// The number of BMCs that `sweep` checks for eviction whenever a job ends. At two per job, it
/// takes N/2 jobs to check N BMCs.
const SWEEP_STEP: usize = 2;

impl<T> SyncPool<T> {
    pub(super) fn learn(
        &mut self,
        now: Mono,
        job: &Job,
        flight: Flight,
        rtt: Duration,
        outcome: Outcome<'_>,
    ) {
        let jitter = self.next_random();
        let Some(state) = self.bmcs.get_mut(&job.endpoint.bmc) else {
            return;
        };
        let was_suspect = state.is_suspect();
        if matches!(outcome, Outcome::NotMade) {
            self.counters.refused_lease += 1;
            state.in_flight = None;
            return;
        }
        state.end_call(job.call.is_write(), now);
        let mut answered = false;
        match outcome {
            Outcome::NotMade => {}
            Outcome::Cancelled => return,
            Outcome::Lost => self.counters.lost += 1,
            Outcome::Answered if job.call.is_about_upload() => self.counters.answered += 1,
            // A BMC can fail to report its sensors and still report the power state normally. So a
            // failed sensor call does not mark the BMC as unhealthy.
            Outcome::Failed(error) if job.priority == Priority::Sensors => {
                self.counters.failed += 1;
                if flight.timeout_counts && matches!(error, BmcError::Silent { .. }) {
                    self.sensor_concurrency.silent(flight.started);
                }
            }
            Outcome::Answered if job.priority == Priority::Sensors => {
                answered = true;
                self.counters.answered += 1;
                state.used_session(now);
                self.sensor_concurrency.answered(now, flight.started, None);
            }
            Outcome::Failed(BmcError::Refused { .. }) if flight.has_left => {
                self.counters.auth_refused += 1;
            }
            Outcome::Failed(error @ BmcError::Refused { .. }) => {
                self.counters.auth_refused += 1;
                state.refused(job.node, (error.clone(), job.permit), now, &self.settings);
            }
            // One resource that hangs or asks for a pause must not delay the command.
            Outcome::Failed(_) if job.limit.is_some() => self.counters.failed += 1,
            Outcome::Answered if job.limit.is_some() => {
                answered = true;
                self.counters.answered += 1;
                state.record_response(None, now);
            }
            Outcome::Answered
            | Outcome::Failed(
                BmcError::Declined { .. }
                | BmcError::Unsupported { .. }
                | BmcError::OtherMachine { .. }
                | BmcError::BootDeviceNotShown { .. }
                | BmcError::PasswordChangeRequired { .. },
            ) => {
                answered = true;
                let inflation = state.record_response(Some(rtt), now);
                self.counters.answered += 1;
                self.counters.rtt.record(rtt);
                // Leave out the round-trip times of long operations: only those of short reads
                // indicate the load of the network.
                self.concurrency.answered(
                    now,
                    flight.started,
                    inflation.filter(|_| !job.call.is_long()),
                );
            }
            Outcome::Failed(error @ (BmcError::Silent { .. } | BmcError::Unreachable { .. })) => {
                self.counters.silent += 1;
                if flight.timeout_counts {
                    state.silent(error.clone(), now, jitter, &self.settings);
                    let silent = matches!(error, BmcError::Silent { .. });
                    // A conductor makes a `LogIn` call to test a BMC that another conductor cannot
                    // reach. The call is expected to fail, so its timeout does not indicate
                    // overload.
                    if silent && !was_suspect && job.call != Call::LogIn {
                        self.concurrency.silent(flight.started);
                    }
                }
            }
            Outcome::Failed(error @ BmcError::Busy { retry_after, .. }) => {
                self.counters.failed += 1;
                state.busy(error.clone(), *retry_after, now, &self.settings);
            }
            Outcome::Failed(BmcError::Garbled { .. } | BmcError::Tls { .. }) => {
                // The BMC is reachable, but the call was incomplete, so its duration is not
                // recorded as a round-trip time.
                self.counters.failed += 1;
                state.record_response(None, now);
            }
            // No request reached a BMC, so its state stays unchanged.
            Outcome::Failed(
                BmcError::Misconfigured { .. }
                | BmcError::SessionOver { .. }
                | BmcError::ClientBusy { .. },
            ) => {
                self.counters.failed += 1;
            }
        }
        if answered {
            state.refusals.remove(job.node, job.permit.credentials);
        }
        if flight.lane == Lane::Suspect {
            self.adapt_suspects(answered);
        }
    }

    /// Adapts the suspect quota after a call in the suspect lane has ended.
    ///
    /// A timeout suggests a dead BMC, whose calls cause no load, so the quota grows by one. A
    /// response suggests that the BMC is alive and the network is slow, so the quota shrinks by
    /// four. A response weighs more because it is the stronger evidence: a dead BMC never responds,
    /// but an overloaded network can also make most calls time out.
    pub(super) fn adapt_suspects(&mut self, answered: bool) {
        let least = SUSPECT_QUOTA_MIN.max(self.concurrency.limit() / 4);
        let quota = if answered {
            self.suspect_quota.saturating_sub(4)
        } else {
            self.suspect_quota.saturating_add(1)
        };
        self.suspect_quota = quota.max(least).min(self.settings.suspects_max);
    }

    /// Drops the state of BMCs that have had no job for a long time.
    pub(super) fn sweep(&mut self, now: Mono) {
        for _ in 0..SWEEP_STEP {
            let Some((key, state)) = self.bmcs.range(self.sweep_from..).next() else {
                self.sweep_from = BmcKey(0);
                return;
            };
            let key = *key;
            let idle = state.in_flight.is_none() && state.queue.is_empty();
            // Keep a BMC whose calls are blocked because it has refused the credentials: dropping
            // its state would allow another failed login.
            let barred = state.refusals.newest().is_some_and(|one| now < one.until);
            let old = now.since(state.touched_at) >= self.settings.forget_after;
            if idle && old && !barred {
                self.bmcs.remove(&key);
            }
            self.sweep_from = BmcKey(key.0.saturating_add(1));
        }
    }

    /// Returns the next pseudo-random number (splitmix64). Used only for jitter.
    pub(super) const fn next_random(&mut self) -> u64 {
        self.rng_state = self.rng_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.rng_state ^ (self.rng_state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}
