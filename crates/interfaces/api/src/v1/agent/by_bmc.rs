//! Identifies a machine without ports by the address of its BMC, which the agent reads in-band.

use super::refusal::{Reason, Refusal};
use crate::cluster::Cluster;
use baton_model::boot_report::{has_port, is_found_by_bmc};
use baton_model::hardware::bmc_target;
use baton_model::ids::NodeId;
use baton_model::inspection::report::is_inspecting;
use baton_model::machine::Inventory;
use baton_model::node::inspected::bmc_addresses;
use baton_model::node::record::NodeRecord;
use baton_model::state::ClusterState;
use std::net::IpAddr;
use std::sync::Arc;

/// Returns the address or the name of a node's BMC.
fn host_of(node: &NodeRecord) -> Option<String> {
    bmc_target(node).ok()?.host().map(str::to_owned)
}

/// Returns the node that is being inspected and has the BMC of this machine.
pub(super) async fn find(
    cluster: &Cluster,
    found: &Inventory,
    macs: &[String],
) -> Result<Arc<NodeRecord>, Refusal> {
    let addresses = bmc_addresses(found);
    let allows_unmanaged = cluster.options().inspection.allows_unmanaged;
    let mut nodes: Vec<Arc<NodeRecord>> = {
        let state = cluster.state();
        let inspected = state.expecting_agents().filter(|node| is_inspecting(node));
        let wanted = inspected.filter(|node| allows_unmanaged || is_found_by_bmc(&state, node));
        wanted.cloned().collect()
    };
    let all: Vec<Option<String>> = nodes.iter().map(|node| host_of(node)).collect();
    let (mut hosts, names): (Vec<String>, Vec<String>) =
        (all.iter().flatten().cloned()).partition(|host| host.parse::<IpAddr>().is_ok());
    hosts.retain(|host| host.parse().is_ok_and(|ip| addresses.contains(&ip)));
    if !names.is_empty() && !addresses.is_empty() {
        hosts.extend(cluster.resolver.having(names, &addresses).await);
    }
    let mut all = all.iter();
    nodes.retain(|_| matches!(all.next(), Some(Some(host)) if hosts.contains(host)));
    let (Some(node), Some(address)) = (nodes.first(), addresses.first()) else {
        let reason = Reason::UnknownBmc(macs.to_vec(), addresses.first().copied());
        return Err(Refusal::unknown(reason));
    };
    // The machine of any other node without ports can be running the ramdisk too. If this node got
    // its ports, the next deployment would overwrite that machine.
    hosts.extend(addresses.iter().map(IpAddr::to_string));
    let is_rival =
        |state: &ClusterState, other: &NodeRecord| other.id != node.id && !has_port(state, other);
    if nodes.len() > 1 || !allows_unmanaged && first_with(cluster, &hosts, is_rival).is_some() {
        let reason = Reason::SharedBmc(macs.to_vec(), *address);
        return Err(Refusal { nodes, reason });
    }
    Ok(Arc::clone(node))
}

/// Returns a node that is `wanted` and whose BMC is one of `hosts`.
pub(super) fn first_with(
    cluster: &Cluster,
    hosts: &[String],
    wanted: impl Fn(&ClusterState, &NodeRecord) -> bool,
) -> Option<NodeId> {
    let state = &cluster.copy();
    let mut nodes = hosts.iter().flat_map(|host| state.with_bmc_host(host));
    nodes.find(|node| wanted(state, node)).map(|node| node.id)
}
