//! Metrics for the staleness SLO, which limits the time since a node's power state was last read.
//! The values are read from the conductor's counters at each scrape.

use super::scrape::{Scrape, on_scrape};
use super::sensor_metrics;
use baton_model::machine::Discard;
use baton_model::node::provision::ProvisionState;
use baton_model::port::machine::Machines;
use baton_model::port::power::PowerReports;
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::Arc;

/// Registers the metrics of this conductor's nodes: the age of their power states, their sensor
/// readings, and the discarded responses of their BMCs.
pub fn register_power_metrics(
    registry: &mut Registry,
    power: Arc<dyn PowerReports>,
    machines: Arc<dyn Machines>,
) {
    on_scrape(registry, move |out| {
        let help = "IPMI datagrams that have failed a check, or came too late";
        let counts = Discard::NAMES.into_iter().zip(machines.discarded());
        out.counters("baton_bmc_responses_discarded", help, "reason", counts)?;
        write(out, &*power)
    });
}

/// Upper bounds of the age buckets, in seconds.
const EDGES_S: [u64; 8] = [15, 30, 60, 120, 240, 600, 1800, 86_400];

fn write(out: &mut Scrape<'_>, power: &dyn PowerReports) -> fmt::Result {
    let report = power.here(0);
    let (unconfirmed, threshold) = (report.unconfirmed, power.stale_after().as_secs());
    let read_by = [
        ("sync", report.ages.count() + unconfirmed),
        ("recovery", report.recovering),
        ("nobody", report.unwatched),
    ];
    let within = EDGES_S.map(|edge| (edge.to_string(), report.ages.within(edge)));
    let shares = [("0.5", 500), ("0.9", 900), ("0.99", 990), ("1", 1000)].into_iter();
    let ages = shares.filter_map(|(share, permille)| Some((share, report.ages.at(permille)?)));

    let help = "Times that power sync has restored the recorded power state of a machine";
    out.counter("baton_power_corrections", help, power.corrected())?;
    let help = "Times that a node of this conductor has entered a failed provision state";
    let failures = ProvisionState::failed().map(|state| (state.as_str(), power.failures(state)));
    out.counters(
        "baton_provision_failures",
        help,
        "provision_state",
        failures,
    )?;
    let help = "Nodes of this conductor by what polls their power state";
    out.gauges("baton_power_state_nodes", help, "read_by", read_by)?;
    let help = "Nodes of this conductor whose BMCs report power changes as events";
    let by = [
        ("stream", report.streams),
        ("subscription", report.subscriptions),
    ];
    out.gauges("baton_power_state_event_nodes", help, "by", by)?;
    let name = "baton_power_state_confirmed_within_nodes";
    let help = "Nodes whose power state was confirmed within this number of seconds";
    out.gauges(name, help, "seconds", within)?;
    let help = "Quantiles of the time since the last successful power state read";
    out.gauges("baton_power_state_age_seconds", help, "share", ages)?;
    let help = "Nodes whose power state this conductor has never confirmed";
    out.gauge("baton_power_state_unconfirmed_nodes", help, unconfirmed)?;
    let help = "Nodes whose power state is older than the staleness threshold";
    out.gauge("baton_power_state_stale_nodes", help, report.stale)?;
    let help = "The staleness threshold";
    out.gauge("baton_power_state_stale_after_seconds", help, threshold)?;
    sensor_metrics::write(out, power.sensor_counts(), &power.sensors())
}
