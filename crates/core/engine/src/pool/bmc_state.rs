//! The state that the sync pool (the scheduler of BMC calls) keeps for one BMC: its round-trip
//! time, its circuit breaker, and its waiting *jobs* (calls).
//!
//! The *circuit breaker* blocks calls to a BMC that does not respond. A *probe* is a single call
//! that an open circuit breaker lets through.
//!
//! There can be 100,000 BMCs, so the state of a healthy idle BMC needs no heap allocation; only a
//! failing BMC has a `Box`. Invariant: `in_flight` is the only running call to this BMC.

use super::concurrency_limit::QUICK;
use super::job::{Class, Job, JobId, Lane, NotStarted, Priority};
use crate::login::{Permit, RecentRefusals};
use baton_model::duration::millis;
use baton_model::endpoint::{BlockKey, Endpoint, Protocol};
use baton_model::env::Mono;
use baton_model::ids::NodeId;
use baton_model::machine::{BmcError, Call};
use baton_model::settings::{FIRST_CONTACT, PoolSettings};
use std::time::Duration;

/// One BMC.
#[derive(Clone, Debug)]
pub(super) struct BmcState {
    /// The node that submitted the last job; shown to operators.
    pub(super) node: NodeId,
    pub(super) block: BlockKey,
    protocol: Protocol,
    /// Smoothed round-trip time and its mean deviation in microseconds (RFC 6298); 0 if the BMC has
    /// never responded.
    srtt_us: u32,
    deviation_us: u32,
    /// The shortest round-trip time. It drifts slowly up towards the smoothed one.
    best_us: u32,
    answered_at: Mono,
    /// End of the last read and of the last write; 0 if there was none.
    read_at: Mono,
    write_at: Mono,
    pub(super) touched_at: Mono,
    pub(super) in_flight: Option<JobId>,
    /// The waiting job that is to start next at this BMC, and the job's `Class` (its priority, and
    /// the concurrency limit that it counts against). The pool also lists this job in its index of
    /// startable jobs for the BMC's address block.
    pub(super) offer: Option<(Class, JobId)>,
    /// If the waiting jobs cannot start yet, the time at which they are checked again. The pool
    /// also lists this time in its `holds`.
    pub(super) hold: Option<Mono>,
    /// Waiting jobs, most urgent first, in order of arrival.
    pub(super) queue: Vec<(Priority, JobId)>,
    /// How many jobs in a row have started at this BMC while a less urgent job was waiting.
    passed_over: u8,
    pub(super) failure: Option<Box<BmcFailure>>,
    pub(super) refusals: RecentRefusals,
}

/// The failure state of a BMC, which delays or blocks calls.
#[derive(Clone, Debug)]
pub(super) struct BmcFailure {
    pub(super) kind: BmcFailureKind,
    /// The last error.
    pub(super) last: BmcError,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BmcFailureKind {
    /// The BMC did not respond `failures` times in a row. While the circuit breaker is open, the
    /// next probe is allowed at `probe_at`, or at `user_at` for a user's request.
    Silent {
        failures: u32,
        probe_at: Mono,
        user_at: Mono,
    },
    /// The BMC asked for a pause.
    Busy { until: Mono },
}

/// Whether a job is allowed to be sent to this BMC now, later, or not at all.
#[derive(Debug)]
pub(super) enum Gate {
    Open(Lane),
    Later(Mono),
    Shut(NotStarted),
}

/// After this many starts of more urgent jobs at one BMC, a less urgent job goes first, so that it
/// does not starve.
const PASSED_OVER_MAX: u8 = 7;
/// The minimum time after which a running call counts as late, so that it no longer counts against
/// the concurrency limit for healthy BMCs. Shorter delays can be scheduling noise of a busy
/// conductor.
const LATE_MIN: Duration = Duration::from_millis(100);
/// The time after which a call is late, for a BMC that has never responded.
const LATE_UNKNOWN: Duration = Duration::from_millis(500);
/// The timeout of one call that reads sensors. It is also the longest time that another call has to
/// wait behind such a call. It is long enough to include an IPMI login.
const SENSORS_TIMEOUT: Duration = Duration::from_secs(5);

impl BmcState {
    pub(super) fn new(node: NodeId, endpoint: Endpoint, now: Mono) -> Self {
        Self {
            node,
            block: endpoint.block,
            protocol: endpoint.protocol,
            srtt_us: 0,
            deviation_us: 0,
            best_us: 0,
            answered_at: Mono(0),
            read_at: Mono(0),
            write_at: Mono(0),
            touched_at: now,
            in_flight: None,
            offer: None,
            hold: None,
            queue: Vec::new(),
            passed_over: 0,
            failure: None,
            refusals: RecentRefusals::default(),
        }
    }

