//! The Neutron ports that baton creates for the ramdisk of the deploy agent, one for each network
//! card that the ramdisk uses (Ironic `common/neutron.py`, `add_ports_to_network`).

use super::{OWNER, Rewiring, binding, has_address};
use crate::rest::text;
use baton_model::machine::ProvisionError;
use baton_model::port::network::{Card, Connection, RamdiskNetwork};
use serde_json::{Value, json};

impl Rewiring<'_> {
    /// Creates the ports of the ramdisk, and deletes existing ramdisk ports that `request` does not
    /// ask for. Returns the ports that have an IP address.
    pub(super) async fn connect_ramdisk(&self) -> Result<Vec<Value>, ProvisionError> {
        let (mut network, mut cards) = (Value::Null, Vec::new());
        if let Some(wanted) = &self.request.ramdisk {
            network = self.client.network(&wanted.network, &wanted.tenant).await?;
            cards.extend(wanted.cards.iter().chain(&wanted.extra_cards));
        }
        let mut kept = Vec::new();
        let mut found = self.ports("device_id").await?;
        found.retain(|port| port["device_owner"] == OWNER);
        for port in found {
            if port["network_id"] == network["id"]
                && cards.iter().any(|card| has_address(&port, card))
            {
                kept.push(port);
            } else {
                self.client.delete(&port).await?;
            }
        }
        let Some(wanted) = &self.request.ramdisk else {
            return Ok(Vec::new());
        };
        let port_of = |card: &Card| kept.iter().find(|port| has_address(port, card)).cloned();
        let mut ports = Vec::new();
        for card in &wanted.cards {
            let port = if let Some(port) = port_of(card) {
                self.keep(port).await?
            } else {
                let port = new_port(self.request, wanted, &network, card);
                self.create(port, card).await?
            };
            ports.push(self.add_addresses(port, wanted.dhcpv6_addresses).await?);
        }
        for card in &wanted.extra_cards {
            if port_of(card).is_some() {
                continue;
            }
            let mut port = new_port(self.request, wanted, &network, card);
            port["fixed_ips"] = json!([]);
            match self.create(port, card).await {
                Err(error) if error.is_final => {
                    tracing::warn!(node = %self.request.node, %error, "could not connect a port without pxe_enabled");
                }
                created => drop(created?),
            }
        }
        Ok(ports)
    }

    async fn create(&self, port: Value, card: &Card) -> Result<Value, ProvisionError> {
        self.delete_leftovers(card, &port).await?;
        let body = json!({"port": port});
        match self.client.0.call("POST", "ports", body, "port").await {
            Err(error) => Err(self.explain(error, &port, card).await),
            created => created,
        }
    }

    /// If the port's subnet uses stateful DHCPv6, gives the port `count` addresses there. The
    /// firmware, iPXE and the ramdisk identify themselves differently to the DHCP server, so each
    /// of them takes its own lease.
    async fn add_addresses(&self, port: Value, count: usize) -> Result<Value, ProvisionError> {
        let mut all = port["fixed_ips"].as_array().cloned().unwrap_or_default();
        let Some(first) = all.iter().find(|ip| text(&ip["ip_address"]).contains(':')) else {
            return Ok(port);
        };
        let subnet = first["subnet_id"].clone();
        let has = all.iter().filter(|ip| ip["subnet_id"] == subnet).count();
        if has >= count
            || self.client.subnet(text(&subnet)).await?["ipv6_address_mode"] != "dhcpv6-stateful"
        {
            return Ok(port);
        }
        all.resize(all.len() + count - has, json!({"subnet_id": subnet}));
        self.client.change(&port, json!({"fixed_ips": all})).await
    }
}

fn new_port(request: &Connection, wanted: &RamdiskNetwork, network: &Value, card: &Card) -> Value {
    let mut port = binding(request, card, &Value::Null);
    port["network_id"] = network["id"].clone();
    port["device_id"] = request.node.to_string().into();
    port["device_owner"] = OWNER.into();
    if !wanted.security_groups.is_empty() {
        port["security_groups"] = json!(wanted.security_groups);
    }
    port
}
