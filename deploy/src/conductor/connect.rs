//! Connects a machine to its networks and volumes, for as long as the work lasts that has asked for it.

use super::{Inner, volumes};
use crate::switch::Machine;
use baton_model::authority::cables::other_user;
use baton_model::machine::{AgentFailure, Network};
use baton_model::node::intent::IntentKind;
use baton_model::node::intent::Rewiring::Detach;
use baton_model::node::record::NodeRecord;
use baton_model::object::Kind;
use baton_model::state::ClusterState;
use std::time::Duration;

/// How often it looks whether the work still has its lock: less than the next work takes to get it and to send a request.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Refuses to put a switch port into a network while another node uses it.
fn check_cables(
    state: &ClusterState,
    node: &NodeRecord,
    wanted: Network,
) -> Result<(), AgentFailure> {
    let work = node.intent.as_ref().map(|intent| &intent.kind);
    let leaves = wanted == Network::Nothing || matches!(work, Some(IntentKind::Connect(Detach(_))));
    if leaves || !matches!(&*node.interfaces.network, "neutron" | "ironic-networking") {
        return Ok(());
    }
    for port in state.objects().of_node(node.id, Kind::Port, None) {
        if let Some(other) = other_user(state, node, port) {
            return Err(AgentFailure::never(format!(
                "port {} names a switch port that node {other} is using; correct local_link_connection of one of them",
                port.id
            )));
        }
    }
    Ok(())
}

impl Inner {
    /// Sends no further request once the work has lost its lock: that could undo what the next work has done.
    pub(super) async fn connect(
        &self,
        node: &NodeRecord,
        wanted: Network,
    ) -> Result<(), AgentFailure> {
        let lock = |node: &NodeRecord| node.intent.as_ref().map(|intent| (intent.id, intent.epoch));
        let is_held = || {
            self.records
                .state
                .read()
                .node(node.id)
                .and_then(|now| lock(now))
                == lock(node)
        };
        let lost = async {
            while is_held() {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = lost => Err(AgentFailure::later("the work has lost its lock")),
            done = self.ask_services(node, wanted) => done,
        }
    }

    async fn ask_services(&self, node: &NodeRecord, wanted: Network) -> Result<(), AgentFailure> {
        let state = &self.records.state;
        check_cables(&state.read(), node, wanted)?;
        match (&*node.interfaces.network, &self.neutron) {
            ("flat" | "neutron", Some(neutron)) => neutron.connect(state, node, wanted).await?,
            ("ironic-networking", _) => {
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
