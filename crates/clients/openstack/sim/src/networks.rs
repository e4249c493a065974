//! The network service under `/network/v2.0`: ports in networks, with the rules of Neutron that
//! affect baton (`db_base_plugin_v2.py` and `ml2/plugin.py`). A MAC address is unique within a
//! network, and cannot change while the port is bound. Binding fails for a port that names no
//! switch. A port gets an IP address in the first subnet of its network, unless it names its
//! `fixed_ips`. In a routed network, it gets one only with its host (`ipam_pluggable_backend.py`).

use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The state of the network service.
#[derive(Clone, Default)]
pub(super) struct Networks {
    /// Names by id.
    pub(super) networks: BTreeMap<Uuid, String>,
    pub(super) ports: BTreeMap<Uuid, Map<String, Value>>,
    subnets: BTreeMap<Uuid, Value>,
    segments: BTreeMap<Uuid, Value>,
    switches_wait: bool,
    made: u128,
}

pub(super) type NeutronResponse = (u16, Value);

fn refused(status: u16, kind: &str, message: &str) -> NeutronResponse {
    let error = json!({"type": kind, "message": message, "detail": ""});
    (status, json!({"NeutronError": error}))
}

fn no_port(id: Uuid) -> NeutronResponse {
    let message = format!("Port {id} could not be found.");
    refused(404, "PortNotFound", &message)
}

impl Networks {
    fn next_id(&mut self) -> Uuid {
        self.made += 1;
        Uuid::from_u128(0x4000_8000_0000_0000_0000 + self.made)
    }

    pub(super) fn add(&mut self, name: &str) -> Uuid {
        let id = self.next_id();
        self.networks.insert(id, name.to_owned());
        id
    }

    /// Creates a port as Nova does for a server, and returns its id.
    pub(super) fn user_port(&mut self, network: &str) -> String {
        let (_, made) =
            self.create(&json!({"network_id": network, "device_owner": "compute:nova"}));
        made["port"]["id"].as_str().unwrap_or_default().to_owned()
    }

    /// Returns the host and the network name of every port that is bound to a switch port, without
    /// duplicates.
    pub(super) fn bound(&self) -> BTreeSet<(String, String)> {
        let of = |port: &Map<String, Value>| {
            let host = port["binding:host_id"].as_str()?;
            let network = port["network_id"].as_str()?.parse().ok()?;
            let name = self.networks.get(&network)?;
            let has_profile = port["binding:profile"] != json!({});
            (!host.is_empty() && has_profile).then(|| (host.to_owned(), name.clone()))
        };
        self.ports.values().filter_map(of).collect()
    }

    /// Sets whether bound ports stay `DOWN`.
    pub(super) fn hold_switches(&mut self, wait: bool) {
        self.switches_wait = wait;
        self.ports.values_mut().for_each(|port| bind(port, wait));
    }

    /// Handles a request; `path` is the path after the API version.
    pub(super) fn handle(
        &mut self,
        method: &str,
        path: &str,
        query: &str,
        body: &Value,
    ) -> NeutronResponse {
        let mut parts = path.trim_matches('/').split('/');
        let kind = parts.next().unwrap_or_default();
        let id = parts
            .next()
            .map(|id| id.parse::<Uuid>().unwrap_or_default());
        match (method, kind, id) {
            ("GET", "networks", None) => {
                let all = self.networks.iter().map(|(id, name)| self.show(id, name));
                (200, json!({"networks": filtered(all, query)}))
            }
            ("GET", "networks", Some(id)) if let Some(name) = self.networks.get(&id) => {
                (200, json!({"network": self.show(&id, name)}))
            }
            ("GET", "ports", None) => {
                let all = self.ports.values().map(|port| Value::Object(port.clone()));
                (200, json!({"ports": filtered(all, query)}))
            }
            ("POST", "subnets" | "segments", None) | ("GET", "subnets" | "segments", Some(_)) => {
                self.create_or_show(kind, id, body)
            }
            ("POST", "ports", None) => self.create(&body["port"]),
            ("GET", "ports", Some(id)) => match self.ports.get(&id) {
                Some(port) => (200, json!({"port": port})),
                None => no_port(id),
            },
            ("PUT", "ports", Some(id)) => self.change(id, &body["port"]),
            ("DELETE", "ports", Some(id)) => match self.ports.remove(&id) {
                Some(_) => (204, Value::Null),
                None => no_port(id),
            },
            _ => refused(404, "HTTPNotFound", "The resource could not be found."),
        }
    }