    // --- Waiting jobs ----------------------------------------------------------------------------

    pub(super) fn enqueue(&mut self, priority: Priority, id: JobId) {
        let at = self
            .queue
            .partition_point(|(waiting, _)| *waiting <= priority);
        self.queue.insert(at, (priority, id));
    }

    pub(super) fn dequeue(&mut self, id: JobId) {
        self.queue.retain(|(_, waiting)| *waiting != id);
        if self.queue.is_empty() {
            self.queue = Vec::new();
        }
    }

    /// The waiting jobs in the order in which they are to be tried.
    pub(super) fn candidates(&self) -> impl Iterator<Item = (Priority, JobId)> + '_ {
        let first = self.queue.first().map(|(priority, _)| *priority);
        let overdue = self.passed_over >= PASSED_OVER_MAX && first != Some(Priority::Emergency);
        let favoured = self.queue.iter().find(|(priority, _)| {
            overdue && Some(*priority) != first && *priority != Priority::Sensors
        });
        favoured.into_iter().chain(self.queue.iter()).copied()
    }

    /// Moves job `id` from the queue into flight.
    pub(super) fn launch(&mut self, priority: Priority, id: JobId, now: Mono) {
        self.dequeue(id);
        let passes = self.queue.last().is_some_and(|(last, _)| *last > priority);
        self.passed_over = if passes {
            self.passed_over.saturating_add(1)
        } else {
            0
        };
        self.in_flight = Some(id);
        self.touched_at = now;
    }

    // --- Breakers and pacing ---------------------------------------------------------------------

    pub(super) fn gate(
        &self,
        job: &Job,
        submitted: Mono,
        now: Mono,
        settings: &PoolSettings,
    ) -> Gate {
        if let Some(refusal) = self.refusals.against(job.permit, now) {
            return Gate::Shut(NotStarted::LoginBlocked {
                last: Box::new(refusal.error.clone()),
                retry_in: refusal.until.since(now),
            });
        }
        // A BMC can take seconds to refuse a password.
        let mut lane = match self.refusals.of(job.permit.credentials) {
            Some(_) => Lane::Suspect,
            None => Lane::Healthy,
        };
        match self.failure.as_deref() {
            None => {}
            Some(BmcFailure { kind, last }) => match *kind {
                BmcFailureKind::Silent {
                    failures,
                    probe_at,
                    user_at,
                } => {
                    let opens;
                    (lane, opens) = match job.priority {
                        Priority::Emergency | Priority::StopCheck => (Lane::Stop, now),
                        Priority::User => (Lane::Suspect, user_at),
                        _ => (Lane::Suspect, probe_at),
                    };
                    // A sensor call is already refused after a single timeout of this BMC; other
                    // calls only after `open_after` timeouts.
                    let is_open =
                        failures >= settings.open_after || job.priority == Priority::Sensors;
                    if is_open && now < opens {
                        return Gate::Shut(NotStarted::Silent {
                            last: Box::new(last.clone()),
                            failures,
                            retry_in: opens.since(now),
                        });
                    }
                }
                BmcFailureKind::Busy { until } if now < until => {
                    if until > job.start_by(settings) {
                        return Gate::Shut(NotStarted::Busy {
                            last: Box::new(last.clone()),
                            retry_in: until.since(now),
                        });
                    }
                    return Gate::Later(until);
                }
                BmcFailureKind::Busy { .. } => {}
            },
        }
        let free_at = self.free_at(job, settings);
        if free_at <= now {
            Gate::Open(lane)
        } else if free_at > job.start_by(settings) {
            Gate::Shut(NotStarted::Late {
                operation: job.call.operation(),
                waited: now.since(submitted),
                reason: "the BMC is given [ipmi]min_command_interval between two commands",
            })
        } else {
            Gate::Later(free_at)
        }
    }

