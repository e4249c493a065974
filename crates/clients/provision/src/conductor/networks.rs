//! Derives from the records of a node the networks that its machine must be in. Network names such
//! as `cleaning_network` are the options of Ironic's configuration section `[neutron]`.
//!
//! A `Card` is a NIC or a bond of NICs, which Ironic calls a port or a port group.

use super::ramdisks::cpu_arch;
use baton_config::sections::NeutronSection;
use baton_config::{BootFiles, Config};
use baton_model::authority::authors;
use baton_model::driver::python::flag;
use baton_model::hardware::NetworkInterface;
use baton_model::ids::NodeId;
use baton_model::json::Json;
use baton_model::machine::{Flow, Network, ProvisionError, Tenant};
use baton_model::node::boot::{loads_ipxe_over_http, wanted_mode};
use baton_model::node::intent::{IntentKind, Rewiring};
use baton_model::node::provision::ProvisionState;
use baton_model::node::ramdisk::{BootMethod, Ramdisk, instance_boots_from_network};
use baton_model::node::record::NodeRecord;
use baton_model::object::vif::{ports_and_groups, vif_of};
use baton_model::object::{Kind, Object};
use baton_model::port::network::{
    Bond, Card, Connection, Loader, NetworkBoot, Networks, RamdiskNetwork, Vif,
};
use baton_model::state::{ClusterState, StateView};
use hyper::Uri;
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Describes a port or port group for the network service.
fn card(state: &ClusterState, node: &NodeRecord, attachment: &Object) -> Card {
    let body = attachment.fields();
    let text = |body: &Map<String, Value>, key: &str| body.get(key)?.as_str().map(Box::<str>::from);
    let link = |body: &Map<String, Value>| {
        let link = body.get("local_link_connection")?.as_object()?;
        Some(Json::from_map(link)).filter(|link| !link.is_empty())
    };
    let mut card = Card {
        address: text(&body, "address"),
        links: link(&body).into_iter().collect(),
        group: None,
        physical_network: text(&body, "physical_network"),
    };
    if attachment.kind == Kind::Portgroup {
        let id = attachment.id.to_string();
        for body in members(state, node, attachment) {
            card.links.extend(link(&body));
            let network = text(&body, "physical_network");
            card.physical_network = card.physical_network.or(network);
        }
        // Add the prefix `bond_` to the bonding options. For example, Neutron's drivers look for
        // `bond_miimon`, whereas Linux calls the option `miimon`.
        let properties = body.get("properties").and_then(Value::as_object);
        let properties = properties.into_iter().flatten().map(|(key, value)| {
            let prefix = if key.starts_with("bond") { "" } else { "bond_" };
            (format!("{prefix}{key}"), value.clone())
        });
        let group = json!({
            "id": id,
            "name": attachment.name.as_deref(),
            "bond_mode": body.get("mode"),
            "bond_properties": properties.collect::<Value>(),
        });
        card.group = group.as_object().map(Json::from_map);
    }
    card
}

/// Returns the VIFs of a node, none of which is wanted.
pub(super) fn vifs(state: &ClusterState, node: &NodeRecord) -> Vec<Vif> {
    let vif = |place: &Arc<Object>| {
        let (id, mut card) = (vif_of(place)?.into(), card(state, node, place));
        let bond = card.group.as_ref().map(|group| {
            let group = group.to_map();
            let mut options = group["bond_properties"]
                .as_object()
                .cloned()
                .unwrap_or_default();
            options.insert("bond_mode".to_owned(), group["bond_mode"].clone());
            let address = |port: Map<String, Value>| Some(port.get("address")?.as_str()?.into());
            Bond {
                members: members(state, node, place).filter_map(address).collect(),
                options: Json::from_map(&options),
            }
        });
        // With these, a driver of Neutron would change the switch port (Ironic `network/flat.py`).
        if node.interfaces.network == NetworkInterface::Flat {
            card = Card {
                address: card.address,
                ..Card::default()
            };
        }
        Some(Vif {
            id,
            card,
            bond,
            is_wanted: false,
        })
    };
    ports_and_groups(state, node.id).filter_map(vif).collect()
}

/// Returns the fields of the ports in a port group.
fn members(
    state: &ClusterState,
    node: &NodeRecord,
    group: &Object,
) -> impl Iterator<Item = Map<String, Value>> {
    let id = Value::from(group.id.to_string());
    let ports = state.objects().of_node(node.id, Kind::Port, None);
    let ports = ports.map(|port| port.fields());
    ports.filter(move |port| port.get("portgroup_uuid") == Some(&id))
}