    /// Returns the JSON of a network. A network with several segments lists them in `segments`, and
    /// has no `provider:physical_network` of its own.
    fn show(&self, id: &Uuid, name: &str) -> Value {
        let mut network = json!({"id": id, "name": name, "project_id": "tenant", "mtu": 1500});
        let added = self
            .segments
            .values()
            .filter(|one| one["network_id"] == id.to_string());
        let names = [json!("racks")]
            .into_iter()
            .chain(added.map(|one| one["physical_network"].clone()));
        let segments: Vec<_> = names
            .map(|name| json!({"provider:physical_network": name}))
            .collect();
        if segments.len() > 1 {
            network["segments"] = segments.into();
        } else {
            network["provider:physical_network"] = "racks".into();
        }
        network
    }

    /// Creates a subnet or segment if `id` is `None`. Otherwise returns the one with that id.
    fn create_or_show(&mut self, kind: &str, id: Option<Uuid>, body: &Value) -> NeutronResponse {
        let (key, is_new) = (kind.trim_end_matches('s'), id.is_none());
        let id = id.unwrap_or_else(|| self.next_id());
        let all = match key {
            "subnet" => &mut self.subnets,
            _ => &mut self.segments,
        };
        if is_new && body[key].is_object() {
            all.entry(id).or_insert_with(|| body[key].clone())["id"] = json!(id);
        }
        match all.get(&id) {
            Some(one) => (if is_new { 201 } else { 200 }, json!({key: one})),
            None => refused(404, "HTTPNotFound", "The resource could not be found."),
        }
    }

    /// Gives each of the `fixed_ips` of a port an address, if it has none.
    fn allocate(&mut self, port: &mut Map<String, Value>) {
        let first = self
            .subnets
            .values()
            .find(|one| one["network_id"] == port["network_id"]);
        let first = first.map(|one| {
            (
                json!({"subnet_id": one["id"]}),
                one["segment_id"].is_string(),
            )
        });
        if first.as_ref().is_some_and(|(_, is_routed)| *is_routed)
            && !port.contains_key("fixed_ips")
        {
            port.insert("ip_allocation".to_owned(), "deferred".into());
            port.insert("fixed_ips".to_owned(), json!([]));
        }
        let is_due = port
            .get("ip_allocation")
            .is_some_and(|kind| kind == "deferred");
        if is_due && port["binding:host_id"] != "" && port["fixed_ips"] == json!([]) {
            port.remove("fixed_ips");
        }
        let first = Vec::from_iter(first.map(|(first, _)| first));
        let all = port.entry("fixed_ips").or_insert_with(|| first.into());
        for ip in all.as_array_mut().into_iter().flatten() {
            if ip.is_object() && ip["ip_address"].is_null() {
                self.made += 1;
                let subnet = self
                    .subnets
                    .values()
                    .find(|one| one["id"] == ip["subnet_id"]);
                let is_ipv6 = subnet.is_some_and(|subnet| subnet["ip_version"] == 6);
                let prefix = if is_ipv6 { "2001:db8::" } else { "192.0.2." };
                ip["ip_address"] = format!("{prefix}{}", self.made % 256).into();
            }
        }
    }

