//! [`NeutronClient`]: connects machines to the networks of OpenStack's network service.
//!
//! "Port" means a Neutron port here, and a `Card` is a NIC of the machine. A ramdisk port is a port
//! that baton creates for the deploy agent; the ports of an instance (VIFs) belong to the user.
//!
//! baton does not record its progress, but reads the current state from Neutron. Ports that baton
//! created have the node's UUID as `device_id`, and ports that baton bound have that UUID as
//! `binding:host_id`. So any conductor can continue or clean up.

mod dhcp;
mod network_data;
mod ramdisk;

use crate::login::ServiceLogin;
use crate::rest::{Dialect, Rest, escaped, text};
use baton_model::ids::NodeId;
use baton_model::machine::{ProvisionError, Tenant};
use baton_model::port::BoxFuture;
use baton_model::port::network::{Card, Connection, IsNode, Networks, Vif};
use serde_json::{Value, json};

const NEUTRON: Dialect = Dialect {
    name: "Neutron",
    version: "v2.0",
    microversion: None,
    transient_conflicts: &[
        // IP addresses and port quota become available again when the ramdisk ports of other
        // machines are deleted.
        "IpAddressGenerationFailure",
        "IpAddressGenerationFailureAllSubnets",
        "OverQuota",
        // These two mean that a concurrent request took the address or bound the port first.
        "IpAddressAlreadyAllocated",
        "PortBound",
    ],
    asks_nova: false,
    // The default policy lets only `service` write `binding:profile`, and `admin` does not imply
    // it.
    roles: "the roles `service` and `admin`",
};

/// The `device_owner` of ramdisk ports, the same as in Ironic (`common/neutron.py`).
const OWNER: &str = "baremetal:none";
/// The `device_owner` of the subports of a trunk. Neutron binds and unbinds subports together with
/// the trunk's parent port.
const SUBPORT: &str = "trunk:subport";

/// A client of Neutron that implements `Networks`.
pub struct NeutronClient(Rest);

/// Returns the attributes that bind `port` to a NIC of the machine.
fn binding(request: &Connection, card: &Card, port: &Value) -> Value {
    let links: Vec<Value> = card.links.iter().map(|link| link.to_map().into()).collect();
    let mut profile = json!({"local_link_information": links});
    if let Some(group) = &card.group {
        profile["local_group_information"] = group.to_map().into();
    }
    if let Some(network) = &card.physical_network {
        profile["physical_network"] = (**network).into();
    }
    let mut all =
        json!({"binding:vnic_type": "baremetal", "binding:host_id": request.node.to_string()});
    if !card.links.is_empty() || card.group.is_some() || card.physical_network.is_some() {
        all["binding:profile"] = profile;
    }
    if let Some(address) = &card.address {
        all["mac_address"] = (**address).into();
    }
    with_options(all, dhcp::changes(port, request.boot.as_ref()))
}

fn with_options(mut attributes: Value, options: Vec<Value>) -> Value {
    if !options.is_empty() {
        attributes["extra_dhcp_opts"] = options.into();
    }
    attributes
}

fn has_address(port: &Value, card: &Card) -> bool {
    let address = card.address.as_deref();
    address.is_some_and(|address| address.eq_ignore_ascii_case(text(&port["mac_address"])))
}

fn path_of(port: &Value) -> String {
    format!("ports/{}", text(&port["id"]))
}

/// The physical networks that a network has segments in.
fn physical_networks(network: &Value) -> Vec<Box<str>> {
    let segments = network["segments"]
        .as_array()
        .into_iter()
        .flatten()
        .chain([network]);
    let names = segments.filter_map(|segment| segment["provider:physical_network"].as_str());
    names.map(Into::into).collect()
}

/// Checks that Neutron has configured the switch for a port.
fn check_active(port: &Value) -> Result<(), ProvisionError> {
    let [id, address, status] = ["id", "mac_address", "status"].map(|key| text(&port[key]));
    if port["binding:vif_type"] == "binding_failed" || status == "ERROR" {
        Err(ProvisionError::permanent(format!(
            "Neutron could not bind its port {id} to {address}; check local_link_connection and physical_network of the node's \
             port, and the log of Neutron"
        )))
    } else if status == "ACTIVE" || port["admin_state_up"] == false {
        Ok(())
    } else {
        Err(ProvisionError::transient(format!(
            "Neutron has not set the switch for {address} yet: its port {id} is {status}"
        )))
    }
}

