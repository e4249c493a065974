//! The rack of a machine. Power-ons are spaced out per rack, and failures are shown per rack.

use super::record::NodeRecord;
use crate::hardware::bmc_target;
use std::net::{IpAddr, Ipv6Addr};

/// The rack of a machine whose BMC has no IP address, unless an operator has set one.
pub const UNKNOWN: &str = "unknown";

impl NodeRecord {
    /// Returns the rack that an operator has set, or else the subnet of the BMC, or else
    /// [`UNKNOWN`].
    #[must_use]
    pub fn rack(&self) -> Box<str> {
        let block = || Some(block_of(bmc_target(self).ok()?.ip()?).into());
        let rack = self.rack_name.clone().or_else(block);
        rack.unwrap_or_else(|| UNKNOWN.into())
    }
}

/// Returns the network of an address, assuming the usual size of a management network: /24 for
/// IPv4, /64 for IPv6.
fn block_of(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            let [a, b, c, _] = address.octets();
            format!("{a}.{b}.{c}.0/24")
        }
        IpAddr::V6(address) => {
            let [a, b, c, d, ..] = address.segments();
            format!("{}/64", Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeId, WallMs};
    use crate::json::Json;

    #[test]
    fn a_rack_is_its_name_or_the_address_block_of_the_bmc() {
        let mut node = NodeRecord::new(NodeId::default(), "redfish".into(), WallMs(0));
        node.interfaces.power = "redfish".into();
        for (address, rack) in [
            ("https://192.0.2.7:8443", "192.0.2.0/24"),
            ("https://[2001:db8:0:5::7]", "2001:db8:0:5::/64"),
            ("https://bmc.example.org", UNKNOWN),
        ] {
            let info = format!(r#"{{"redfish_address":"{address}"}}"#);
            node.driver_info = Json::parse(&info).unwrap();
            assert_eq!(&*node.rack(), rack);
        }
        node.rack_name = Some("r12".into());
        assert_eq!(&*node.rack(), "r12");
    }
}
