//! Validates `network_data` of a node, which has the format of OpenStack's `network_data.json`.
//!
//! Source: Ironic's `network-data-schema.json`. As there, unknown properties are allowed. Addresses
//! and masks are parsed instead of matched with patterns, so the mask `255.255.255.255` is valid.
//! `network_id` is optional: it configures nothing, and the released versions accept data without
//! it.

use crate::http::call::Call;
use crate::resource::form::{Form, is_mac, list, show, wrong_type};
use serde_json::Value;
use std::net::{IpAddr, Ipv6Addr};

/// What a value must be.
#[derive(Clone, Copy)]
enum Schema {
    /// A description for messages, and the test.
    Scalar(&'static str, fn(&Value) -> bool),
    OneOf(&'static [&'static str]),
    List(&'static Self),
    Object {
        required: Properties,
        optional: Properties,
    },
    /// An object whose schema depends on its `type`.
    ByType(&'static [(&'static [&'static str], Self)]),
}

type Properties = &'static [(&'static str, Schema)];

use Schema::{ByType, List, Object, OneOf, Scalar};

const TEXT: Schema = Scalar("of type 'string'", Value::is_string);
const INTEGER: Schema = Scalar("of type 'integer'", |value| {
    value.as_f64().is_some_and(|number| number.fract() == 0.0)
});
const MTU: Schema = Scalar("an MTU from 1 to 65535", |value| {
    value.is_null()
        || value
            .as_f64()
            .is_some_and(|mtu| (1.0..=65535.0).contains(&mtu))
});
const MAC: Schema = Scalar("a MAC address", |value| {
    value.as_str().is_some_and(|text| is_mac(text, &[':', '-']))
});
const ADDRESS: Schema = Scalar("an IP address", |value| address(value).is_some());
const V4: Schema = Scalar("an IPv4 address", |value| {
    address(value).is_some_and(|ip| ip.is_ipv4())
});
const V6: Schema = Scalar("an IPv6 address", |value| {
    address(value).is_some_and(|ip| ip.is_ipv6())
});
const V4_MASK: Schema = Scalar("an IPv4 netmask such as 255.255.255.0", |value| {
    let mask = value.as_str().and_then(|text| text.parse().ok());
    mask.is_some_and(|mask| ipnet::ipv4_mask_to_prefix(mask).is_ok())
});
/// A network or a netmask.
const V6_PLAIN: Schema = Scalar("an IPv6 address without a prefix length", |value| {
    value
        .as_str()
        .is_some_and(|text| text.parse::<Ipv6Addr>().is_ok())
});

/// Parses an address. IPv4 can have leading zeros; IPv6 can have a zone and a prefix length.
fn address(value: &Value) -> Option<IpAddr> {
    let text = value.as_str()?;
    let byte = |digits: &str| {
        let is_plain = digits.len() <= 3 && !digits.starts_with('+');
        digits.parse::<u8>().ok().filter(|_| is_plain)
    };
    if !text.contains(':') {
        let bytes: Vec<u8> = text.split('.').map(byte).collect::<Option<_>>()?;
        return <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from);
    }
    let (host, length) = text.split_once('/').unwrap_or((text, "0"));
    byte(length).filter(|length| *length <= 128)?;
    host.split('%').next()?.parse().ok().map(IpAddr::V6)
}

#[rustfmt::skip] // one schema per row
const LINK: Schema = {
    const OPTIONAL: Properties = &[("mtu", MTU), ("vif_id", TEXT)];
    const MODES: &[&str] = &["802.3ad", "balance-rr", "active-backup", "balance-xor", "broadcast", "balance-tlb", "balance-alb"];
    ByType(&[
        (&["phy", "bridge", "dvs", "hw_veb", "hyperv", "ovs", "tap", "vhostuser", "vif"],
            Object { required: &[("id", TEXT), ("ethernet_mac_address", MAC)], optional: OPTIONAL }),
        (&["bond"], Object {
            required: &[("id", TEXT), ("ethernet_mac_address", MAC), ("bond_mode", OneOf(MODES)), ("bond_links", List(&TEXT))],
            optional: OPTIONAL,
        }),
        (&["vlan"], Object {
            required: &[("id", TEXT), ("vlan_mac_address", MAC), ("vlan_link", TEXT), ("vlan_id", INTEGER)],
            optional: OPTIONAL,
        }),
    ])
};