impl NeutronClient {
    /// Creates a client without opening a connection.
    #[must_use]
    pub fn new(login: ServiceLogin) -> Self {
        Self(Rest::new(NEUTRON, login))
    }

    /// Finds the network with this id or name among those that `tenant` is allowed to use. That
    /// depends only on the project that owns the network. Neutron's flag `shared` is ignored,
    /// because it does not prove that the tenant has access: the flag is also true for a network
    /// that is shared only with the project of baton's own login.
    async fn network(&self, named: &str, tenant: &Tenant) -> Result<Value, ProvisionError> {
        for key in ["id", "name"] {
            let path = format!("networks?{key}={}", escaped(named));
            let mut found = self.0.list(&path, "networks").await?;
            found.retain(|network| tenant.may_use(network["project_id"].as_str()));
            if found.len() > 1 {
                return Err(ProvisionError::permanent(format!(
                    "Neutron has {} networks of the name {named}; write the id of the one that is meant",
                    found.len()
                )));
            }
            if let Some(one) = found.pop() {
                return Ok(one);
            }
        }
        let among = if tenant.may_use(None) {
            ""
        } else {
            " in the project that has named it"
        };
        Err(ProvisionError::permanent(format!(
            "Neutron has no network {named}{among}"
        )))
    }

    async fn port(&self, id: &str) -> Result<Option<Value>, ProvisionError> {
        self.0.find(&format!("ports/{}", escaped(id)), "port").await
    }

    async fn subnet(&self, id: &str) -> Result<Value, ProvisionError> {
        let path = format!("subnets/{}", escaped(id));
        self.0.call("GET", &path, Value::Null, "subnet").await
    }

    /// If the port is in a routed network, returns the physical network of the port's segment. In a
    /// routed network, all IP addresses of a port are in one segment, and the port works only in
    /// that segment (Ironic `get_physnets_by_port_uuid`). Returns `None` in other networks, and for
    /// a port without an IP address.
    async fn routed_physical_network(
        &self,
        port: &Value,
    ) -> Result<Option<Box<str>>, ProvisionError> {
        let Some(subnet) = port["fixed_ips"][0]["subnet_id"].as_str() else {
            return Ok(None);
        };
        let subnet = self.subnet(subnet).await?;
        let Some(segment) = subnet["segment_id"].as_str() else {
            return Ok(None);
        };
        let path = format!("segments/{}", escaped(segment));
        let segment = self.0.call("GET", &path, Value::Null, "segment").await?;
        Ok(segment["physical_network"].as_str().map(Into::into))
    }

    async fn delete(&self, port: &Value) -> Result<(), ProvisionError> {
        let path = path_of(port);
        self.0.call_if_exists("DELETE", &path, Value::Null).await
    }

    async fn change(&self, port: &Value, attributes: Value) -> Result<Value, ProvisionError> {
        self.0
            .call("PUT", &path_of(port), json!({"port": attributes}), "port")
            .await
    }

    /// Returns the ports that have the MAC address of a NIC, in any network.
    async fn holders(&self, card: &Card) -> Result<Vec<Value>, ProvisionError> {
        let Some(address) = &card.address else {
            return Ok(Vec::new());
        };
        let path = format!("ports?mac_address={}", escaped(address));
        let mut all = self.0.list(&path, "ports").await?;
        all.retain(|port| has_address(port, card));
        Ok(all)
    }

    /// Unbinds a user's port from the machine, without deleting the port. If the port can have the
    /// MAC address of a NIC, it gets a new one. Otherwise the machine's next user could not give
    /// that address to their own port.
    async fn free(&self, port: &Value, resets_address: bool) -> Result<(), ProvisionError> {
        let unbound = json!({"binding:host_id": "", "binding:profile": {}});
        let unbound = with_options(unbound, dhcp::changes(port, None));
        let reset = resets_address.then(|| json!({"mac_address": null}));
        for change in [unbound].into_iter().chain(reset) {
            self.0
                .call_if_exists("PUT", &path_of(port), json!({"port": change}))
                .await?;
        }
        Ok(())
    }
}

