//! How a [`Queued`] power change enters and leaves the record.

use super::queued::Queued;
use super::record::NodeRecord;

impl NodeRecord {
    /// Clients see a queued change as one that is under way.
    pub(crate) fn enqueue(&mut self, queued: Queued) {
        self.target_power_state = Some(queued.request.target());
        self.queued = Some(Box::new(queued));
    }

    pub(crate) fn cancel_queued(&mut self) {
        if self.queued.take().is_some() {
            self.target_power_state = None;
        }
    }

    /// Somebody may have their hands in a machine that enters maintenance. This is a rule of `apply`.
    pub(crate) fn update_queued(&mut self, old: &Self) {
        if let Some(queued) = self
            .queued
            .as_ref()
            .filter(|_| self.maintenance && !old.maintenance)
        {
            self.last_error =
                Some(queued.failure("the node was set to maintenance before its turn"));
            self.cancel_queued();
        }
    }
}
