//! Describes the VIFs of an instance in the format of `network_data.json`, for a config drive that
//! lacks it, and the ports of a ramdisk for its boot medium.
//!
//! Sources: Nova's `virt/netutils.py`, and cloud-init's `sources/helpers/openstack.py`.

use super::{NeutronClient, OWNER};
use crate::rest::{escaped, text};
use baton_model::ids::NodeId;
use baton_model::machine::ProvisionError;
use baton_model::port::network::{Card, Vif};
use ipnet::IpNet;
use serde_json::{Value, json};

impl NeutronClient {
    /// Returns `None` unless the ramdisk has an address that only this data can give it.
    pub(super) async fn describe_ramdisk(
        &self,
        node: NodeId,
        vifs: Vec<Vif>,
    ) -> Result<Option<Value>, ProvisionError> {
        let path = format!("ports?device_id={node}");
        let mut ports = self.0.list(&path, "ports").await?;
        ports.retain(|port| port["device_id"] == node.to_string() && port["device_owner"] == OWNER);
        // All conductors have to build the same medium.
        ports.sort_by_key(|port| port["mac_address"].to_string());
        let own = ports.iter().map(|port| Vif {
            id: text(&port["id"]).into(),
            card: Card::default(),
            bond: None,
            is_wanted: true,
        });
        let used = if ports.is_empty() {
            vifs
        } else {
            own.collect()
        };
        let has_static = |data: &Value| {
            let mut networks = data["networks"].as_array().into_iter().flatten();
            networks.any(|network| network["ip_address"].is_string())
        };
        Ok(self.describe(&used).await?.filter(has_static))
    }

    /// Returns `None` if no VIF has an address.
    pub(super) async fn describe(&self, vifs: &[Vif]) -> Result<Option<Value>, ProvisionError> {
        let (mut links, mut networks, mut services) = (Vec::new(), Vec::new(), Vec::new());
        for (number, vif) in vifs.iter().enumerate() {
            // A missing port fails the deployment when it is bound, with a better message.
            let Some(port) = self.port(&vif.id).await? else {
                continue;
            };
            let path = format!("networks/{}", escaped(text(&port["network_id"])));
            let network = self.0.call("GET", &path, Value::Null, "network").await?;
            // Some programs name the device after it, so it has to be short.
            let link = format!("iface{number}");
            links.extend(links_of(&link, vif, &port, &network["mtu"]));
            for ip in port["fixed_ips"].as_array().into_iter().flatten() {
                let subnet = self.subnet(text(&ip["subnet_id"])).await?;
                let mut one = addressing(&subnet, text(&ip["ip_address"]));
                one["id"] = format!("network{}", networks.len()).into();
                (one["link"], one["network_id"]) = (json!(link), port["network_id"].clone());
                networks.push(one);
                for address in subnet["dns_nameservers"].as_array().into_iter().flatten() {
                    let service = json!({"type": "dns", "address": address});
                    services.extend((!services.contains(&service)).then_some(service));
                }
            }
        }
        let has_address = !networks.is_empty();
        Ok(
            has_address
                .then(|| json!({"links": links, "networks": networks, "services": services})),
        )
    }
}

/// Returns the link of a VIF, after those of its members if it is a bond.
fn links_of(id: &str, vif: &Vif, port: &Value, mtu: &Value) -> Vec<Value> {
    let link = |id: &str, mac: &str| json!({"id": id, "type": "phy", "ethernet_mac_address": mac, "mtu": mtu});
    let mac = vif.card.address.as_deref();
    let mut own = link(id, mac.unwrap_or_else(|| text(&port["mac_address"])));
    own["vif_id"] = port["id"].clone();
    let Some(bond) = &vif.bond else {
        return vec![own];
    };
    let members = bond.members.iter().enumerate();
    let mut all = Vec::from_iter(members.map(|(at, mac)| link(&format!("{id}p{at}"), mac)));
    for (key, value) in bond.options.to_map() {
        own[key] = value;
    }
    own["type"] = "bond".into();
    own["bond_links"] = all.iter().map(|one| one["id"].clone()).collect();
    all.push(own);
    all
}

/// Returns how the instance gets `address`: from the subnet's DHCP or router, or from the drive.
fn addressing(subnet: &Value, address: &str) -> Value {
    let is_ipv6 = subnet["ip_version"] == 6;
    let (family, anywhere) = if is_ipv6 {
        ("ipv6", "::/0")
    } else {
        ("ipv4", "0.0.0.0/0")
    };
    if let Some(mode) = subnet["ipv6_address_mode"].as_str() {
        return json!({"type": format!("ipv6_{mode}")});
    } else if subnet["enable_dhcp"] == true {
        return json!({"type": format!("{family}_dhcp")});
    }
    let own = subnet["host_routes"].as_array().into_iter().flatten();
    let own = own.map(|route| (text(&route["destination"]), &route["nexthop"]));
    let routes = [(anywhere, &subnet["gateway_ip"])].into_iter().chain(own);
    let routes = routes.filter_map(|(cidr, gateway)| {
        let to: IpNet = cidr.parse().ok()?;
        Some(json!({"network": to.addr(), "netmask": to.netmask(), "gateway": gateway.as_str()?}))
    });
    let netmask = text(&subnet["cidr"])
        .parse()
        .ok()
        .map(|own: IpNet| own.netmask());
    json!({"type": family, "ip_address": address, "netmask": netmask, "routes": routes.collect::<Value>()})
}
