//! When the core cleans up after work that has ended early, and after a former holder of the lock.
//!
//! Neutron, Cinder and switches cannot refuse the request of a conductor that was paused and has lost
//! its lock. So after a takeover or a broken lock, the owner connects the machine again several times.
//! That undoes what a late request has done.

use super::{Context, Effect, NodeCore, Phase, Then, WorkEvent};
use crate::command::NodeChange;
use crate::env::Mono;
use crate::node::cleanup;
use crate::node::intent::{IntentKind, Rewiring};
use crate::node::record::NodeRecord;
use crate::node::unfinished::Unfinished;
use crate::node::work::CleanUp;
use std::time::Duration;

/// The pause after an attempt to clean up. A service that hangs has the node locked for 30 s in each.
const CLEAN_UP_PAUSE: Duration = Duration::from_secs(120);

/// The pause before the first repair. It doubles each time, so a late request is undone within about
/// as long as it was late.
const REPAIR_FIRST: Duration = Duration::from_secs(10);

/// Repairs after one takeover. The last is 2.8 hours after it; a conductor that is paused for longer
/// has lost its connections to the services.
const REPAIRS_MAX: u32 = 10;

/// The schedule of the clean-up. A new owner begins it anew.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    /// Before this no clean-up of networks and volumes is retried; `None` during an attempt.
    retry_at: Option<Mono>,
    repair_at: Mono,
    repairs: u32,
    /// Before this nothing is cleaned up at all.
    paused_until: Mono,
}

impl Schedule {
    pub(super) fn new(now: Mono) -> Self {
        Self {
            retry_at: Some(now),
            repair_at: now + REPAIR_FIRST,
            repairs: 0,
            paused_until: now,
        }
    }
}

impl NodeCore {
    /// When the next repair of late requests is due.
    pub(super) fn repair_due(&self) -> Option<Mono> {
        let node = &self.record;
        let is_wanted = node.unfinished.late_requests && !node.provision_state.is_working();
        is_wanted.then(|| self.clean_up.repair_at.max(self.clean_up.paused_until))
    }

    /// A takeover or a broken lock has begun a new epoch; `old` is the record before it.
    pub(super) fn restart_clean_up(&mut self, now: Mono, old: &NodeRecord) {
        self.clean_up = Schedule::new(now);
        let held_for = old.intent.as_ref().map(|intent| &intent.kind);
        if held_for == Some(&IntentKind::Connect(Rewiring::CleanUp)) && !self.record.is_locked() {
            // The administrator wants the node, so the clean-up does not take it again at once.
            self.clean_up.paused_until = now + CLEAN_UP_PAUSE;
        }
    }

    /// When the next attempt to clean up is due.
    pub(super) fn clean_up_due(&self, context: Context<'_>) -> Option<Mono> {
        // The cluster gives out no lock while a relative has a firmware update.
        let needs_bmc = self.record.unfinished.needs_bmc() && !context.relative_flashes;
        let machine = needs_bmc.then_some(context.now);
        let networks = self.clean_up.retry_at;
        let networks = networks.filter(|_| cleanup::is_due(&self.record));
        let due = [machine, networks, self.repair_due()];
        let due = due.into_iter().flatten().min()?;
        Some(due.max(self.clean_up.paused_until))
    }

    /// Begins the clean-up, if one is due.
    pub(super) fn clean_up(&mut self, context: Context<'_>, out: &mut Vec<Effect>) -> bool {
        let now = context.now;
        if cleanup::is_due(&self.record) {
            self.clean_up.retry_at.get_or_insert(now + CLEAN_UP_PAUSE);
        } else {
            self.clean_up.retry_at = Some(now);
        }
        if self.clean_up_due(context).is_none_or(|due| now < due) {
            return false;
        }
        // If the commands to the BMC fail, networks and volumes follow without a pause.
        if !self.record.unfinished.needs_bmc() || context.relative_flashes {
            self.clean_up.retry_at = None;
        }
        let mut changes = Vec::new();
        if self.repair_due().is_some_and(|due| due <= now) {
            changes = self.begin_repair(context);
        }
        self.lock_wanted = now;
        let kind = IntentKind::Connect(Rewiring::CleanUp);
        changes.extend(self.open_intent(context, kind, &CleanUp, None));
        let then = Then::Start {
            asker: None,
            is_awaited: true,
        };
        self.propose(None, changes, then, out);
        true
    }

    /// A repair is a clean-up of networks and volumes, so it is retried like one.
    fn begin_repair(&mut self, context: Context<'_>) -> Vec<NodeChange> {
        let (node, schedule) = (&self.record, &mut self.clean_up);
        schedule.repairs = (schedule.repairs + 1).min(REPAIRS_MAX);
        schedule.repair_at = context.now + REPAIR_FIRST * (1 << schedule.repairs);
        let left = Unfinished {
            late_requests: schedule.repairs < REPAIRS_MAX && context.knobs.provided.connects(node),
            ..node.unfinished
        };
        let mark = NodeChange::InternalInfo(cleanup::marked(&node.driver_internal_info, true));
        let last = left.change(node, context.level);
        [mark].into_iter().chain(last).collect()
    }

    /// Something was seen of the machine, which may be that its switch is set: work that waits for that looks now.
    pub(super) fn look_at_networks(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        match std::mem::take(&mut self.phase) {
            Phase::Working(work) if work.connects() => {
                self.go_on(context, work, WorkEvent::Nudged, out)
            }
            other => self.phase = other,
        }
    }
}
