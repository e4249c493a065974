//! Writes the `network_data.json` of one node. Its links of the type `phy` still stand for cards.

use super::value::{Destination, Glob, Kind, Lookup, Param};
use super::{Bond, Ethernet, Netplan, Route, Settings};
use baton_model::nic::cards::CardMatch;
use baton_model::nic::links::LINK_CHECK_MS;
use ipnet::IpNet;
use serde_json::{Value, json};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

fn optional<T: Kind>(param: Option<&Param<T>>, extra: Lookup<'_>) -> Result<Option<T>, String> {
    param.map(|param| param.of(extra)).transpose()
}

fn all<T: Kind>(params: &[Param<T>], extra: Lookup<'_>) -> Result<Vec<T>, String> {
    params.iter().map(|param| param.of(extra)).collect()
}

fn without_nulls(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}

impl Netplan {
    /// Returns the network data of a node, and the cards that its links stand for.
    ///
    /// # Errors
    /// The node lacks a value, or cloud-init would drop a setting.
    pub fn of_node(&self, extra: Lookup<'_>) -> Result<(Value, Vec<CardMatch>), String> {
        let mut links = Vec::new();
        let mut cards = Vec::new();
        for (id, ethernet) in &self.ethernets {
            cards.push(card_match(id, ethernet, self.is_bonded(id), extra)?);
            links.push(json!({"id": id, "type": "phy"}));
        }
        for (id, bond) in &self.bonds {
            links.push(bond_link(id, bond, extra)?);
        }
        for (id, vlan) in &self.vlans {
            links.push(json!({"id": id, "type": "vlan", "vlan_id": vlan.id.of(extra)?.0, "vlan_link": vlan.link}));
        }
        let mut networks = Vec::new();
        let mut services = Vec::new();
        for (link, (id, settings)) in links.iter_mut().zip(self.links()) {
            if let Some(mtu) = optional(settings.mtu, extra)? {
                link["mtu"] = mtu.0.into();
            }
            networks.extend(networks_of(id, &settings, extra)?);
            for address in all(&settings.nameservers.addresses, extra)? {
                let service = json!({"type": "dns", "address": address});
                if !services.contains(&service) {
                    services.push(service);
                }
            }
        }
        for (number, network) in networks.iter_mut().enumerate() {
            network["id"] = format!("network{number}").into();
        }
        Ok((
            json!({"links": links, "networks": networks, "services": services}),
            cards,
        ))
    }
}

/// Without `match`, the id is the name of the card.
fn card_match(
    id: &str,
    ethernet: &Ethernet,
    is_bonded: bool,
    extra: Lookup<'_>,
) -> Result<CardMatch, String> {
    let mut wanted = CardMatch {
        link: id.to_owned(),
        is_bonded,
        ..CardMatch::default()
    };
    match &ethernet.cards {
        None => wanted.name = Some(Glob::escape(id)),
        Some(cards) => {
            wanted.name = optional(cards.name.as_ref(), extra)?.map(|it| it.0);
            wanted.driver = optional(cards.driver.as_ref(), extra)?.map(|it| it.0);
            wanted.mac = optional(cards.macaddress.as_ref(), extra)?.map(|it| it.0);
        }
    }
    Ok(wanted)
}

fn bond_link(id: &str, bond: &Bond, extra: Lookup<'_>) -> Result<Value, String> {
    let given = &bond.parameters;
    let word = |param: &Option<Param<super::BondOption>>| {
        Ok::<_, String>(optional(param.as_ref(), extra)?.map(|it| it.0))
    };
    let number = |param: &Option<Param<u32>>| optional(param.as_ref(), extra);
    Ok(without_nulls(json!({
        "id": id, "type": "bond", "bond_links": bond.interfaces,
        "bond_mode": word(&given.mode)?,
        "bond_lacp_rate": word(&given.lacp_rate)?,
        "bond_xmit_hash_policy": word(&given.transmit_hash_policy)?,
        "bond_ad_select": word(&given.ad_select)?,
        "bond_miimon": number(&given.mii_monitor_interval)?.unwrap_or(LINK_CHECK_MS),
        "bond_min_links": number(&given.min_links)?,
        "bond_updelay": number(&given.up_delay)?,
        "bond_downdelay": number(&given.down_delay)?,
    })))
}

fn route(route: &Route, extra: Lookup<'_>) -> Result<(IpAddr, Value), String> {
    let via = route.via.of(extra)?;
    let to = match route.to.of(extra)? {
        Destination(Some(to)) if to.addr().is_ipv4() != via.is_ipv4() => {
            return Err("`to` and `via` of a route are of different IP versions".to_owned());
        }
        Destination(Some(to)) => to,
        Destination(None) if via.is_ipv4() => IpNet::new_assert(Ipv4Addr::UNSPECIFIED.into(), 0),
        Destination(None) => IpNet::new_assert(Ipv6Addr::UNSPECIFIED.into(), 0),
    };
    let metric = optional(route.metric.as_ref(), extra)?;
    let written =
        json!({"network": to.network(), "netmask": to.netmask(), "gateway": via, "metric": metric});
    Ok((via, without_nulls(written)))
}

/// cloud-init writes the routes and the name servers only of a static address, so each goes to the
/// first one of its IP version.
fn networks_of(
    link: &str,
    settings: &Settings<'_>,
    extra: Lookup<'_>,
) -> Result<Vec<Value>, String> {
    let routes = settings.routes.iter().map(|given| route(given, extra));
    let mut routes = routes.collect::<Result<Vec<_>, _>>()?;
    let mut servers = all(&settings.nameservers.addresses, extra)?;
    let mut search = Vec::from_iter(
        all(&settings.nameservers.search, extra)?
            .into_iter()
            .map(|it| it.0),
    );
    let mut networks = Vec::new();
    for cidr in all(settings.addresses, extra)?.into_iter().map(|it| it.0) {
        let is_own = |ip: &IpAddr| ip.is_ipv4() == cidr.addr().is_ipv4();
        let own_routes = routes
            .extract_if(.., |(via, _)| is_own(via))
            .map(|(_, route)| route);
        let own_servers = Vec::from_iter(servers.extract_if(.., |server| is_own(server)));
        let own_search = std::mem::take(&mut search);
        networks.push(without_nulls(json!({
            "link": link, "type": if cidr.addr().is_ipv4() { "ipv4" } else { "ipv6" },
            "ip_address": cidr.addr(), "netmask": cidr.netmask(), "routes": Value::from_iter(own_routes),
            "dns_nameservers": (!own_servers.is_empty()).then_some(own_servers),
            "dns_search": (!own_search.is_empty()).then_some(own_search),
        })));
    }
    if !(routes.is_empty() && servers.is_empty() && search.is_empty()) {
        return Err(format!(
            "the routes and name servers of `{link}` need a static address of their IP version"
        ));
    }
    let dynamic = [("ipv4_dhcp", settings.dhcp4), ("ipv6_dhcp", settings.dhcp6)];
    let dynamic = dynamic.into_iter().filter(|(_, is_used)| *is_used);
    networks.extend(dynamic.map(|(kind, _)| json!({"link": link, "type": kind})));
    Ok(networks)
}
