//! Chooses the next job that the sync pool starts, and handles the timers of waiting jobs.
//!
//! A *lane* is a set of slots for concurrent calls. Calls to unresponsive BMCs, and calls that take
//! much longer than usual (*late* calls), use the suspect lane. All other calls use the healthy
//! lane.

use super::{
    BlockKey, Class, Effect, Flight, JobId, Lane, Mono, NotStarted, Priority, RECOVERY_FIRST,
    STRICT, SYNC_FIRST, SyncPool,
};

impl<T> SyncPool<T> {
    pub(super) fn dispatch(&mut self, now: Mono, out: &mut Vec<Effect<T>>) {
        self.tokens_at = None;
        let limit = self.concurrency.limit();
        self.precedence.update(now, self.waiting_reads(), limit);
        while let Some((class, id, block)) = self.choose() {
            let Some(entry) = self.jobs.get(&id) else {
                return;
            };
            let Some(state) = self.bmcs.get(&entry.job.endpoint.bmc) else {
                return;
            };
            if let Err(at) = self.bucket.take(now, state.packets(now, &self.settings)) {
                self.tokens_at = Some(at);
                break;
            }
            self.start(now, id, class, block, out);
        }
        if self.sensors_in_flight >= self.sensor_concurrency.limit() {
            self.sensor_concurrency.bound();
        }
        if self.in_flight[0] >= limit && self.waits_for_room() {
            self.concurrency.bound();
        }
    }

    /// Returns the next job to start. Jobs start by strict priority. But every `guard_every`-th
    /// start prefers a lower priority, so that no priority starves.
    pub(super) fn choose(&self) -> Option<(Class, JobId, BlockKey)> {
        let (turn, guard) = (
            self.starts / self.settings.guard_every,
            self.starts % self.settings.guard_every,
        );
        let guarding = guard == self.settings.guard_every - 1;
        let order = match (guarding, turn % 4) {
            (false, _) => &STRICT,
            (true, 3) => &RECOVERY_FIRST,
            (true, _) => &SYNC_FIRST,
        };
        let found = order.iter().find_map(|class| {
            let head = self.eligible[class.index()].first()?;
            let reserve = guarding || class.is_user();
            let is_spare = !class.is_sensors() || self.has_spare_room();
            (is_spare && self.has_room(class.lane(), reserve)).then_some((*class, *head))
        });
        found.map(|(class, (id, block))| (class, id, block))
    }

    /// Whether there is room for a sensor call: more than half of the healthy lane's slots are
    /// free, and sensor calls are below their own limit.
    const fn has_spare_room(&self) -> bool {
        self.in_flight[0] * 2 < self.concurrency.limit()
            && self.sensors_in_flight < self.sensor_concurrency.limit()
    }

    pub(super) fn update_in_flight(&mut self, now: Mono) {
        let others = self.in_flight[0].saturating_sub(self.sensors_in_flight);
        self.concurrency.in_flight(now, others);
        self.sensor_concurrency
            .in_flight(now, self.sensors_in_flight);
    }

    pub(super) fn has_room(&self, lane: Lane, reserve: bool) -> bool {
        let limit = self.concurrency.limit();
        let slots = match lane {
            Lane::Healthy if reserve => limit.saturating_add(self.settings.user_reserve),
            Lane::Healthy if self.precedence.is_yielding() => {
                limit.min(self.settings.limit_initial)
            }
            Lane::Healthy => limit,
            Lane::Suspect | Lane::Stop
                if self.suspects_in_flight() >= self.settings.suspects_max =>
            {
                0
            }
            Lane::Suspect => self.suspect_quota,
            Lane::Stop => self.settings.suspects_max,
        };
        self.in_flight[lane as usize] < slots
    }

    pub(super) const fn suspects_in_flight(&self) -> usize {
        self.in_flight[Lane::Suspect as usize] + self.in_flight[Lane::Stop as usize]
    }

    /// Returns the number of waiting reads of power states, or 0 if no job waits for a slot.
    fn waiting_reads(&self) -> usize {
        let reads = self.waiting[Priority::Sync.index()] + self.waiting[Priority::Recovery.index()];
        if self.waits_for_room() { reads } else { 0 }
    }

