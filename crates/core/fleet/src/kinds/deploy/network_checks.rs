//! Finds what would keep an installed system from reaching its network.

use super::finding::Finding;
use super::network::{Network, address_of, network_data, networks};
use super::port_group;
use baton_model::nic::links::{self, link};
use baton_model::nic::{self, NAMED_MAC, NO_PORT};
use baton_model::node::record::NodeRecord;
use baton_model::rollout::Deployment;
use baton_model::state::ClusterState;
use ipnet::IpNet;
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The MTU of a link for which the network data names none.
const DEFAULT_MTU: u64 = 1500;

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
    let is_of_node = !matches!(network, Network::File(_));
    let has_data = matches!(
        network,
        Network::Given(_) | Network::Bond(..) | Network::File(_)
    );
    let data = network.for_cloud_init();
    let is_read = has_data && !wanted.has_ignition;
    let exceeds_base = |vlan: &Value| {
        let base = link(&data, |one| one["id"] == vlan["vlan_link"]);
        let base_mtu = base.map(|base| base["mtu"].as_u64().unwrap_or(DEFAULT_MTU));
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
            is_of_node && is_named && nic::named(state, node).is_none(),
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
            is_of_node && !matches!(network, Network::Bond(..)) && port_group::exists(state, node),
            "the system gets no bond for its port group; that needs cloud-init, and a port of the group in extra.primary_mac or in the key `mac` of the static address",
        ),
    ];
    let doubts = doubts
        .into_iter()
        .filter_map(|(holds, text)| holds.then_some(text));
    let has_addresses = is_read || network.address().is_some();
    let doubts = doubts.chain(
        doubts_of_addresses(&data)
            .into_iter()
            .filter(|_| has_addresses),
    );
    let doubts = doubts.chain(without_address(&data).filter(|_| is_read));
    let doubts = doubts.chain(links::doubts(&data, inventory).filter(|_| is_read));
    let mut findings = Vec::from_iter(doubts.map(Finding::doubt));
    if let Network::File(file) = network
        && let Some(Err(detail)) = &file.inspected
    {
        let cause = "its inspected cards do not fit the network file; if that is still so, it stops before a disk is erased";
        findings.push(Finding::doubt(cause).with(detail));
    }
    findings
}

/// Returns the address of a static network with its subnet.
fn cidr_of(network: &Value) -> Option<IpNet> {
    let (ip, prefix) = address_of(network)?;
    IpNet::new(ip, prefix?.try_into().ok()?).ok()
}

/// Returns the gateways of a network's routes. A route on the link itself has none.
fn gateways(network: &Value) -> impl Iterator<Item = IpAddr> {
    let routes = network["routes"].as_array().into_iter().flatten();
    let named = routes
        .chain([network])
        .filter_map(|route| route["gateway"].as_str()?.parse().ok());
    named.filter(|gateway: &IpAddr| !gateway.is_unspecified())
}

/// Whether the link of `network` can reach the gateway without another router. A dynamic address
/// can be in any subnet, and an address that is alone in its subnet gets a route to its gateway.
fn reaches(data: &Value, network: &Value, gateway: IpAddr) -> bool {
    let is_link_local = match gateway {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    let family = if gateway.is_ipv4() { "ipv4" } else { "ipv6" };
    let may_reach = |other: &Value| {
        let has_family = other["type"]
            .as_str()
            .is_some_and(|kind| kind.starts_with(family));
        let is_inside =
            |cidr: IpNet| cidr.prefix_len() == cidr.max_prefix_len() || cidr.contains(&gateway);
        other["link"] == network["link"] && has_family && cidr_of(other).is_none_or(is_inside)
    };
    is_link_local || networks(data).iter().any(may_reach)
}

/// Checks the static addresses in the finished `network_data.json`, whichever field they are from.
fn doubts_of_addresses(data: &Value) -> BTreeSet<&'static str> {
    let mut doubts = BTreeSet::new();
    let all = networks(data);
    for (network, cidr) in all
        .iter()
        .filter_map(|network| Some((network, cidr_of(network)?)))
    {
        let ip = cidr.addr();
        if ip.is_ipv4()
            && cidr.prefix_len() < 31
            && [cidr.network(), cidr.broadcast()].contains(&ip)
        {
            doubts.insert(
                "the static address is the first or last of its subnet, which no host may have",
            );
        } else if gateways(network).any(|gateway| gateway == ip) {
            doubts.insert("the static address is that of its gateway");
        } else if gateways(network).any(|gateway| !reaches(data, network, gateway)) {
            doubts.insert("the gateway is outside the subnet of the static address");
        }
    }
    let is_isolated =
        |network: &Value| cidr_of(network).is_some() && gateways(network).next().is_none();
    if doubts.is_empty() && !all.is_empty() && all.iter().all(is_isolated) {
        doubts
            .insert("the static address has no gateway, so the system reaches only its own subnet");
    }
    doubts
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
