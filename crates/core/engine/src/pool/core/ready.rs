//! Tracks which jobs of the sync pool (the scheduler of BMC calls) could start, in three levels.
//!
//! - Each BMC without a call in flight has an *offer*: the most urgent of its jobs that can start
//!   now. If all its jobs have to wait, the BMC has a *hold* instead: the time at which its jobs
//!   are checked again.
//! - Each *block* (range of BMC addresses) collects the offers of its BMCs in *ready sets*, one set
//!   per class. A *class* combines a priority with a lane (the slots for healthy BMCs, or those for
//!   failing and slow ones).
//! - `eligible` has the first job of each ready set whose block has a free slot.

use super::super::bmc_state::Gate;
use super::{
    Block, BlockKey, BmcKey, Class, Effect, Entry, JobId, LANES, Lane, Mono, NotStarted, Priority,
    SyncPool,
};
use baton_model::settings::PoolSettings;
use std::collections::BTreeSet;

impl<T> SyncPool<T> {
    /// Re-evaluates the jobs of this BMC. Rejects the jobs that an open circuit breaker of the BMC
    /// blocks. Then sets the BMC's offer, or its hold if all jobs have to wait.
    pub(super) fn offer(&mut self, now: Mono, key: BmcKey, out: &mut Vec<Effect<T>>) {
        self.retract(key);
        let mut shut = Vec::new();
        let mut hold: Option<Mono> = None;
        let mut offer = None;
        let Some(state) = self.bmcs.get(&key) else {
            return;
        };
        if state.in_flight.is_some() {
            return;
        }
        for (priority, id) in state.candidates() {
            let Some(entry) = self.jobs.get(&id) else {
                continue;
            };
            match state.gate(&entry.job, entry.submitted, now, &self.settings) {
                Gate::Open(lane) if offer.is_none() => {
                    offer = Some((Class::new(lane, priority), id, entry.job.endpoint.block));
                }
                Gate::Open(_) => {}
                Gate::Later(at) => hold = Some(hold.map_or(at, |hold| hold.min(at))),
                // `candidates` can yield a job twice: first because it has waited too long, and
                // again at its place in the queue. Reject the job only one time.
                Gate::Shut(_) if shut.iter().any(|(barred, _)| *barred == id) => {}
                Gate::Shut(refusal) => shut.push((id, refusal)),
            }
        }
        if let Some(state) = self.bmcs.get_mut(&key) {
            state.offer = offer.map(|(class, id, _)| (class, id));
            state.hold = hold.filter(|_| offer.is_none());
            if let Some(at) = state.hold {
                self.holds.insert((at, key));
            }
        }
        if let Some((class, id, block)) = offer {
            // Two nodes that share a BMC can assign it to address blocks of different size.
            // Remember which block has the offer, so that `retract` finds it.
            if let Some(state) = self.bmcs.get_mut(&key) {
                state.block = block;
            }
            let ready = &mut self.blocks.entry(block).or_default().ready;
            ready[class.index()].insert((id, key));
            self.list(block, class);
        }
        for (id, refusal) in shut {
            self.reject(id, refusal, out);
        }
    }

    /// Removes the BMC's offer and hold.
    pub(super) fn retract(&mut self, key: BmcKey) {
        let Some(state) = self.bmcs.get_mut(&key) else {
            return;
        };
        if let Some(at) = state.hold.take() {
            self.holds.remove(&(at, key));
        }
        if let Some((class, id)) = state.offer.take() {
            let block = state.block;
            if let Some(found) = self.blocks.get_mut(&block) {
                found.ready[class.index()].remove(&(id, key));
            }
            self.list(block, class);
        }
    }

    /// Updates `eligible` from one ready set of a block.
    pub(super) fn list(&mut self, key: BlockKey, class: Class) {
        let Some(block) = self.blocks.get_mut(&key) else {
            return;
        };
        let room = block.has_room(class, &self.settings);
        let head = block.ready[class.index()].first().filter(|_| room);
        let head = head.map(|(id, _)| *id);
        let listed = std::mem::replace(&mut block.listed[class.index()], head);
        if listed != head {
            let eligible = &mut self.eligible[class.index()];
            if let Some(id) = listed {
                eligible.remove(&(id, key));
            }
            if let Some(id) = head {
                eligible.insert((id, key));
            }
        }
        let idle = |block: &Block| {
            block.in_flight == [0; LANES] && block.ready.iter().all(BTreeSet::is_empty)
        };
        if head.is_none() && idle(block) {
            self.blocks.remove(&key);
        }
    }

    pub(super) fn end_call_in_block(&mut self, key: BlockKey, lane: Lane) {
        if let Some(block) = self.blocks.get_mut(&key) {
            block.in_flight[lane as usize] -= 1;
        }
        self.list_lane(key, lane);
    }

    pub(super) fn list_lane(&mut self, key: BlockKey, lane: Lane) {
        for priority in Priority::ALL {
            self.list(key, Class::new(lane, priority));
        }
    }

    /// Removes a waiting job from every set and reports the refusal to its caller.
    pub(super) fn reject(&mut self, id: JobId, refusal: NotStarted, out: &mut Vec<Effect<T>>) {
        self.counters.refused(&refusal);
        let Some(Entry { job, payload, .. }) = self.jobs.remove(&id) else {
            return;
        };
        let key = job.endpoint.bmc;
        self.waiting[job.priority.index()] -= 1;
        self.deadlines.remove(&(job.start_by(&self.settings), id));
        let offered = self.bmcs.get(&key).and_then(|state| state.offer);
        if offered.is_some_and(|(_, offered)| offered == id) {
            self.retract(key);
        }
        if let Some(state) = self.bmcs.get_mut(&key) {
            state.dequeue(id);
        }
        out.push(Effect::Reject {
            job,
            payload,
            refusal,
        });
    }
}

impl Block {
    /// Whether the block has a free slot for a job of this class. A sensor call to a healthy BMC
    /// can start only while less than half of the block's slots are in use.
    pub(super) const fn has_room(&self, class: Class, settings: &PoolSettings) -> bool {
        let places = match class.lane() {
            Lane::Healthy if class.is_sensors() => settings.block_max.div_ceil(2),
            Lane::Healthy => settings.block_max,
            Lane::Suspect => settings.block_suspects_max,
            Lane::Stop => usize::MAX,
        };
        self.in_flight[class.lane() as usize] < places
    }
}
