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

/// Maximum length of a rack name; the same as that of a label in DNS or Kubernetes.
pub const NAME_BYTES_MAX: usize = 63;

/// Whether `name` is a valid rack name. It must be usable in a selector, so it must not contain
/// characters that have a special meaning there.
#[must_use]
pub fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/".contains(&byte);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

/// Returns the name for a rack as people write it in a list: `Rack 12` becomes `rack-12`.
pub fn name_for(text: &str) -> Result<Box<str>, String> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && !"-_.:/".contains(letter));
    let words: Vec<&str> = words.filter(|word| !matches!(*word, "" | "-")).collect();
    let name = words.join("-").to_lowercase();
    if !is_name(&name) {
        return Err(format!(
            "the name of a rack has 1 to {NAME_BYTES_MAX} letters from A to Z, digits and `-_.:/`"
        ));
    }
    Ok(name.into())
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

    #[test]
    fn a_rack_gets_a_name_that_selectors_take() {
        for (text, name) in [
            ("Rack 12", Some("rack-12")),
            (" Hall A - Rack #3 ", Some("hall-a-rack-3")),
            ("dc1/R04", Some("dc1/r04")),
            ("Süd 1", None),
            ("?", None),
        ] {
            assert_eq!(name_for(text).ok().as_deref(), name, "{text}");
        }
    }
}
