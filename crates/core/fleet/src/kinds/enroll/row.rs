//! A row of the file with the defaults of the request, in the terms of a node.

use baton_inventory::{Bmc, Machine, NamedDisk, Protocol, StaticAddress};
use baton_model::driver::{BmcTarget, ipmi, redfish};
use baton_model::ids::{NodeId, is_name};
use baton_model::nic::NAMED_MAC;
use baton_model::node::rack;
use baton_model::secret::Secret;
use serde_json::{Map, Value, json};

/// The key of `extra` for the address of the installed system.
pub(super) const STATIC_ADDRESS: &str = "static_address";

/// The key of `extra` that marks a node whose enrollment has not ended.
pub(super) const UNFINISHED: &str = "enrollment_unfinished";

/// The content of `driver_info`.
pub(super) type Info = Map<String, Value>;

/// The values for rows that lack their own.
#[derive(Default)]
pub struct Defaults {
    /// The user of the BMC.
    pub username: Option<String>,
    /// Its password.
    pub password: Option<Secret<String>>,
    /// The name of a rack.
    pub rack: Option<String>,
}

/// What the file wants a node to be.
pub(super) struct Wanted {
    /// The name in the file.
    pub(super) name: Option<String>,
    pub(super) bmc: Bmc,
    pub(super) username: Option<String>,
    pub(super) password: Option<Secret<String>>,
    pub(super) rack: Option<Box<str>>,
    pub(super) ports: Vec<Map<String, Value>>,
    /// The address of the installed system.
    pub(super) address: Option<StaticAddress>,
    pub(super) disk: Option<NamedDisk>,
    /// Further fields of the node, as an object.
    pub(super) fields: Secret<Value>,
}

impl Wanted {
    pub(super) fn new(machine: Machine, defaults: &Defaults) -> Result<Self, String> {
        let bmc = machine.bmc.ok_or("the row has no BMC address")?;
        if !machine.name.as_deref().is_none_or(is_name) {
            return Err("a name has at most 255 letters from A to Z, digits and `-._~`".into());
        }
        let rack = machine.rack.as_ref().or(defaults.rack.as_ref());
        Ok(Self {
            name: machine.name,
            bmc,
            username: machine.username.or_else(|| defaults.username.clone()),
            password: machine.password.or_else(|| defaults.password.clone()),
            rack: rack.map(|rack| rack::name_for(rack)).transpose()?,
            ports: machine.ports,
            address: machine.address,
            disk: machine.disk,
            fields: Secret::new(machine.fields.expose().clone().into()),
        })
    }

    /// A further field of the node; null if the file has none.
    pub(super) fn field(&self, name: &str) -> &Value {
        &self.fields.expose()[name]
    }

    /// The protocols that the BMC may have, the preferred one first.
    pub(super) const fn protocols(&self) -> &'static [Protocol] {
        match self.bmc.protocol {
            Some(Protocol::Redfish) => &[Protocol::Redfish],
            Some(Protocol::Ipmi) => &[Protocol::Ipmi],
            None => &[Protocol::Redfish, Protocol::Ipmi],
        }
    }

    /// Returns the `driver_info` for a protocol, without the credentials.
    pub(super) fn info(&self, protocol: Protocol) -> Info {
        let bmc = &self.bmc;
        let own = match protocol {
            Protocol::Ipmi => [
                ("ipmi_address", json!(bmc.host)),
                ("ipmi_port", json!(bmc.port)),
            ],
            Protocol::Redfish => {
                let scheme = if bmc.is_plain_http { "http" } else { "https" };
                let address = format!("{scheme}://{}", authority(bmc));
                [
                    ("redfish_address", json!(address)),
                    ("redfish_system_id", json!(bmc.system_id)),
                ]
            }
        };
        let own = own.into_iter().filter(|(_, value)| !value.is_null());
        let mut info: Info = own.map(|(key, value)| (key.to_owned(), value)).collect();
        let further = self.field("driver_info").as_object().cloned();
        info.extend(further.unwrap_or_default());
        info
    }

    /// Returns `extra`, with the keys that configure the network of the installed system. The only
    /// MAC address of a row becomes the primary one if `names_port`. Several only list the cards.
    pub(super) fn extra(&self, names_port: bool) -> Map<String, Value> {
        let mut extra = self.field("extra").as_object().cloned().unwrap_or_default();
        // An export can have it.
        extra.remove(UNFINISHED);
        let address = self
            .address
            .as_ref()
            .map(|one| static_address(one, self.macs().next()));
        extra.extend(address.map(|address| (STATIC_ADDRESS.to_owned(), address)));
        if let Some(only) = self.macs().next()
            && self.ports.len() == 1
            && names_port
        {
            extra.entry(NAMED_MAC).or_insert(only.into());
        }
        extra
    }

    /// The MAC addresses of the ports.
    pub(super) fn macs(&self) -> impl Iterator<Item = &str> {
        let ports = self.ports.iter();
        ports.filter_map(|port| port.get("address")?.as_str())
    }
}

