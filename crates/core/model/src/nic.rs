//! Which network interfaces identify a machine, and which one reaches its network.
//!
//! Earlier versions created ports for links to the BMC, so these are ignored when they are read.

pub mod cards;
pub mod links;

use crate::host_interface::{
    HOST_INTERFACE, REDFISH_ID, SHARED_MAC, USB_DRIVERS, is_host_interface,
};
use crate::ids::NodeId;
use crate::inspection::cards::booted_from;
use crate::inspection::subnet::is_in;
use crate::json::member;
use crate::machine::{SystemPort, is_mac};
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object};
use crate::state::ClusterState;
use crate::stored_inventory::inventory_member;
use crate::url::Url;
use serde_json::Value;
use std::net::IpAddr;
use std::sync::Arc;

/// The key of `extra` in which an operator names the port for the installed system.
pub const NAMED_MAC: &str = "primary_mac";
/// The value of [`NAMED_MAC`] that leaves the choice for DHCP to the image.
pub const NO_PORT: &str = "none";

fn mac_of(interface: &Value) -> Option<String> {
    let mac = interface["mac_address"].as_str()?;
    is_mac(mac).then(|| mac.to_ascii_lowercase())
}

fn interfaces(inventory: &Value) -> impl Iterator<Item = &Value> {
    inventory["interfaces"].as_array().into_iter().flatten()
}

fn host_interfaces(state: &ClusterState, node: NodeId) -> Vec<String> {
    let mut macs = vec![SHARED_MAC.to_owned()];
    let stored = state.objects().get(Kind::Inventory, node.0);
    let text = stored.map_or("", |stored| stored.body.summary().text());
    // Requests without a login get here, so an inventory is parsed only if it can have one.
    let mut signs = USB_DRIVERS.into_iter().chain([HOST_INTERFACE, REDFISH_ID]);
    if signs.any(|sign| text.contains(sign)) {
        let summary: Value = serde_json::from_str(text).unwrap_or_default();
        let found = interfaces(&summary["inventory"]).filter(|one| is_host_interface(one));
        macs.extend(found.filter_map(mac_of));
    }
    macs
}

/// Returns the node that a MAC address in lower case identifies.
#[must_use]
pub fn node_of<'a>(state: &'a ClusterState, mac: &str) -> Option<&'a Arc<NodeRecord>> {
    let node = state.objects().by_address(Kind::Port, mac)?.node?;
    let is_ignored = host_interfaces(state, node).iter().any(|one| one == mac);
    state.node(node).filter(|_| !is_ignored)
}

/// Returns the ports of a node with their MAC addresses, without links to the BMC.
#[must_use]
pub fn ports(state: &ClusterState, node: NodeId) -> Vec<(String, &Arc<Object>)> {
    each_port(state, node).collect()
}

/// Like [`ports`], for a caller that needs only the first ones.
pub fn each_port(
    state: &ClusterState,
    node: NodeId,
) -> impl Iterator<Item = (String, &Arc<Object>)> {
    let ignored = host_interfaces(state, node);
    let all = state.objects().of_node(node, Kind::Port, None);
    all.filter_map(move |port| {
        let mac: String = serde_json::from_str(member(port.json().text(), "address")?).ok()?;
        (!ignored.contains(&mac)).then_some((mac, port))
    })
}

/// Whether the last inspection has seen a network interface, even if another node has its port.
#[must_use]
pub fn was_any_found(state: &ClusterState, node: NodeId) -> bool {
    let found = inventory_member(state, node, "interfaces");
    let mut all = found.as_array().into_iter().flatten();
    all.any(|one| !is_host_interface(one))
}

/// Returns the MAC addresses that the last inspection has seen, without links to the BMC.
#[must_use]
pub fn inspected_macs(state: &ClusterState, node: NodeId) -> Vec<String> {
    let found = inventory_member(state, node, "interfaces");
    let all = found.as_array().into_iter().flatten();
    let cards = all.filter(|one| !is_host_interface(one));
    cards.filter_map(mac_of).collect()
}

/// Whether the ramdisk of an inspection had addresses, and all of them were IPv6.
#[must_use]
pub fn has_only_ipv6(inventory: &Value) -> bool {
    let mut all = interfaces(inventory)
        .filter(|one| !is_host_interface(one))
        .flat_map(addresses)
        .peekable();
    all.peek().is_some() && all.all(|address| address.is_ipv6())
}

/// Returns `extra` of a node.
#[must_use]
pub fn extra(node: &NodeRecord) -> Value {
    let text = node.kept.get("extra").unwrap_or_default();
    serde_json::from_str(text).unwrap_or_default()
}

/// Returns a MAC address as ports have it.
#[must_use]
pub fn normalized(mac: &str) -> String {
    mac.trim().replace('-', ":").to_ascii_lowercase()
}

