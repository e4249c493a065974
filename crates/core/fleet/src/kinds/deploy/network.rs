//! The network of an installed system, in the formats of cloud-init, NetworkManager and networkd.
//!
//! Sources: cloud-init's `sources/helpers/openstack.py`, nm-settings-keyfile(5) and
//! systemd.network(5).

use super::network_file::FileNetwork;
use super::port_group;
use baton_model::machine::is_mac;
use baton_model::nic::links::{self, link};
use baton_model::nic::{self, NAMED_MAC, NO_PORT};
use baton_model::node::record::NodeRecord;
use baton_model::rollout::Deployment;
use baton_model::state::ClusterState;
use ipnet::IpNet;
use serde::Deserialize;
use serde_json::{Value, json};
use std::net::IpAddr;

/// What the operator has asked for.
pub(super) enum Network {
    /// Nothing. The conductor names the port when the agent runs.
    Dhcp,
    /// `extra.static_address`
    Static(Address),
    /// `network_data` with a bond, or a port group. The bond gets the static address if there is
    /// one.
    Bond(Value, Option<Address>),
    /// Other `network_data`. With a static address, that is only for the ramdisk.
    Given(Value),
    /// The file of `--network`, which takes the place of all these.
    File(FileNetwork),
}

impl Network {
    pub(super) fn of(
        state: &ClusterState,
        node: &NodeRecord,
        inventory: &Value,
        wanted: &Deployment,
    ) -> Result<Self, String> {
        if let Some(file) = &wanted.network {
            return FileNetwork::of(file, node, inventory).map(Self::File);
        }
        // Without these two, the ports do not matter, and most nodes have neither.
        if nic::extra(node)["static_address"].is_null() && !port_group::exists(state, node) {
            return Ok(Self::read(node, &[], None, None)?.completed(inventory));
        }
        let ports = nic::ports(state, node.id).into_iter();
        let macs: Vec<String> = ports.map(|(mac, _)| mac).collect();
        let port = nic::named(state, node).or_else(|| nic::likely(state, node, inventory));
        let may_bond = !wanted.has_ignition && nic::extra(node)[NAMED_MAC] != NO_PORT;
        let links = port
            .as_ref()
            .filter(|_| may_bond)
            .and_then(|mac| port_group::links(state, node, mac));
        let dhcp = if nic::has_only_ipv6(inventory) {
            "ipv6_dhcp"
        } else {
            "ipv4_dhcp"
        };
        let mut network = Self::read(node, &macs, port, links.map(|links| (links, dhcp)))?;
        if let Self::Static(address) = &mut network {
            address.guessed_mac = nic::guessed(state, node, inventory, &address.cidr.to_string());
        }
        Ok(network.completed(inventory))
    }

    fn completed(mut self, inventory: &Value) -> Self {
        if let Self::Given(data) | Self::Bond(data, _) = &mut self {
            links::complete(data, inventory);
        }
        self
    }

    /// `macs` are the ports of the node. A static address goes to `port` unless it names one.
    /// `group` has the links of that port's group, and the type of its network without an address.
    pub(super) fn read(
        node: &NodeRecord,
        macs: &[String],
        port: Option<String>,
        group: Option<(Value, &str)>,
    ) -> Result<Self, String> {
        let address = nic::extra(node).get_mut("static_address").map(Value::take);
        let address = address.filter(|address| !address.is_null());
        let address = address.map(|address| Address::read(address, macs, port));
        let address = address.transpose();
        let address =
            address.map_err(|reason| format!("extra.static_address is invalid: {reason}"))?;
        Ok(match (network_data(node), address, group) {
            (Some(data), address, _) if link(&data, |one| one["type"] == "bond").is_some() => {
                Self::Bond(data, address)
            }
            (Some(data), None, _) => Self::Given(data),
            (_, Some(address), Some((links, _))) => {
                Self::Bond(json!({"links": links}), Some(address))
            }
            (_, Some(address), None) => Self::Static(address),
            (None, None, Some((links, dhcp))) => {
                let network = json!({"id": dhcp, "type": dhcp, "link": "bond"});
                Self::Bond(
                    json!({"links": links, "networks": [network], "services": []}),
                    None,
                )
            }
            (None, None, None) => Self::Dhcp,
        })
    }

    pub(super) const fn address(&self) -> Option<&Address> {
        match self {
            Self::Static(address) | Self::Bond(_, Some(address)) => Some(address),
            Self::Dhcp | Self::Given(_) | Self::Bond(_, None) | Self::File(_) => None,
        }
    }

