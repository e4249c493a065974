//! Processes the *cards* (NICs) in an inspection's inventory: lists them in `plugin_data`, and
//! decides which Ironic ports the node gets and keeps.

use super::lldp;
use super::options::{AddPorts, Hook, InspectionOptions, KeepPorts};
use super::ports::{self, Ports};
use super::subnet::is_in;
use crate::host_interface::is_host_interface;
use crate::machine::FoundPort;
use crate::object::{Kind, Object, PER_NODE_MAX, vif};
use serde_json::{Map, Value, json};
use std::net::IpAddr;
use std::sync::Arc;

struct Card {
    port: FoundPort,
    /// The card as it appears in `all_interfaces`.
    shown: Value,
    /// Whether the option `add_ports` selects this card.
    is_valid: bool,
}

impl Card {
    fn addresses(&self) -> impl Iterator<Item = &str> {
        let keys = ["ipv4_address", "ipv6_address"].into_iter();
        keys.filter_map(|key| self.shown[key].as_str())
            .filter(|address| !address.is_empty())
    }

    fn is_loopback(&self) -> bool {
        let address = self.addresses().next().and_then(|text| text.parse().ok());
        self.shown["name"] == "lo" || address.as_ref().is_some_and(IpAddr::is_loopback)
    }
}

/// The cards that have a MAC address.
pub(crate) struct Cards<'a> {
    options: &'a InspectionOptions,
    all: Vec<Card>,
    /// The cards that get a port.
    pub(crate) added: Vec<FoundPort>,
}

impl<'a> Cards<'a> {
    /// Parses the cards of an inventory; `connected` are the cards with a cable. The error is
    /// suitable for `last_error`.
    pub(crate) fn of(
        options: &'a InspectionOptions,
        inventory: &Value,
        connected: &[FoundPort],
        plugin_data: &mut Map<String, Value>,
    ) -> Result<Self, String> {
        let booted = booted_from(inventory);
        let (mut all, mut parsed) = (Vec::new(), Map::new());
        let listed = inventory["interfaces"].as_array().into_iter().flatten();
        if options.keep_ports != KeepPorts::All && listed.clone().count() > PER_NODE_MAX {
            return Err(format!(
                "`inspector.keep_ports` works for up to {PER_NODE_MAX} network cards, and the machine has more"
            ));
        }
        for sent in listed.take(PER_NODE_MAX) {
            let name = sent["name"].as_str().unwrap_or_default();
            let collected = plugin_data.get("lldp_raw").map(|all| &all[name]);
            // Prefer the LLDP data in the inventory to the data from the `lldp` collector of the
            // deploy agent (IPA). The inventory was authenticated with the agent's token, and the
            // collector's data was not.
            let collected = collected.filter(|_| sent["lldp"].get(0).is_none());
            let lldp_for = |hook| {
                let is_on = options.hooks.contains(&hook);
                is_on.then(|| collected.unwrap_or(&sent["lldp"]))
            };
            let switch = lldp_for(Hook::ParseLldp).map(lldp::parse);
            if let Some(switch) = switch.filter(|switch| !switch.is_empty()) {
                parsed.insert(name.to_owned(), switch.into());
            }
            let link = lldp_for(Hook::LocalLinkConnection).unwrap_or(&sent["lldp"]);
            let Some(port) = FoundPort::of_card(sent, link) else {
                continue;
            };
            let is_pxe = booted.as_deref() == Some(&*port.mac);
            let mut shown = sent.clone();
            shown["pxe_enabled"] = is_pxe.into();
            // Remove the IPv6 zone, such as `%eth0` in `fe80::1%eth0`.
            let address = sent["ipv6_address"].as_str();
            shown["ipv6_address"] = json!(address.and_then(|text| text.split('%').next()));
            let mut card = Card {
                port,
                shown,
                is_valid: false,
            };
            card.is_valid = match options.add_ports {
                AddPorts::Connected => connected.iter().any(|port| port.mac == card.port.mac),
                _ if card.is_loopback() || is_host_interface(sent) => false,
                AddPorts::All | AddPorts::Disabled => true,
                AddPorts::Active => card.addresses().next().is_some(),
                AddPorts::Pxe => is_pxe || booted.is_none(),
            };
            all.push(card);
        }
        list(&all, plugin_data);
        if !parsed.is_empty() {
            plugin_data.insert("parsed_lldp".to_owned(), parsed.into());
        }
        let valid = all.iter().filter(|card| card.is_valid);
        let valid: Vec<_> = valid.map(|card| card.port.clone()).collect();
        let added = match options.add_ports {
            AddPorts::Connected => connected.to_vec(),
            AddPorts::Disabled => Vec::new(),
            _ if valid.is_empty() => {
                return Err(
                    "no network card of the machine matches `inspector.add_ports`".to_owned(),
                );
            }
            _ => valid,
        };
        Ok(Self {
            options,
            all,
            added,
        })
    }