/// Declares the schema of a DNS server with this kind of address.
macro_rules! service {
    ($address:ident) => {
        Object {
            required: &[("type", OneOf(&["dns"])), ("address", $address)],
            optional: &[],
        }
    };
}

/// Declares the schema of a network for one version of IP.
macro_rules! network {
    ($host:ident, $network:ident, $mask:ident) => {
        Object {
            required: &[("id", TEXT), ("link", TEXT)],
            optional: &[
                ("network_id", TEXT),
                ("ip_address", $host),
                ("netmask", $mask),
                (
                    "routes",
                    List(&Object {
                        required: &[
                            ("network", $network),
                            ("netmask", $mask),
                            ("gateway", $host),
                        ],
                        optional: &[("services", List(&service!($host)))],
                    }),
                ),
            ],
        }
    };
}

const NETWORK: Schema = ByType(&[
    (&["ipv4", "ipv4_dhcp"], network!(V4, V4, V4_MASK)),
    (
        &["ipv6", "ipv6_dhcp", "ipv6_slaac"],
        network!(V6, V6_PLAIN, V6_PLAIN),
    ),
]);

const NETWORK_DATA: Schema = Object {
    required: &[
        ("links", List(&LINK)),
        ("networks", List(&NETWORK)),
        ("services", List(&service!(ADDRESS))),
    ],
    optional: &[],
};

impl Schema {
    /// Checks `value`, which messages call `path`.
    fn check(self, path: &str, value: &Value) -> Result<(), String> {
        let wrong = |wanted: &str| Err(format!("{} is not {wanted} for {path}", show(value)));
        let property = |name: &str| {
            let missing = || format!("'{name}' is a required property of {path}");
            value.get(name).ok_or_else(missing)
        };
        match self {
            Scalar(_, is_valid) if is_valid(value) => Ok(()),
            Scalar(wanted, _) => wrong(wanted),
            OneOf(words) if words.iter().any(|word| value == word) => Ok(()),
            OneOf(words) => wrong(&format!("one of {}", words.join(", "))),
            List(item) => list(path, value, |one| item.check(path, one)).map(drop),
            Object { .. } | ByType(_) if !value.is_object() => Err(format!(
                "{} for {path}",
                wrong_type(path, value, "'object'")
            )),
            Object { required, optional } => {
                let present = optional
                    .iter()
                    .filter(|(name, _)| value.get(name).is_some());
                let mut all = required.iter().chain(present);
                all.try_for_each(|(name, schema)| {
                    schema.check(&format!("{path}.{name}"), property(name)?)
                })
            }
            ByType(schemas) => {
                let given = property("type")?;
                let found = schemas
                    .iter()
                    .find(|(types, _)| types.iter().any(|name| given == name));
                let Some((_, schema)) = found else {
                    let types: Vec<&str> = schemas
                        .iter()
                        .flat_map(|(types, _)| *types)
                        .copied()
                        .collect();
                    return Err(format!(
                        "{} is not one of {} for {path}.type",
                        show(given),
                        types.join(", ")
                    ));
                };
                schema.check(path, value)
            }
        }
    }
}

