//! Computes the VLANs of each switch port from the configuration and the records of a node. It
//! reads the same node and port fields as Ironic's `network/ironic_networking.py`.

use super::restconf::Client;
use crate::net::printable;
use baton_config::sections::NetworkingSection;
use baton_config::switches::SwitchSection;
use baton_config::{PortVlans, Vlans};
use baton_model::authority::cables::other_user;
use baton_model::machine::Network;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::state::ClusterState;
use serde_json::Value;

/// The longest name of a port or a switch that LLDP can carry.
const NAME_MAX: usize = 255;

/// The data of a node that determines its VLANs.
pub struct Machine {
    /// The provision state, which selects the ramdisk's network.
    pub state: ProvisionState,
    /// The node's `driver_info`, which may override the configured networks.
    pub driver_info: Value,
    /// The node's ports, each as a JSON object with the same fields as in the API.
    pub ports: Vec<Value>,
}

impl Machine {
    pub(crate) fn of(state: &ClusterState, node: &NodeRecord) -> Self {
        let ports = state.objects().of_node(node.id, Kind::Port, None);
        // Leave out switch ports that another node is using. A deployment is refused if it needs
        // such a switch port. The clean-up after that refusal disconnects this machine's ports, and
        // must not take the other node's machine out of its VLAN.
        let ports = ports.filter(|port| {
            let Some(other) = other_user(state, node, port) else {
                return true;
            };
            tracing::warn!(
                node = %node.id,
                port = %port.id,
                %other,
                "a switch port keeps its VLANs because another node in use names it too; correct \
                 local_link_connection of one of them"
            );
            false
        });
        Self {
            state: node.provision_state,
            driver_info: node.driver_info.to_map().into(),
            ports: ports.map(|port| port.fields().into()).collect(),
        }
    }

    /// Returns the network that `driver_info` sets under `key`.
    fn network(&self, key: &str) -> Result<Option<PortVlans>, String> {
        let value = &self.driver_info[key];
        if value.is_null() || value == "" {
            return Ok(None);
        }
        let vlans = value.as_str().unwrap_or_default().parse().map(Some);
        vlans.map_err(|reason| format!("driver_info/{key} {reason}"))
    }
}

pub(super) struct Switch {
    pub(super) name: String,
    pub(super) client: Client,
    id: Option<String>,
    allowed: Vlans,
    idle: PortVlans,
}

impl Switch {
    fn allow(&self, vlans: Option<PortVlans>) -> Result<Option<PortVlans>, String> {
        let asked = vlans.as_ref().map(PortVlans::all).unwrap_or_default();
        match asked.difference(&self.allowed.0).next() {
            Some(vlan) => Err(format!(
                "VLAN {vlan} is not in allowed_vlans of switch {}",
                self.name
            )),
            None => Ok(vlans),
        }
    }
}

/// The desired configuration of a switch port.
pub(super) struct PortPlan<'a> {
    pub(super) switch: &'a Switch,
    pub(super) port: &'a str,
    /// The UUID of the port group that the node's port belongs to, if any.
    pub(super) group: Option<&'a str>,
    pub(super) vlans: PortVlans,
}

/// All switches and networks.
pub(super) struct Site {
    options: NetworkingSection,
    switches: Vec<Switch>,
}

impl Site {
    pub(super) const fn new(options: NetworkingSection) -> Self {
        let switches = Vec::new();
        Self { options, switches }
    }

    pub(super) fn add(&mut self, name: &str, section: &SwitchSection) -> Result<(), String> {
        let id = section.mac_address.as_deref();
        if let Some(other) = id.and_then(|id| self.with_id(id)) {
            return Err(format!("has the same mac_address as {}", other.name));
        }
        let native = section.native_vlan.map(|id| PortVlans {
            native: Some(id),
            tagged: Vlans::default(),
        });
        let idle = self.options.idle_network.clone().or(native);
        let allowed = section.allowed_vlans.as_ref();
        self.switches.push(Switch {
            name: name.to_owned(),
            client: Client::new(section, self.options.timeout)?,
            id: id.map(digits),
            allowed: allowed.unwrap_or(&self.options.allowed_vlans).clone(),
            idle: idle
                .ok_or("needs native_vlan, because [ironic_networking] has no idle_network")?,
        });
        Ok(())
    }

    fn with_id(&self, id: &str) -> Option<&Switch> {
        let id = Some(digits(id));
        self.switches.iter().find(|switch| switch.id == id)
    }

