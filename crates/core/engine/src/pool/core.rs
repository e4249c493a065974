//! The sync pool, which schedules all calls to BMCs: its queues, its limits and the order in which
//! jobs start.
//!
//! A *job* is one call. A *slot* is the room for one running call under a concurrency limit. There
//! are three *lanes*, which are sets of slots with separate limits. A call to a BMC that did not
//! respond last time, or a call that takes much longer than usual, occupies its slot for seconds
//! and sends almost nothing. Such a call runs in the *suspect* lane, so that dead BMCs do not take
//! the slots of the *healthy* lane. The reads of a stop have the *stop* lane instead. The *class*
//! of a job is its lane and its priority.
//!
//! The next job is found through three levels of indexes:
//!
//! - Each BMC has a queue of waiting jobs.
//! - Each *block* (range of BMC addresses) has one *ready set* per class. Each BMC without a call
//!   in flight puts its next job into the ready set of that job's class. A ready set is sorted by
//!   arrival.
//! - `eligible` holds the first job of each ready set whose block has a free slot.
//!
//! Starting a job therefore costs a few searches in ordered sets, regardless of how many jobs wait.
//! Full blocks and paused BMCs are never scanned.

mod dispatch;
#[cfg(test)]
mod invariants;
mod learn;
mod ready;
mod statistics;

use super::bmc_state::BmcState;
use super::concurrency_limit::AdaptiveLimit;
use super::job::{CLASSES, Class, Failure, Job, JobId, LANES, Lane, NotStarted, Priority};
use super::pace::TokenBucket;
use super::precedence::Precedence;
use super::stats::Counters;
use crate::login::{CredentialsKey, Permit};
use baton_model::endpoint::{BlockKey, BmcKey, Endpoint};
use baton_model::env::Mono;
use baton_model::ids::NodeId;
use baton_model::machine::{BmcError, CallResponse};
use baton_model::settings::PoolSettings;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::time::Duration;

/// The usual order in which the classes are served. Occasionally a job is chosen by `SYNC_FIRST` or
/// `RECOVERY_FIRST` instead, so that the lower priorities do not starve.
const STRICT: [Class; CLASSES] = Class::all([Priority::User, Priority::Recovery, Priority::Sync]);
const SYNC_FIRST: [Class; CLASSES] =
    Class::all([Priority::Sync, Priority::Recovery, Priority::User]);
const RECOVERY_FIRST: [Class; CLASSES] =
    Class::all([Priority::Recovery, Priority::Sync, Priority::User]);

/// An action for the pool's actor to carry out.
#[derive(Debug)]
pub enum Effect<T> {
    /// Make the call of this job now, with `budget` as its timeout. Then report the outcome to
    /// [`SyncPool::finished`].
    Start {
        /// The job; see [`SyncPool::job`].
        id: JobId,
        /// The longest time that the call is allowed to take.
        budget: Duration,
    },
    /// Report to the caller that the job was not started.
    Reject {
        /// The job as it was submitted.
        job: Job,
        /// The payload that was submitted with the job.
        payload: T,
        /// The reason for the rejection.
        refusal: NotStarted,
    },
}

/// How a started call ended.
#[derive(Clone, Copy, Debug)]
pub enum Outcome<'a> {
    /// The BMC responded.
    Answered,
    /// The BMC call failed.
    Failed(&'a BmcError),
    /// The call was never made, because this conductor's lease on the node had expired.
    NotMade,
    /// The read was cancelled, which says nothing about the BMC.
    Cancelled,
    /// The call was made, but its outcome is unknown.
    Lost,
}

impl<'a> Outcome<'a> {
    /// Classifies the result of a call.
    #[must_use]
    pub const fn of(result: &'a Result<CallResponse, Failure>) -> Self {
        match result {
            Ok(_) => Self::Answered,
            Err(Failure::Bmc(error)) => Self::Failed(error),
            Err(Failure::NotStarted(NotStarted::Cancelled { .. })) => Self::Cancelled,
            Err(Failure::NotStarted(_)) => Self::NotMade,
            Err(Failure::Lost { .. }) => Self::Lost,
        }
    }
}

/// A job that ended.
#[derive(Debug)]
pub struct Ended<T> {
    /// The job.
    pub job: Job,
    /// The payload that was submitted with the job.
    pub payload: T,
    /// When the call started.
    pub started: Mono,
}

