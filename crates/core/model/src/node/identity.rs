//! The *identity* of a node's machine: its system UUID (ADR 70). DHCP can give the address of a BMC
//! to another one, so each read of the power state is compared with it.

use super::record::NodeRecord;
use crate::hardware::bmc_target;
use crate::machine::{BmcError, SystemUuid};
use crate::state::ClusterState;

/// Whose machine a BMC belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Identity {
    /// That of the node.
    Own(SystemUuid),
    /// The node has had no UUID so far.
    First(SystemUuid),
    /// It has a new mainboard, or baton does not manage it.
    InDoubt(SystemUuid),
    /// That of another node, or not the one that `driver_info` demands.
    /// `None` if such a BMC now reports no UUID.
    Other(Option<SystemUuid>),
}

impl NodeRecord {
    /// Returns the UUID in `driver_info`, which only a user changes.
    #[must_use]
    pub fn configured_uuid(&self) -> Option<SystemUuid> {
        bmc_target(self).ok()?.system_uuid()
    }

    /// Returns the UUID of the node's machine, if it is known.
    #[must_use]
    pub fn system_uuid(&self) -> Option<SystemUuid> {
        self.configured_uuid().or(self.identity)
    }

    /// Whether baton has learned enough to tell the node's machine from that of another node.
    pub(crate) const fn checks_identity(&self) -> bool {
        self.identity.is_some() || self.has_new_address
    }

    /// Returns the error for a BMC that reports `found` in place of [`Self::system_uuid`].
    #[must_use]
    pub fn other_machine_error(&self, found: Option<SystemUuid>) -> BmcError {
        let found = found.map_or_else(|| "0".into(), |uuid| uuid.to_string().into());
        let target = bmc_target(self).ok();
        let bmc = target.as_ref().and_then(|target| target.host());
        let bmc = bmc.unwrap_or_default().into();
        let remedy = match target.filter(|target| target.system_uuid().is_some()) {
            Some(target) => {
                format!("remove `{}` from driver_info", target.system_uuid_key()).into()
            }
            None => "run `baton lift identity NAME`".into(),
        };
        BmcError::OtherMachine { bmc, found, remedy }
    }
}

impl ClusterState {
    /// Judges what the node's BMC has reported; `None` if that says nothing.
    #[must_use]
    pub fn identify(&self, node: &NodeRecord, found: Option<SystemUuid>) -> Option<Identity> {
        let Some(found) = found else {
            return node.has_other_machine().then_some(Identity::Other(None));
        };
        Some(if self.has_system_uuid(node.id, found) {
            Identity::Own(found)
        } else if node.configured_uuid().is_some()
            || node.checks_identity() && self.node_by_system_uuid(found).is_some()
        {
            Identity::Other(Some(found))
        } else if node.identity.is_none() {
            Identity::First(found)
        } else {
            Identity::InDoubt(found)
        })
    }
}
