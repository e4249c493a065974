//! The network of an installed system, in the formats of cloud-init, NetworkManager and networkd.
//!
//! Sources: cloud-init's `sources/helpers/openstack.py`, nm-settings-keyfile(5) and
//! systemd.network(5).

use baton_model::nic;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use serde::Deserialize;
use serde_json::{Value, json};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// What the operator has asked for.
pub(super) enum Network {
    /// Nothing. The conductor names the port when the agent runs.
    Dhcp,
    /// `extra.static_address`
    Static(Address),
    /// `network_data` with a bond, which gets the static address if there is one.
    Bond(Value, Option<Address>),
    /// Other `network_data`. With a static address, that is only for the ramdisk.
    Given(Value),
}

impl Network {
    pub(super) fn of(state: &ClusterState, node: &NodeRecord) -> Result<Self, String> {
        let ports = nic::ports(state, node.id).into_iter();
        let macs: Vec<String> = ports.map(|(mac, _)| mac).collect();
        let port = nic::named(state, node).or_else(|| nic::likely(state, node));
        Self::read(node, &macs, port)
    }

    /// `macs` are the ports of the node. A static address goes to `port` unless it names one.
    pub(super) fn read(
        node: &NodeRecord,
        macs: &[String],
        port: Option<String>,
    ) -> Result<Self, String> {
        let address = nic::extra(node).get_mut("static_address").map(Value::take);
        let address = address.filter(|address| !address.is_null());
        let address = address.map(|address| Address::read(address, macs, port));
        let address = address.transpose();
        let address =
            address.map_err(|reason| format!("extra.static_address is invalid: {reason}"))?;
        Ok(match (network_data(node), address) {
            (Some(data), address) if link(&data, |one| one["type"] == "bond").is_some() => {
                Self::Bond(data, address)
            }
            (_, Some(address)) => Self::Static(address),
            (Some(data), None) => Self::Given(data),
            (None, None) => Self::Dhcp,
        })
    }

    /// Returns OpenStack's `network_data.json`, or null.
    pub(super) fn for_cloud_init(self) -> Value {
        match self {
            Self::Dhcp => Value::Null,
            Self::Given(data) | Self::Bond(data, None) => data,
            Self::Bond(data, Some(address)) => address.add_to(data, "bond"),
            Self::Static(address) => {
                let card =
                    json!({"id": "card", "type": "phy", "ethernet_mac_address": address.mac});
                address.add_to(json!({"links": [card]}), "phy")
            }
        }
    }
}

pub(super) fn network_data(node: &NodeRecord) -> Option<Value> {
    serde_json::from_str(node.kept.get("network_data")?).ok()
}

pub(super) fn link(data: &Value, is_wanted: impl Fn(&Value) -> bool) -> Option<&Value> {
    data["links"].as_array()?.iter().find(|one| is_wanted(one))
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
    ip: IpAddr,
    prefix: u32,
    gateway: Option<IpAddr>,
    nameservers: Vec<IpAddr>,
    /// Unless the operator has named it, the conductor replaces it when the agent runs.
    pub(super) mac: String,
    vlan: Option<u16>,
}

impl Address {
    fn read(value: Value, macs: &[String], port: Option<String>) -> Result<Self, String> {
        let given: StaticAddress =
            serde_json::from_value(value).map_err(|error| error.to_string())?;
        let parsed = given.address.split_once('/').and_then(|(ip, prefix)| {
            let (ip, prefix): (IpAddr, u32) = (ip.parse().ok()?, prefix.parse().ok()?);
            let bits = if ip.is_ipv4() { 32 } else { 128 };
            (1..=bits).contains(&prefix).then_some((ip, prefix))
        });
        let (ip, prefix) = parsed.ok_or("`address` must look like 192.0.2.101/24")?;
        if given.gateway.is_some_and(|to| to.is_ipv4() != ip.is_ipv4()) {
            return Err("`gateway` and `address` are of different IP versions".to_owned());
        }
        // Before the inspection, a node has no ports yet.
        let mac = given.mac.as_deref().map(nic::normalized);
        if !macs.is_empty() && mac.as_ref().is_some_and(|mac| !macs.contains(mac)) {
            return Err("`mac` is no port of the node".to_owned());
        }
        Ok(Self {
            ip,
            prefix,
            gateway: given.gateway,
            nameservers: given.nameservers,
            mac: mac.or(port).unwrap_or_default(),
            vlan: given.vlan,
        })
    }

    fn family(&self) -> &'static str {
        if self.ip.is_ipv4() { "ipv4" } else { "ipv6" }
    }

    /// Adds the address to the first link of this `kind` in `network_data.json`, or to its VLAN.
    fn add_to(&self, mut data: Value, kind: &str) -> Value {
        let (netmask, any): (IpAddr, &str) = if self.ip.is_ipv4() {
            let mask = Ipv4Addr::from_bits(u32::MAX << (32 - self.prefix));
            (mask.into(), "0.0.0.0")
        } else {
            let mask = Ipv6Addr::from_bits(u128::MAX << (128 - self.prefix));
            (mask.into(), "::")
        };
        let networks = list(&mut data, "networks");
        if networks
            .iter()
            .any(|one| one["ip_address"] == json!(self.ip))
        {
            return data;
        }
        let base = link(&data, |one| one["type"] == kind)
            .cloned()
            .unwrap_or_default();
        let is_tag = |one: &Value| {
            one["vlan_link"] == base["id"] && self.vlan.is_none_or(|id| one["vlan_id"] == id)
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
            "id": "static", "type": self.family(), "link": target, "ip_address": self.ip,
            "netmask": netmask, "routes": Vec::from_iter(self.gateway.map(route)),
        }));
        let service = |address| json!({"type": "dns", "address": address});
        list(&mut data, "services").extend(self.nameservers.iter().map(service));
        data
    }

    /// Returns the profile for NetworkManager, which Fedora CoreOS uses.
    pub(super) fn for_network_manager(&self) -> String {
        let Self {
            ip, prefix, mac, ..
        } = self;
        let kind = match self.vlan {
            Some(id) => format!("type=vlan\ninterface-name=vlan{id}\n[vlan]\nid={id}"),
            None => "type=ethernet".to_owned(),
        };
        let gateway = self.gateway.map(|to| format!(",{to}")).unwrap_or_default();
        let servers = self.nameservers.iter();
        let servers = servers.filter(|server| server.is_ipv4() == ip.is_ipv4());
        let servers: String = servers.map(|server| format!("{server};")).collect();
        format!(
            "[connection]\nid=baton\n{kind}\n[ethernet]\nmac-address={mac}\n\
             [{}]\nmethod=manual\naddress1={ip}/{prefix}{gateway}\ndns={servers}\n",
            self.family()
        )
    }

    /// Returns the names and contents of the files for systemd-networkd, which Flatcar uses.
    pub(super) fn for_networkd(&self) -> Vec<(&'static str, String)> {
        let card = format!("[Match]\nMACAddress={}\nType=ether\n[Network]\n", self.mac);
        let mut addresses = format!("Address={}/{}\n", self.ip, self.prefix);
        addresses.extend(self.gateway.map(|to| format!("Gateway={to}\n")));
        addresses.extend(self.nameservers.iter().map(|ip| format!("DNS={ip}\n")));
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

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ip, self.prefix)?;
        self.vlan.map_or(Ok(()), |id| write!(f, " in VLAN {id}"))
    }
}
