//! Tells two boards with one UUID from one machine that two nodes name (ADR 70).

use crate::direct_calls::DirectCalls;
use crate::shared::Shared;
use baton_engine::pool::Priority;
use baton_model::env::Mono;
use baton_model::hardware::PowerDriver;
use baton_model::json::Json;
use baton_model::machine::{Call, CallResponse, Inventory, PowerRead};
use baton_model::node::identity::names_lead_to_two_bmcs;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two comparisons. A comparison can take two hundred requests, and an operator
/// who has corrected a name waits no longer than this.
const REPEAT_AFTER: Duration = Duration::from_secs(30);

/// Returns the node that may have the machine of this read.
pub(crate) fn twin_in(
    state: &ClusterState,
    node: &NodeRecord,
    read: &PowerRead,
) -> Option<Arc<NodeRecord>> {
    state.node(state.twin_of(node, read.uuid?)?).cloned()
}

/// The result of comparing the machines of two nodes.
pub(crate) struct Comparison {
    pub(crate) differ: bool,
    /// Whether the BMCs have reported different machines. A name can lead elsewhere tomorrow.
    is_final: bool,
    /// The `driver_info` of both.
    of: [Json; 2],
    at: Mono,
}

impl Comparison {
    /// Compares the addresses behind the names of the BMCs, and then what the BMCs report.
    pub(crate) async fn of(shared: &Shared, node: &NodeRecord, twin: &NodeRecord) -> Self {
        let names_differ = match shared.bmc_ports.get() {
            Some(ports) => names_lead_to_two_bmcs(&*ports.machines, node, twin).await,
            None => false,
        };
        let is_final = !names_differ && reports_differ(shared, node, twin).await;
        Self {
            differ: names_differ || is_final,
            is_final,
            of: [node, twin].map(|one| one.driver_info.clone()),
            at: shared.env.clock.now(),
        }
    }

    /// Whether the result still holds. Two machines stay two, also if one BMC stops responding.
    pub(crate) fn holds(&self, node: &NodeRecord, twin: &NodeRecord, now: Mono) -> bool {
        self.of.iter().eq([&node.driver_info, &twin.driver_info])
            && (self.is_final || now.since(self.at) < REPEAT_AFTER)
    }
}

async fn reports_differ(shared: &Shared, node: &NodeRecord, twin: &NodeRecord) -> bool {
    // baton reads no inventory over IPMI.
    if [node, twin].map(PowerDriver::of) != [PowerDriver::Redfish; 2] {
        return false;
    }
    let (own, theirs) = tokio::join!(biased; inventory(shared, node), inventory(shared, twin));
    own.zip(theirs)
        .is_some_and(|(own, theirs)| own.is_of_other_machine(&theirs))
}

async fn inventory(shared: &Shared, node: &NodeRecord) -> Option<Box<Inventory>> {
    let bmc = DirectCalls::new(shared, &shared.state.read(), node, Priority::User).ok()?;
    let response = bmc.call(Call::ReadInventory).await;
    bmc.close();
    match response {
        Ok(CallResponse::Inventory(found)) => Some(found),
        _ => None,
    }
}
