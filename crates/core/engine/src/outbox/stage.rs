//! The delivery stage of each power event for Nova, and indexes that find the events which are due.
//!
//! The *sender* of an event is the conductor that the replicated state names for sending it. When
//! the node moves to another conductor, the sender *hands the event over*, or else the new
//! conductor *claims* it.

use crate::outbox::EventDuty;
use baton_model::command::EventOutcome;
use baton_model::env::Mono;
use baton_model::port::compute::PowerUpdate;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use uuid::Uuid;

/// The pause before each first read of a server whose event follows a stop. Nova needs about that
/// long for a stop that switches nothing, and to apply an event.
pub(super) const AFTER_STOP: Duration = Duration::from_secs(1);

/// The delivery stage of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// This conductor has to claim the event. The previous sender is gone, but its request might
    /// still be in flight.
    Foreign,
    /// The sender is alive and should hand the event over. This conductor claims the event if that
    /// has not happened by this time.
    Awaited(Mono),
    /// Has to be handed over: another conductor now manages the node, and no request is in flight.
    Leaving,
    /// To be sent, but not before this time.
    Later(Mono),
    /// To be sent.
    Ready,
    /// To be sent separately, because a batch with this event failed as a whole.
    Suspect,
    /// In a request that is in flight.
    Sent,
    /// At this time, the server is read from Nova, to check that the event took effect or can.
    Check(Mono),
    /// The server's state is being read back.
    Checking,
    /// Finished, but the outcome is not committed yet.
    Finished(EventOutcome),
    /// No longer tracked by this conductor.
    Over,
}

/// One tracked event and its delivery attempts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pending {
    pub(super) update: PowerUpdate,
    pub(super) seq: u64,
    pub(super) known_since: Mono,
    /// This conductor's duty for the event, according to the replicated state.
    pub(super) duty: EventDuty,
    /// The earliest time to send, because a previous sender's request may still arrive.
    pub(super) held_until: Mono,
    /// The deadline for the sender to hand the event over.
    pub(super) handover_deadline: Mono,
    /// The number of failed attempts to deliver this event, not counting failures of Nova as a
    /// whole.
    pub(super) attempts: u32,
    /// The number of requests with only this event that have failed, although other events had
    /// succeeded since the previous such failure. These failures show that the event is at fault,
    /// not Nova.
    pub(super) strikes: u32,
    /// The outbox's count of successes at the time when a request with only this event last failed.
    pub(super) seen_successes: Option<u64>,
    /// How often the event was resent because the power state that was read back from Nova
    /// differed.
    pub(super) repeats: u32,
    /// How often reading the power state back from Nova gave no usable result.
    pub(super) inconclusive_checks: u32,
    /// Whether the event follows a stop by Nova's comparison. Nova would drop it until that task
    /// has ended, so the server is read before the event is sent, and also afterwards.
    pub(super) follows_stop: bool,
    /// Whether Nova has accepted the event at least once.
    pub(super) is_accepted: bool,
    /// See [`EventView::is_hiding`](super::EventView::is_hiding).
    pub(super) is_hiding: bool,
    pub(super) stage: Stage,
}

/// The events, findable by stage.
#[derive(Clone, Debug, Default)]
pub(super) struct Stages {
    pending: BTreeMap<Uuid, Pending>,
    pub(super) ready: BTreeSet<(u64, Uuid)>,
    pub(super) later: BTreeSet<(Mono, Uuid)>,
    pub(super) checks: BTreeSet<(Mono, Uuid)>,
    pub(super) foreign: BTreeSet<Uuid>,
    pub(super) awaited: BTreeSet<(Mono, Uuid)>,
    pub(super) leaving: BTreeSet<Uuid>,
    pub(super) finished: BTreeSet<Uuid>,
    /// The events that Nova has accepted, and that still hide the state of their machine.
    pub(super) hiding: BTreeSet<Uuid>,
}

impl Stages {
    pub(super) fn get(&self, instance: Uuid) -> Option<&Pending> {
        self.pending.get(&instance)
    }

    pub(super) fn all(&self) -> impl ExactSizeIterator<Item = &Pending> {
        self.pending.values()
    }

    /// Stores the event under its current stage, or removes it if the stage is `Over`.
    pub(super) fn put(&mut self, pending: Pending) {
        let instance = pending.update.instance;
        let old = if pending.stage == Stage::Over {
            self.pending.remove(&instance)
        } else {
            self.pending.insert(instance, pending)
        };
        if let Some(old) = old {
            self.list(&old, false);
        }
        self.list(&pending, true);
    }

    fn list(&mut self, pending: &Pending, add: bool) {
        fn set<K: Ord>(list: &mut BTreeSet<K>, key: K, add: bool) {
            if add {
                list.insert(key);
            } else {
                list.remove(&key);
            }
        }
        let instance = pending.update.instance;
        if pending.is_accepted && pending.is_hiding && pending.stage != Stage::Over {
            set(&mut self.hiding, instance, add);
        }
        match pending.stage {
            Stage::Ready => set(&mut self.ready, (pending.seq, instance), add),
            Stage::Later(at) => set(&mut self.later, (at, instance), add),
            Stage::Check(at) => set(&mut self.checks, (at, instance), add),
            Stage::Foreign => set(&mut self.foreign, instance, add),
            Stage::Awaited(at) => set(&mut self.awaited, (at, instance), add),
            Stage::Leaving => set(&mut self.leaving, instance, add),
            Stage::Finished(_) => set(&mut self.finished, instance, add),
            Stage::Suspect | Stage::Sent | Stage::Checking | Stage::Over => {}
        }
    }
}

impl Pending {
    /// Returns the event with its stage reset to the first stage for its `duty`.
    pub(super) fn requeued(mut self, now: Mono) -> Self {
        self.stage = match self.duty {
            EventDuty::Claim => Stage::Foreign,
            EventDuty::Await => Stage::Awaited(self.handover_deadline),
            EventDuty::HandOver => Stage::Leaving,
            EventDuty::Send if now < self.held_until => Stage::Later(self.held_until),
            EventDuty::Send if self.follows_stop && !self.is_accepted => {
                Stage::Check(now + AFTER_STOP)
            }
            EventDuty::Send => Stage::Ready,
            EventDuty::Elsewhere => Stage::Over,
        };
        self
    }

    /// If the event is unfinished and this conductor must no longer send it, returns `requeued`.
    /// Otherwise returns the event unchanged.
    pub(super) fn or_leave(self, now: Mono) -> Self {
        if self.duty == EventDuty::Send || matches!(self.stage, Stage::Finished(_)) {
            self
        } else {
            self.requeued(now)
        }
    }

    /// Whether a request or read-back for the event is in flight.
    pub(super) const fn is_busy(&self) -> bool {
        matches!(self.stage, Stage::Sent | Stage::Checking)
    }
}