/// Returns the network that the ramdisk uses in the node's current provision state, the tenant who
/// chose that network, and the network's security groups. A network in the node's `driver_info`
/// takes precedence over the configuration.
fn network_of(
    options: &NeutronSection,
    node: &NodeRecord,
) -> Option<(String, Tenant, Vec<String>)> {
    use ProvisionState::{
        Available, CleanHold, CleanWait, Cleaning, InspectWait, Inspecting, Manageable, RescueWait,
        Rescuing, ServiceHold, ServiceWait, Servicing,
    };
    let (key, network, groups) = match node.provision_state {
        // With fast track, the agent keeps running on a manageable or available node.
        Cleaning | CleanWait | CleanHold | Manageable | Available => (
            "cleaning_network",
            &options.cleaning_network,
            &options.cleaning_network_security_groups,
        ),
        Inspecting | InspectWait => (
            "inspection_network",
            &options.inspection_network,
            &options.inspection_network_security_groups,
        ),
        Rescuing | RescueWait => (
            "rescuing_network",
            &options.rescuing_network,
            &options.rescuing_network_security_groups,
        ),
        Servicing | ServiceWait | ServiceHold => (
            "servicing_network",
            &options.servicing_network,
            &options.servicing_network_security_groups,
        ),
        _ => (
            "provisioning_network",
            &options.provisioning_network,
            &options.provisioning_network_security_groups,
        ),
    };
    let own = node.driver_info.to_map();
    let own = own.get(key).and_then(Value::as_str).map(str::to_owned);
    let tenant = own.as_ref().map(|_| authors::of_driver_info(node, key));
    let network = own
        .or_else(|| network.clone())
        .or_else(|| options.provisioning_network.clone());
    Some((network?, tenant.unwrap_or_default(), groups.clone()))
}

/// The network service and its configuration.
pub(super) struct Neutron {
    pub(super) service: Arc<dyn Networks>,
    options: NeutronSection,
    boot_files: BootFiles,
    tftp_server: Option<String>,
    files_url: Box<str>,
}

impl Neutron {
    pub(super) fn new(service: Arc<dyn Networks>, config: &Config) -> Self {
        Self {
            service,
            options: config.neutron.clone(),
            boot_files: BootFiles::of(config),
            tftp_server: config.pxe.tftp_server.clone(),
            files_url: config.files_url().unwrap_or_default(),
        }
    }

    /// Connects the machine to the `wanted` network.
    pub(super) async fn connect(
        &self,
        state: &StateView,
        node: &NodeRecord,
        wanted: Network,
    ) -> Result<(), ProvisionError> {
        let connection = self.desired_connection(&state.read(), node, wanted);
        let is_node = |id| may_have_ports(&state.read(), id);
        self.service
            .connect(connection.map_err(ProvisionError::permanent)?, &is_node)
            .await
    }

    /// Gives the VIFs of a node without an instance their addresses.
    pub(super) async fn reserve(
        &self,
        state: &StateView,
        node: &NodeRecord,
    ) -> Result<(), ProvisionError> {
        let connection = self.desired_connection(&state.read(), node, Network::Nothing);
        let is_node = |id| may_have_ports(&state.read(), id);
        self.service
            .reserve(connection.map_err(ProvisionError::permanent)?, &is_node)
            .await
    }

