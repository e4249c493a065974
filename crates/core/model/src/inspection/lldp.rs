//! Parses the LLDP data about a switch and its port (IEEE 802.1AB §8.5, 802.1Q annex D, 802.3 §79)
//! into the fields of Ironic's `parsed_lldp`.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use serde_json::{Map, Value, json};
use std::net::IpAddr;

/// The maximum length of an LLDP value, whose length field has nine bits.
const VALUE_BYTES_MAX: usize = 511;
/// The maximum number of TLVs that are parsed. It is a generous limit for one LLDP frame of 1500
/// bytes.
const VALUES_MAX: usize = 256;

/// The system capabilities of a switch, from the second lowest bit upwards.
const ROLES: &str =
    "Repeater,Bridge,WLAN,Router,Telephone,DOCSIS cable device,Station only,C-Vlan,S-Vlan,TPMR";

/// The modes that a port can negotiate, from the second highest bit downwards (RFC 4836,
/// `IANAifMauAutoNegCapBits`).
const MODES: &str = "10BASE-T hdx,10BASE-T fdx,10BASE-T4,100BASE-TX hdx,100BASE-TX fdx,100BASE-T2 hdx,100BASE-T2 fdx,PAUSE fdx,\
    Asym PAUSE fdx,Sym PAUSE fdx,Asym and Sym PAUSE fdx,1000BASE-X hdx,1000BASE-X fdx,1000BASE-T hdx,1000BASE-T fdx";

/// The names of the media types, indexed by their number (RFC 4836, `dot3MauType`).
const MEDIA: &str = "Unknown,AUI,10BASE-5,FOIRL,10BASE-2,10BASE-T duplex mode unknown,10BASE-FP,10BASE-FB,\
    10BASE-FL duplex mode unknown,10BROAD36,10BASE-T half duplex,10BASE-T full duplex,10BASE-FL half duplex,\
    10BASE-FL full duplex,100 BASE-T4,100BASE-TX half duplex,100BASE-TX full duplex,100BASE-FX half duplex,\
    100BASE-FX full duplex,100BASE-T2 half duplex,100BASE-T2 full duplex,1000BASE-X half duplex,1000BASE-X full duplex,\
    1000BASE-LX half duplex,1000BASE-LX full duplex,1000BASE-SX half duplex,1000BASE-SX full duplex,1000BASE-CX half duplex,\
    1000BASE-CX full duplex,1000BASE-T half duplex,1000BASE-T full duplex,10GBASE-X,10GBASE-LX4,10GBASE-R,10GBASE-ER,\
    10GBASE-LR,10GBASE-SR,10GBASE-W,10GBASE-EW,10GBASE-LW,10GBASE-SW,10GBASE-CX4,2BASE-TL,10PASS-TS,100BASE-BX10D,\
    100BASE-BX10U,100BASE-LX10,1000BASE-BX10D,1000BASE-BX10U,1000BASE-LX10,1000BASE-PX10D,1000BASE-PX10U,1000BASE-PX20D,\
    1000BASE-PX20U";

/// Parses the LLDP TLVs as the agent sends them: pairs of a type number and a hex-encoded value.
/// Malformed pairs are skipped.
pub(super) fn parse(values: &Value) -> Map<String, Value> {
    let mut switch = Switch(Map::new());
    for pair in values.as_array().into_iter().flatten().take(VALUES_MAX) {
        if let (Some(kind), Some(hex)) = (pair[0].as_u64(), pair[1].as_str())
            && hex.len() <= 2 * VALUE_BYTES_MAX
            && let Ok(bytes) = HEXLOWER_PERMISSIVE.decode(hex.as_bytes())
        {
            switch.read(kind, &bytes);
        }
    }
    switch.0
}

struct Switch(Map<String, Value>);

