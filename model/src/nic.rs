//! Which network interfaces identify a machine, and which one reaches its network.
//!
//! Earlier versions created ports for links to the BMC, so these are ignored when they are read.

use crate::host_interface::{
    HOST_INTERFACE, REDFISH_ID, SHARED_MAC, USB_DRIVERS, is_host_interface,
};
use crate::ids::NodeId;
use crate::inspection::cards::booted_from;
use crate::machine::{Inventory, is_mac};
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object};
use crate::state::ClusterState;
use crate::url::Url;
use serde_json::{Map, Value};
use std::net::IpAddr;
use std::sync::Arc;

/// The key of `extra` in which an operator names the port for the installed system.
pub const NAMED_MAC: &str = "primary_mac";
/// The key of `driver_internal_info` for the interface that the agent used in the last cleaning.
const AGENT_MAC: &str = "last_agent_mac";

fn mac_of(interface: &Value) -> Option<String> {
    let mac = interface["mac_address"].as_str()?;
    is_mac(mac).then(|| mac.to_ascii_lowercase())
}

fn interfaces(inventory: &Value) -> impl Iterator<Item = &Value> {
    inventory["interfaces"].as_array().into_iter().flatten()
}

fn stored_inventory(state: &ClusterState, node: NodeId) -> Value {
    let stored = state.objects().get(Kind::Inventory, node.0);
    let inventory = stored.and_then(|stored| stored.body.to_map().remove("inventory"));
    inventory.unwrap_or_default()
}

fn host_interfaces(state: &ClusterState, node: NodeId) -> Vec<String> {
    let mut macs = vec![SHARED_MAC.to_owned()];
    let stored = state.objects().get(Kind::Inventory, node.0);
    let text = stored.map_or("", |stored| stored.body.as_str());
    // Requests without a login get here, so an inventory is parsed only if it can have one.
    let mut signs = USB_DRIVERS.into_iter().chain([HOST_INTERFACE, REDFISH_ID]);
    if signs.any(|sign| text.contains(sign)) {
        let inventory = stored_inventory(state, node);
        let found = interfaces(&inventory).filter(|one| is_host_interface(one));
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
    let ignored = host_interfaces(state, node);
    let all = state.objects().of_node(node, Kind::Port, None);
    all.filter_map(|port| {
        let mac = port.body.to_map().get("address")?.as_str()?.to_owned();
        (!ignored.contains(&mac)).then_some((mac, port))
    })
    .collect()
}

/// Whether the last inspection has seen a network interface, even if another node has its port.
#[must_use]
pub fn was_any_found(state: &ClusterState, node: NodeId) -> bool {
    let inventory = stored_inventory(state, node);
    interfaces(&inventory).any(|one| !is_host_interface(one))
}

/// Returns the MAC address of the interface that has the address in the agent's `url`, or else of
/// the one from which the machine has booted.
#[must_use]
pub fn of_agent(found: &Inventory, url: &str) -> Option<String> {
    let ip = |text: &str| text.split('%').next()?.parse::<IpAddr>().ok();
    let own = ip(Url::split(url).host_and_port().0);
    let inventory = Value::Object(found.document.to_map());
    let usable = || interfaces(&inventory).filter(|one| !is_host_interface(one));
    let has_address = |one: &&Value| {
        let mut keys = ["ipv4_address", "ipv6_address"].into_iter();
        own.is_some() && keys.any(|key| one[key].as_str().and_then(ip) == own)
    };
    let booted = booted_from(&inventory);
    let found = usable().find(has_address);
    mac_of(found.or_else(|| usable().find(|one| mac_of(one) == booted))?)
}

/// Stores the result of [`of_agent`] in `driver_internal_info`.
pub fn record_agent(info: &mut Map<String, Value>, mac: Option<&str>) {
    match mac {
        Some(mac) => info.insert(AGENT_MAC.to_owned(), mac.into()),
        None => info.remove(AGENT_MAC),
    };
}

/// Returns the MAC addresses of the interfaces that may be the one in the machine's network, in
/// ascending order. There is exactly one if baton knows it.
#[must_use]
pub fn candidates(state: &ClusterState, node: &NodeRecord) -> Vec<String> {
    let (ports, inventory) = (ports(state, node.id), stored_inventory(state, node.id));
    let booted = booted_from(&inventory);
    let port = |mac: &str| ports.iter().find(|(own, _)| own == mac).map(|one| one.1);
    let boots =
        |port: &Arc<Object>| port.body.to_map().get("pxe_enabled") != Some(&Value::Bool(false));
    let is_unchanged = |port: &Object| {
        Some(port.updated_at.unwrap_or(port.created_at)) <= node.provision_updated_at
    };
    if let Some(Value::String(mac)) = node.driver_internal_info.to_map().remove(AGENT_MAC) {
        let is_valid = match port(&mac) {
            // `pxe_enabled` is the operator's choice, unless an inspection can have set it.
            Some(port) => boots(port) || booted.is_some(),
            // The BMC does not list the card, or the card was replaced after the cleaning.
            None => ports.iter().all(|(_, port)| is_unchanged(port)),
        };
        if is_valid {
            return vec![mac];
        }
    }
    let rank = |mac: &String| {
        let seen = interfaces(&inventory).find(|one| mac_of(one).as_ref() == Some(mac));
        let has_link = seen.is_some_and(|one| one["has_carrier"] == true);
        (
            port(mac).is_some_and(boots),
            booted.as_ref() == Some(mac),
            has_link,
        )
    };
    let mut macs: Vec<String> = ports.iter().map(|(mac, _)| mac.clone()).collect();
    let best = macs.iter().map(rank).max();
    macs.retain(|mac| Some(rank(mac)) == best);
    macs.sort_unstable();
    macs
}
