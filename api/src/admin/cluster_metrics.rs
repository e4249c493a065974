//! Metrics of the cluster and its nodes, computed at each scrape. All conductors that are up to
//! date report the same values.

use super::ApiPorts;
use super::cluster::{Counts, status};
use baton_model::env::Clock;
use baton_model::node::held::HoldReason;
use baton_model::port::cluster::ClusterStatus;
use baton_model::state::StateView;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// Registers the cluster metrics.
pub(super) fn register(registry: &mut Registry, ports: &ApiPorts) {
    registry.register_collector(Box::new(Fleet {
        cluster: Arc::clone(&ports.cluster),
        state: ports.state.clone(),
        clock: Arc::clone(&ports.env.clock),
    }));
}

struct Fleet {
    cluster: Arc<dyn ClusterStatus>,
    state: StateView,
    clock: Arc<dyn Clock>,
}

impl fmt::Debug for Fleet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fleet")
    }
}

impl Collector for Fleet {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let counts = Counts::of(&self.state);
        let mut conductors = BTreeMap::from([("up", 0), ("draining", 0), ("down", 0)]);
        for conductor in self.state.read().conductors().values() {
            *conductors.entry(status(conductor.status)).or_default() += 1;
        }
        let mut unhealthy = BTreeMap::from([("Warning", 0), ("Critical", 0)]);
        unhealthy.extend(counts.unhealthy);
        let mut held = BTreeMap::from(HoldReason::ALL.map(|reason| (reason.as_str(), 0)));
        held.extend(counts.held);
        let now = self.clock.wall();
        let has_hold = self.state.read().corrections().hold_at(now).is_some();
        let report = self.cluster.report();
        let unowned = counts.owned.get(&None).copied().unwrap_or(0);
        for (name, help, number) in [
            (
                "baton_cluster_has_leader",
                "Whether this conductor knows the leader of the cluster",
                u64::from(report.leader.is_some()),
            ),
            (
                "baton_cluster_has_intruder",
                "Whether a conductor of another cluster treats this one as a member",
                u64::from(report.intruder.is_some()),
            ),
            (
                "baton_nodes_in_maintenance",
                "Nodes in maintenance",
                counts.maintenance,
            ),
            (
                "baton_nodes_without_conductor",
                "Nodes that no live conductor manages",
                unowned,
            ),
            (
                "baton_power_corrections_held",
                "Whether an operator holds all power corrections of the cluster",
                u64::from(has_hold),
            ),
            (
                "baton_nodes_queued",
                "Nodes whose power change waits for its turn",
                counts.queued,
            ),
        ] {
            let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            gauge(number).encode(metric)?;
        }
        for (name, help, label, numbers) in [
            (
                "baton_conductors",
                "Conductors of the cluster by status",
                "status",
                &conductors,
            ),
            (
                "baton_nodes",
                "Nodes by provision state",
                "provision_state",
                &counts.provision,
            ),
            (
                "baton_nodes_with_fault",
                "Nodes with a fault, by kind",
                "fault",
                &counts.faults,
            ),
            (
                "baton_nodes_unhealthy",
                "Nodes outside maintenance whose hardware health is not OK",
                "health",
                &unhealthy,
            ),
            (
                "baton_nodes_held",
                "Nodes whose power state waits for an operator's decision, by reason",
                "reason",
                &held,
            ),
        ] {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for (value, number) in numbers {
                let labels = [(label, *value)];
                gauge(*number).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }
}

fn gauge(number: u64) -> ConstGauge<i64> {
    ConstGauge::new(i64::try_from(number).unwrap_or(i64::MAX))
}
