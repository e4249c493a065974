//! The state machine that sends power events to Nova: takes events, responses and time, and returns
//! HTTP requests and Raft proposals.
//!
//! The replicated state names one conductor as the *sender* of each event. When a node moves to
//! another conductor, the old sender *releases* the event (hands it over). If it does not, the new
//! conductor *claims* the event: it proposes itself as the sender. A *read-back* asks Nova for a
//! server's power state, to check that an accepted event took effect.

mod read_back;

pub use read_back::{CHECK_MAX, ReadBack};

use super::stage::{AFTER_STOP, Pending, Stage, Stages};
use super::{EventDuty, EventView};
use baton_model::command::{EventDone, EventOutcome};
use baton_model::env::Mono;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::outbox::{Delivery, NAMED_MAX, OutboxSettings, OutboxStats};
use baton_model::port::compute::{ComputeError, ItemResult, PowerUpdate, UnavailableCause};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use uuid::Uuid;

/// The number of attempts for an event that Nova answers with 404 (server not found) or 422 (server
/// is on no host). Both errors are temporary while a server is being built or moved. Five attempts
/// take 15 s.
const UNKNOWN_TRIES_MAX: u32 = 5;
/// One event can make a whole request fail with 404 or 500. Such an event is given up after this
/// many *strikes*. An event gets a strike if a request with only that event fails, although other
/// events have succeeded since its previous failure. Twenty strikes take more than 15 minutes at
/// the longest backoff.
const STRIKES_MAX: u32 = 20;
/// Longest `Retry-After` that is obeyed, so that a wrong value cannot block a conductor's events
/// for ever.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);
/// The sequence number (`seq`) that means "no event".
const NO_EVENT: u64 = 0;
/// The delay before a withheld batch is checked again. A batch is withheld (not sent) if it is
/// uncertain whether this conductor is still the sender of its events. After the delay, the Raft
/// log shows which conductor has to send them.
const WITHHELD_PAUSE: Duration = Duration::from_millis(250);

/// One request to the compute service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// Identifies the request in [`Outbox::handle_response`].
    pub id: u64,
    /// The events to send.
    pub events: Vec<PowerUpdate>,
}

#[derive(Clone, Debug)]
struct Request {
    begun: Mono,
    sent: Vec<(Uuid, u64)>,
    events: Vec<PowerUpdate>,
    suspect: bool,
}

/// The power states in requests whose responses were lost. Nova might still process these requests.
/// So a new event with a different state for the same instance has to wait; otherwise Nova could
/// process the older state after the newer one. Each power state is kept for `handover_wait` after
/// its request has failed.
#[derive(Clone, Debug, Default)]
struct InDoubtUpdates {
    until: BTreeMap<Uuid, (PowerState, Mono)>,
    order: VecDeque<(Mono, Uuid)>,
}

impl InDoubtUpdates {
    fn add(&mut self, update: PowerUpdate, until: Mono) {
        self.until.insert(update.instance, (update.state, until));
        self.order.push_back((until, update.instance));
    }

    /// Returns the time until which `update` has to wait.
    fn hold(&self, update: PowerUpdate) -> Mono {
        match self.until.get(&update.instance) {
            Some((state, until)) if *state != update.state => *until,
            Some(_) | None => Mono(0),
        }
    }

    fn prune(&mut self, now: Mono) {
        while let Some((until, instance)) = self.order.front().copied()
            && until <= now
        {
            self.order.pop_front();
            if self
                .until
                .get(&instance)
                .is_some_and(|(_, last)| *last <= now)
            {
                self.until.remove(&instance);
            }
        }
    }
}

/// The events of the nodes that this conductor manages, and the requests in flight for those
/// events.
#[derive(Clone, Debug)]
pub struct Outbox {
    settings: OutboxSettings,
    stages: Stages,
    suspects: VecDeque<Vec<(Uuid, u64)>>,
    requests: BTreeMap<u64, Request>,
    in_doubt: InDoubtUpdates,
    checking: Option<Vec<(Uuid, u64)>>,
    /// When a claim was last proposed for each instance. After the claim, the event has to wait for
    /// the duration `handover_wait`, because a request of the previous sender might still be in
    /// flight. A claim that has not been applied within `handover_wait` counts as failed.
    claimed: BTreeMap<Uuid, Mono>,
    /// Events whose release was proposed. Another conductor might already be their sender.
    releasing: BTreeSet<(Uuid, u64)>,
    next_id: u64,
    batch_cap: usize,
    failures: u32,
    failed_at: Mono,
    pause_until: Mono,
    successes: u64,
    stats: OutboxStats,
}

