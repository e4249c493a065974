//! Connects a machine to its networks and volumes.

use super::{Inner, volumes};
use crate::switch::Machine;
use baton_model::authority::cables::other_user;
use baton_model::hardware::NetworkInterface::{Flat, IronicNetworking, Neutron};
use baton_model::machine::{Network, ProvisionError};
use baton_model::node::intent::IntentKind;
use baton_model::node::intent::Rewiring::{Attach, Detach};
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::state::ClusterState;

/// Refuses to connect the machine to a network if another node is using one of the machine's switch
/// ports.
fn check_cables(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: Network,
) -> Result<(), ProvisionError> {
    let work = node.intent.as_ref().map(|intent| &intent.kind);
    let leaves = wanted == Network::Nothing || matches!(work, Some(IntentKind::Connect(Detach(_))));
    if leaves || !matches!(node.interfaces.network, Neutron | IronicNetworking) {
        return Ok(());
    }
    for port in state.objects().of_node(node.id, Kind::Port, None) {
        if let Some(other) = other_user(state, node, port) {
            return Err(ProvisionError::permanent(format!(
                "port {} names a switch port that node {other} is using; correct local_link_connection of one of them",
                port.id
            )));
        }
    }
    Ok(())
}

impl Inner {
    pub(super) async fn connect(
        &self,
        node: &NodeRecord,
        wanted: Network,
    ) -> Result<(), ProvisionError> {
        let state = &self.records.state;
        let work = node.intent.as_ref().map(|intent| &intent.kind);
        if let Some(neutron) = &self.neutron
            && matches!(work, Some(IntentKind::Connect(Attach)))
            && !node.provision_state.is_deployed()
        {
            return neutron.reserve(state, node).await;
        }
        check_cables(&state.read(), node, wanted)?;
        match (&node.interfaces.network, &self.neutron) {
            (Flat | Neutron, Some(neutron)) => neutron.connect(state, node, wanted).await?,
            (IronicNetworking, _) => {
                let machine = Machine::of(&state.read(), node);
                self.switches.connect(&machine, wanted).await?;
            }
            _ => {}
        }
        match self.records.cinder(node) {
            Some(cinder) => volumes::connect(cinder, state, node, wanted).await,
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::{NodeId, WallMs};
    use baton_model::json::Json;
    use baton_model::node::provision::ProvisionState;
    use baton_model::object::Object;
    use baton_model::state::Stored;
    use std::sync::Arc;
    use uuid::Uuid;

    #[test]
    fn the_switch_port_of_a_running_machine_is_neither_connected_nor_reset_for_another() {
        let id = |number: u64| Uuid::from_u128(number.into());
        let records = [
            (1, ProvisionState::Active),
            (2, ProvisionState::DeployFailed),
        ];
        let records = records.map(|(number, state)| {
            let mut node = NodeRecord::new(NodeId(id(number)), "ipmi".into(), WallMs(0));
            (node.serial, node.provision_state) = (number, state);
            node.interfaces.network = "ironic-networking".into();
            let mut port = Object::new(Kind::Port, id(number), WallMs(0));
            (port.serial, port.node) = (number, Some(node.id));
            let link =
                r#"{"local_link_connection": {"switch_id": "00:53:00:00:00:01", "port_id": "7"}}"#;
            port.body = Json::parse(link).unwrap().into();
            [Stored::Node(Arc::new(node)), Stored::Object(Arc::new(port))]
        });
        let state = ClusterState::restore(records.into_iter().flatten());
        let [running, other] = [1, 2].map(|number| state.node(NodeId(id(number))).unwrap());
        for wanted in [Network::Ramdisk, Network::Instance] {
            assert_eq!(check_cables(&state, running, wanted), Ok(()));
            assert!(check_cables(&state, other, wanted).unwrap_err().is_final);
        }
        assert_eq!(check_cables(&state, other, Network::Nothing), Ok(()));
        assert!(Machine::of(&state, other).ports.is_empty());
        assert_eq!(Machine::of(&state, running).ports.len(), 1);
    }
}