    pub(super) fn waits_for_room(&self) -> bool {
        self.eligible[..Priority::Sensors.index()]
            .iter()
            .any(|set| !set.is_empty())
    }

    pub(super) fn start(
        &mut self,
        now: Mono,
        id: JobId,
        class: Class,
        block: BlockKey,
        out: &mut Vec<Effect<T>>,
    ) {
        let Some(entry) = self.jobs.get_mut(&id) else {
            return;
        };
        let (key, priority, deadline) = {
            let job = &entry.job;
            (job.endpoint.bmc, job.priority, job.deadline)
        };
        let lane = class.lane();
        let Some(state) = self.bmcs.get_mut(&key) else {
            return;
        };
        let wanted = state.timeout(&entry.job, now, &self.settings);
        let budget = wanted.min(deadline.since(now));
        // A sensor call never counts as late before its timeout, so it stays in its lane: the slots
        // of the suspect lane are for power sync.
        let usual = if class.is_sensors() {
            budget
        } else {
            state.late_after()
        };
        let late_at = now + usual;
        entry.flight = Some(Flight {
            started: now,
            lane,
            late_at,
            timeout_counts: budget * 2 >= wanted,
            has_left: false,
        });
        let waited = now.since(entry.submitted);
        self.counters.record_start(priority, waited);
        self.waiting[priority.index()] -= 1;
        self.deadlines
            .remove(&(entry.job.start_by(&self.settings), id));
        self.starts += 1;
        if priority <= Priority::User {
            self.precedence.user_call_started(now);
        }
        self.sensors_in_flight += usize::from(class.is_sensors());
        self.in_flight[lane as usize] += 1;
        state.launch(priority, id, now);
        if let Some(found) = self.blocks.get_mut(&block) {
            found.in_flight[lane as usize] += 1;
        }
        self.retract(key);
        self.list_lane(block, lane);
        if lane == Lane::Healthy {
            self.lates.insert((late_at, id));
            self.update_in_flight(now);
        }
        out.push(Effect::Start { id, budget });
    }

    pub(super) fn advance(&mut self, now: Mono, out: &mut Vec<Effect<T>>) {
        self.concurrency.advance(now);
        self.sensor_concurrency.advance(now);
        while let Some((at, id)) = self.deadlines.first().copied()
            && at <= now
        {
            self.deadlines.remove(&(at, id));
            self.expire(now, id, out);
        }
        while let Some((at, key)) = self.holds.first().copied()
            && at <= now
        {
            self.offer(now, key, out);
        }
        while let Some((at, id)) = self.lates.first().copied()
            && at <= now
            && self.may_move_late()
        {
            self.lates.remove(&(at, id));
            self.move_late(now, id);
        }
    }

    pub(super) fn may_move_late(&self) -> bool {
        self.has_room(Lane::Suspect, false)
    }

    /// Moves a late call out of the healthy lane, to free its slot.
    pub(super) fn move_late(&mut self, now: Mono, id: JobId) {
        let Some(entry) = self.jobs.get_mut(&id) else {
            return;
        };
        let block = entry.job.endpoint.block;
        if let Some(flight) = &mut entry.flight {
            flight.lane = Lane::Suspect;
        }
        self.counters.moved_late += 1;
        self.in_flight[0] -= 1;
        self.in_flight[1] += 1;
        self.update_in_flight(now);
        if let Some(found) = self.blocks.get_mut(&block) {
            found.in_flight[0] -= 1;
            found.in_flight[1] += 1;
        }
        self.list_lane(block, Lane::Healthy);
        self.list_lane(block, Lane::Suspect);
    }

    pub(super) fn expire(&mut self, now: Mono, id: JobId, out: &mut Vec<Effect<T>>) {
        let Some(entry) = self.jobs.get(&id) else {
            return;
        };
        let key = entry.job.endpoint.bmc;
        let state = self.bmcs.get(&key);
        let reason = match state {
            Some(state) if state.in_flight.is_some() => "another call to this BMC was slow",
            Some(state) if state.hold.is_some() => "the circuit breaker of the BMC is open",
            Some(_) | None => "the concurrency limit was reached",
        };
        let refusal = NotStarted::Late {
            operation: entry.job.call.operation(),
            waited: now.since(entry.submitted),
            reason,
        };
        self.reject(id, refusal, out);
        self.offer(now, key, out);
    }
}
