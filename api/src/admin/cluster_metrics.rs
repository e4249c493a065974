//! Metrics of the cluster and its nodes, computed at each scrape; see `cache` for large fleets. All
//! conductors that are up to date report the same values.

use super::cluster::{Counts, status};
use super::scrape::{Scrape, on_scrape};
use super::{Admin, ApiPorts};
use baton_model::node::held::HoldReason;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Registers the cluster metrics for one scrape.
pub(super) async fn register(registry: &mut Registry, admin: &Arc<Admin>) {
    let (counts, admin) = (Counts::get(admin).await, Arc::clone(admin));
    on_scrape(registry, move |out| write(out, &admin.ports, &counts));
}

fn write(out: &mut Scrape<'_>, ports: &ApiPorts, counts: &Counts) -> fmt::Result {
    let (state, now) = (&ports.state, ports.env.clock.wall());
    let mut conductors = BTreeMap::from([("up", 0), ("draining", 0), ("down", 0)]);
    for conductor in state.read().conductors().values() {
        *conductors.entry(status(conductor.status)).or_default() += 1;
    }
    let mut unhealthy = BTreeMap::from([("Warning", 0), ("Critical", 0)]);
    unhealthy.extend(&counts.unhealthy);
    let mut held = BTreeMap::from(HoldReason::ALL.map(|reason| (reason.as_str(), 0)));
    held.extend(&counts.held);
    let has_hold = state.read().corrections().hold_at(now).is_some();
    let report = ports.cluster.report();
    let (has_leader, has_intruder) = (report.leader.is_some(), report.intruder.is_some());
    let (provision, faults) = (counts.provision.clone(), counts.faults.clone());
    let unowned = counts.owned.get(&None).copied().unwrap_or(0);

    let help = "Whether this conductor knows the leader of the cluster";
    out.gauge("baton_cluster_has_leader", help, has_leader.into())?;
    let help = "Whether a conductor of another cluster treats this one as a member";
    out.gauge("baton_cluster_has_intruder", help, has_intruder.into())?;
    let help = "Nodes in maintenance";
    out.gauge("baton_nodes_in_maintenance", help, counts.maintenance)?;
    let help = "Nodes that no live conductor manages";
    out.gauge("baton_nodes_without_conductor", help, unowned)?;
    let help = "Whether an operator holds all power corrections of the cluster";
    out.gauge("baton_power_corrections_held", help, has_hold.into())?;
    let help = "Nodes whose power change waits for its turn";
    out.gauge("baton_nodes_queued", help, counts.queued)?;
    let help = "Conductors of the cluster by status";
    out.gauges("baton_conductors", help, "status", conductors)?;
    let help = "Nodes by provision state";
    out.gauges("baton_nodes", help, "provision_state", provision)?;
    let help = "Nodes with a fault, by kind";
    out.gauges("baton_nodes_with_fault", help, "fault", faults)?;
    let help = "Nodes outside maintenance whose hardware health is not OK";
    out.gauges("baton_nodes_unhealthy", help, "health", unhealthy)?;
    let help = "Nodes whose power state waits for an operator's decision, by reason";
    out.gauges("baton_nodes_held", help, "reason", held)
}
