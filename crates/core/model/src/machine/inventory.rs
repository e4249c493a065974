//! Parses the agent's hardware inventory (`hardware.list_hardware_info` of ironic-python-agent).

use super::{BootMode, FoundPort, Inventory};
use crate::hardware::root_device::choice::DISK_BYTES_MIN;
use crate::json::Json;
use data_encoding::HEXLOWER_PERMISSIVE;
use serde_json::{Map, Value};

impl Inventory {
    /// Parses an agent's inventory; `None` if the value is not an inventory.
    #[must_use]
    pub fn from_agent(found: &Value) -> Option<Self> {
        let list = |key: &str| found.get(key).and_then(Value::as_array);
        let cards = list("interfaces")?.iter();
        let cards = cards.filter(|card| !crate::host_interface::is_host_interface(card));
        let port = |card: &Value| FoundPort::of_card(card, &card["lldp"]);
        let has_cable = |card: &&Value| card["has_carrier"] == true;
        let mut ports: Vec<FoundPort> = cards.clone().filter(has_cable).filter_map(port).collect();
        if ports.is_empty() {
            ports = cards.filter_map(port).collect();
        }
        let sizes = list("disks").into_iter().flatten();
        let disk = sizes
            .filter_map(|disk| disk["size"].as_u64())
            .filter(|bytes| *bytes >= DISK_BYTES_MIN)
            .min();
        let memory = &found["memory"];
        let text = |value: &Value| value.as_str().map(Into::into);
        Some(Self {
            memory_mb: memory["physical_mb"]
                .as_u64()
                .or_else(|| memory["total"].as_u64().map(|bytes| bytes >> 20)),
            cpus: found["cpu"]["count"].as_u64(),
            cpu_arch: text(&found["cpu"]["architecture"]),
            local_gb: disk.map_or(0, |bytes| (bytes >> 30).saturating_sub(1)),
            boot_mode: match found["boot"]["current_boot_mode"].as_str() {
                Some("uefi") => Some(BootMode::Uefi),
                Some("bios") => Some(BootMode::Bios),
                _ => None,
            },
            vendor: text(&found["system_vendor"]["manufacturer"]),
            ports,
            document: found.as_object().map_or(Json::EMPTY, Json::from_map),
        })
    }
}

impl FoundPort {
    /// Parses a NIC of the inventory, and reads the NIC's switch port from its LLDP data (IEEE
    /// 802.1AB). The agent collects LLDP data if its kernel has the parameter `ipa-collect-lldp=1`.
    pub(crate) fn of_card(card: &Value, lldp: &Value) -> Option<Self> {
        let mac = card["mac_address"].as_str().filter(|mac| is_mac(mac))?;
        let mac = mac.to_ascii_lowercase();
        let tlv = |kind: u64| {
            // Look at no more than 256 TLVs, which is a generous limit for one LLDP frame.
            let values = lldp.as_array()?.iter().take(256);
            let mut values = values.filter(|value| value[0].as_u64() == Some(kind));
            let hex = values.next()?[1].as_str();
            // A value has at most 256 bytes, or 512 hex digits: one byte for the subtype and 255
            // for the name.
            let hex = hex.filter(|hex| hex.len() <= 512)?;
            HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).ok()
        };
        let (switch, port) = (tlv(1).and_then(name), tlv(2).and_then(name));
        let mut link = Map::new();
        if let (Some(switch), Some(port)) = (switch, port) {
            link.insert("switch_id".to_owned(), switch.into());
            link.insert("port_id".to_owned(), port.into());
            if let Some(system) = tlv(5).and_then(|name| String::from_utf8(name).ok()) {
                link.insert("switch_info".to_owned(), system.into());
            }
        }
        Some(Self {
            mac: mac.into(),
            link: Json::from_map(&link),
        })
    }
}

/// Whether `text` is a MAC address of the form `aa:bb:cc:dd:ee:ff`.
#[must_use]
pub fn is_mac(text: &str) -> bool {
    let is_pair =
        |pair: &str| pair.len() == 2 && pair.bytes().all(|digit| digit.is_ascii_hexdigit());
    text.len() == 17 && text.split(':').all(is_pair)
}

/// Parses an LLDP chassis id (of the switch) or port id. The first byte is the subtype. The subtype
/// for a MAC address is 4 in a chassis id and 3 in a port id.
fn name(value: Vec<u8>) -> Option<String> {
    match &*value {
        [3 | 4, mac @ ..] if mac.len() == 6 => {
            let pairs: Vec<String> = mac.iter().map(|byte| format!("{byte:02x}")).collect();
            Some(pairs.join(":"))
        }
        [_, text @ ..] => String::from_utf8(text.to_vec()).ok(),
        [] => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ports_are_for_cards_with_a_cable_and_images_for_the_smallest_disk_that_takes_one() {
        let found = Inventory::from_agent(&json!({
            "interfaces": [
                {"name": "eth0", "mac_address": "52:54:00:AA:00:01", "has_carrier": true, "lldp": [
                    [1, "04112233aabbcc"], [2, "0545746865726e6574312f3138"], [3, "0078"], [5, "737730312d646973742d3162"],
                ]},
                {"name": "lo", "mac_address": "", "has_carrier": true},
                {"name": "eth1", "mac_address": "52:54:00:aa:00:02", "has_carrier": false},
            ],
            "cpu": {"count": 8, "architecture": "x86_64"},
            "disks": [{"size": 1u64 << 30}, {"size": 100u64 << 30}, {"size": 20u64 << 30}],
            "memory": {"total": 4_000_000_000u64, "physical_mb": 4096},
            "boot": {"current_boot_mode": "uefi", "pxe_interface": null},
            "system_vendor": {"manufacturer": "ACME"},
        }))
        .expect("an inventory");
        let [port] = &*found.ports else {
            panic!("{:?}", found.ports)
        };
        assert_eq!(&*port.mac, "52:54:00:aa:00:01");
        let link = json!({"switch_id": "11:22:33:aa:bb:cc", "port_id": "Ethernet1/18", "switch_info": "sw01-dist-1b"});
        assert_eq!(Value::Object(port.link.to_map()), link);
        assert_eq!((found.local_gb, found.memory_mb), (19, Some(4096)));
        assert_eq!(found.boot_mode, Some(BootMode::Uefi));
        assert_eq!(Inventory::from_agent(&json!("no")), None);
        assert_eq!(
            Inventory::from_agent(&json!({"interfaces": []})).map(|found| found.ports),
            Some(vec![])
        );
    }
}
