//! Connects a machine to its networks and volumes, for as long as the work lasts that has asked for it.

use super::{Inner, volumes};
use crate::switch::Machine;
use baton_model::machine::{AgentFailure, Network};
use baton_model::node::record::NodeRecord;
use std::time::Duration;

/// How often it looks whether the work still has its lock: less than the next work takes to get it and to send a request.
const LOOK_EVERY: Duration = Duration::from_millis(100);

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