/// Returns the port that the operator has named for the installed system. A name that is no port
/// does not count, because its card may have been replaced.
#[must_use]
pub fn named(state: &ClusterState, node: &NodeRecord) -> Option<String> {
    let extra = extra(node);
    let names = [&extra["static_address"]["mac"], &extra[NAMED_MAC]];
    let mut names = names.into_iter().filter_map(Value::as_str).map(normalized);
    names.find(|name| each_port(state, node.id).any(|(mac, _)| mac == *name))
}

fn is_pxe_enabled(port: &Object) -> bool {
    member(port.json().text(), "pxe_enabled") != Some("false")
}

/// Whether the agent reports the interface as an InfiniBand card. Only those have a client id.
fn is_infiniband(interface: &Value) -> bool {
    interface["client_id"]
        .as_str()
        .is_some_and(|id| !id.is_empty())
}

fn interface_with<'a>(inventory: &'a Value, mac: &str) -> Option<&'a Value> {
    interfaces(inventory).find(|interface| mac_of(interface).as_deref() == Some(mac))
}

/// Returns the MAC addresses of the ports among which baton chooses the first one, in that order:
/// the Ethernet ports that may boot from the network, or else all Ethernet ports.
fn first_ports(state: &ClusterState, node: &NodeRecord, inventory: &Value) -> Vec<String> {
    let mut all = ports(state, node.id);
    all.retain(|(mac, _)| !interface_with(inventory, mac).is_some_and(is_infiniband));
    if all.iter().any(|(_, port)| is_pxe_enabled(port)) {
        all.retain(|(_, port)| is_pxe_enabled(port));
    }
    let mut macs = Vec::from_iter(all.into_iter().map(|(mac, _)| mac));
    macs.sort();
    macs
}

fn has_address_in(interface: &Value, subnet: &str) -> bool {
    addresses(interface).any(|ip| is_in(&ip.to_string(), subnet) == Ok(true))
}

/// Returns the port that [`for_system`] will probably give a static address in `subnet`, if only
/// the order of the MAC addresses speaks for it.
#[must_use]
pub fn guessed(
    state: &ClusterState,
    node: &NodeRecord,
    inventory: &Value,
    subnet: &str,
) -> Option<String> {
    let lacks_link = |mac: &String| {
        interface_with(inventory, mac).is_some_and(|seen| seen["has_carrier"] == false)
    };
    let is_decided = named(state, node).is_some()
        || interfaces(inventory).any(|seen| !is_infiniband(seen) && has_address_in(seen, subnet));
    let macs = first_ports(state, node, inventory);
    let (first, others) = macs.split_first()?;
    (!is_decided && !lacks_link(first) && !others.iter().all(lacks_link)).then(|| first.clone())
}

/// Returns the port that most likely reaches the network, by the records and an `inventory`.
#[must_use]
pub fn likely(state: &ClusterState, node: &NodeRecord, inventory: &Value) -> Option<String> {
    let booted = booted_from(inventory);
    let rank = |(mac, port): &(String, &Arc<Object>)| {
        let seen = interface_with(inventory, mac);
        let has_link = seen.is_some_and(|one| one["has_carrier"] == true);
        let has_booted = booted.as_ref() == Some(mac);
        let is_unfit = seen.is_some_and(is_infiniband) && !has_booted;
        (
            is_unfit,
            !is_pxe_enabled(port),
            !has_booted,
            !has_link,
            mac.clone(),
        )
    };
    let ports = ports(state, node.id).into_iter();
    ports.min_by_key(rank).map(|(mac, _)| mac)
}