struct Entry<T> {
    job: Job,
    payload: T,
    submitted: Mono,
    flight: Option<Flight>,
}

#[derive(Clone, Copy)]
struct Flight {
    started: Mono,
    lane: Lane,
    late_at: Mono,
    /// Whether a timeout of this call counts as a failure of the BMC. It does not if the call's
    /// time limit (`budget`) was too short.
    timeout_counts: bool,
    /// Whether the node has left after the call started. If so, a refused login is not kept,
    /// because nobody would remove it.
    has_left: bool,
}

#[derive(Default)]
struct Block {
    in_flight: [usize; LANES],
    ready: [BTreeSet<(JobId, BmcKey)>; CLASSES],
    /// The entries of this block in `eligible`.
    listed: [Option<JobId>; CLASSES],
}

/// The initial number of slots in the suspect lane. `adapt_suspects` adjusts it.
const SUSPECT_QUOTA_INITIAL: usize = 64;

/// The pool. `T` is a payload that is returned with each job.
pub struct SyncPool<T> {
    pub(super) settings: PoolSettings,
    pub(super) concurrency: AdaptiveLimit,
    precedence: Precedence,
    /// A separate limit for calls that read sensors. Their outcomes adapt only this limit. They are
    /// not used to adapt the main limit, because sensor calls never fill all its slots.
    sensor_concurrency: AdaptiveLimit,
    sensors_in_flight: usize,
    bucket: TokenBucket,
    rng_state: u64,
    next_job: NonZeroU64,
    jobs: BTreeMap<JobId, Entry<T>>,
    pub(super) bmcs: BTreeMap<BmcKey, BmcState>,
    blocks: BTreeMap<BlockKey, Block>,
    eligible: [BTreeSet<(JobId, BlockKey)>; CLASSES],
    deadlines: BTreeSet<(Mono, JobId)>,
    holds: BTreeSet<(Mono, BmcKey)>,
    lates: BTreeSet<(Mono, JobId)>,
    pub(super) in_flight: [usize; LANES],
    pub(super) waiting: [usize; Priority::COUNT],
    starts: u64,
    suspect_quota: usize,
    tokens_at: Option<Mono>,
    sweep_from: BmcKey,
    pub(super) counters: Counters,
}

impl<T> SyncPool<T> {
    /// An empty pool. `seed` feeds the jitter.
    #[must_use]
    pub fn new(settings: PoolSettings, seed: u64, now: Mono) -> Self {
        let settings = settings.clamped();
        Self {
            concurrency: AdaptiveLimit::new(&settings, now),
            precedence: Precedence::default(),
            sensor_concurrency: AdaptiveLimit::new(&settings, now),
            sensors_in_flight: 0,
            bucket: TokenBucket::new(settings.packets_per_second, settings.packets_burst, now),
            rng_state: seed,
            next_job: NonZeroU64::MIN,
            jobs: BTreeMap::new(),
            bmcs: BTreeMap::new(),
            blocks: BTreeMap::new(),
            eligible: Default::default(),
            deadlines: BTreeSet::new(),
            holds: BTreeSet::new(),
            lates: BTreeSet::new(),
            in_flight: [0; LANES],
            waiting: [0; Priority::COUNT],
            starts: 0,
            suspect_quota: settings.suspects_max.min(SUSPECT_QUOTA_INITIAL),
            tokens_at: None,
            sweep_from: BmcKey(0),
            counters: Counters::default(),
            settings,
        }
    }

    /// Returns the current settings.
    #[must_use]
    pub const fn settings(&self) -> &PoolSettings {
        &self.settings
    }

    /// Applies new settings after a reload. Jobs that are in flight or queued beyond the new limits
    /// are not affected.
    pub fn configure(&mut self, now: Mono, settings: PoolSettings, out: &mut Vec<Effect<T>>) {
        self.settings = settings.clamped();
        self.concurrency.configure(&self.settings);
        self.sensor_concurrency.configure(&self.settings);
        self.suspect_quota = self.suspect_quota.min(self.settings.suspects_max);
        let (rate, burst) = (
            self.settings.packets_per_second,
            self.settings.packets_burst,
        );
        self.bucket = TokenBucket::new(rate, burst, now);
        // `deadlines` holds the time by which each job has to start, which depends on the settings.
        let waiting = self.jobs.iter().filter(|(_, entry)| entry.flight.is_none());
        self.deadlines = waiting
            .map(|(id, entry)| (entry.job.start_by(&self.settings), *id))
            .collect();
        let blocks: Vec<BlockKey> = self.blocks.keys().copied().collect();
        for block in blocks {
            self.list_lane(block, Lane::Healthy);
            self.list_lane(block, Lane::Suspect);
        }
        self.tick(now, out);
    }