/// Validates a new value. An empty object means that the node has no network data.
pub(super) fn validate(call: &Call, name: &str, value: &Value) -> Result<Value, String> {
    if value.as_object().is_some_and(|data| !data.is_empty()) {
        NETWORK_DATA.check(name, value)?;
    }
    Form::Object.validate(call, name, value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::json;

    fn valid() -> Value {
        let mac = "52:54:00:AB:cd:01";
        json!({
            "links": [
                {"id": "a", "type": "phy", "ethernet_mac_address": mac, "mtu": null, "own": 1},
                {"id": "b", "type": "bond", "ethernet_mac_address": mac, "bond_mode": "802.3ad", "bond_links": ["a"]},
                {"id": "c", "type": "vlan", "vlan_mac_address": mac, "vlan_link": "b", "vlan_id": 7, "mtu": 9000},
            ],
            "networks": [
                {"id": "4", "type": "ipv4", "link": "c", "network_id": "n", "ip_address": "192.0.2.7", "netmask": "255.255.255.0",
                 "routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "192.0.2.1",
                             "services": [{"type": "dns", "address": "192.0.2.2"}]}]},
                {"id": "6", "type": "ipv6", "link": "c", "network_id": "n", "ip_address": "2001:db8::7/64", "netmask": "ffff:ffff::",
                 "routes": [{"network": "::", "netmask": "::", "gateway": "fe80::1%eth0"}]},
                {"id": "d", "type": "ipv4_dhcp", "link": "a"},
            ],
            "services": [{"type": "dns", "address": "192.0.2.002"}, {"type": "dns", "address": "2001:db8::2"}],
        })
    }

    fn check_with(pointer: &str, value: Value) -> Result<(), String> {
        let mut data = valid();
        *data.pointer_mut(pointer).unwrap() = value;
        NETWORK_DATA.check("data", &data)
    }

    #[test]
    fn a_wrong_value_is_named_with_its_place() {
        assert_eq!(NETWORK_DATA.check("data", &valid()), Ok(()));
        for (pointer, value, error) in [
            (
                "/links/0/ethernet_mac_address",
                json!("none"),
                "'none' is not a MAC address for data.links.ethernet_mac_address",
            ),
            (
                "/links/0/type",
                json!("ethernet"),
                "is not one of phy, bridge",
            ),
            (
                "/links/0/type",
                json!("bond"),
                "'bond_mode' is a required property",
            ),
            ("/links/0/mtu", json!(0), "an MTU"),
            ("/links/0", json!("eth0"), "not of type 'object'"),
            ("/links/1/bond_mode", json!(4), "one of 802.3ad"),
            ("/links/1/bond_links", json!("a"), "not of type 'array'"),
            ("/links/2/vlan_id", json!("7"), "not of type 'integer'"),
            (
                "/networks/0/ip_address",
                json!("192.0.2.7/24"),
                "an IPv4 address",
            ),
            (
                "/networks/0/netmask",
                json!("255.0.255.0"),
                "netmask such as",
            ),
            (
                "/networks/0/routes/0/services/0/address",
                json!("::1"),
                "an IPv4 address",
            ),
            (
                "/networks/1/routes/0/gateway",
                json!("192.0.2.1"),
                "an IPv6 address",
            ),
            (
                "/networks/1/routes/0/network",
                json!("::/0"),
                "without a prefix length",
            ),
            (
                "/networks/2",
                json!({"type": "ipv4_dhcp", "id": "d"}),
                "'link' is a required",
            ),
            ("/services/0/type", json!("ntp"), "one of dns"),
            ("/services/0/address", json!("dns.example"), "an IP address"),
        ] {
            let found = check_with(pointer, value).expect_err(pointer);
            assert!(found.contains(error), "{pointer}: {found}");
        }
    }

    proptest! {
        #[test]
        fn every_address_and_mask_is_valid_in_its_own_network_only(ip in any::<IpAddr>(), length in 0..=32_u32) {
            for (pointer, is_v4) in [("/networks/0/ip_address", true), ("/networks/1/ip_address", false)] {
                prop_assert_eq!(check_with(pointer, json!(ip)).is_ok(), ip.is_ipv4() == is_v4);
            }
            let mask = std::net::Ipv4Addr::from_bits(u32::MAX.checked_shl(32 - length).unwrap_or(0));
            prop_assert_eq!(check_with("/networks/0/netmask", json!(mask)), Ok(()));
        }
    }
}