/// Returns the address of an interface that reaches beyond its link. `key` names the IP version.
fn routable(interface: &Value, key: &str) -> Option<IpAddr> {
    let address = interface[key].as_str()?.parse().ok()?;
    let is_link_local = match address {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    (!is_link_local).then_some(address)
}

fn addresses(interface: &Value) -> impl Iterator<Item = IpAddr> {
    let keys = ["ipv4_address", "ipv6_address"].into_iter();
    keys.filter_map(|key| routable(interface, key))
}

/// Chooses the port for the installed system. `inventory` is that of the agent at `url`, or null.
///
/// Unless the operator has named one, it is the port from which the agent calls. The exception is
/// a machine whose first port is in another network: its system has always got that port. An
/// InfiniBand card is chosen only if the agent calls from it.
#[must_use]
pub fn for_system(
    state: &ClusterState,
    node: &NodeRecord,
    inventory: &Value,
    url: &str,
) -> Option<SystemPort> {
    let usable = || interfaces(inventory).filter(|one| !is_host_interface(one));
    let ethernet = || usable().filter(|interface| !is_infiniband(interface));
    let with_mac = |mac: &str| usable().find(|one| mac_of(one).as_deref() == Some(mac));
    let calling = || {
        let own = Url::split(url).host_and_port().0.parse().ok();
        let by_address = usable().find(|one| addresses(one).any(|ip| Some(ip) == own));
        by_address.or_else(|| with_mac(&booted_from(inventory)?))
    };
    let extra = extra(node);
    let found = || match extra["static_address"]["address"].as_str() {
        Some(subnet) => {
            let mut all = calling().into_iter().chain(ethernet());
            let in_subnet = all.find(|interface| has_address_in(interface, subnet));
            let first = first_ports(state, node, inventory).into_iter().next();
            let first = first.and_then(|mac| with_mac(&mac));
            let first = first.filter(|one| one["has_carrier"] == true);
            in_subnet.or(first).or_else(calling)
        }
        None if extra[NAMED_MAC] == NO_PORT => None,
        None => {
            let first = ethernet().min_by_key(|one| one["name"].as_str());
            let first = first.filter(|one| addresses(one).next().is_some());
            first.or_else(calling)
        }
    };
    let mac = named(state, node).or_else(|| mac_of(found()?))?;
    let has = |key| with_mac(&mac).is_some_and(|one| routable(one, key).is_some());
    Some(SystemPort {
        has_ipv4: has("ipv4_address") || !has("ipv6_address"),
        has_ipv6: has("ipv6_address"),
        mac: mac.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::WallMs;
    use crate::node::kept::Kept;
    use serde_json::json;

    /// The agent calls from port 3. Port 1 has a link, and `first` as its address.
    fn chosen(extra: &Value, first: Option<&str>, calling: (&str, &str)) -> Option<SystemPort> {
        let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
        node.kept.update(Kept::field("extra", extra));
        let (key, address) = calling;
        let inventory = json!({"interfaces": [
            {"name": "eth2", "mac_address": "00:00:5E:00:53:03", key: address},
            {"name": "eth0", "mac_address": "00:00:5e:00:53:01", "has_carrier": true, "ipv4_address": first, "ipv6_address": "fe80::1"},
            {"name": "enp0s20u1", "mac_address": SHARED_MAC, "ipv4_address": "198.51.100.99"},
        ]});
        let host = match address.parse() {
            Ok(IpAddr::V6(_)) => format!("[{address}]"),
            _ => address.to_owned(),
        };
        let url = format!("https://{host}:9999");
        for_system(&ClusterState::default(), &node, &inventory, &url)
    }

    #[test]
    fn the_port_is_that_of_the_agent_unless_the_first_one_is_in_a_network() {
        let fixed = |address| json!({"static_address": {"address": address}});
        let replaced = json!({NAMED_MAC: "00:00:5e:00:53:09"});
        for (extra, first, expected) in [
            (json!({}), None, Some("03")),
            (json!({}), Some("169.254.0.7"), Some("03")),
            (json!({}), Some("198.51.100.7"), Some("01")),
            (fixed("192.0.2.200/24"), Some("198.51.100.7"), Some("03")),
            (fixed("198.51.100.9/24"), Some("198.51.100.7"), Some("01")),
            (replaced, None, Some("03")),
            (json!({NAMED_MAC: NO_PORT}), None, None),
        ] {
            let port = chosen(&extra, first, ("ipv4_address", "192.0.2.7"));
            let expected = expected.map(|last| SystemPort {
                mac: format!("00:00:5e:00:53:{last}").into(),
                has_ipv4: true,
                has_ipv6: false,
            });
            assert_eq!(port, expected, "{extra} {first:?}");
        }
    }

    #[test]
    fn a_network_without_ipv4_gets_ipv6() {
        let port = chosen(&json!({}), None, ("ipv6_address", "2001:db8::7")).unwrap();
        assert!(port.has_ipv6 && !port.has_ipv4 && port.mac.ends_with("03"));
    }

    #[test]
    fn an_infiniband_card_is_chosen_only_if_the_agent_calls_from_it() {
        let fixed = json!({"static_address": {"address": "198.51.100.9/24"}});
        let inventory = json!({"interfaces": [
            {"name": "ibp1s0", "mac_address": "00:00:5e:00:53:01", "client_id": "ff:00", "has_carrier": true, "ipv4_address": "198.51.100.7"},
            {"name": "p1", "mac_address": "00:00:5e:00:53:02", "has_carrier": true, "ipv4_address": "192.0.2.7"},
        ]});
        for (extra, from_fabric) in [(json!({}), "02"), (fixed, "01")] {
            let mut node = NodeRecord::new(NodeId::default(), "ipmi".into(), WallMs(0));
            node.kept.update(Kept::field("extra", &extra));
            for (url, last) in [
                ("https://192.0.2.7:9999", "02"),
                ("https://198.51.100.7:9999", from_fabric),
            ] {
                let port = for_system(&ClusterState::default(), &node, &inventory, url).unwrap();
                assert!(port.mac.ends_with(last), "{extra} {url}");
            }
        }
    }
}
