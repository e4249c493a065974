//! Metrics of the cluster and its nodes, computed at each scrape; see `cache` for large fleets. All
//! conductors that are up to date report the same values, except for those of their own member.

use super::cluster::Counts;
use super::scrape::{Scrape, on_scrape};
use super::{Admin, ApiPorts};
use baton_model::node::held::HoldReason;
use baton_model::node::provision::ProvisionState;
use baton_model::node::record::Fault;
use baton_model::port::cluster::ClusterReport;
use baton_model::state::ConductorStatus::{Down, Draining, Up};
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// Registers the cluster metrics for one scrape.
pub(super) async fn register(registry: &mut Registry, admin: &Arc<Admin>) {
    let (counts, admin) = (Counts::get(admin).await, Arc::clone(admin));
    on_scrape(registry, move |out| write(out, &admin.ports, &counts));
}

fn write(out: &mut Scrape<'_>, ports: &ApiPorts, counts: &Counts) -> fmt::Result {
    let (state, now) = (&ports.state, ports.env.clock.wall());
    let conductors = [("down", Down), ("draining", Draining), ("up", Up)].map(|(label, status)| {
        let state = state.read();
        let all = state.conductors().values();
        (label, all.filter(|one| one.status == status).count() as u64)
    });
    let mut unhealthy = BTreeMap::from([("Warning", 0), ("Critical", 0)]);
    unhealthy.extend(&counts.unhealthy);
    let mut held = BTreeMap::from(HoldReason::ALL.map(|reason| (reason.as_str(), 0)));
    held.extend(&counts.held);
    let has_hold = state.read().corrections().hold_at(now).is_some();
    let report = ports.cluster.report();
    let (has_leader, has_intruder) = (report.leader.is_some(), report.intruder.is_some());
    let mut provision = BTreeMap::from(ProvisionState::ALL.map(|state| (state.as_str(), 0)));
    provision.extend(&counts.provision);
    let mut faults = BTreeMap::from(Fault::ALL.map(|fault| (fault.as_str(), 0)));
    faults.extend(&counts.faults);
    let unowned = counts.owned.get(&None).copied().unwrap_or(0);

    let help = "Whether this conductor knows the leader of the cluster";
    out.gauge("baton_cluster_has_leader", help, has_leader.into())?;
    let help = "Whether a conductor of another cluster treats this one as a member";
    out.gauge("baton_cluster_has_intruder", help, has_intruder.into())?;
    let help = "Whether this is `baton observe`, which changes nothing";
    out.gauge("baton_observing", help, ports.observer.is_some().into())?;
    let help = "Nodes in maintenance";
    out.gauge("baton_nodes_in_maintenance", help, counts.maintenance)?;
    let help = "Nodes that no live conductor manages";
    out.gauge("baton_nodes_without_conductor", help, unowned)?;
    let help = "Whether an operator holds all power corrections of the cluster";
    out.gauge("baton_power_corrections_held", help, has_hold.into())?;
    let help = "Nodes whose power change waits for its turn";
    out.gauge("baton_nodes_queued", help, counts.queued)?;
    let help = "Rollouts that too many failures have stopped";
    let stopped = state.read().rollouts().stopped().count();
    out.gauge("baton_rollouts_stopped", help, stopped as u64)?;
    let help = "Conductors of the cluster by status";
    out.gauges("baton_conductors", help, "status", conductors)?;
    let help = "Nodes by provision state";
    out.gauges("baton_nodes", help, "provision_state", provision)?;
    let help = "Nodes with a fault, by kind";
    out.gauges("baton_nodes_with_fault", help, "fault", faults)?;
    let help = "Nodes outside maintenance whose hardware health is not OK";
    out.gauges("baton_nodes_unhealthy", help, "health", unhealthy)?;
    let help = "Nodes whose power state waits for an operator's decision, by reason";
    out.gauges("baton_nodes_held", help, "reason", held)?;
    write_member(out, &report)
}

/// Writes the metrics of this conductor's consensus, storage and clock.
fn write_member(out: &mut Scrape<'_>, report: &ClusterReport) -> fmt::Result {
    let members = report.members.iter();
    let known = members.filter_map(|member| Some((member, member.health.as_ref()?)));
    let own = known.clone().find(|(member, _)| member.id == report.me);
    let own = own.map(|(_, health)| health.clone()).unwrap_or_default();
    let newest = known.clone().map(|(_, health)| health.applied.0).max();
    let lag = newest.unwrap_or(0).saturating_sub(own.applied.0);
    let round_trips = known.filter_map(|(member, health)| {
        Some((&*member.host, Duration::from_millis(health.round_trip_ms?)))
    });
    let is_impaired = own.impairment.is_some();
    let sync_s = Duration::from_millis(own.sync_ms).as_secs_f64();
    let offset_s = own.clock_offset_ms as f64 / 1000.0;

    let help = "Elections since the cluster was created (the Raft term)";
    out.counter("baton_cluster_elections", help, report.term)?;
    let help = "Sessions that this conductor has lost";
    out.counter("baton_cluster_sessions_lost", help, report.sessions_lost)?;
    let help = "Log entries that another conductor has applied, and this one has not";
    out.gauge("baton_cluster_lag_entries", help, lag)?;
    let help = "Round trip to each other conductor that responds";
    out.durations(
        "baton_cluster_round_trip_seconds",
        help,
        "peer",
        round_trips,
    )?;
    let help = "Whether this conductor has given up its nodes because it cannot serve them";
    out.gauge("baton_conductor_impaired", help, is_impaired.into())?;
    let help = "How far this host's clock is ahead of the median of all conductors' clocks";
    out.optional_gauge("baton_clock_offset_seconds", help, Some(offset_s))?;
    let help = "Duration of the last write to the store, or of the one in progress";
    out.optional_gauge("baton_store_sync_seconds", help, Some(sync_s))?;
    let help = "Free disk space that the next start needs, beyond what the conductor has reserved";
    out.gauge(
        "baton_store_unreserved_bytes",
        help,
        report.unreserved_bytes,
    )?;
    let storage = own.storage.unwrap_or_default();
    let help = "Size of the records, as it counts towards the quota";
    out.gauge("baton_store_records_bytes", help, storage.record_bytes)?;
    let help = "Size of the records from which this conductor refuses requests that add data";
    out.gauge("baton_store_quota_bytes", help, storage.quota_bytes)?;
    let help = "Large fields that are damaged here, and that no other conductor has supplied";
    out.gauge("baton_store_damaged_fields", help, storage.damaged)?;
    let help = "Damaged large fields that this conductor has repaired";
    out.counter("baton_store_repairs", help, storage.repaired)?;
    let help = "Size of the store on disk";
    out.optional_gauge("baton_store_size_bytes", help, report.disk_bytes)
}