    /// Returns when the required pause between two calls ends.
    fn free_at(&self, job: &Job, settings: &PoolSettings) -> Mono {
        if self.protocol != Protocol::Ipmi {
            return Mono(0);
        }
        let after = |ended: Mono, pause: Duration| {
            if ended == Mono(0) {
                ended
            } else {
                ended + pause
            }
        };
        let after_read = after(self.read_at, settings.read_interval);
        if job.call.is_write() {
            after_read.max(after(self.write_at, settings.write_interval))
        } else {
            after_read
        }
    }

    /// Returns how many times in a row the BMC did not respond.
    fn failures(&self) -> u32 {
        match self.failure.as_deref().map(|failure| failure.kind) {
            Some(BmcFailureKind::Silent { failures, .. }) => failures,
            Some(BmcFailureKind::Busy { .. }) | None => 0,
        }
    }

    pub(super) fn is_open(&self, settings: &PoolSettings) -> bool {
        self.failures() >= settings.open_after.max(1)
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.failures() > 0
    }

    // --- Learning --------------------------------------------------------------------------------

    /// Records the end of a call, whatever its outcome.
    pub(super) fn end_call(&mut self, write: bool, now: Mono) {
        self.in_flight = None;
        self.touched_at = now;
        if write {
            self.write_at = stamp(now);
        } else {
            self.read_at = stamp(now);
        }
    }

    /// Records that the BMC has responded, so its BMC session is open. The next call then needs no
    /// login, and counts as fewer packets against the packet rate limit.
    pub(super) const fn used_session(&mut self, now: Mono) {
        self.answered_at = stamp(now);
    }

    /// Records a response. Returns the ratio of its round-trip time to this BMC's shortest one, in
    /// thousandths, if both are known. For the ratio, a time below [`QUICK`] is rounded up to
    /// `QUICK`.
    pub(super) fn record_response(&mut self, rtt: Option<Duration>, now: Mono) -> Option<u64> {
        self.failure = None;
        self.answered_at = stamp(now);
        let sample = u32::try_from(rtt?.as_micros()).unwrap_or(u32::MAX).max(1);
        if self.srtt_us == 0 {
            self.srtt_us = sample;
            self.deviation_us = sample / 2;
            self.best_us = sample;
            return None;
        }
        let slow = |us: u32| Duration::from_micros(us.into()).max(QUICK).as_micros();
        let inflation = slow(sample) * 1000 / slow(self.best_us);
        let error = sample.abs_diff(self.srtt_us);
        self.deviation_us = self.deviation_us - self.deviation_us / 4 + error / 4;
        self.srtt_us = (self.srtt_us - self.srtt_us / 8)
            .saturating_add(sample / 8)
            .max(1);
        let drift = self.srtt_us.saturating_sub(self.best_us) / 64;
        self.best_us = self.best_us.saturating_add(drift).min(sample);
        u64::try_from(inflation).ok()
    }

    /// Records that the BMC did not respond. `jitter` is a random number for the backoff.
    pub(super) fn silent(
        &mut self,
        last: BmcError,
        now: Mono,
        jitter: u64,
        settings: &PoolSettings,
    ) {
        let failures = self.failures().saturating_add(1);
        let doublings = failures.saturating_sub(settings.open_after).min(16);
        let pause = settings
            .probe_backoff_min
            .saturating_mul(1 << doublings)
            .min(settings.probe_backoff_max);
        self.failure = Some(Box::new(BmcFailure {
            kind: BmcFailureKind::Silent {
                failures,
                probe_at: now + jittered(pause, jitter),
                user_at: now + settings.user_probe_interval,
            },
            last,
        }));
    }

    /// Closes the circuit breaker. The next call is expected to log in.
    pub(super) fn start_over(&mut self) {
        self.failure = None;
        self.answered_at = Mono(0);
    }

    /// Records that the BMC has refused a login of `node`.
    pub(super) fn refused(
        &mut self,
        node: NodeId,
        (error, permit): (BmcError, Permit),
        now: Mono,
        settings: &PoolSettings,
    ) {
        self.start_over();
        self.refusals
            .add(node, permit, error, now, settings.auth_backoff);
    }