    /// Computes the desired connections of the machine.
    fn desired_connection(
        &self,
        state: &ClusterState,
        node: &NodeRecord,
        wanted: Network,
    ) -> Result<Connection, &'static str> {
        use ProvisionState::{RescueWait, Rescuing};
        let flow = Flow::of(node.provision_state);
        let is_flat = node.interfaces.network == NetworkInterface::Flat;
        let (has_instance, boots) = match wanted {
            Network::Instance => (true, instance_boots_from_network(node)),
            // With the `flat` network interface, the ramdisk uses the instance's Neutron ports
            // during deployment, servicing and rescue (Ironic `network/flat.py`).
            Network::Ramdisk => (
                is_flat
                    && (matches!(flow, Some(Flow::Deploy | Flow::Service))
                        || matches!(node.provision_state, Rescuing | RescueWait)),
                BootMethod::of(node) == Some(BootMethod::Network),
            ),
            Network::Nothing => (false, false),
        };
        let rewiring = match node.intent.as_ref().map(|intent| &intent.kind) {
            Some(IntentKind::Connect(why)) => Some(why),
            _ => None,
        };
        let mut vifs = vifs(state, node);
        let detached = match rewiring {
            Some(Rewiring::Detach(vif)) => Some(vif),
            _ => None,
        };
        // When one VIF is being detached, leave the other VIFs alone, so that a broken VIF cannot
        // block the detach.
        vifs.retain(|vif| detached.is_none_or(|detached| *detached == vif.id));
        for vif in &mut vifs {
            vif.is_wanted = has_instance && detached.is_none();
        }
        let is_deployment = flow == Some(Flow::Deploy) && rewiring.is_none();
        // A missing VIF is an error only at this late point, when the machine moves to the
        // instance's networks, because the user can still attach a VIF while the ramdisk runs
        // (Ironic `configure_tenant_networks`).
        if is_deployment && wanted == Network::Instance && !is_flat && vifs.is_empty() {
            return Err(
                "the node has no VIF, so its instance would be in no network; attach one with `baremetal node vif attach`",
            );
        }
        let awaits_switch = flag(&node.driver_info.to_map(), "fail_on_binding_failure")
            .unwrap_or(!is_flat && self.options.fail_on_port_binding_failure);
        let ramdisk = match network_of(&self.options, node) {
            _ if wanted != Network::Ramdisk || has_instance => None,
            Some((network, tenant, groups)) => {
                let (cards, extra_cards) = self.ramdisk_cards(state, node)?;
                Some(RamdiskNetwork {
                    network: network.into(),
                    tenant,
                    security_groups: groups.into_iter().map(Into::into).collect(),
                    cards,
                    extra_cards,
                    dhcpv6_addresses: self.options.dhcpv6_stateful_address_count.into(),
                })
            }
            // With the `flat` network interface, the ramdisk needs no Neutron ports of its own.
            None if is_flat => None,
            None => {
                return Err(
                    "the network interface `neutron` needs `[neutron] provisioning_network`",
                );
            }
        };
        Ok(Connection {
            node: node.id,
            ramdisk,
            vifs,
            checks_vifs: is_deployment && wanted == Network::Ramdisk,
            // Also unbind Neutron ports that are no longer VIFs of the node. A delayed request from
            // the node's previous conductor could have bound such a port.
            leaves_all: wanted == Network::Nothing && detached.is_none()
                || rewiring == Some(&Rewiring::CleanUp),
            boot: boots.then(|| self.boot(node)),
            // Wait until the network switch is configured only if the machine is about to start.
            awaits_switch: awaits_switch && (rewiring.is_none() || node.unfinished.power.is_some()),
        })
    }

    /// Returns two lists of NICs for the ramdisk's network: the NICs that get an IP address, and
    /// the NICs that are connected without an address. A ramdisk that does not boot over PXE is
    /// allowed to use any NIC (Ironic `add_ports_to_network`).
    fn ramdisk_cards(
        &self,
        state: &ClusterState,
        node: &NodeRecord,
    ) -> Result<(Vec<Card>, Vec<Card>), &'static str> {
        let (mut cards, mut others) = (Vec::new(), Vec::new());
        for port in state.objects().of_node(node.id, Kind::Port, None) {
            let card = card(state, node, port);
            if self.options.add_all_ports || flag(&port.fields(), "pxe_enabled") != Some(false) {
                cards.push(card);
            } else if matches!(
                BootMethod::of(node),
                Some(BootMethod::Media | BootMethod::Http)
            ) {
                others.push(card);
            }
        }
        if cards.is_empty() {
            cards.append(&mut others);
        }
        if cards.is_empty() {
            return Err("the node has no port that may boot from the network (pxe_enabled)");
        }
        // Neutron cannot configure the switch for a NIC without `local_link_connection`.
        others.retain(|card| !card.links.is_empty());
        Ok((cards, others))
    }

    fn boot(&self, node: &NodeRecord) -> NetworkBoot {
        let url = self.files_url.parse::<Uri>().unwrap_or_default();
        let file = self
            .boot_files
            .network_loader(cpu_arch(node).as_deref(), wanted_mode(node));
        let (server, loader) = if loads_ipxe_over_http(node) {
            let loader = format!("{}/{file}", self.files_url);
            (url.host(), Loader::Http(loader.into()))
        } else {
            let server = self.tftp_server.as_deref().or(url.host());
            (server, Loader::Tftp(file.into()))
        };
        NetworkBoot {
            script: format!("{}/boot.ipxe", self.files_url).into(),
            server: server.unwrap_or_default().trim_matches(['[', ']']).into(),
            loader,
        }
    }
}

/// Whether a node with this UUID may need a port of Neutron. An idle node without VIFs needs none,
/// although one that was detached while Neutron was down is still bound to it.
fn may_have_ports(state: &ClusterState, id: NodeId) -> bool {
    state.node(id).is_some_and(|node| {
        !node.provision_state.reserves_vifs()
            || node.is_locked()
            || Ramdisk::of(node).is_some()
            || ports_and_groups(state, id).any(|port| vif_of(port).is_some())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::state::Stored;

    #[test]
    fn a_port_that_is_still_bound_to_an_idle_node_without_vifs_is_free() {
        use ProvisionState::{Active, Available, CleanWait};
        for (state, expected) in [(Available, false), (CleanWait, true), (Active, true)] {
            let node = NodeRecord {
                provision_state: state,
                ..NodeRecord::default()
            };
            let id = node.id;
            let records = ClusterState::restore([Stored::Node(node.into())]);
            assert_eq!(may_have_ports(&records, id), expected, "{state}");
        }
    }
}
