//! Schedules the clean-up that is needed after an operation on a node has ended early, or after a
//! conductor has lost the node's lock.
//!
//! A conductor can be paused, lose the lock, and then still send a *late request* to Neutron,
//! Cinder or a switch. These services cannot detect that the sender has lost the lock. So after a
//! takeover, or after an administrator has broken (forcibly released) the lock, the node's
//! conductor sets up the machine's networks and volumes again, several times. Each such *repair*
//! undoes the effect of any late request before it.

use super::{AfterCommit, NodeCore, Work, WorkEvent};
use crate::interface::{Context, Effect};
use crate::work::CleanUp;
use baton_model::command::NodeChange;
use baton_model::env::Mono;
use baton_model::node::cleanup;
use baton_model::node::intent::{IntentKind, Rewiring};
use baton_model::node::record::NodeRecord;
use baton_model::node::unfinished::Unfinished;
use std::time::Duration;

/// The delay between two clean-up attempts. If a service hangs, each attempt keeps the node locked
/// for 30 s.
const CLEAN_UP_PAUSE: Duration = Duration::from_secs(120);

/// The delay before the first repair. The delay doubles for each further repair. So a late request
/// that reaches the service N seconds after the takeover is undone within about N more seconds.
const REPAIR_FIRST: Duration = Duration::from_secs(10);

/// The number of repairs after one takeover. The last repair runs 2.8 hours after the takeover. No
/// later repair is needed: a conductor that is paused for longer has lost its connections to the
/// services, so its late request cannot arrive.
const REPAIRS_MAX: u32 = 10;

/// The schedule of the clean-up. It is not replicated, so a conductor that takes the node over
/// starts the schedule from the beginning.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule {
    /// The earliest retry of the clean-up of networks and volumes; `None` during an attempt.
    retry_at: Option<Mono>,
    repair_at: Mono,
    repairs: u32,
    /// No clean-up of any kind starts before this time.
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
    /// Returns when the next repair of late requests is due.
    pub(super) fn repair_due(&self) -> Option<Mono> {
        let node = &self.record;
        let is_wanted = node.unfinished.late_requests && !node.provision_state.is_working();
        is_wanted.then(|| self.clean_up.repair_at.max(self.clean_up.paused_until))
    }

    /// Restarts the schedule after a takeover or a broken lock, both of which increase the node's
    /// epoch. `old` is the previous node record.
    pub(super) fn restart_clean_up(&mut self, now: Mono, old: &NodeRecord) {
        self.clean_up = Schedule::new(now);
        let held_for = old.intent.as_ref().map(|intent| &intent.kind);
        if held_for == Some(&IntentKind::Connect(Rewiring::CleanUp)) && !self.record.is_locked() {
            // An administrator has broken the clean-up's lock in order to use the node, so do not
            // lock the node again at once.
            self.clean_up.paused_until = now + CLEAN_UP_PAUSE;
        }
    }

    /// Returns when the next clean-up attempt is due.
    pub(super) fn clean_up_due(&self, context: Context<'_>) -> Option<Mono> {
        // The clean-up would hold the lock while it waits for the previous holder's command.
        if self.contact.needs_revocation(&self.record) && self.quick_read_due(context).is_some() {
            return None;
        }
        // The cluster grants no lock while the parent or a child of the node has a firmware update.
        let needs_bmc = self.record.unfinished.needs_bmc() && !context.relative_flashes;
        let machine = needs_bmc.then_some(context.now);
        let networks = self.clean_up.retry_at;
        let networks = networks.filter(|_| cleanup::is_due(&self.record));
        let due = [machine, networks, self.repair_due()];
        let due = due.into_iter().flatten().min()?;
        Some(due.max(self.clean_up.paused_until))
    }

    /// Starts the clean-up if it is due. Returns whether it was started.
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
        // Clearing `retry_at` causes a pause before the next attempt. The pause is wanted only
        // after an attempt to clean up networks and volumes. If this attempt first has to send
        // commands to the BMC, keep `retry_at`. Then, if those commands fail, networks and volumes
        // are still cleaned up without a pause.
        if !self.record.unfinished.needs_bmc() || context.relative_flashes {
            self.clean_up.retry_at = None;
        }
        let mut changes = Vec::new();
        if self.repair_due().is_some_and(|due| due <= now) {
            changes = self.begin_repair(context);
        }
        self.lock_requested_at = now;
        let kind = IntentKind::Connect(Rewiring::CleanUp);
        let work = CleanUp::of(&self.record);
        changes.extend(self.open_intent(context, kind, &work, None));
        let then = AfterCommit::Start {
            caller: None,
            is_awaited: true,
        };
        self.propose(None, changes, then, out);
        true
    }

    /// Returns the changes that start a repair, and schedules the next one. A repair is a clean-up
    /// of networks and volumes, and is retried in the same way.
    fn begin_repair(&mut self, context: Context<'_>) -> Vec<NodeChange> {
        let (node, schedule) = (&self.record, &mut self.clean_up);
        schedule.repairs = (schedule.repairs + 1).min(REPAIRS_MAX);
        schedule.repair_at = context.now + REPAIR_FIRST * (1 << schedule.repairs);
        let left = Unfinished {
            late_requests: schedule.repairs < REPAIRS_MAX
                && context.settings.provided.connects(node),
            ..node.unfinished
        };
        let mark = NodeChange::InternalInfo(cleanup::marked(&node.driver_internal_info, true));
        let last = left.change(node);
        [mark].into_iter().chain(last).collect()
    }

    /// If the running operation is waiting for the machine's networks to be connected, makes the
    /// operation poll their status at once. Called for each progress message about the machine
    /// (`NodeRequest::Observed`), because such a message can mean that the switch port has been
    /// configured.
    pub(super) fn poll_networks(&mut self, context: Context<'_>, out: &mut Vec<Effect>) {
        if let Some(work) = self.phase.take_work_if(Work::is_connecting) {
            self.drive_work(context, work, WorkEvent::PollNow, out);
        }
    }
}
