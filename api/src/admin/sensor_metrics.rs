//! The sensor readings and events of this conductor's nodes as metrics. No label names a node or a
//! sensor.

use baton_model::machine::{Health, Measure, SensorCounts, SensorDigest, SensorKind, Unit};
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use std::fmt;

pub(super) fn encode(nodes: &[SensorDigest], encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let help = "Nodes of this conductor by the worst health among their sensors of a kind";
    let mut family =
        encoder.encode_descriptor("baton_sensor_nodes", help, None, MetricType::Gauge)?;
    for kind in SensorKind::ALL {
        for health in Health::ALL {
            let these = nodes
                .iter()
                .filter(|node| node.worst[kind as usize] == Some(health));
            let count = i64::try_from(these.count()).unwrap_or(i64::MAX);
            let labels = [("kind", kind.as_str()), ("health", health.as_str())];
            ConstGauge::new(count).encode(family.encode_family(&labels)?)?;
        }
    }
    let peaks = |unit: Unit| {
        nodes
            .iter()
            .filter_map(move |node| node.peaks[unit as usize].map(Measure::value))
    };
    for (name, help, value) in [
        (
            "baton_sensor_temperature_max_celsius",
            "Highest temperature in the machines of this conductor",
            peaks(Unit::Celsius).reduce(f64::max),
        ),
        (
            "baton_sensor_power_watts",
            "Sum of the highest power reading of each machine of this conductor",
            peaks(Unit::Watts).reduce(|sum, one| sum + one),
        ),
    ] {
        let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        if let Some(value) = value {
            ConstGauge::new(value).encode(metric)?;
        }
    }
    Ok(())
}

pub(super) fn encode_counts(
    counts: SensorCounts,
    encoder: &mut DescriptorEncoder<'_>,
) -> fmt::Result {
    let reads = [
        ("complete", counts.complete),
        ("incomplete", counts.incomplete),
    ];
    let entries = Health::ALL.map(|health| (health.as_str(), counts.entries[health as usize]));
    for (name, help, label, values) in [
        (
            "baton_sensor_reads",
            "Finished reads of all sensors of a machine",
            "outcome",
            &reads[..],
        ),
        (
            "baton_bmc_log_entries",
            "Entries that have appeared in the event log of a BMC between two reads",
            "severity",
            &entries[..],
        ),
    ] {
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for &(value, count) in values {
            ConstCounter::new(count).encode(family.encode_family(&[(label, value)])?)?;
        }
    }
    Ok(())
}
