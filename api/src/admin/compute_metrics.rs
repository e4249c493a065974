//! The notifier's metrics, read from its statistics at each scrape.

use baton_model::port::compute::Notifier;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::Arc;

/// Registers the notifier's metrics.
pub fn register_notifier_metrics(registry: &mut Registry, notifier: Arc<dyn Notifier>) {
    registry.register_collector(Box::new(NotifierCollector(notifier)));
}

struct NotifierCollector(Arc<dyn Notifier>);

impl fmt::Debug for NotifierCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Numbers")
    }
}

impl Collector for NotifierCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let stats = self.0.stats();
        let count = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
        let gauges = [
            (
                "baton_compute_events_waiting",
                "Power events of this conductor's nodes that are not yet delivered to Nova",
                count(stats.depth),
            ),
            (
                "baton_compute_events_in_flight",
                "Power events in requests that are in flight",
                count(stats.in_flight),
            ),
            (
                "baton_compute_failing",
                "Whether the last request to Nova failed",
                i64::from(stats.last_error.is_some()),
            ),
        ];
        for (name, help, value) in gauges {
            let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value).encode(metric)?;
        }
        let oldest = encoder.encode_descriptor(
            "baton_compute_oldest_event_age_seconds",
            "How long the oldest waiting power event has been known to this conductor",
            None,
            MetricType::Gauge,
        )?;
        ConstGauge::new(stats.oldest.as_secs_f64()).encode(oldest)?;
        let requests = encoder.encode_descriptor(
            "baton_compute_requests",
            "Requests sent to Nova",
            None,
            MetricType::Counter,
        )?;
        ConstCounter::new(stats.requests).encode(requests)?;
        let mut results = encoder.encode_descriptor(
            "baton_compute_event_results",
            "Power events by Nova's result for the event, or by the error of their request",
            None,
            MetricType::Counter,
        )?;
        for (result, events) in &stats.results {
            let labels = [("result", &**result)];
            let metric = results.encode_family(&labels)?;
            ConstCounter::new(*events).encode(metric)?;
        }
        Ok(())
    }
}