/// Returns `host[:port]`, as in a URL.
pub(super) fn authority(bmc: &Bmc) -> String {
    let port = bmc.port.map(|port| format!(":{port}")).unwrap_or_default();
    if bmc.host.contains(':') {
        format!("[{}]{port}", bmc.host)
    } else {
        format!("{}{port}", bmc.host)
    }
}

/// Returns the name of a machine that has none in the file. It is also valid as a host name.
pub(super) fn default_name(bmc: &Bmc) -> String {
    let system = bmc.system_id.as_deref().unwrap_or_default();
    let system = system.trim_end_matches('/').rsplit('/').next();
    let text = format!("node {} {}", authority(bmc), system.unwrap_or_default());
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join("-").to_ascii_lowercase()
}

/// The name of a protocol, which is also that of its driver and the prefix of its keys.
pub(super) const fn word(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Ipmi => "ipmi",
        Protocol::Redfish => "redfish",
    }
}

/// Returns the protocol of a BMC; `None` for a fake machine.
pub(super) const fn protocol_of(target: &BmcTarget) -> Option<Protocol> {
    match target {
        BmcTarget::Ipmi(_) => Some(Protocol::Ipmi),
        BmcTarget::Redfish(_) => Some(Protocol::Redfish),
        BmcTarget::Fake => None,
    }
}

/// Validates a `driver_info`, for a node that may not exist yet.
pub(super) fn target(protocol: Protocol, info: &Info) -> Result<BmcTarget, String> {
    let node = NodeId::default();
    let target = match protocol {
        Protocol::Ipmi => ipmi::parse(node, info).map(|one| BmcTarget::Ipmi(one.into())),
        Protocol::Redfish => redfish::parse(node, info).map(|one| BmcTarget::Redfish(one.into())),
    };
    let named = format!("node {node}");
    target.map_err(|error| error.to_string().replace(&named, "the node"))
}

/// Returns `extra.static_address` for a node that has none.
pub(super) fn static_address(wanted: &StaticAddress, mac: Option<&str>) -> Value {
    let mut value = json!({
        "address": format!("{}/{}", wanted.address, wanted.prefix),
        "gateway": wanted.gateway,
        "nameservers": wanted.nameservers,
        "mac": wanted.mac.as_deref().or(mac),
        "vlan": wanted.vlan,
    });
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_default_name_tells_the_machines_of_a_host_apart() {
        for (host, port, system, name) in [
            ("192.0.2.7", None, None, "node-192-0-2-7"),
            ("2001:db8::7", Some(8443), None, "node-2001-db8-7-8443"),
            ("bmc.example", None, Some("/S/B1/"), "node-bmc-example-b1"),
        ] {
            let bmc = Bmc {
                host: host.into(),
                port,
                system_id: system.map(Into::into),
                ..Bmc::default()
            };
            assert_eq!(default_name(&bmc), name);
        }
    }
}