/// One call of [`Networks::connect`].
struct Rewiring<'a> {
    client: &'a NeutronClient,
    request: &'a Connection,
    is_node: IsNode<'a>,
}

impl Rewiring<'_> {
    /// Whether a port is bound to a node other than that of the request.
    fn is_on_other_node(&self, port: &Value) -> bool {
        let host = text(&port["binding:host_id"]).parse().map(NodeId);
        host.is_ok_and(|host| host != self.request.node && (self.is_node)(host))
    }

    /// Whether a port that has one of the machine's MAC addresses is left over from an earlier
    /// ramdisk: it was created for a ramdisk, is not a VIF of the instance, and is not bound to
    /// another existing node.
    fn is_leftover(&self, port: &Value) -> bool {
        port["device_owner"] == OWNER
            && !self.request.vifs.iter().any(|vif| port["id"] == *vif.id)
            && !self.is_on_other_node(port)
    }

    /// Whether a user's port is bound to the node, is none of its VIFs, and is in the network in
    /// which `next` needs its MAC address.
    fn is_former_vif(&self, port: &Value, next: &Value) -> bool {
        port["binding:host_id"] == self.request.node.to_string()
            && port["network_id"] == next["network_id"]
            && ![OWNER, SUBPORT].contains(&text(&port["device_owner"]))
            && !self.request.vifs.iter().any(|vif| port["id"] == *vif.id)
    }

    /// Returns the ports whose attribute `key` is the UUID of the node. Neutron can ignore a query
    /// filter, so the result is filtered again. Otherwise the caller could change or delete the
    /// ports of other machines.
    async fn ports(&self, key: &str) -> Result<Vec<Value>, ProvisionError> {
        let node = self.request.node.to_string();
        let path = format!("ports?{key}={node}");
        let mut all = self.client.0.list(&path, "ports").await?;
        all.retain(|port| port[key] == node);
        Ok(all)
    }

    /// Updates only the DHCP options of a port that is already bound correctly. The options can be
    /// outdated, because the machine might now have to boot from another conductor, or from its
    /// disk.
    async fn keep(&self, port: Value) -> Result<Value, ProvisionError> {
        let options = dhcp::changes(&port, self.request.boot.as_ref());
        if options.is_empty() {
            return Ok(port);
        }
        let attributes = with_options(json!({}), options);
        self.client.change(&port, attributes).await
    }

    /// Returns `port`, a port of the instance, if this node can use it. Returns an error if the
    /// port is missing, or is active on another node or on a hypervisor. A port that is still bound
    /// to a deleted node counts as free, as in Ironic (`plug_port_to_tenant_network`).
    fn usable(&self, port: Option<Value>, id: &str) -> Result<Value, ProvisionError> {
        let port = port.ok_or_else(|| {
            ProvisionError::permanent(format!(
                "Neutron has no port {id} any more; detach it with `baremetal node vif detach`, and attach another one"
            ))
        })?;
        let host = text(&port["binding:host_id"]);
        let is_on_hypervisor = port["binding:vnic_type"] != "baremetal"
            && !host.is_empty()
            && host != self.request.node.to_string();
        if port["status"] == "ACTIVE" && (is_on_hypervisor || self.is_on_other_node(&port)) {
            return Err(ProvisionError::permanent(format!(
                "port {id} of Neutron is in use on another host"
            )));
        }
        Ok(port)
    }

    /// Whether a port has the node as its host, and the MAC address of the NIC.
    fn is_reserved(&self, port: &Value, card: &Card) -> bool {
        port["binding:host_id"] == self.request.node.to_string()
            && (card.address.is_none() || has_address(port, card))
    }

    /// Does for one port what [`Networks::reserve`] describes. A port that is still in use
    /// elsewhere stays as it is: it only has to be free at the deployment.
    async fn reserve(&self, Vif { id, card, .. }: &Vif) -> Result<(), ProvisionError> {
        let port = self.usable(self.client.port(id).await?, id).ok();
        let Some(port) = port.filter(|port| !self.is_reserved(port, card)) else {
            return Ok(());
        };
        if port["binding:host_id"] != "" {
            self.client.free(&port, false).await?;
        }
        let host = self.request.node.to_string();
        let mut wanted = json!({"binding:vnic_type": "baremetal", "binding:host_id": host});
        // With fast track, the running agent's port can have the address in the same network.
        let mut holders = self.client.holders(card).await?;
        for former in
            Vec::from_iter(holders.extract_if(.., |other| self.is_former_vif(other, &port)))
        {
            self.client.free(&former, true).await?;
        }
        let is_free = |other: &Value| other["network_id"] != port["network_id"];
        if let Some(address) = card
            .address
            .as_deref()
            .filter(|_| holders.iter().all(is_free))
        {
            wanted["mac_address"] = address.into();
        }
        self.client.change(&port, wanted).await.map(drop)
    }

    /// Binds a port of the instance to the machine.
    async fn bind(&self, Vif { id, card, .. }: &Vif) -> Result<Value, ProvisionError> {
        let port = self.usable(self.client.port(id).await?, id)?;
        let (host, wanted) = (
            text(&port["binding:host_id"]),
            binding(self.request, card, &port),
        );
        // A reserved port has its host and its address, but no switch port yet.
        let has_switch = port["binding:profile"]["local_link_information"][0].is_object();
        if self.is_reserved(&port, card) && (has_switch || card.links.is_empty()) {
            return self.keep(port).await;
        }
        self.delete_leftovers(card, &port).await?;
        if !host.is_empty() {
            // Neutron does not change the MAC address of a bound port.
            let unbound = json!({"binding:host_id": ""});
            self.client.change(&port, unbound).await?;
        }
        match self.client.change(&port, wanted).await {
            Err(mut error) => {
                if error.text.contains("mac address") {
                    // Operators search the log for this message of Ironic.
                    error.text =
                        format!("Failed to update MAC address on Neutron port {id}: {error}")
                            .into();
                }
                Err(self.explain(error, &port, card).await)
            }
            bound => bound,
        }
    }

    /// Deletes leftover ramdisk ports that have the MAC address of a NIC. Such ports come from
    /// Ironic or from a deleted node (Ironic `common/neutron.py`, `rollback_ports`). Also frees a
    /// VIF that was detached while Neutron was down, if it is in the way of the port `next`.
    async fn delete_leftovers(&self, card: &Card, next: &Value) -> Result<(), ProvisionError> {
        for port in self.client.holders(card).await? {
            if self.is_leftover(&port) {
                self.client.delete(&port).await?;
                let port = text(&port["id"]);
                tracing::info!(node = %self.request.node, port, "deleted a former ramdisk port in Neutron");
            } else if self.is_former_vif(&port, next) {
                self.client.free(&port, true).await?;
            }
        }
        Ok(())
    }

    /// Explains why Neutron refused to create or bind `port`. If another port in the same network
    /// has the NIC's MAC address, adds the id of that port to the error.
    async fn explain(&self, error: ProvisionError, port: &Value, card: &Card) -> ProvisionError {
        if !error.is_final {
            return error;
        }
        let holders = self.client.holders(card).await.unwrap_or_default();
        let is_rival =
            |other: &&Value| other["network_id"] == port["network_id"] && other["id"] != port["id"];
        match holders.iter().find(is_rival) {
            // The caller has just deleted all leftover ramdisk ports, so a delayed earlier request
            // must have created `other` in the meantime. The error is transient, because the next
            // attempt reuses or deletes `other`.
            Some(other) if self.is_leftover(other) => ProvisionError::transient(error.text),
            Some(other) => ProvisionError::permanent(format!(
                "{error} Port {} has that address; delete that port, or give it another one",
                text(&other["id"])
            )),
            None => error,
        }
    }

    /// Unbinds the instance ports that should no longer be connected.
    async fn leave(&self) -> Result<(), ProvisionError> {
        for vif in self.request.vifs.iter().filter(|vif| !vif.is_wanted) {
            let mut port = self.client.port(&vif.id).await?;
            if self.request.checks_vifs {
                port = Some(self.usable(port, &vif.id)?);
            }
            if let Some(port) = port
                && (port["binding:host_id"] == self.request.node.to_string()
                    || has_address(&port, &vif.card))
            {
                // A bond without an address has that of its port, in the installed system too.
                self.client.free(&port, vif.card.address.is_some()).await?;
            }
        }
        if self.request.leaves_all {
            for port in self.ports("binding:host_id").await? {
                let mut wanted = self.request.vifs.iter().filter(|vif| vif.is_wanted);
                if ![OWNER, SUBPORT].contains(&text(&port["device_owner"]))
                    && !wanted.any(|vif| port["id"] == *vif.id)
                {
                    self.client.free(&port, true).await?;
                }
            }
        }
        Ok(())
    }
}