impl Switch {
    /// Sets a field, unless it is set already.
    fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.0
            .entry(format!("switch_{name}"))
            .or_insert(value.into());
    }

    fn add(&mut self, name: &str, value: impl Into<Value>) {
        if let Value::Array(list) = self.0.entry(format!("switch_{name}")).or_insert(json!([])) {
            list.push(value.into());
        }
    }

    fn feature(&mut self, name: &str, bits: u8) {
        self.set(&format!("port_{name}_support"), bits & 1 != 0);
        self.set(&format!("port_{name}_enabled"), bits & 2 != 0);
    }

    fn read(&mut self, kind: u64, bytes: &[u8]) -> Option<()> {
        match (kind, bytes) {
            (1, [4, id @ ..]) => self.set("chassis_id", mac(id)?),
            (1, [5, id @ ..]) => self.set("chassis_id", address(id)?),
            (1, [_, id @ ..]) => self.set("chassis_id", text(id)?),
            (2, [3, id @ ..]) => self.set("port_id", mac(id)?),
            (2, [4, id @ ..]) => self.set("port_id", address(id)?),
            (2, [_, id @ ..]) => self.set("port_id", text(id)?),
            (4, _) => self.set("port_description", text(bytes)?),
            (5, _) => self.set("system_name", text(bytes)?),
            (6, _) => self.set("system_description", text(bytes)?),
            (7, [_, _, enabled @ ..]) if enabled.len() == 2 => {
                self.set("capabilities_support", names(ROLES, number(bytes)?));
                self.set("capabilities_enabled", names(ROLES, number(enabled)?));
            }
            (8, [_, rest @ ..]) => self.add("mgmt_addresses", address(rest)?),
            (127, [0x00, 0x80, 0xc2, 7, bits, id @ ..] | [0x00, 0x12, 0x0f, 3, bits, id @ ..]) => {
                self.set(
                    "port_link_aggregation_id",
                    u32::from_be_bytes(id.try_into().ok()?),
                );
                self.feature("link_aggregation", *bits);
            }
            (127, [0x00, 0x80, 0xc2, rest @ ..]) => self.read_bridge(rest)?,
            (127, [0x00, 0x12, 0x0f, 1, bits, rest @ ..]) if rest.len() == 4 => {
                self.feature("autonegotiation", *bits);
                let mut modes = names(MODES, number(rest)?.reverse_bits());
                modes.sort_unstable();
                self.set("port_physical_capabilities", modes);
                let medium = number(rest.get(2..)?)?;
                self.set("port_mau_type", MEDIA.split(',').nth(medium.into())?);
            }
            (127, [0x00, 0x12, 0x0f, 4, size @ ..]) => self.set("port_mtu", number(size)?),
            _ => {}
        }
        Some(())
    }

    /// Parses an organisationally specific TLV of IEEE 802.1. `bytes` starts at the subtype.
    fn read_bridge(&mut self, bytes: &[u8]) -> Option<()> {
        match bytes {
            [1, id @ ..] => self.set("port_untagged_vlan_id", number(id)?),
            [2, bits, id @ ..] if id.len() == 2 => {
                self.feature("protocol_vlan", bits >> 1);
                self.add("port_protocol_vlan_ids", number(id)?);
            }
            [3, rest @ ..] => {
                let name = text(counted(rest.get(2..)?)?)?.trim_end_matches('\0');
                self.add("port_vlans", json!({"id": number(rest)?, "name": name}));
            }
            [4, rest @ ..] => self.add("protocol_identities", HEXLOWER.encode(counted(rest)?)),
            [6, id @ ..] => self.set("port_management_vlan_id", number(id)?),
            _ => {}
        }
        Some(())
    }
}

/// `all` is a comma-separated list with one name per bit. Returns the names whose bit is set in
/// `bits`. The first name belongs to bit 1; bit 0 has no name.
fn names(all: &str, bits: u16) -> Vec<&str> {
    let set = all
        .split(',')
        .zip(1..16)
        .filter(|(_, bit)| bits & (1 << bit) != 0);
    set.map(|(name, _)| name).collect()
}

fn number(bytes: &[u8]) -> Option<u16> {
    bytes.first_chunk().copied().map(u16::from_be_bytes)
}

/// Returns a length-prefixed byte string.
fn counted(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.split_first()?;
    rest.get(..usize::from(*length))
}

fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok()
}

fn mac(bytes: &[u8]) -> Option<String> {
    Some(
        bytes
            .first_chunk::<6>()?
            .map(|byte| format!("{byte:02x}"))
            .join(":"),
    )
}

/// Parses an address that is prefixed by its IANA address family number.
fn address(bytes: &[u8]) -> Option<String> {
    match bytes {
        [1, rest @ ..] => Some(IpAddr::from(*rest.first_chunk::<4>()?).to_string()),
        [2, rest @ ..] => Some(IpAddr::from(*rest.first_chunk::<16>()?).to_string()),
        [6, rest @ ..] => mac(rest),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn no_value_hides_the_next_one(hex in "(0080c2|00120f)?(0[0-7]){0,4}[0-9a-f]{0,12}") {
            for kind in [0, 1, 2, 4, 6, 7, 8, 127] {
                let switch = parse(&json!([[kind, hex], kind, [5, "7377"]]));
                prop_assert_eq!(&switch["switch_system_name"], "sw");
            }
        }
    }
}
