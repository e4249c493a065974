//! How a [`Queued`] power change enters and leaves the record.

use super::error_info::ErrorKind;
use super::queued::Queued;
use super::record::NodeRecord;
use crate::level::Feature;

impl NodeRecord {
    /// Queues a change. It sets `target_power_state`, so clients see it as in progress.
    pub(crate) fn enqueue(&mut self, queued: Queued) {
        self.target_power_state = Some(queued.request.target());
        self.queued = Some(Box::new(queued));
    }

    pub(crate) fn cancel_queued(&mut self) {
        if self.queued.take().is_some() {
            self.target_power_state = None;
        }
    }

    /// Cancels the queued change when the node enters maintenance, because a technician could be
    /// working on the machine. This function runs when a Raft log entry is applied, so all versions
    /// of baton must get the same result.
    pub(crate) fn update_queued(&mut self, old: &Self, level: u32) {
        if let Some(queued) = self
            .queued
            .as_ref()
            .filter(|_| self.maintenance && !old.maintenance)
        {
            let text = queued.failure("the node was set to maintenance before its turn");
            let info = Feature::MessageKinds
                .is_in(level)
                .then(|| ErrorKind::Power.into());
            self.set_last_error(Some(&text), info);
            self.cancel_queued();
        }
    }
}
