//! Records an emergency power-off that a conductor has made without a majority.

use super::Entry;
use crate::command::{EmergencyOff, NodeChange, Refusal, Reply, Session};
use crate::ids::Incarnation;
use crate::level::Feature;
use crate::node::held::HoldReason;
use crate::node::intent::IntentKind;
use crate::node::power::{Caller, PowerRequest, PowerState};
use crate::node::queued::Queued;
use crate::node::record::NodeRecord;

impl Entry<'_> {
    /// Sets `power_requested_at` if `changes` accept a power request or a provision request.
    pub(super) fn note_power_request(&self, record: &mut NodeRecord, changes: &[NodeChange]) {
        let is_request = |change: &NodeChange| matches!(change, NodeChange::Asked { .. });
        let decides_power = |change: &NodeChange| match change {
            NodeChange::Queue(queued) => queued.is_some(),
            NodeChange::OpenIntent(intent) => matches!(
                intent.kind,
                IntentKind::Power { .. } | IntentKind::Provision { .. }
            ),
            _ => false,
        };
        if self.state.has(Feature::EmergencyOff)
            && changes.iter().any(is_request)
            && changes.iter().any(decides_power)
        {
            record.power_requested_at = self.at;
        }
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
        record.power_requested_at = off.at;
        record.updated_at = Some(self.at);
        Ok(self.put(record))
    }
}