    /// Returns OpenStack's `network_data.json`, or null.
    pub(super) fn for_cloud_init(&self) -> Value {
        match self {
            Self::Dhcp => Value::Null,
            Self::Given(data) | Self::Bond(data, None) => data.clone(),
            Self::File(file) => file.data.clone(),
            Self::Bond(data, Some(address)) => address.add_to(data.clone(), "bond"),
            Self::Static(address) => {
                let card =
                    json!({"id": "card", "type": "phy", "ethernet_mac_address": address.mac});
                address.add_to(json!({"links": [card]}), "phy")
            }
        }
    }

    /// Returns the static addresses that the system of a node gets. They do not depend on its
    /// ports.
    pub(super) fn addresses(node: &NodeRecord, file: Option<&str>) -> Vec<IpAddr> {
        let network = match file {
            Some(file) => FileNetwork::of(file, node, &Value::Null).map(Self::File),
            None => Self::read(node, &[], None, None),
        };
        network.unwrap_or(Self::Dhcp).static_addresses()
    }

    pub(super) fn static_addresses(&self) -> Vec<IpAddr> {
        let data = self.for_cloud_init();
        let all = networks(&data).iter().filter_map(address_of);
        all.map(|(ip, _)| ip.to_canonical()).collect()
    }

    /// Whether a static address that names no VLAN goes to the untagged bond, although a VLAN of
    /// the bond has only the other IP version, and so may be meant.
    pub(super) fn passes_over_vlan(&self) -> bool {
        let Self::Bond(given, Some(address @ Address { vlan: None, .. })) = self else {
            return false;
        };
        let data = self.for_cloud_init();
        let is_untagged = |added: &Value| base_of(&data, added).1.is_none();
        let lacks_version = |vlan: &Value| {
            let kinds = networks(given)
                .iter()
                .filter(|one| one["link"] == vlan["id"]);
            let mut kinds = kinds.filter_map(|one| one["type"].as_str());
            let base = link(given, |one| one["id"] == vlan["vlan_link"]);
            base.is_some_and(|base| base["type"] == "bond")
                && !kinds.any(|kind| kind.starts_with(address.family()))
        };
        let added = networks(&data).get(networks(given).len());
        added.is_some_and(is_untagged) && link(given, lacks_version).is_some()
    }

    /// Returns the port and the address of the system in words, as its config drive has them. Of
    /// several networks, it describes that of the static address, or else the first.
    pub(super) fn describe(&self, state: &ClusterState, node: &NodeRecord) -> (String, String) {
        let chosen =
            || nic::named(state, node).unwrap_or_else(|| "the ramdisk finds it".to_owned());
        let data = self.for_cloud_init();
        let mut all = networks(&data).to_vec();
        all.retain(|network| !base_of(&data, network).0.is_null());
        if let Self::File(file) = self {
            let addresses = all.iter().map(|network| describe_address(&data, network));
            return (file.describe_cards(), Vec::from_iter(addresses).join(", "));
        }
        let ip = self.address().map(|address| address.cidr.addr());
        let is_static = |one: &&Value| ip.is_some() && address_of(one).map(|found| found.0) == ip;
        let Some(network) = all.iter().find(is_static).or(all.first()) else {
            let (port, address) = match self {
                Self::Dhcp if nic::extra(node)[NAMED_MAC] == NO_PORT => {
                    ("the image chooses".to_owned(), "DHCP")
                }
                Self::Dhcp => (chosen(), "DHCP"),
                _ => ("none".to_owned(), "none"),
            };
            return (port, address.to_owned());
        };
        let (base, _) = base_of(&data, network);
        let port = match (self, base["ethernet_mac_address"].as_str()) {
            (
                Self::Static(Address {
                    guessed_mac: Some(mac),
                    ..
                }),
                _,
            ) => {
                format!("{mac}, a guess; choose one in extra/{NAMED_MAC}")
            }
            (Self::Static(_), _) => chosen(),
            _ if base["type"] == "bond" => "the bond".to_owned(),
            (_, Some(mac)) if is_mac(mac) => mac.to_ascii_lowercase(),
            _ => "unknown".to_owned(),
        };
        let mut address = describe_address(&data, network);
        address.extend((all.len() > 1).then(|| format!(", and {} more", all.len() - 1)));
        (port, address)
    }
}

