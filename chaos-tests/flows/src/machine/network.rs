//! The networks and volumes of a machine, as Neutron and Cinder store them. A tenant is identified
//! by the UUID of its instance.

use super::{Event, Machine};
use baton_model::hardware::NetworkInterface;
use baton_model::machine::Network;
use baton_model::node::intent::{IntentKind, Rewiring};
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use std::collections::BTreeSet;
use uuid::Uuid;

/// The networks and volumes that a machine is connected to.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Connections {
    /// Whether the machine has a port in the network of the deploy agent.
    pub ramdisk: bool,
    /// The tenants whose Neutron ports are bound to the machine.
    pub networks: BTreeSet<Uuid>,
    /// The tenants whose volumes are attached to the machine.
    pub volumes: BTreeSet<Uuid>,
}

impl Connections {
    /// Returns the connections that a node should have in a stable state without a ramdisk.
    #[must_use]
    pub fn of(node: &NodeRecord) -> Self {
        let mut connections = Self::default();
        if node.provision_state.is_deployed() {
            connections.add(node, Network::Instance);
        }
        connections
    }

    pub(super) fn has_volumes(&self) -> bool {
        !self.volumes.is_empty()
    }

    /// Removes unwanted connections, and then adds the wanted ones. Normally the only tenant port
    /// that is removed is that of the node's current instance. Other tenants' ports are removed
    /// only by a clean-up (`Rewiring::CleanUp`), or if `wanted` is `Network::Nothing`.
    pub(super) fn connect(&mut self, node: &NodeRecord, wanted: Network) {
        let reason = match node.intent.as_ref().map(|intent| &intent.kind) {
            Some(IntentKind::Connect(why)) => Some(why),
            _ => None,
        };
        let leaves_all = wanted == Network::Nothing || reason == Some(&Rewiring::CleanUp);
        self.ramdisk = false;
        self.networks
            .retain(|tenant| !leaves_all && Some(*tenant) != node.instance_uuid);
        // The volumes of a failed deployment stay until its instance is deleted.
        let keeps_volumes = match wanted {
            Network::Ramdisk => !node.provision_state.is_stable(),
            Network::Nothing => node.provision_state == ProvisionState::DeployFailed,
            Network::Instance => false,
        };
        self.volumes.retain(|_| keeps_volumes);
        self.add(node, wanted);
    }

    fn add(&mut self, node: &NodeRecord, wanted: Network) {
        let has_networks = node.interfaces.network == NetworkInterface::Neutron;
        self.ramdisk |= has_networks && wanted == Network::Ramdisk;
        let tenant = node.instance_uuid.filter(|_| wanted == Network::Instance);
        self.networks.extend(tenant.filter(|_| has_networks));
        self.volumes
            .extend(tenant.filter(|_| node.interfaces.has_volumes()));
    }
}

impl Machine {
    /// Simulates a `ProvisionCall::Connect` whose last Neutron or Cinder request is delayed until
    /// another conductor has taken over the node. `node` is the sender's outdated copy of the
    /// record.
    pub fn connect_late(&mut self, node: &NodeRecord, wanted: Network) {
        self.record(Event::LateRequest);
        match wanted {
            Network::Nothing => self.connections.connect(node, wanted),
            Network::Ramdisk | Network::Instance => self.connections.add(node, wanted),
        }
    }
}