    fn create(&mut self, attributes: &Value) -> NeutronResponse {
        let network = attributes["network_id"]
            .as_str()
            .and_then(|id| id.parse().ok());
        if !network.is_some_and(|id: Uuid| self.networks.contains_key(&id)) {
            return refused(404, "NetworkNotFound", "Network could not be found.");
        }
        let id = self.next_id();
        let mut port = json!({
            "id": id, "mac_address": format!("fa:16:3e:00:00:{:02x}", self.made % 256), "binding:host_id": "", "binding:profile": {},
            "device_id": "", "device_owner": "", "project_id": "tenant", "extra_dhcp_opts": [], "binding:vnic_type": "normal",
        });
        for (key, value) in attributes.as_object().into_iter().flatten() {
            port[key] = value.clone();
        }
        let Value::Object(port) = port else {
            return refused(400, "HTTPBadRequest", "no port");
        };
        self.store(201, id, port)
    }

    fn change(&mut self, id: Uuid, attributes: &Value) -> NeutronResponse {
        let Some(known) = self.ports.get(&id) else {
            return no_port(id);
        };
        let mut port = known.clone();
        for (key, value) in attributes.as_object().into_iter().flatten() {
            let value = if key == "mac_address" && value.is_null() {
                format!("fa:16:3e:ff:00:{:02x}", id.as_u128() % 256).into()
            } else if key == "extra_dhcp_opts" {
                merged(&known[key], value)
            } else {
                value.clone()
            };
            port.insert(key.clone(), value);
        }
        let is_bound = known["binding:vif_type"] == "other";
        if is_bound && port["mac_address"] != known["mac_address"] {
            return refused(
                409,
                "PortBound",
                "Unable to complete operation on port, port is already bound",
            );
        }
        self.store(200, id, port)
    }

    /// Stores a port and responds with `status`, unless another port in the same network has the
    /// same MAC address.
    fn store(&mut self, status: u16, id: Uuid, mut port: Map<String, Value>) -> NeutronResponse {
        let is_same = |(other, known): (&Uuid, &Map<String, Value>)| {
            *other != id
                && known["network_id"] == port["network_id"]
                && known["mac_address"] == port["mac_address"]
        };
        if self.ports.iter().any(is_same) {
            let text = "Unable to complete operation for network. The mac address is in use.";
            return refused(409, "MacAddressInUse", text);
        }
        self.allocate(&mut port);
        bind(&mut port, self.switches_wait);
        self.ports.insert(id, port.clone());
        (status, json!({"port": port}))
    }
}

/// Returns the items that match all query parameters except `fields`.
fn filtered(all: impl Iterator<Item = Value>, query: &str) -> Vec<Value> {
    let filters = query.split('&').filter_map(|word| word.split_once('='));
    let filters: Vec<_> = filters
        .filter(|(key, _)| *key != "fields")
        .map(|(key, value)| (key, value.replace("%3A", ":")))
        .collect();
    let fits = |one: &Value| filters.iter().all(|(key, value)| one[*key] == **value);
    all.filter(fits).collect()
}

/// Sets the port's `binding:vif_type` and `status` as a switch driver would.
fn bind(port: &mut Map<String, Value>, switches_wait: bool) {
    let has_switch = port["binding:profile"]["local_link_information"][0].is_object();
    let (kind, status) = match (port["binding:host_id"] != "", has_switch) {
        (false, _) => ("unbound", "DOWN"),
        (true, false) => ("binding_failed", "DOWN"),
        (true, true) => ("other", if switches_wait { "DOWN" } else { "ACTIVE" }),
    };
    port.insert("binding:vif_type".to_owned(), kind.into());
    port.insert("status".to_owned(), status.into());
}

/// Merges DHCP options: options that are not mentioned stay, and a null value removes an option.
fn merged(known: &Value, changes: &Value) -> Value {
    let mut all = known.as_array().cloned().unwrap_or_default();
    for one in changes.as_array().into_iter().flatten() {
        all.retain(|other| other["opt_name"] != one["opt_name"]);
        all.extend((!one["opt_value"].is_null()).then(|| one.clone()));
    }
    all.into()
}