impl Outbox {
    /// Creates an empty outbox.
    #[must_use]
    pub fn new(settings: OutboxSettings) -> Self {
        let mut outbox = Self {
            settings,
            stages: Stages::default(),
            suspects: VecDeque::new(),
            requests: BTreeMap::new(),
            in_doubt: InDoubtUpdates::default(),
            checking: None,
            claimed: BTreeMap::new(),
            releasing: BTreeSet::new(),
            next_id: 0,
            batch_cap: 1,
            failures: 0,
            failed_at: Mono(0),
            pause_until: Mono(0),
            successes: 0,
            stats: OutboxStats::default(),
        };
        outbox.configure(settings);
        outbox
    }

    /// Applies new settings after a reload.
    pub fn configure(&mut self, settings: OutboxSettings) {
        self.settings = OutboxSettings {
            batch_max: settings.batch_max.clamp(1, NAMED_MAX),
            requests_max: settings.requests_max.max(1),
            ..settings
        };
        self.batch_cap = self.settings.batch_max;
    }

    // --- Changes of the replicated state ---------------------------------------------------------

    /// Updates the event of `instance` from the replicated state. `seen` is `None` if that state
    /// has no waiting event for the instance.
    pub fn update(&mut self, now: Mono, instance: Uuid, seen: Option<EventView<'_>>) {
        let known = self.stages.get(instance).copied();
        let Some(EventView {
            event,
            duty: part,
            is_hiding,
        }) = seen
        else {
            if let Some(known) = known {
                let settled = Pending {
                    duty: EventDuty::Elsewhere,
                    seq: NO_EVENT,
                    is_hiding: false,
                    ..known
                };
                // If a request for the removed event is still in flight, keep tracking the
                // instance, so that a newer event waits until that request has ended.
                self.stages.put(if known.is_busy() {
                    settled
                } else {
                    settled.requeued(now)
                });
            }
            return;
        };
        let update = PowerUpdate {
            instance,
            state: event.state,
        };
        let doubt = self.in_doubt.hold(update);
        let fresh = Pending {
            update,
            seq: event.seq,
            known_since: now,
            duty: part,
            held_until: doubt,
            handover_deadline: now + self.settings.handover_wait,
            attempts: 0,
            strikes: 0,
            seen_successes: None,
            repeats: 0,
            inconclusive_checks: 0,
            follows_stop: event.cause == PowerCause::Comparison,
            is_accepted: false,
            is_hiding,
            stage: Stage::Ready,
        };
        let mine = matches!(part, EventDuty::Send | EventDuty::HandOver);
        // An event that the previous sender released can be sent at once. A claimed event has to
        // wait, because the previous sender's request may still be in flight.
        let wait = self.settings.handover_wait;
        let claim = match self.claimed.get(&instance) {
            Some(claimed_at) if mine && now.since(*claimed_at) < wait => now + wait,
            Some(_) | None => Mono(0),
        };
        if mine {
            self.claimed.remove(&instance);
        }
        let Some(known) = known else {
            let held_until = doubt.max(claim);
            let fresh = Pending {
                held_until,
                ..fresh
            };
            self.stages.put(fresh.requeued(now));
            return;
        };
        let is_same = known.seq == event.seq;
        let current = if is_same { known } else { fresh };
        let next = Pending {
            duty: part,
            held_until: known.held_until.max(doubt).max(claim),
            handover_deadline: if known.duty == part {
                known.handover_deadline
            } else {
                fresh.handover_deadline
            },
            stage: known.stage,
            is_hiding,
            ..current
        };
        let settled = matches!(known.stage, Stage::Finished(_));
        let is_leaving = known.stage == Stage::Leaving;
        let goes_on = part == EventDuty::Send && known.duty == EventDuty::Send && !is_leaving;
        let keeps = known.is_busy() || (is_same && (goes_on || settled));
        let leaves = is_leaving && self.releasing.contains(&(instance, event.seq));
        self.stages.put(if keeps {
            next
        } else if leaves && part == EventDuty::Send {
            // This conductor manages the node again, but the release that it has proposed might
            // still be applied.
            Pending {
                stage: Stage::Leaving,
                ..next
            }
        } else {
            next.requeued(now)
        });
    }