fn describe_address(data: &Value, network: &Value) -> String {
    let mut address = match address_of(network) {
        Some((ip, Some(prefix))) => format!("{ip}/{prefix}"),
        Some((ip, None)) => ip.to_string(),
        None if network["type"] == "ipv6_slaac" => "SLAAC".to_owned(),
        None => "DHCP".to_owned(),
    };
    address.extend(base_of(data, network).1.map(|id| format!(" in VLAN {id}")));
    address
}

pub(super) fn networks(data: &Value) -> &[Value] {
    data["networks"].as_array().map_or(&[], Vec::as_slice)
}

/// Returns the address of a static network, with the length of its prefix.
pub(super) fn address_of(network: &Value) -> Option<(IpAddr, Option<u32>)> {
    let mut parts = network["ip_address"].as_str()?.split('/');
    let ip = parts.next()?.parse().ok()?;
    let of_mask = || match network["netmask"].as_str()?.parse().ok()? {
        IpAddr::V4(mask) => Some(mask.to_bits().count_ones()),
        IpAddr::V6(mask) => Some(mask.to_bits().count_ones()),
    };
    Some((
        ip,
        parts
            .next()
            .and_then(|prefix| prefix.parse().ok())
            .or_else(of_mask),
    ))
}

/// Returns the port or bond that carries a network, or null, and the VLAN of the network.
fn base_of<'a>(data: &'a Value, network: &Value) -> (&'a Value, Option<u64>) {
    let with_id = |id: &Value| link(data, |one| one["id"] == *id).unwrap_or(&Value::Null);
    match with_id(&network["link"]) {
        tagged if tagged["type"] == "vlan" => {
            (with_id(&tagged["vlan_link"]), tagged["vlan_id"].as_u64())
        }
        plain => (plain, None),
    }
}

pub(super) fn network_data(node: &NodeRecord) -> Option<Value> {
    serde_json::from_str(node.kept.get("network_data")?).ok()
}

/// Returns a list of `network_data.json`, which is created if it is missing.
fn list<'a>(data: &'a mut Value, key: &str) -> &'a mut Vec<Value> {
    if !data[key].is_array() {
        data[key] = json!([]);
    }
    data[key].as_array_mut().expect("it is an array")
}

/// `extra.static_address` of a node.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StaticAddress {
    /// With the length of the prefix.
    address: String,
    gateway: Option<IpAddr>,
    #[serde(default)]
    nameservers: Vec<IpAddr>,
    mac: Option<String>,
    vlan: Option<u16>,
}

/// A checked static address.
pub(super) struct Address {
    /// The address with its prefix length.
    pub(super) cidr: IpNet,
    pub(super) gateway: Option<IpAddr>,
    nameservers: Vec<IpAddr>,
    /// Unless the operator has named it, the conductor replaces it when the agent runs.
    pub(super) mac: String,
    /// The port that the conductor will probably choose, only for its low MAC address.
    guessed_mac: Option<String>,
    vlan: Option<u16>,
}

impl Address {
    fn read(value: Value, macs: &[String], port: Option<String>) -> Result<Self, String> {
        let given: StaticAddress =
            serde_json::from_value(value).map_err(|error| error.to_string())?;
        // The parser of `IpNet` would refuse a stored length such as `024`.
        let parts = given.address.split_once('/');
        let cidr =
            parts.and_then(|(ip, prefix)| IpNet::new(ip.parse().ok()?, prefix.parse().ok()?).ok());
        let cidr = cidr.filter(|cidr| cidr.prefix_len() > 0);
        let cidr = cidr.ok_or("`address` must look like 192.0.2.101/24")?;
        if given
            .gateway
            .is_some_and(|to| to.is_ipv4() != cidr.addr().is_ipv4())
        {
            return Err("`gateway` and `address` are of different IP versions".to_owned());
        }
        if given.vlan.is_some_and(|id| id > 4094) {
            return Err("`vlan` must be at most 4094".to_owned());
        }
        // Before the inspection, a node has no ports yet.
        let mac = given.mac.as_deref().map(nic::normalized);
        if !macs.is_empty() && mac.as_ref().is_some_and(|mac| !macs.contains(mac)) {
            return Err("`mac` is no port of the node".to_owned());
        }
        Ok(Self {
            cidr,
            gateway: given.gateway,
            nameservers: given.nameservers,
            mac: mac.or(port).unwrap_or_default(),
            guessed_mac: None,
            vlan: given.vlan,
        })
    }

