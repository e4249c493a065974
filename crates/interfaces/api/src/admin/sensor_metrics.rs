//! The sensor readings and events of this conductor's nodes as metrics. The metrics are aggregates:
//! they have no label for individual nodes or sensors.

use super::scrape::Scrape;
use baton_model::machine::{Health, Measure, SensorCounts, SensorDigest, SensorKind, Unit};
use prometheus_client::metrics::MetricType;
use std::fmt;

pub(super) fn write(
    out: &mut Scrape<'_>,
    counts: SensorCounts,
    nodes: &[SensorDigest],
) -> fmt::Result {
    let reads = [
        ("complete", counts.complete),
        ("incomplete", counts.incomplete),
    ];
    let entries = Health::ALL.map(|health| (health.as_str(), counts.entries[health as usize]));
    let by_health = SensorKind::ALL.into_iter().flat_map(|kind| {
        Health::ALL.map(|health| {
            let worst = nodes.iter().map(|node| node.worst[kind as usize]);
            let count = worst.filter(|worst| *worst == Some(health)).count();
            ([kind.as_str(), health.as_str()], count as u64)
        })
    });
    let peaks = |unit: Unit| {
        let peaks = nodes.iter().map(move |node| node.peaks[unit as usize]);
        peaks.flatten().map(Measure::value)
    };
    let celsius = peaks(Unit::Celsius).reduce(f64::max);
    let watts = peaks(Unit::Watts).reduce(|sum, one| sum + one);

    let help = "Finished reads of all sensors of a machine";
    out.counters("baton_sensor_reads", help, "outcome", reads)?;
    let help = "Entries that have appeared in the event log of a BMC between two reads";
    out.counters("baton_bmc_log_entries", help, "severity", entries)?;
    let (name, labels) = ("baton_sensor_nodes", ["kind", "health"]);
    let help = "Nodes of this conductor by the worst health among their sensors of a kind";
    out.family(MetricType::Gauge, name, help, labels, by_health)?;
    let help = "Highest temperature in the machines of this conductor";
    out.optional_gauge("baton_sensor_temperature_max_celsius", help, celsius)?;
    let help = "Sum of the highest power reading of each machine of this conductor";
    out.optional_gauge("baton_sensor_power_watts", help, watts)
}