    /// Returns all tracked instances, for a full resynchronisation.
    pub fn known(&self) -> impl Iterator<Item = Uuid> {
        self.stages.all().map(|pending| pending.update.instance)
    }

    /// Returns the instances whose events this conductor has to claim before it can send them.
    #[must_use]
    pub fn claims(&mut self, now: Mono) -> Vec<Uuid> {
        let late = self.stages.awaited.iter();
        let late = late.take_while(|(until, _)| *until <= now);
        let late = late.map(|(_, instance)| *instance);
        let foreign = self.stages.foreign.iter().copied();
        let claims: Vec<Uuid> = foreign.chain(late).take(NAMED_MAX).collect();
        self.claimed
            .extend(claims.iter().map(|instance| (*instance, now)));
        claims
    }

    /// Returns the events to hand over to another conductor. An event qualifies if it has no
    /// request in flight, and no request with a lost response that Nova might still process. The
    /// caller must propose their release, and retry that proposal until it calls
    /// [`Outbox::released`].
    #[must_use]
    pub fn releases(&mut self, now: Mono) -> Vec<(Uuid, u64)> {
        self.in_doubt.prune(now);
        let is_free = |pending: &&Pending| {
            pending.held_until <= now && !self.in_doubt.until.contains_key(&pending.update.instance)
        };
        let leaving = self.stages.leaving.iter();
        let leaving = leaving.filter_map(|instance| self.stages.get(*instance));
        let free = leaving.filter(is_free).take(NAMED_MAX);
        let releases: Vec<_> = free
            .map(|pending| (pending.update.instance, pending.seq))
            .collect();
        self.releasing.extend(&releases);
        releases
    }

    /// Call this after a release was applied, then call `update` for all tracked instances.
    pub fn released(&mut self) {
        self.releasing.clear();
    }

