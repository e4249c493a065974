//! The precondition of fleet operations: a power-off, an instance, a maintenance or a protection
//! that is newer than the operator's confirmation wins (ADR 56).
//!
//! `apply` runs this code, so a change of its rules needs a new feature level.

use crate::driver::python::flag;
use crate::ids::WallMs;
use crate::node::edit::Refused;
use crate::node::protection::ProtectionKind;
use crate::node::provision::ProvisionState::{Active, Available, DeployFailed, Deploying, Error};
use crate::node::record::{Interventions, NodeRecord};
use serde::{Deserialize, Serialize};

/// When an operator has confirmed a fleet operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Confirmation {
    /// The log position of the newest intervention on its nodes at that time, or of the last reboot
    /// without a majority if that is newer.
    pub as_of: u64,
    /// Orders it against a power-off without a majority, which has no log position yet.
    pub at: WallMs,
}

impl Confirmation {
    /// Moves it back to the `as_of` of a preview, if the request has one.
    #[must_use]
    pub fn with_preview(self, as_of: Option<u64>) -> Self {
        let as_of = self.as_of.min(as_of.unwrap_or(u64::MAX));
        Self { as_of, ..self }
    }
}

/// The condition under which a request of a fleet operation is accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Precondition {
    /// Interventions up to this point are known to the operator.
    pub confirmed: Confirmation,
    /// Whether the request only switches the machine off, so that another power-off is no conflict.
    pub is_power_off: bool,
}

impl Precondition {
    /// Checks a node. `relatives` are the parent or the children that its work could start.
    ///
    /// # Errors
    /// 412, with the intervention.
    pub fn check<'a>(
        self,
        node: &NodeRecord,
        relatives: impl IntoIterator<Item = &'a NodeRecord>,
    ) -> Result<(), Refused> {
        let is_new = |position: u64| position > self.confirmed.as_of;
        let is_stopped =
            |one: &NodeRecord| !self.is_power_off && is_new(one.interventions.power_off);
        let last = node.interventions;
        let what = if node.maintenance && is_new(last.maintenance) {
            "the node was set to maintenance"
        } else if is_stopped(node) {
            "a user has switched the machine off"
        } else if relatives.into_iter().any(is_stopped) {
            "a user has switched its parent or child node off"
        } else if node.has_instance() && is_new(last.instance) {
            "the node has got an instance"
        } else if node.protected && is_new(last.protection) {
            "the node was protected"
        } else if node.has_qualification() && is_new(last.protection) {
            "a qualification has taken the machine"
        } else {
            return Ok(());
        };
        Err(Refused::new(412, format!("{what} after this action began")))
    }
}

impl Interventions {
    /// Returns the position of the newest one.
    #[must_use]
    pub fn newest(self) -> u64 {
        let flags = self.maintenance.max(self.protection);
        self.power_off.max(self.instance).max(flags)
    }
}

impl NodeRecord {
    /// Whether this child does not depend on its parent's power.
    #[must_use]
    pub fn has_own_supply(&self) -> bool {
        flag(&self.driver_info.to_map(), "has_dedicated_power_supply") == Some(true)
    }

    /// Whether the machine has, or is getting, a system that somebody may want to keep. A failed
    /// deployment counts, because it can be a rebuild that has not touched the disk.
    #[must_use]
    pub fn has_instance(&self) -> bool {
        let state = self.provision_state;
        self.instance_uuid.is_some() || !state.is_vacant() || matches!(state, DeployFailed | Error)
    }

    /// Whether the stored protections have a qualification. They have none below feature level 5.
    fn has_qualification(&self) -> bool {
        self.protections.is_some() && self.is_protected_by(ProtectionKind::Qualification)
    }

    /// Records the interventions that lead from `old` to this record. A power-off is recorded when
    /// its request is accepted, because the machine may be off already.
    pub(crate) fn note_interventions(&mut self, old: &Self, position: u64) {
        let is_deployed = self.provision_state == Deploying
            && matches!(
                old.provision_state,
                Active | DeployFailed | Error | Available
            );
        let is_claimed = self.instance_uuid.is_some() && self.instance_uuid != old.instance_uuid;
        if is_deployed || is_claimed || self.has_instance() && !old.has_instance() {
            self.interventions.instance = position;
        }
        if self.maintenance
            && (!old.maintenance || self.maintenance_reason != old.maintenance_reason)
        {
            self.interventions.maintenance = position;
        }
        let is_qualified = self.has_qualification() && !old.has_qualification();
        if self.protected && !old.protected || is_qualified {
            self.interventions.protection = position;
        }
    }
}