    /// Returns a job that waits or is in flight, and its payload.
    #[must_use]
    pub fn job(&self, id: JobId) -> Option<(&Job, &T)> {
        self.jobs.get(&id).map(|entry| (&entry.job, &entry.payload))
    }

    // --- Inputs ----------------------------------------------------------------------------------

    /// Accepts a job. The effect that starts or rejects the job can already be in `out` when this
    /// returns.
    pub fn submit(&mut self, now: Mono, job: Job, payload: T, out: &mut Vec<Effect<T>>) -> JobId {
        self.advance(now, out);
        self.counters.submitted += 1;
        let id = JobId(self.next_job);
        self.next_job = self.next_job.saturating_add(1);
        if let Err(refusal) = self.admit(now, &job) {
            self.counters.refused(&refusal);
            out.push(Effect::Reject {
                job,
                payload,
                refusal,
            });
            return id;
        }
        let (node, endpoint, priority) = (job.node, job.endpoint, job.priority);
        let key = endpoint.bmc;
        self.waiting[priority.index()] += 1;
        self.deadlines.insert((job.start_by(&self.settings), id));
        self.jobs.insert(
            id,
            Entry {
                job,
                payload,
                submitted: now,
                flight: None,
            },
        );
        let state = self
            .bmcs
            .entry(key)
            .or_insert_with(|| BmcState::new(node, endpoint, now));
        state.node = node;
        state.touched_at = now;
        state.enqueue(priority, id);
        self.offer(now, key, out);
        self.dispatch(now, out);
        id
    }

    /// Handles the end of a call, which took `rtt`. Returns `None` if no call with this id is
    /// running.
    pub fn finished(
        &mut self,
        now: Mono,
        id: JobId,
        rtt: Duration,
        outcome: Outcome<'_>,
        out: &mut Vec<Effect<T>>,
    ) -> Option<Ended<T>> {
        self.jobs.get(&id)?.flight?;
        let Entry {
            job,
            payload,
            flight: Some(flight),
            ..
        } = self.jobs.remove(&id)?
        else {
            return None;
        };
        let key = job.endpoint.bmc;
        self.lates.remove(&(flight.late_at, id));
        self.in_flight[flight.lane as usize] -= 1;
        self.sensors_in_flight -= usize::from(job.priority == Priority::Sensors);
        self.update_in_flight(now);
        self.end_call_in_block(job.endpoint.block, flight.lane);
        self.learn(now, &job, flight, rtt, outcome);
        self.advance(now, out);
        self.offer(now, key, out);
        self.dispatch(now, out);
        self.sweep(now);
        Some(Ended {
            job,
            payload,
            started: flight.started,
        })
    }

    /// Call this when `node` no longer uses this BMC. Rejects the node's waiting jobs, and drops
    /// the BMC's state unless other jobs use it.
    pub fn forget(&mut self, now: Mono, bmc: BmcKey, node: NodeId, out: &mut Vec<Effect<T>>) {
        let Some(state) = self.bmcs.get_mut(&bmc) else {
            return;
        };
        state.refusals.remove_node(node);
        if let Some(entry) = state.in_flight.and_then(|id| self.jobs.get_mut(&id))
            && let Some(flight) = &mut entry.flight
        {
            flight.has_left |= entry.job.node == node;
        }
        let waiting: Vec<JobId> = state.queue.iter().map(|(_, id)| *id).collect();
        for id in waiting {
            let of_node = |entry: &Entry<T>| entry.job.node == node;
            if let Some(operation) = self
                .jobs
                .get(&id)
                .filter(|e| of_node(e))
                .map(|e| e.job.call.operation())
            {
                self.reject(id, NotStarted::Forgotten { operation }, out);
            }
        }
        self.offer(now, bmc, out);
        if let Some(state) = self.bmcs.get(&bmc)
            && state.in_flight.is_none()
            && state.queue.is_empty()
        {
            self.bmcs.remove(&bmc);
        }
        self.dispatch(now, out);
    }

