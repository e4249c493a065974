//! All that `apply` computes about the disks of a node.
//!
//! **These rules are frozen.** Each member of a cluster, of this version or of the last one, must
//! get the same records from a log entry. So a new rule needs a new feature level, and the former
//! rule stays. For the same reason this module calls no function of [`crate::disks`], whose
//! decisions may improve at any time: `copies` has what it needs of them, and `tidy` checks that.

mod copies;
mod erasure;
mod holders;
mod system;

use super::Entry;
use crate::disks::{DiskRecord, RemoteDisk};
use crate::level::Feature;
use crate::node::record::NodeRecord;
use std::sync::Arc;

impl Entry<'_> {
    /// Updates what `record` says about its disks, after it has changed from `old`.
    pub(super) fn follow_disks(&self, old: &NodeRecord, record: &mut NodeRecord) {
        if self.state.has(Feature::IntactSystems) {
            record.follow_intact_system(old);
        }
        if self.state.has(Feature::ErasureRecords) {
            record.follow_cleanings(old, self.user.as_deref());
        }
        if self.state.has(Feature::Reinstallations) {
            record.follow_system(old);
        }
        if self.state.has(Feature::IntactImages) {
            record.follow_intact_image(old);
        }
        if self.state.has(Feature::SystemArrays) {
            record.follow_system_array(old);
        }
        if self.state.has(Feature::DiskPlans) {
            record.follow_instances(old);
            record.follow_known_disks(old);
        }
        if self.state.has(Feature::Holders) {
            record.follow_holders(old, self.state.has(Feature::CompleteHolders));
        }
    }
}

impl NodeRecord {
    pub(crate) fn edit_disks(&mut self, edit: impl FnOnce(&mut DiskRecord)) {
        let mut disks = Arc::unwrap_or_clone(self.disks.take().unwrap_or_default());
        edit(&mut disks);
        self.disks = (disks != DiskRecord::default()).then(|| Arc::new(disks));
    }

    /// Stores the remote disks of a boot.
    pub fn set_remote_disks(&mut self, remote: Box<[RemoteDisk]>) {
        self.edit_disks(|disks| disks.remote = remote);
    }

    /// Whether the node has an allocation that outlasts the running undeployment, because another
    /// image follows.
    pub(super) fn keeps_allocation(&self) -> bool {
        self.allocation_uuid.is_some() && copies::expects_image(self)
    }
}

#[cfg(test)]
mod tests;