    /// Whether nothing is in flight and all outcomes are committed, so that this sender can stop
    /// without losing anything.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.requests.is_empty()
            && self.checking.is_none()
            && self.stages.leaving.is_empty()
            && self.stages.finished.is_empty()
    }

    /// Returns the finished events, and those that can stop hiding. The caller must propose their
    /// outcomes, and retry that proposal until [`Outbox::update`] shows its effect.
    #[must_use]
    pub fn done(&self) -> Vec<EventDone> {
        let finished = self
            .stages
            .finished
            .union(&self.stages.hiding)
            .take(NAMED_MAX);
        let done = |instance: &Uuid| {
            let pending = self.stages.get(*instance)?;
            let outcome = match pending.stage {
                Stage::Finished(outcome) => outcome,
                _ => EventOutcome::Accepted,
            };
            Some(EventDone {
                instance: *instance,
                seq: pending.seq,
                outcome,
                in_doubt: self.in_doubt.until.contains_key(instance),
            })
        };
        finished.filter_map(done).collect()
    }

    // --- Requests --------------------------------------------------------------------------------

    /// Returns the next request, if one is due. Pass its result to [`Outbox::handle_response`].
    pub fn next_batch(&mut self, now: Mono) -> Option<Batch> {
        self.promote(now);
        self.in_doubt.prune(now);
        if self.requests.len() >= self.max_in_flight() || now < self.pause_until {
            return None;
        }
        if !self.has_suspect_request() {
            while let Some(group) = self.suspects.pop_front() {
                let still = |(instance, seq): &(Uuid, u64)| {
                    self.stages.get(*instance).is_some_and(|pending| {
                        pending.seq == *seq && pending.stage == Stage::Suspect
                    })
                };
                let group: Vec<Uuid> = group.into_iter().filter(still).map(|(id, _)| id).collect();
                if !group.is_empty() {
                    return Some(self.send(now, &group, true));
                }
            }
        }
        let (_, first) = *self.stages.ready.first()?;
        let ripe = self
            .stages
            .get(first)
            .is_none_or(|first| now.since(first.known_since) >= self.settings.batch_wait);
        if !ripe && self.stages.ready.len() < self.batch_cap {
            return None;
        }
        let oldest = self.stages.ready.iter().take(self.batch_cap);
        let batch: Vec<Uuid> = oldest.map(|(_, instance)| *instance).collect();
        Some(self.send(now, &batch, false))
    }

    /// Returns the limit of concurrent requests. After a failure the limit is one, and that single
    /// request tests whether Nova works again.
    const fn max_in_flight(&self) -> usize {
        if self.failures > 0 {
            1
        } else {
            self.settings.requests_max
        }
    }

    fn has_suspect_request(&self) -> bool {
        self.requests.values().any(|request| request.suspect)
    }

    /// Marks each delayed event as ready to send if its delay has ended.
    fn promote(&mut self, now: Mono) {
        while let Some((at, instance)) = self.stages.later.first().copied()
            && at <= now
        {
            let Some(pending) = self.stages.get(instance).copied() else {
                break;
            };
            let mut next = pending.requeued(now);
            if pending.seen_successes.is_some() && next.stage == Stage::Ready {
                next.stage = Stage::Suspect;
                self.suspects.push_back(vec![(instance, pending.seq)]);
            }
            self.stages.put(next);
        }
    }

    fn send(&mut self, now: Mono, batch: &[Uuid], suspect: bool) -> Batch {
        self.next_id += 1;
        let mut sent = Vec::with_capacity(batch.len());
        let mut events = Vec::with_capacity(batch.len());
        for instance in batch {
            if let Some(pending) = self.stages.get(*instance).copied() {
                sent.push((*instance, pending.seq));
                events.push(pending.update);
                self.stages.put(Pending {
                    stage: Stage::Sent,
                    ..pending
                });
            }
        }
        let request = Request {
            begun: now,
            sent,
            events: events.clone(),
            suspect,
        };
        self.requests.insert(self.next_id, request);
        self.stats.requests += 1;
        Batch {
            id: self.next_id,
            events,
        }
    }

    /// Handles the result of a request. `jitter` is a random number for the backoff.
    pub fn handle_response(
        &mut self,
        now: Mono,
        id: u64,
        result: &Result<Vec<ItemResult>, ComputeError>,
        jitter: u64,
    ) {
        let Some(request) = self.requests.remove(&id) else {
            return;
        };
        match result {
            Ok(results) if results.len() == request.sent.len() => {
                self.failures = 0;
                self.pause_until = now;
                self.successes += 1;
                self.stats.last_error = None;
                for ((instance, seq), result) in request.sent.into_iter().zip(results) {
                    self.settle(now, instance, seq, *result, jitter);
                }
            }
            Ok(results) => {
                let text = format!(
                    "the compute service answered for {} events instead of {}",
                    results.len(),
                    request.sent.len()
                );
                self.count("garbled", request.sent.len());
                self.mark_in_doubt(now, &request);
                self.fail(now, &request, text.into(), None, jitter);
                self.requeue(now, request.sent);
            }
            Err(ComputeError::Withheld) => {
                self.count("withheld", request.sent.len());
                self.pause_until = self.pause_until.max(now + WITHHELD_PAUSE);
                self.requeue(now, request.sent);
            }
            Err(error @ ComputeError::Batch { code, .. }) => {
                self.count(&error.label(), request.sent.len());
                self.stats.last_error = Some(error.to_string().into());
                self.split(now, *code, request, jitter);
            }
            Err(error) => {
                let mut requested_delay = None;
                if let ComputeError::Unavailable {
                    cause: trouble,
                    retry_after,
                    ..
                } = error
                {
                    requested_delay = *retry_after;
                    if *trouble != UnavailableCause::Unreachable
                        && *trouble != UnavailableCause::Identity
                    {
                        self.mark_in_doubt(now, &request);
                    }
                }
                self.count(&error.label(), request.sent.len());
                self.fail(
                    now,
                    &request,
                    error.to_string().into(),
                    requested_delay,
                    jitter,
                );
                self.requeue(now, request.sent);
            }
        }
    }

    /// Marks the events of a request as in doubt: Nova may have received them, and may still be
    /// processing them.
    fn mark_in_doubt(&mut self, now: Mono, request: &Request) {
        for update in &request.events {
            self.in_doubt
                .add(*update, now + self.settings.handover_wait);
            if let Some(pending) = self.stages.get(update.instance).copied() {
                let held_until = pending.held_until.max(self.in_doubt.hold(pending.update));
                self.stages.put(Pending {
                    held_until,
                    ..pending
                });
            }
        }
    }

    fn count(&mut self, label: &str, events: usize) {
        *self.stats.results.entry(label.into()).or_default() += events as u64;
    }

    /// Handles a failure of Nova as a whole: backs off, and then allows a single request.
    fn fail(
        &mut self,
        now: Mono,
        request: &Request,
        error: Box<str>,
        requested_delay: Option<Duration>,
        jitter: u64,
    ) {
        self.stats.failed += request.sent.len() as u64;
        self.stats.last_error = Some(error);
        // Requests that were already in flight at the first failure do not increase the backoff.
        if self.failures == 0 || request.begun >= self.failed_at {
            let pause = self.backoff(self.failures, jitter);
            self.failures = self.failures.saturating_add(1);
            self.failed_at = now;
            self.pause_until = self.pause_until.max(now + pause);
        }
        let requested_delay = requested_delay.unwrap_or_default().min(RETRY_AFTER_MAX);
        self.pause_until = self.pause_until.max(now + requested_delay);
    }

    fn requeue(&mut self, now: Mono, sent: Vec<(Uuid, u64)>) {
        for (instance, _) in sent {
            if let Some(pending) = self.stages.get(instance).copied() {
                let alone = pending.seen_successes.is_some();
                let mut next = pending.requeued(now);
                if alone && next.stage == Stage::Ready {
                    next.stage = Stage::Suspect;
                    self.suspects.push_back(vec![(instance, next.seq)]);
                }
                self.stages.put(next);
            }
        }
    }

    /// Handles a request that failed as a whole, perhaps because of one event. To find that event,
    /// the request is split in half repeatedly, down to single events. An event that fails even
    /// when it is sent alone is given up only if other events succeed between its attempts.
    fn split(&mut self, now: Mono, code: u16, request: Request, jitter: u64) {
        let size = request.sent.len();
        if code == 413 && size > 1 {
            self.stats.failed += size as u64;
            self.batch_cap = self.batch_cap.min(size / 2).max(1);
            self.requeue(now, request.sent);
            return;
        }
        if matches!(code, 404 | 500) && size > 1 {
            let error = self.stats.last_error.take().unwrap_or_default();
            self.fail(now, &request, error, None, jitter);
        } else {
            self.stats.failed += size as u64;
        }
        if let [(instance, seq)] = request.sent[..] {
            self.strike(now, instance, seq, code, jitter);
            return;
        }
        for half in request.sent.chunks(size.div_ceil(2)) {
            let mut group = Vec::with_capacity(half.len());
            for (instance, seq) in half {
                let Some(pending) = self.stages.get(*instance).copied() else {
                    continue;
                };
                let mut next = pending.requeued(now);
                if next.seq == *seq && next.stage == Stage::Ready {
                    next.stage = Stage::Suspect;
                    group.push((*instance, *seq));
                }
                self.stages.put(next);
            }
            self.suspects.push_back(group);
        }
    }

    fn strike(&mut self, now: Mono, instance: Uuid, seq: u64, code: u16, jitter: u64) {
        let Some(mut pending) = self.stages.get(instance).copied() else {
            return;
        };
        if pending.seq != seq {
            self.stages.put(pending.requeued(now));
            return;
        }
        if pending
            .seen_successes
            .is_some_and(|seen| seen < self.successes)
        {
            pending.strikes += 1;
        }
        pending.seen_successes = Some(self.successes);
        let strikes_max = if matches!(code, 400 | 413) {
            1
        } else {
            STRIKES_MAX
        };
        pending.stage = if pending.strikes >= strikes_max {
            self.stats.rejected += 1;
            Stage::Finished(EventOutcome::Rejected(code))
        } else {
            let at = now + self.backoff(pending.attempts, jitter);
            Stage::Later(at.max(pending.held_until))
        };
        pending.attempts = pending.attempts.saturating_add(1);
        self.stages.put(pending.or_leave(now));
    }

    /// Handles Nova's result code for one event.
    fn settle(&mut self, now: Mono, instance: Uuid, seq: u64, result: ItemResult, jitter: u64) {
        let ItemResult(code) = result;
        let is_taken = (200..300).contains(&code);
        self.count(&code.to_string(), 1);
        if is_taken {
            self.stats.accepted += 1;
        } else {
            self.stats.failed += 1;
        }
        let Some(mut pending) = self.stages.get(instance).copied() else {
            return;
        };
        if pending.seq != seq {
            self.stages.put(pending.requeued(now));
            return;
        }
        let tries_max = match code {
            400 => 1,
            404 | 422 => UNKNOWN_TRIES_MAX,
            _ => u32::MAX,
        };
        pending.is_accepted |= is_taken;
        let read_back = self.settings.read_back;
        pending.stage = match read_back.or(pending.follows_stop.then_some(AFTER_STOP)) {
            Some(delay) if is_taken => Stage::Check(now + delay),
            None if is_taken => Stage::Finished(EventOutcome::Delivered(Delivery::Accepted)),
            Some(_) | None if pending.attempts.saturating_add(1) >= tries_max => {
                self.stats.rejected += 1;
                Stage::Finished(EventOutcome::Rejected(code))
            }
            Some(_) | None => {
                let pause = self.backoff(pending.attempts, jitter);
                pending.attempts = pending.attempts.saturating_add(1);
                Stage::Later(now + pause)
            }
        };
        pending.seen_successes = None;
        self.stages.put(pending.or_leave(now));
    }

    // --- Time and statistics ---------------------------------------------------------------------

    /// Returns a random delay between 50 % and 100 % of the exponential backoff.
    fn backoff(&self, failures: u32, jitter: u64) -> Duration {
        let doubled = self
            .settings
            .backoff_min
            .saturating_mul(1 << failures.min(16));
        let millis = u64::try_from(doubled.min(self.settings.backoff_max).as_millis());
        let half = millis.unwrap_or(u64::MAX) / 2;
        Duration::from_millis(half + jitter % half.max(1))
    }

    /// Returns when the next timer is due; `None` if only a Raft log entry or a response can cause
    /// progress.
    #[must_use]
    pub fn wake_at(&self, now: Mono) -> Option<Mono> {
        let ripe = self.stages.ready.first().map(|(_, first)| {
            let full = self.stages.ready.len() >= self.batch_cap;
            let known = self.stages.get(*first).filter(|_| !full);
            known.map_or(now, |first| first.known_since + self.settings.batch_wait)
        });
        let suspects = self.suspects.front().map(|_| now);
        let suspects = suspects.filter(|_| !self.has_suspect_request());
        let later = self.stages.later.first().map(|(at, _)| *at);
        let checks = self.stages.checks.first().map(|(at, _)| *at);
        let sends = [ripe, suspects, later].into_iter().flatten().min();
        // At the limit of concurrent requests, the next response triggers the wake-up.
        let sends = sends.filter(|_| self.requests.len() < self.max_in_flight());
        let next = [sends, checks.filter(|_| self.checking.is_none())];
        let next = next.into_iter().flatten().min()?;
        Some(next.max(self.pause_until))
    }

    /// Returns the statistics for operators.
    #[must_use]
    pub fn stats(&self, now: Mono) -> OutboxStats {
        let oldest = self.stages.all().map(|pending| pending.known_since).min();
        OutboxStats {
            depth: self.stages.all().len(),
            oldest: oldest.map_or(Duration::ZERO, |since| now.since(since)),
            in_flight: self
                .requests
                .values()
                .map(|request| request.sent.len())
                .sum(),
            pause: self.pause_until.since(now),
            batch_cap: self.batch_cap,
            ..self.stats.clone()
        }
    }
}