    /// Returns the node's existing ports (from `objects`) and its new ports, after applying the
    /// inspection options to them.
    pub(crate) fn ports(&self, objects: &[Arc<Object>]) -> Ports {
        let mut ports = Ports::new(objects, &self.added);
        let kept = self
            .all
            .iter()
            .filter(|card| match self.options.keep_ports {
                KeepPorts::All => false,
                KeepPorts::Present => true,
                KeepPorts::Added => card.is_valid,
            });
        let kept: Vec<&str> = kept.map(|card| &*card.port.mac).collect();
        // Delete ports only if `kept` is not empty. `kept` is empty with `KeepPorts::All`. It is
        // also empty if the inventory lists no cards, and such an inventory is no proof that all
        // cards were removed.
        if !kept.is_empty() {
            let is_used = |one: &&Arc<Object>| one.kind == Kind::Port && vif::vif_of(one).is_some();
            let used = objects.iter().filter(is_used);
            let used: Vec<Value> = used.map(|port| json!(port.id)).collect();
            ports.now.retain(|mac, port| {
                kept.contains(&mac.as_str())
                    || ports::is_in_group(port)
                    || port.get("uuid").is_some_and(|id| used.contains(id))
            });
        }
        // Update `pxe_enabled` only if the machine booted from one of its cards. Otherwise, a boot
        // from virtual media would clear the flag on all ports, and the node could no longer boot
        // from the network.
        let booted = self
            .all
            .iter()
            .find(|card| card.shown["pxe_enabled"] == true);
        if let Some(booted) = booted.filter(|_| self.options.update_pxe_enabled) {
            for (mac, port) in &mut ports.now {
                port.insert("pxe_enabled".to_owned(), (**mac == *booted.port.mac).into());
            }
        }
        for card in &self.all {
            if let Some(port) = ports.now.get_mut(&*card.port.mac) {
                describe(self.options, card, port);
            }
        }
        ports
    }
}

/// The MAC address that the machine has booted from. PXELINUX writes it as `01-aa-bb-…`.
pub(crate) fn booted_from(inventory: &Value) -> Option<String> {
    let text = inventory["boot"]["pxe_interface"].as_str()?;
    let mac = text.split_once('-').map_or(text, |(_, mac)| mac);
    (!mac.is_empty()).then(|| mac.replace('-', ":").to_ascii_lowercase())
}

fn list(cards: &[Card], plugin_data: &mut Map<String, Value>) {
    let named = |card: &Card| Some((card.shown["name"].as_str()?.to_owned(), card.shown.clone()));
    let valid = || cards.iter().filter(|card| card.is_valid);
    let mut put = |key: &str, value: Value| plugin_data.insert(key.to_owned(), value);
    put("all_interfaces", cards.iter().filter_map(named).collect());
    put("valid_interfaces", valid().filter_map(named).collect());
    put(
        "macs",
        valid()
            .map(|card| card.shown["mac_address"].clone())
            .collect(),
    );
}

fn describe(options: &InspectionOptions, card: &Card, port: &mut Map<String, Value>) {
    if options.hooks.contains(&Hook::LocalLinkConnection) {
        ports::link(port, &card.port.link);
    }
    // DHCP identifies an InfiniBand card by its client id.
    if options.add_ports != AddPorts::Connected
        && let Some(id) = card.shown["client_id"].as_str()
        && let Value::Object(extra) = port.entry("extra").or_insert_with(|| json!({}))
    {
        extra.insert("client-id".to_owned(), id.into());
    }
    if options.hooks.contains(&Hook::PhysicalNetwork) && !ports::is_in_group(port) {
        let found = card.addresses().find_map(|address| {
            let mut networks = options.physical_networks.iter();
            networks.find(|(subnet, _)| is_in(address, subnet) == Ok(true))
        });
        if let Some((_, name)) = found {
            port.insert("physical_network".to_owned(), name.as_str().into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::WallMs;
    use crate::json::Json;
    use crate::object::Kind;

    #[test]
    fn a_member_of_a_bond_stays_though_the_agent_does_not_see_it() {
        let options = InspectionOptions {
            add_ports: AddPorts::Disabled,
            keep_ports: KeepPorts::Present,
            update_pxe_enabled: false,
            ..InspectionOptions::default()
        };
        let mac = "52:54:00:00:00:01";
        let inventory = json!({"boot": {"pxe_interface": mac}, "interfaces": [{"name": "a", "mac_address": mac}]});
        let mut member = Object::new(Kind::Port, uuid::Uuid::nil(), WallMs(0));
        member.body = Json::parse(
            r#"{"address": "52:54:00:00:00:02", "portgroup_uuid": "g", "pxe_enabled": true}"#,
        )
        .unwrap()
        .into();
        let cards = Cards::of(&options, &inventory, &[], &mut Map::new()).unwrap();
        assert!(cards.ports(&[Arc::new(member)]).edits().unwrap().is_empty());
    }
}
