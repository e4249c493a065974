//! Checks that a deploy agent runs in the machine of its node. With a network boot, only a MAC
//! address ties the two together, and lists of machines have swapped ones.

use super::Inner;
use baton_model::hardware::bmc_target;
use baton_model::machine::{Inventory, ProvisionError};
use baton_model::nic;
use baton_model::node::inspected::bmc_addresses;
use baton_model::node::power::PowerState;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::state::{Attribute, ClusterState};
use futures_util::future::join_all;
use std::net::IpAddr;
use std::sync::Arc;

/// How many names of other BMCs are resolved for one boot: those of a rack.
const NAMES_MAX: usize = 64;

/// Whether the node's BMC has one of `addresses`; `None` if its name cannot be resolved.
async fn has_bmc(node: &NodeRecord, addresses: &[IpAddr]) -> Option<bool> {
    let own = baton_http::addresses_of(bmc_target(node).ok()?.host()?).await;
    (!own.is_empty()).then(|| own.iter().any(|one| addresses.contains(one)))
}

impl Inner {
    /// Fails if the machine with this inventory has the BMC of another node. An address that no
    /// node has proves nothing, because a proxy or NAT can be between the conductor and the BMC.
    /// Behind those, a BMC can also have the address of one in another network.
    pub(super) async fn check_machine(
        &self,
        node: &NodeRecord,
        found: &Inventory,
    ) -> Result<(), ProvisionError> {
        let addresses = bmc_addresses(found);
        if addresses.is_empty() || has_bmc(node, &addresses).await != Some(false) {
            return Ok(());
        }
        let others: Vec<Arc<NodeRecord>> = {
            let state = self.records.state.read();
            let with_address = addresses
                .iter()
                .flat_map(|ip| state.with_bmc_host(&ip.to_string()));
            // The machine was started for its true node, whose work runs or has just failed.
            let failed = [ProvisionState::CleanFailed, ProvisionState::DeployFailed];
            let failed = failed
                .into_iter()
                .flat_map(|one| state.nodes_with(Attribute::ProvisionState(one)));
            let all = with_address.chain(state.expecting_agents()).chain(failed);
            let all = all.filter(|other| may_have_booted(&state, node, other, found));
            all.take(NAMES_MAX).cloned().collect()
        };
        let results = join_all(others.iter().map(|other| has_bmc(other, &addresses))).await;
        let mut pairs = others.iter().zip(results);
        let other = pairs.find(|(_, has)| *has == Some(true));
        other.map_or(Ok(()), |(other, _)| {
            Err(ProvisionError::permanent(format!(
                "the machine that has booted has the BMC of node {}, so its disks were not touched; correct the MAC addresses of both nodes",
                other.id
            )))
        })
    }
}

/// Whether the machine of `other` can be the one that has booted for `node`, if their BMC addresses
/// say so.
fn may_have_booted(
    state: &ClusterState,
    node: &NodeRecord,
    other: &NodeRecord,
    found: &Inventory,
) -> bool {
    // A child node, such as a DPU, can see the BMC of its parent.
    if node.parent_node == Some(other.id) || other.parent_node == Some(node.id) {
        return false;
    }
    let mut owners = (found.ports.iter()).filter_map(|port| nic::node_of(state, &port.mac));
    let targets = bmc_target(node).ok().zip(bmc_target(other).ok());
    let is_forwarded = targets.is_some_and(|(own, theirs)| own.has_other_port(&theirs));
    let is_off = other.power_state == Some(PowerState::Off) && other.wants_power_sync();
    let rests = !other.is_locked()
        && match other.provision_state {
            // It boots from its disk.
            ProvisionState::Active => true,
            ProvisionState::Available | ProvisionState::Manageable => is_off,
            _ => false,
        };
    owners.any(|owner| owner.id == other.id) || !is_forwarded && !rests
}