impl Networks for NeutronClient {
    fn connect<'a>(
        &'a self,
        request: Connection,
        is_node: IsNode<'a>,
    ) -> BoxFuture<'a, Result<(), ProvisionError>> {
        Box::pin(async move {
            // A MAC address must be unique within a network, so unwanted ports are removed first.
            let rewiring = Rewiring {
                client: self,
                request: &request,
                is_node,
            };
            rewiring.leave().await?;
            let mut ports = rewiring.connect_ramdisk().await?;
            // A ramdisk needs only one working NIC, and the ramdisk's network might not reach the
            // physical networks of the other NICs. So ignore the ports whose binding has failed,
            // unless all have failed.
            let may_work = |port: &Value| !check_active(port).is_err_and(|error| error.is_final);
            if ports.iter().any(may_work) {
                ports.retain(may_work);
            }
            for vif in request.vifs.iter().filter(|vif| vif.is_wanted) {
                ports.push(rewiring.bind(vif).await?);
            }
            ports
                .iter()
                .filter(|_| request.awaits_switch)
                .try_for_each(check_active)
        })
    }

    fn reserve<'a>(
        &'a self,
        request: Connection,
        is_node: IsNode<'a>,
    ) -> BoxFuture<'a, Result<(), ProvisionError>> {
        Box::pin(async move {
            let rewiring = Rewiring {
                client: self,
                request: &request,
                is_node,
            };
            for vif in &request.vifs {
                rewiring.reserve(vif).await?;
            }
            Ok(())
        })
    }

    fn network_data(&self, vifs: Vec<Vif>) -> BoxFuture<'_, Result<Option<Value>, ProvisionError>> {
        Box::pin(async move { self.describe(&vifs).await })
    }

    fn ramdisk_network_data(
        &self,
        node: NodeId,
        vifs: Vec<Vif>,
    ) -> BoxFuture<'_, Result<Option<Value>, ProvisionError>> {
        Box::pin(self.describe_ramdisk(node, vifs))
    }

    fn find_vif(
        &self,
        vif: Box<str>,
        tenant: Tenant,
    ) -> BoxFuture<'_, Result<Vec<Box<str>>, ProvisionError>> {
        Box::pin(async move {
            let is_own = |port: &Value| tenant.may_use(port["project_id"].as_str());
            let port = self.port(&vif).await?.filter(is_own);
            let port = port.ok_or_else(|| {
                ProvisionError::permanent(format!(
                    "Neutron has no port {vif} that this node may use"
                ))
            })?;
            if port["device_owner"] == SUBPORT {
                return Err(ProvisionError::permanent(format!(
                    "port {vif} is a subport of a trunk; attach the parent port of the trunk"
                )));
            }
            // A project's port can be in a network of another project, so look up the network
            // without restricting the project.
            let any = Tenant::default();
            let network = self.network(text(&port["network_id"]), &any).await?;
            let all = physical_networks(&network);
            if all.len() > 1
                && let Some(own) = self.routed_physical_network(&port).await?
            {
                return Ok(vec![own]);
            }
            Ok(all)
        })
    }
}
