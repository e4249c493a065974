//! The rules for power corrections. In a *correction*, power sync returns a machine to its recorded
//! power state.
//!
//! Either the correction is queued for execution, or the node is *held*: the machine is left as it
//! is until an operator decides. A node is held for one of five reasons:
//! - The machine has a hardware fault.
//! - An operator has suspended all corrections.
//! - The node has a [possible stop](crate::node::possible_stop).
//! - The machine keeps going off.
//! - The *brake* is engaged, because too many machines needed a correction within a short time.

use super::{Entry, protections};
use crate::command::{NodeChange, Reply};
use crate::corrections::{Correction, Corrections, CorrectionsCommand, Hold, SyncStarts};
use crate::ids::NodeId;
use crate::level::Feature;
use crate::node::edit::clip;
use crate::node::held::{Held, HoldReason};
use crate::node::power::{PowerCause, PowerState};
use crate::node::queued::Queued;
use crate::node::record::NodeRecord;
use crate::state::Change;

impl Entry<'_> {
    /// Queues the correction and returns `None`. If the correction is not allowed now, marks the
    /// node as held and returns the change that records the machine's actual power state.
    pub(super) fn correct(
        &self,
        record: &mut NodeRecord,
        correction: Correction,
    ) -> Option<NodeChange> {
        let (expected, corrections) = (correction.expected, self.state.corrections());
        let is_braked = correction.limit.is_some_and(|limit| {
            !self.state.has(Feature::BrakeRelease) && self.state.is_braked()
                || !corrections.allows(record.id, limit, self.at)
        });
        let keeps_stopping = correction.limit.is_some()
            && expected == PowerState::On
            && (record.sync_starts.as_ref()).is_some_and(|starts| starts.are_recent(self.at));
        let reason = if correction.fault.is_some() {
            HoldReason::Fault
        } else if corrections.hold_at(self.at).is_some() {
            HoldReason::Hold
        } else if expected == PowerState::On && self.state.possible_stop(record).is_some() {
            HoldReason::Outage
        } else if keeps_stopping {
            HoldReason::Repeated
        } else if is_braked {
            HoldReason::Brake
        } else {
            self.queue_correction(record, expected, correction.is_paced);
            return None;
        };
        (record.queued, record.target_power_state) = (None, None);
        let new = || Box::new(Held::new(expected, reason, self.at));
        let held = record.held.get_or_insert_with(new);
        (held.fault, held.allows_tenant) = (correction.fault, correction.allows_tenant);
        Some(NodeChange::Power {
            state: Some(expected.opposite()),
            cause: PowerCause::Sync,
            notify: correction.notify,
        })
    }

    /// Notes that power sync has found the machine on. Under its lock, it has started the machine.
    pub(super) fn count_start(&self, record: &mut NodeRecord) {
        if record.is_locked() && self.state.has(Feature::RepeatedStops) {
            let starts = SyncStarts::after(record.sync_starts.as_deref(), self.at);
            record.sync_starts = Some(Box::new(starts));
        }
    }

    fn queue_correction(&self, record: &mut NodeRecord, expected: PowerState, is_paced: bool) {
        let rack = (is_paced && expected == PowerState::On).then(|| record.rack());
        record.enqueue(Queued {
            request: expected.into(),
            timeout_s: None,
            caller: None,
            rack,
            serial: self.position.serial(),
        });
    }

    /// Counts a difference towards the limit. Those that the brake has stopped count too, so that
    /// it stays engaged for as long as an incident goes on.
    pub(super) fn count_correction(&mut self, node: &NodeRecord) {
        let is_stopped =
            self.state.has(Feature::BrakeRelease) && node.is_held_for(HoldReason::Brake);
        if node.queued.is_some() || is_stopped {
            let at = self.at;
            self.corrections().count(node.id, at);
        }
    }

    pub(super) fn decide_corrections(&mut self, command: CorrectionsCommand) -> Reply {
        match command {
            CorrectionsCommand::Hold { reason, until } => {
                let hold = Hold {
                    reason: clip(&reason),
                    since: self.at,
                    until,
                    serial: self.position.serial(),
                };
                self.corrections().hold = Some(hold);
            }
            CorrectionsCommand::EndHold => self.corrections().hold = None,
            CorrectionsCommand::Resume(nodes) => {
                let done = Some("resumed the correction of the power state");
                self.decide_nodes(nodes, done, |entry, record| {
                    if let Some(held) = record.held.as_ref().filter(|_| record.can_resume()) {
                        entry.queue_correction(record, held.expected, true);
                        entry.end_possible_stop(record);
                    }
                });
            }
            CorrectionsCommand::Accept(nodes) => {
                self.decide_nodes(nodes, Some("accepted the power state"), |entry, record| {
                    if entry.state.has(Feature::ComparisonStops) && record.held.is_some() {
                        record.is_stop_requested = record.power_state == Some(PowerState::Off);
                    }
                    protections::accept(record);
                });
            }
            CorrectionsCommand::Rebooted(exempt) => {
                self.corrections().last_reboot = self.position.serial();
                self.decide_nodes(exempt, None, Self::end_possible_stop);
            }
        }
        self.done()
    }

    /// `done` says in the history what a user has decided.
    fn decide_nodes(
        &mut self,
        nodes: Vec<NodeId>,
        done: Option<&str>,
        decide: impl Fn(&Self, &mut NodeRecord),
    ) {
        let was_braked = self.state.is_braked();
        for node in nodes {
            let Ok(old) = self.record(node) else {
                continue;
            };
            let mut record = old.clone();
            decide(self, &mut record);
            if record != old {
                record.updated_at = Some(self.at);
                if let Some(done) = done {
                    self.write_decision(&record, done);
                }
                self.put(record);
            }
        }
        // The operator has now decided about all nodes that the brake stopped. Forget the recent
        // corrections, so that they do not engage the brake again at the next correction.
        if was_braked && !self.state.is_braked() {
            self.corrections().recent.clear();
        }
    }

    fn corrections(&mut self) -> &mut Corrections {
        self.touch(Change::Corrections);
        self.state.corrections_mut()
    }
}
