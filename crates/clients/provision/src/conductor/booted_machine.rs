//! Checks that a deploy agent runs in the machine of its node. With a network boot, only a MAC
//! address ties the two together, and lists of machines have swapped ones.

use super::Inner;
use baton_model::hardware::bmc_target;
use baton_model::machine::{Inventory, ProvisionError};
use baton_model::node::inspected::bmc_addresses;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::NodeRecord;
use baton_model::state::Attribute;
use futures_util::future::join_all;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::lookup_host;
use tokio::time::timeout;

/// How many names of other BMCs are resolved for one boot: those of a rack.
const NAMES_MAX: usize = 64;
/// A name that takes longer counts as unknown. It is the C library's default for one name server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the node's BMC has one of `addresses`; `None` if its name cannot be resolved.
async fn has_bmc(node: &NodeRecord, addresses: &[IpAddr]) -> Option<bool> {
    let target = bmc_target(node).ok()?;
    if let Some(ip) = target.ip() {
        return Some(addresses.contains(&ip));
    }
    let found = timeout(LOOKUP_TIMEOUT, lookup_host((target.host()?, 0))).await;
    Some(found.ok()?.ok()?.any(|one| addresses.contains(&one.ip())))
}

impl Inner {
    /// Fails if the machine with this inventory has the BMC of another node. An address that no
    /// node has proves nothing, because a proxy or NAT can be between the conductor and the BMC.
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
            all.take(NAMES_MAX).cloned().collect()
        };
        let results = join_all(others.iter().map(|other| has_bmc(other, &addresses))).await;
        let mut pairs = others.iter().zip(results);
        let other = pairs.find(|(other, has)| *has == Some(true) && !are_relatives(node, other));
        other.map_or(Ok(()), |(other, _)| {
            Err(ProvisionError::permanent(format!(
                "the machine that has booted has the BMC of node {}, so its disks were not touched; correct the MAC addresses of both nodes",
                other.id
            )))
        })
    }
}

/// A child node, such as a DPU, can see the BMC of its parent.
fn are_relatives(one: &NodeRecord, other: &NodeRecord) -> bool {
    one.parent_node == Some(other.id) || other.parent_node == Some(one.id)
}
