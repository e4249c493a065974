//! Handles a new revision of the node's record.

use super::login::LoginStatus;
use super::waiting::is_sign_of_life;
use super::{NodeCore, Phase, Work, sync};
use crate::interface::{Context, Effect};
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use std::sync::Arc;

impl NodeCore {
    pub(super) fn on_record(
        &mut self,
        context: Context<'_>,
        record: Arc<NodeRecord>,
        out: &mut Vec<Effect>,
    ) {
        if record.revision <= self.record.revision {
            return;
        }
        let old = std::mem::replace(&mut self.record, record);
        if old.last_error != self.record.last_error {
            self.error_since = context.now;
        }
        if is_sign_of_life(&old, &self.record) {
            self.waiting_since = context.now;
        }
        if Ramdisk::is_booting(&old) != Ramdisk::is_booting(&self.record) {
            self.contact.boot = None;
        }
        if old.maintenance && !self.record.maintenance {
            self.failures = 0;
        }
        if old.epoch != self.record.epoch {
            self.restart_clean_up(context.now, &old);
        }
        self.update_stop(context.now, &old);
        self.log_transitions(old.provision_state, out);
        self.log_step(&old, out);
        self.log_power_change(&old, out);
        self.look_for_leak(context, &old, out);
        let reconfigured = old.driver_info != self.record.driver_info
            || old.interfaces.power != self.record.interfaces.power;
        self.update_side_reads(context, &old, reconfigured, out);
        if reconfigured || old.identity != self.record.identity {
            self.identity = None;
        }
        self.log_lock_change(context, &old, out);
        if old.login_reason != self.record.login_reason {
            self.login = LoginStatus::default();
        }
        let used_previous = self.uses_previous_password();
        self.update_rotation(context.now, reconfigured);
        // Another conductor has finished the change of the password.
        let has_switched = used_previous && self.password_stage().is_none();
        if reconfigured || old.detour != self.record.detour {
            self.reset_probes();
        }
        if reconfigured || has_switched {
            // A rotated password or a corrected address is tried at once, not after an interval.
            out.push(Effect::ForgetBmc);
            self.contact.forget();
            self.events = None;
            self.bmc_error = None;
        }
        // The stored refusal of a BMC login was removed, because someone might have repaired the
        // login. So check at once whether it works now.
        let may_log_in = old.login_refused.is_some() && self.record.login_refused.is_none();
        let is_free = matches!(
            self.phase,
            Phase::Idle | Phase::Reading { .. } | Phase::Confirming { .. }
        );
        if let (Phase::Reading { ticket, .. }, Some(_)) = (&self.phase, &self.record.queued) {
            // The node has a queued power change. Stop waiting for the power state read in flight,
            // so that a slow read does not delay the other power-ons in the rack's queue.
            self.contact.detach_read(*ticket);
        }
        if is_free && (reconfigured || may_log_in || self.record.queued.is_some()) {
            self.idle_until(context.now);
        }
        let schedule_changed = sync::needs_recovery(&old) != sync::needs_recovery(&self.record)
            || old.maintenance != self.record.maintenance;
        if schedule_changed && matches!(self.phase, Phase::Idle) {
            let soonest = self.next_due(context);
            self.due = if self.record.maintenance {
                soonest
            } else {
                self.due.min(soonest)
            };
        }
        let held = self.record.intent.as_ref().map(|intent| intent.id);
        let is_lost = |work: &Work| held != Some(work.intent) || self.record.epoch != old.epoch;
        if let Some(work) = self.phase.take_work_if(is_lost) {
            self.drop_work(&work, out);
        }
    }
}