    fn family(&self) -> &'static str {
        if self.cidr.addr().is_ipv4() {
            "ipv4"
        } else {
            "ipv6"
        }
    }

    /// Adds the address to the first link of this `kind` in `network_data.json`, or to its VLAN.
    fn add_to(&self, mut data: Value, kind: &str) -> Value {
        let (own, netmask) = (self.cidr.addr(), self.cidr.netmask());
        let any = if own.is_ipv4() { "0.0.0.0" } else { "::" };
        let is_own = |one: &Value| address_of(one).is_some_and(|(ip, _)| ip == own);
        if networks(&data).iter().any(is_own) {
            return data;
        }
        let base = link(&data, |one| one["type"] == kind)
            .cloned()
            .unwrap_or_default();
        // Without an id, only a VLAN that has no network yet can be meant.
        let is_tag = |one: &Value| {
            let is_free = || {
                networks(&data)
                    .iter()
                    .all(|other| other["link"] != one["id"])
            };
            one["vlan_link"] == base["id"]
                && self.vlan.map_or_else(is_free, |id| one["vlan_id"] == id)
        };
        let target = match (link(&data, is_tag), self.vlan) {
            (Some(tagged), _) => tagged["id"].clone(),
            (None, None) => base["id"].clone(),
            (None, Some(id)) => {
                let links = list(&mut data, "links");
                // cloud-init appends the id to the name of a port, and Linux allows 15 characters.
                if kind == "phy" {
                    links[0]["name"] = "uplink".into();
                }
                let mac = &base["ethernet_mac_address"];
                links.push(json!({"id": "tagged", "type": "vlan", "vlan_link": base["id"], "vlan_id": id, "vlan_mac_address": mac}));
                "tagged".into()
            }
        };
        let route = |gateway| json!({"network": any, "netmask": any, "gateway": gateway});
        list(&mut data, "networks").push(json!({
            "id": "static", "type": self.family(), "link": target, "ip_address": own,
            "netmask": netmask, "routes": Vec::from_iter(self.gateway.map(route)),
        }));
        let service = |address| json!({"type": "dns", "address": address});
        list(&mut data, "services").extend(self.nameservers.iter().map(service));
        links::complete(&mut data, &Value::Null);
        data
    }

    /// Returns the profile for NetworkManager, which Fedora CoreOS uses.
    pub(super) fn for_network_manager(&self) -> String {
        let Self { cidr, mac, .. } = self;
        let kind = match self.vlan {
            Some(id) => format!("type=vlan\ninterface-name=vlan{id}\n[vlan]\nid={id}"),
            None => "type=ethernet".to_owned(),
        };
        let gateway = self.gateway.map(|to| format!(",{to}")).unwrap_or_default();
        let servers = self.nameservers.iter();
        let servers = servers.filter(|server| server.is_ipv4() == cidr.addr().is_ipv4());
        let servers: String = servers.map(|server| format!("{server};")).collect();
        format!(
            "[connection]\nid=baton\n{kind}\n[ethernet]\nmac-address={mac}\n\
             [{}]\nmethod=manual\naddress1={cidr}{gateway}\ndns={servers}\n",
            self.family()
        )
    }

    /// Returns the names and contents of the files for systemd-networkd, which Flatcar uses.
    pub(super) fn for_networkd(&self) -> Vec<(&'static str, String)> {
        let card = format!("[Match]\nMACAddress={}\nType=ether\n[Network]\n", self.mac);
        let mut addresses = format!("Address={}\n", self.cidr);
        addresses.extend(self.nameservers.iter().map(|ip| format!("DNS={ip}\n")));
        addresses.extend(self.gateway.map(|gateway| {
            if self.cidr.contains(&gateway) {
                format!("Gateway={gateway}\n")
            } else {
                // Without this, networkd drops the route, as for a /32.
                format!("[Route]\nGateway={gateway}\nGatewayOnLink=yes\n")
            }
        }));
        let Some(id) = self.vlan else {
            return vec![("10-baton.network", card + &addresses)];
        };
        let device = format!("[NetDev]\nName=vlan{id}\nKind=vlan\n[VLAN]\nId={id}\n");
        let tagged = format!("[Match]\nName=vlan{id}\n[Network]\n{addresses}");
        vec![
            ("10-baton.network", format!("{card}VLAN=vlan{id}\n")),
            ("10-baton-vlan.netdev", device),
            ("10-baton-vlan.network", tagged),
        ]
    }
}
