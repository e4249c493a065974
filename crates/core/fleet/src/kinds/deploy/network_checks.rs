//! Finds what would keep an installed system from reaching its network.

use super::finding::Finding;
use super::links::{self, link};
use super::network::{Address, Network, network_data};
use super::port_group;
use baton_model::nic::{self, NAMED_MAC, NO_PORT};
use baton_model::node::record::NodeRecord;
use baton_model::rollout::Deployment;
use baton_model::state::ClusterState;
use serde_json::Value;
use std::net::IpAddr;

pub(super) fn findings(
    state: &ClusterState,
    node: &NodeRecord,
    network: &Network,
    inventory: &Value,
    wanted: &Deployment,
) -> Vec<Finding> {
    let (extra, ports) = (nic::extra(node), || nic::each_port(state, node.id));
    let is_named = extra[NAMED_MAC].is_string() && extra[NAMED_MAC] != NO_PORT;
    let is_unknown = |link: &Value| {
        let mac = link["ethernet_mac_address"].as_str().map(nic::normalized);
        link["type"] == "phy" && mac.is_some_and(|mac| ports().all(|(own, _)| own != mac))
    };
    let has_data = matches!(network, Network::Given(_) | Network::Bond(..));
    let data = network.for_cloud_init();
    let is_read = has_data && !wanted.has_ignition;
    let exceeds_base = |vlan: &Value| {
        let base = link(&data, |one| one["id"] == vlan["vlan_link"]);
        let base_mtu = base.and_then(|base| base["mtu"].as_u64());
        base_mtu.is_some_and(|mtu| vlan["mtu"].as_u64() > Some(mtu))
    };
    let is_loopback = |service: &Value| {
        let ip = service["address"].as_str().map(str::parse::<IpAddr>);
        ip.is_some_and(|ip| ip.is_ok_and(|ip| ip.is_loopback()))
    };
    let services = data["services"].as_array().map_or(&[][..], Vec::as_slice);
    let doubts = [
        (
            is_read && link(&data, exceeds_base).is_some(),
            "a VLAN in network_data has a larger MTU than its link, which Linux refuses",
        ),
        (
            is_read && network.passes_over_vlan(),
            "the static address goes to the untagged bond, because each VLAN in network_data has a network; to choose a VLAN, give the address the key `vlan`",
        ),
        (
            !services.is_empty() && services.iter().all(is_loopback),
            "the name server is a loopback address, so the system resolves no names unless its image has a resolver",
        ),
        (
            is_named && nic::named(state, node).is_none(),
            "extra.primary_mac is no port of the node, so the ramdisk finds the port",
        ),
        (
            !has_data && network_data(node).is_some(),
            "network_data has no bond, so the system gets only the static address",
        ),
        (
            is_read && ports().next().is_some() && link(&data, is_unknown).is_some(),
            "network_data has a MAC address that is no port of the node; if the machine lacks it, cloud-init configures no network",
        ),
        (
            has_data && wanted.has_ignition,
            "Ignition does not read network_data, so only --user-data configures its links and addresses",
        ),
        (
            !matches!(network, Network::Bond(..)) && port_group::exists(state, node),
            "the system gets no bond for its port group; that needs cloud-init, and a port of the group in extra.primary_mac or in the key `mac` of the static address",
        ),
    ];
    let doubts = doubts
        .into_iter()
        .filter_map(|(holds, text)| holds.then_some(text));
    let doubts = doubts.chain(network.address().and_then(doubt_of_address));
    let doubts = doubts.chain(without_address(&data).filter(|_| is_read));
    let doubts = doubts.chain(links::doubts(&data, inventory).filter(|_| is_read));
    doubts.map(Finding::doubt).collect()
}

fn doubt_of_address(address: &Address) -> Option<&'static str> {
    let cidr = address.cidr;
    let (ip, prefix) = (cidr.addr(), cidr.prefix_len());
    if ip.is_ipv4() && prefix < 31 && [cidr.network(), cidr.broadcast()].contains(&ip) {
        return Some(
            "the static address is the first or last of its subnet, which no host may have",
        );
    }
    let is_on_link = |gateway: IpAddr| match gateway {
        IpAddr::V4(v4) if v4.is_link_local() || prefix == 32 => true,
        IpAddr::V6(v6) if v6.is_unicast_link_local() || prefix == 128 => true,
        _ => cidr.contains(&gateway),
    };
    match address.gateway {
        None => {
            Some("the static address has no gateway, so the system reaches only its own subnet")
        }
        Some(gateway) if gateway == ip => Some("the static address is that of its gateway"),
        Some(gateway) if !is_on_link(gateway) => {
            Some("the gateway is outside the subnet of the static address")
        }
        Some(_) => None,
    }
}

/// Returns why cloud-init gives the system no address from `data`, if that is so. The image or the
/// user data can still configure one.
fn without_address(data: &Value) -> Option<&'static str> {
    let exists = |id: &Value| link(data, |one| one["id"] == *id).is_some();
    let lacks_base = |one: &Value| match one["type"].as_str() {
        Some("bond") => !one["bond_links"]
            .as_array()
            .is_some_and(|all| all.iter().all(exists)),
        Some("vlan") => !exists(&one["vlan_link"]),
        _ => false,
    };
    let mut networks = data["networks"].as_array().into_iter().flatten();
    if link(data, lacks_base).is_some() {
        Some(
            "a bond or VLAN in network_data names a link that is not in `links`, so cloud-init gives the system no address",
        )
    } else if !networks.any(|network| exists(&network["link"])) {
        Some(
            "no link in network_data has a network, and the node has no static address, so cloud-init gives the system no address",
        )
    } else {
        None
    }
}
