//! Records an emergency power-off that a conductor has made without a majority.

use super::guard::guard_of;
use super::{Entry, protections};
use crate::command::{EmergencyOff, NodeChange, Refusal, Reply, Session};
use crate::ids::{Incarnation, NodeId};
use crate::level::Feature;
use crate::node::held::HoldReason;
use crate::node::intent::IntentKind;
use crate::node::power::{Caller, PowerRequest, PowerState};
use crate::node::queued::Queued;
use crate::node::record::NodeRecord;

impl Entry<'_> {
    /// Records the power request or provision request that `changes` accept, if any.
    pub(super) fn note_power_request(&self, record: &mut NodeRecord, changes: &[NodeChange]) {
        let is_request = |change: &NodeChange| matches!(change, NodeChange::Asked { .. });
        if !self.state.has(Feature::EmergencyOff) || !changes.iter().any(is_request) {
            return;
        }
        let work = changes.iter().find_map(|change| match change {
            NodeChange::Queue(Some(queued)) => Some(queued.work()),
            NodeChange::OpenIntent(intent) => Some(intent.kind.clone()),
            _ => None,
        });
        if let Some(work) = &work {
            protections::follow_request(self.state, record, work);
            if self.state.has(Feature::ComparisonStops) {
                record.note_stop_request(work);
            }
            if self.state.has(Feature::RequestOrder) {
                record.positions.note(work, self.position.serial());
            }
            if work.asks_for_start() && self.is_after_reboot(record, work, changes) {
                self.end_possible_stop(record);
                if matches!(work, IntentKind::Provision { .. }) {
                    record.reboot_before_provision = record.cleared_reboot;
                }
            }
        }
        match work {
            // The request for a parent or child can be part of an old fleet operation.
            Some(IntentKind::Power {
                request, caller, ..
            }) if caller != Some(Caller::Relative) => {
                if request.target() == PowerState::Off {
                    record.interventions.power_off = self.position.serial();
                }
            }
            Some(IntentKind::Provision { .. }) => {}
            _ => return,
        }
        // The request of a fleet operation is as old as its confirmation.
        record.power_requested_at = match guard_of(changes) {
            Some(guard) => guard
                .precondition
                .confirmed
                .at
                .max(record.power_requested_at),
            None => self.at,
        };
    }

    /// Whether a user has made the request for `work` after the last reboot without a majority.
    fn is_after_reboot(
        &self,
        node: &NodeRecord,
        work: &IntentKind,
        changes: &[NodeChange],
    ) -> bool {
        let reboot = self.state.corrections().last_reboot;
        if let IntentKind::Power {
            caller: Some(Caller::Relative),
            ..
        } = work
        {
            // A parent starts its child in a step, which is as old as the provision request.
            let parent = node.parent_node.and_then(|parent| self.state.node(parent));
            let is_new_step = parent.is_some_and(|parent| {
                parent.has_provision_lock() && parent.reboot_before_provision >= reboot
            });
            // A child starts the parent that supplies it. If the child has run, so has the parent.
            return is_new_step
                || self.state.children_of(node.id).any(|child| {
                    child.is_locked() && !child.has_own_supply() && child.cleared_reboot >= reboot
                });
        }
        guard_of(changes).is_none_or(|guard| guard.precondition.confirmed.as_of >= reboot)
    }

    pub(super) fn end_possible_stop(&self, record: &mut NodeRecord) {
        record.cleared_reboot = self.state.corrections().last_reboot;
    }

    pub(super) fn emergency_failed(&mut self, node: NodeId) -> Result<Reply, Refusal> {
        let mut record = self.record(node)?;
        record.interventions.power_off = self.position.serial();
        protections::note_emergency(&mut record);
        Ok(self.put(record))
    }

    /// Removes everything from the record that would start the machine.
    pub(super) fn emergency_off(&mut self, off: EmergencyOff) -> Result<Reply, Refusal> {
        let mut record = self.record(off.node)?;
        if record.revision != off.expect || record.is_locked() {
            let revision = record.revision;
            return Err(Refusal::Moved { revision });
        }
        if !off.changes.is_empty() {
            // These are stored first, because they can begin a maintenance, which would cancel the
            // queued power-off.
            let proposer = Session {
                conductor: self.by,
                incarnation: Incarnation(0),
            };
            self.change_all(record, proposer, off.changes)?;
            record = self.record(off.node)?;
        }
        record.cancel_queued();
        record
            .held
            .take_if(|held| held.reason != HoldReason::Restore);
        record.unfinished.power = None;
        // Power sync enforces nothing while the state is unknown. The node's conductor reads the
        // actual state, and tells Nova.
        if record.power_state != Some(PowerState::Off) {
            (record.power_state, record.power_source) = (None, None);
        }
        if off.repeats {
            record.enqueue(Queued {
                request: PowerRequest::Off,
                timeout_s: None,
                caller: Some(Caller::Emergency),
                rack: None,
                serial: self.position.serial(),
            });
        }
        protections::note_emergency(&mut record);
        record.power_requested_at = off.at;
        record.interventions.power_off = self.position.serial();
        record.updated_at = Some(self.at);
        Ok(self.put(record))
    }
}
