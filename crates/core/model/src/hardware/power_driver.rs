//! The protocols that control a machine's power.

use super::PowerInterface;
use crate::node::record::NodeRecord;

/// The implementation behind a node's `power_interface`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PowerDriver {
    /// IPMI over LAN.
    Ipmi,
    /// Redfish.
    Redfish,
    /// There is no machine, so the recorded power state counts as the real one.
    Fake,
    /// An interface that cannot read or change power (disabled, unknown, `agent`).
    None,
}

impl PowerDriver {
    /// The driver behind the node's `power_interface`.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Self {
        match node.interfaces.power {
            PowerInterface::Ipmitool => Self::Ipmi,
            PowerInterface::Redfish => Self::Redfish,
            PowerInterface::Fake => Self::Fake,
            _ => Self::None,
        }
    }

    /// Whether there is a BMC behind it.
    #[must_use]
    pub const fn has_bmc(self) -> bool {
        matches!(self, Self::Ipmi | Self::Redfish)
    }
}