    /// Whether the BMC has responded to this pool since the last refused login.
    pub(super) fn has_responded(&self) -> bool {
        self.answered_at != Mono(0)
    }

    pub(super) fn busy(
        &mut self,
        last: BmcError,
        retry_after: Option<Duration>,
        now: Mono,
        settings: &PoolSettings,
    ) {
        let pause = retry_after
            .unwrap_or(settings.busy_pause)
            .min(settings.busy_pause_max);
        self.answered_at = stamp(now);
        self.failure = Some(Box::new(BmcFailure {
            kind: BmcFailureKind::Busy { until: now + pause },
            last,
        }));
    }

    // --- Learned numbers -------------------------------------------------------------------------

    pub(super) const fn srtt_us(&self) -> u32 {
        self.srtt_us
    }

    /// Returns the timeout for this job, including all retransmissions and logins.
    pub(super) fn timeout(&self, job: &Job, now: Mono, settings: &PoolSettings) -> Duration {
        if let Some(limit) = job.limit {
            return limit;
        }
        if job.priority == Priority::Sensors {
            return SENSORS_TIMEOUT;
        }
        // Other conductors also use `Call::LogIn`, to test whether they reach the BMC, and their
        // results are compared with this conductor's. So all conductors use the same fixed timeout
        // for it.
        if job.call == Call::LogIn {
            return settings.write_timeout_min;
        }
        if job.call.is_laborious() {
            return settings.walk_timeout;
        }
        let failures = self.failures();
        let learned = match (self.srtt_us, job.priority) {
            (0, Priority::Emergency | Priority::User) => {
                settings.read_timeout_initial * FIRST_CONTACT
            }
            (0, _) => settings.read_timeout_initial,
            (srtt, _) => {
                let us = u64::from(srtt) * 2 + u64::from(self.deviation_us) * 8;
                Duration::from_micros(us).max(settings.read_timeout_min)
            }
        };
        let is_warm = self.is_warm(now, settings);
        let most = settings.read_timeout_max * if is_warm { 1 } else { 2 };
        let least = if failures >= settings.open_after {
            settings.probe_timeout
        } else if self.protocol == Protocol::Ipmi && !is_warm {
            settings.login_timeout_min
        } else {
            settings.read_timeout_min
        };
        // Double the timeout after each failure, so that a BMC that became slow is not taken for
        // dead. When the circuit breaker is open, the timeout is no longer doubled, so that probes
        // are short.
        let doublings = if failures >= settings.open_after {
            0
        } else {
            failures.min(3)
        };
        let extended = learned.saturating_mul(1 << doublings).max(least).min(most);
        if job.call.is_long() {
            let slow = extended.saturating_mul(2);
            slow.clamp(settings.write_timeout_min, settings.write_timeout_max)
        } else {
            extended
        }
    }

    /// Returns the duration after which a running call counts as late (see `LATE_MIN`).
    pub(super) fn late_after(&self) -> Duration {
        if self.srtt_us == 0 {
            return LATE_UNKNOWN;
        }
        let us = u64::from(self.srtt_us) * 2 + u64::from(self.deviation_us) * 4;
        Duration::from_micros(us).max(LATE_MIN)
    }

    /// Returns the estimated number of packets of the next call.
    pub(super) fn packets(&self, now: Mono, settings: &PoolSettings) -> u64 {
        if self.is_warm(now, settings) {
            settings.packets_warm
        } else {
            settings.packets_cold
        }
    }

    /// Whether a BMC session is likely to be open, so that the next call needs no login.
    fn is_warm(&self, now: Mono, settings: &PoolSettings) -> bool {
        self.has_responded()
            && now.since(self.answered_at) <= settings.warm_for
            && self.failure.is_none()
    }
}

/// Returns a random duration between 50 % and 100 % of `pause`, so that BMCs that failed together
/// are not probed together.
fn jittered(pause: Duration, jitter: u64) -> Duration {
    let half = millis(pause) / 2;
    Duration::from_millis(half + jitter % half.max(1))
}

/// Returns `now`, but at least 1 ms, because 0 means never.
const fn stamp(now: Mono) -> Mono {
    if now.0 == 0 { Mono(1) } else { now }
}
