//! Reads whose data the disks of a machine hold (ADR 80). `apply` keeps that record.

use super::record::Holders;
use crate::hardware::DeployInterface;
use crate::node::protection::ProtectionKind;
use crate::node::ramdisk::is_live;
use crate::node::record::NodeRecord;

static NO_HOLDERS: Holders = Holders {
    instance: None,
    has_run: false,
    former: Vec::new(),
    unerased: Vec::new(),
    is_reassigned: false,
    handover: None,
};

/// Whether an instance of the node is installed on its disks.
pub(super) fn uses_disks(node: &NodeRecord) -> bool {
    node.interfaces.deploy != DeployInterface::Fake && !is_live(node)
}

impl Holders {
    /// Whether no disk is known to have anybody's data.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.all().next().is_none() && self.unerased.is_empty()
    }

    /// Whether a handover has left data on a disk.
    #[must_use]
    pub fn has_passed_disk(&self) -> bool {
        self.unerased.iter().any(|one| one.is_passed)
    }
}

impl NodeRecord {
    /// Returns whose data the disks hold.
    #[must_use]
    pub fn holders(&self) -> &Holders {
        self.disks
            .as_ref()
            .map_or(&NO_HOLDERS, |disks| &disks.holders)
    }

    /// Whether a user has requested an erasure, which fails if any data may be left.
    #[must_use]
    pub fn owes_strict_erasure(&self) -> bool {
        self.is_protected_by(ProtectionKind::Erasure) && self.holders().handover.is_none()
    }

    /// Whether the node's erasure is one that baton has added to the site's cleaning. It must not
    /// fail for a frozen or a read-only disk.
    #[must_use]
    pub fn has_added_erasure(&self) -> bool {
        let handover = self.holders().handover;
        handover.is_some_and(|handover| handover.is_added)
    }
}
