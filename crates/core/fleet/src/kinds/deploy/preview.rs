//! Shows the plans of a deployment, and groups their findings by cause.

use super::finding::Finding;
use super::network::Network;
use super::plan::Plan;
use super::raid::Arrays;
use super::site::{ConductorHosts, Site};
use baton_admin_types::{DeployPlan, DeployPreview, FailureCause};
use baton_model::boot_report::has_port;
use baton_model::hardware::Provided;
use baton_model::node::identity::names_lead_to_two_bmcs;
use baton_model::node::record::NodeRecord;
use baton_model::port::machine::Machines;
use baton_model::rollout::{Deployment, Unbootable};
use baton_model::state::ClusterState;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Beyond this many causes, further ones lose their details, such as the name of another node.
/// Nobody reads more, and a rollout stores them.
const DETAILED_MAX: usize = 50;

fn add<T: Ord>(causes: &mut BTreeMap<String, BTreeSet<T>>, finding: &Finding, node: T) {
    let text = match causes.len() < DETAILED_MAX {
        true => finding.to_string(),
        false => finding.cause.to_string(),
    };
    causes.entry(text).or_default().insert(node);
}

/// Returns the plans of the first `limit` nodes, and the findings of all, as far as they do not
/// depend on the image.
#[must_use]
pub fn preview(
    state: &ClusterState,
    conductors: &ConductorHosts,
    nodes: &[Arc<NodeRecord>],
    limit: usize,
    provided: Provided,
    wanted: &Deployment,
) -> DeployPreview {
    let (mut causes, mut from_file) = (BTreeMap::new(), HashMap::new());
    let (mut machines, mut with_raid) = (Vec::new(), Vec::new());
    for node in nodes {
        let plan = Plan::new(state, node, wanted, Arrays::expected(node, provided));
        with_raid.extend(plan.volumes.as_ref().map(|_| node.label()));
        for finding in plan.findings_without_request() {
            add(&mut causes, &finding, node.label());
        }
        if wanted.network.is_some() {
            let addresses = plan.network.as_ref().map(Network::static_addresses);
            from_file.insert(node.id, addresses.unwrap_or_default());
        }
        if machines.len() < limit {
            let unknown = || ("unknown".to_owned(), "invalid".to_owned());
            let network = plan.network.as_ref();
            let (port, address) = network.map_or_else(unknown, |one| one.describe(state, node));
            machines.push(DeployPlan {
                node: node.label(),
                disk: plan.disk.text,
                disk_with_raid: plan.disk_with_raid,
                port,
                address,
            });
        }
    }
    let site = Site::new(state, conductors, &from_file);
    for node in nodes {
        for finding in site.findings(node) {
            add(&mut causes, &finding, node.label());
        }
    }
    let warnings = causes.into_iter().map(|(cause, nodes)| FailureCause {
        cause,
        nodes: nodes.into_iter().collect(),
    });
    DeployPreview {
        machines,
        warnings: warnings.collect(),
        raid: with_raid,
        left_out_by_image: 0,
    }
}

/// Returns the nodes that are probably the machine of another node, and have no port. Their
/// inspection would restart that machine. Earlier versions let two nodes store one UUID in
/// `driver_info`, so the conductor does not refuse their commands.
pub async fn twins(
    state: &ClusterState,
    machines: &dyn Machines,
    nodes: &[Arc<NodeRecord>],
) -> Unbootable {
    const CAUSE: &str =
        "it has no port, and the system UUID of another node, which is probably the same machine";
    let mut causes = BTreeMap::new();
    for node in nodes.iter().filter(|node| !has_port(state, node)) {
        if let Some(uuid) = node.system_uuid()
            && let Some(other) = state.other_with_system_uuid(node.id, uuid)
            && node.may_be_machine_of(other)
            && !names_lead_to_two_bmcs(machines, node, other).await
        {
            add(
                &mut causes,
                &Finding::certain(CAUSE).with(other.label()),
                node.id,
            );
        }
    }
    causes.into_iter().collect()
}