    /// Returns the desired configuration of each valid port, and the error of the first invalid
    /// port.
    pub(super) fn plan<'a>(
        &'a self,
        machine: &'a Machine,
        wanted: Network,
    ) -> (Vec<PortPlan<'a>>, Option<String>) {
        let (mut plugs, mut mistake) = (Vec::<PortPlan<'a>>::new(), None);
        for port in &machine.ports {
            let differs = |plug: &PortPlan<'_>| {
                let mut group = plugs.iter().filter(|other| other.group == plug.group);
                plug.group.is_some() && group.any(|other| other.vlans != plug.vlans)
            };
            let reason = match self.plan_port(machine, port, wanted) {
                Ok(Some(plug)) if wanted != Network::Nothing && differs(&plug) => {
                    "the ports of a port group need the same extra/switchport".to_owned()
                }
                Ok(plug) => {
                    plugs.extend(plug);
                    continue;
                }
                Err(reason) => reason,
            };
            let address = port["address"].as_str().unwrap_or_default();
            mistake.get_or_insert(format!("port {address}: {reason}"));
        }
        if wanted == Network::Ramdisk && machine.state == ProvisionState::Deploying {
            // Report errors in the instance's networks now, before the disk is written.
            mistake = mistake.or_else(|| self.plan(machine, Network::Instance).1);
        }
        (plugs, mistake)
    }

    /// Plans one port. Returns `None` for a port that baton does not manage.
    fn plan_port<'a>(
        &'a self,
        machine: &Machine,
        port: &'a Value,
        wanted: Network,
    ) -> Result<Option<PortPlan<'a>>, String> {
        let (link, own) = (&port["local_link_connection"], &port["extra"]["switchport"]);
        if link["network_type"] == "unmanaged" {
            return Ok(None);
        }
        let (Some(id), Some(name)) = (link["switch_id"].as_str(), link["port_id"].as_str()) else {
            // A missing `switch_id` or `port_id` is an error only when connecting an instance.
            // Before that, an inspection can still discover these values.
            if wanted == Network::Instance && switchport(own)?.is_some() {
                return Err(
                    "extra/switchport needs switch_id and port_id in local_link_connection"
                        .to_owned(),
                );
            }
            return Ok(None);
        };
        if name.is_empty() || name.len() > NAME_MAX || name.contains(char::is_control) {
            return Err(format!(
                "port_id must have 1 to {NAME_MAX} printable characters"
            ));
        }
        let named = || {
            self.switches
                .iter()
                .find(|one| link["switch_info"] == one.name)
        };
        let switch = self.with_id(id).or_else(named).ok_or_else(|| {
            let id = printable(id, NAME_MAX);
            format!("no switch in [ironic_networking] switch_config_file has the mac_address {id}")
        })?;
        let vlans = match wanted {
            Network::Ramdisk if let Some(vlans) = self.for_ramdisk(machine)? => Some(vlans),
            Network::Ramdisk | Network::Instance => switchport(own)?,
            Network::Nothing => None,
        };
        let vlans = switch.allow(vlans)?;
        let own_idle = match machine
            .network("idle_network")
            .and_then(|own| switch.allow(own))
        {
            // Ignore an invalid `idle_network` when disconnecting, because the machine must leave
            // its network regardless. The next operation that connects the machine reports the
            // error.
            Err(_) if wanted == Network::Nothing => None,
            own => own?,
        };
        Ok(Some(PortPlan {
            switch,
            port: name,
            group: port["portgroup_uuid"].as_str(),
            vlans: vlans.or(own_idle).unwrap_or_else(|| switch.idle.clone()),
        }))
    }

    /// Returns the network for the node's current provision state, or else the provisioning
    /// network. `driver_info` takes precedence over the configuration.
    fn for_ramdisk(&self, machine: &Machine) -> Result<Option<PortVlans>, String> {
        use ProvisionState as State;
        let options = &self.options;
        let usual = ("provisioning_network", &options.provisioning_network);
        let special = match machine.state {
            State::Cleaning | State::CleanWait => ("cleaning_network", &options.cleaning_network),
            State::Inspecting | State::InspectWait => {
                ("inspection_network", &options.inspection_network)
            }
            State::Rescuing | State::RescueWait => ("rescuing_network", &options.rescuing_network),
            State::Servicing | State::ServiceWait => {
                ("servicing_network", &options.servicing_network)
            }
            _ => usual,
        };
        for (key, configured) in [special, usual] {
            if let Some(vlans) = machine.network(key)?.or_else(|| configured.clone()) {
                return Ok(Some(vlans));
            }
        }
        Ok(None)
    }
}

/// Normalizes a MAC address to lower-case digits without separators.
fn digits(id: &str) -> String {
    id.replace([':', '-', '.'], "").to_ascii_lowercase()
}

/// The VLANs of the instance, from `extra/switchport` of a port.
fn switchport(value: &Value) -> Result<Option<PortVlans>, String> {
    const KEYS: [&str; 5] = ["mode", "native_vlan", "allowed_vlans", "lag_name", "mtu"];
    match value {
        Value::Null => return Ok(None),
        Value::Object(fields) if fields.is_empty() => return Ok(None),
        Value::Object(fields) if fields.keys().all(|key| KEYS.contains(&&**key)) => {}
        _ => {
            return Err(format!(
                "extra/switchport must be an object with no other keys than {}",
                KEYS.join(", ")
            ));
        }
    }
    let tagged: Vec<String> = match &value["allowed_vlans"] {
        Value::Null => Vec::new(),
        Value::Array(ids) => ids.iter().map(Value::to_string).collect(),
        _ => return Err("allowed_vlans in extra/switchport must be a list".to_owned()),
    };
    let mode = value["mode"].as_str().unwrap_or_default();
    let native = value.get("native_vlan").map(Value::to_string);
    let vlans = PortVlans::new(mode, native.as_deref(), &tagged.join(",")).map(Some);
    vlans.map_err(|reason| format!("extra/switchport {reason}"))
}