    /// Lets the next call of `node` log in with `credentials`, also if they were refused or the
    /// circuit breaker is open. `switch` gets the payload of each job that the node has waiting,
    /// and returns whether the job uses these credentials from now on.
    pub fn credentials_changed(
        &mut self,
        now: Mono,
        (bmc, node): (BmcKey, NodeId),
        credentials: CredentialsKey,
        mut switch: impl FnMut(&mut T) -> bool,
        out: &mut Vec<Effect<T>>,
    ) {
        let Some(state) = self.bmcs.get_mut(&bmc) else {
            return;
        };
        for (_, id) in &state.queue {
            if let Some(entry) = self.jobs.get_mut(id).filter(|e| e.job.node == node)
                && switch(&mut entry.payload)
            {
                entry.job.permit.credentials = credentials;
            }
        }
        state.start_over();
        state.refusals.remove(node, credentials);
        self.offer(now, bmc, out);
        self.dispatch(now, out);
    }

    /// Adds a refused login that is stored in the node record: another conductor has seen it, or
    /// this conductor under an earlier lease. Does nothing if the BMC has responded to this pool
    /// since, or the refusal is known.
    pub fn bar(
        &mut self,
        now: Mono,
        node: NodeId,
        endpoint: Endpoint,
        (error, permit): (BmcError, Permit),
        out: &mut Vec<Effect<T>>,
    ) {
        let is_new = !self.bmcs.contains_key(&endpoint.bmc);
        if is_new && self.bmcs.len() >= self.settings.bmcs_max {
            return;
        }
        let state = self
            .bmcs
            .entry(endpoint.bmc)
            .or_insert_with(|| BmcState::new(node, endpoint, now));
        if !state.has_responded() && !state.refusals.has(permit) {
            state.refused(node, (error, permit), now, &self.settings);
            self.offer(now, endpoint.bmc, out);
            self.dispatch(now, out);
        }
    }

    /// Handles timers. Call it at [`SyncPool::wake_at`]; earlier or later does no harm.
    pub fn tick(&mut self, now: Mono, out: &mut Vec<Effect<T>>) {
        self.advance(now, out);
        self.dispatch(now, out);
    }

    /// When [`SyncPool::tick`] is due, if nothing else happens before.
    #[must_use]
    pub fn wake_at(&self) -> Option<Mono> {
        let deadline = self.deadlines.first().map(|(at, _)| *at);
        let hold = self.holds.first().map(|(at, _)| *at);
        let blocked = self.waits_for_room() && !self.has_room(Lane::Healthy, false);
        let late = self.lates.first().map(|(at, _)| *at);
        let late = late.filter(|_| blocked && self.may_move_late());
        let judged = self.concurrency.due().filter(|_| blocked);
        [deadline, hold, late, judged, self.tokens_at]
            .into_iter()
            .flatten()
            .min()
    }

    // --- Admission -------------------------------------------------------------------------------

    fn admit(&self, now: Mono, job: &Job) -> Result<(), NotStarted> {
        let full = |waiting, scope| NotStarted::PoolFull {
            operation: job.call.operation(),
            waiting,
            scope,
        };
        // When a job is checked against the queue limits, waiting sensor reads are counted only if
        // the job is a sensor read too.
        let last = match job.priority {
            // Each node has at most one such job.
            Priority::Emergency => return Ok(()),
            other => other.max(Priority::Sync),
        };
        let queued = |state: &BmcState| state.queue.partition_point(|(one, _)| *one <= last);
        let waiting: usize = self.waiting[..=last.index()].iter().sum();
        if waiting >= self.settings.queue_max {
            return Err(full(waiting, "in this conductor"));
        }
        match self.bmcs.get(&job.endpoint.bmc) {
            Some(state) if queued(state) >= self.settings.queue_per_bmc_max => {
                Err(full(queued(state), "for this BMC"))
            }
            None if self.bmcs.len() >= self.settings.bmcs_max => {
                Err(full(self.bmcs.len(), "for as many BMCs in this conductor"))
            }
            Some(_) | None if now >= job.start_by(&self.settings) => Err(NotStarted::Late {
                operation: job.call.operation(),
                waited: Duration::ZERO,
                reason: "too little time was left before its deadline",
            }),
            Some(_) | None => Ok(()),
        }
    }
}
