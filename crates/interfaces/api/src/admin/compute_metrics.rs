//! Metrics of the notifier, the actor that reports power changes to Nova. They are read from its
//! statistics at each scrape.

use super::scrape::{Scrape, on_scrape};
use baton_model::port::compute::Notifier;
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::Arc;

/// Registers the notifier's metrics.
pub fn register_notifier_metrics(registry: &mut Registry, notifier: Arc<dyn Notifier>) {
    on_scrape(registry, move |out| write(out, &*notifier));
}

fn write(out: &mut Scrape<'_>, notifier: &dyn Notifier) -> fmt::Result {
    let stats = notifier.stats();
    let (waiting, in_flight) = (stats.depth as u64, stats.in_flight as u64);
    let is_failing = stats.last_error.is_some();
    let age = Some(stats.oldest.as_secs_f64());
    let results = stats.results.iter().map(|(name, events)| (name, *events));

    let help = "Power events of this conductor's nodes that are not yet delivered to Nova";
    out.gauge("baton_compute_events_waiting", help, waiting)?;
    let help = "Power events in requests that are in flight";
    out.gauge("baton_compute_events_in_flight", help, in_flight)?;
    let help = "Whether the last request to Nova failed";
    out.gauge("baton_compute_failing", help, is_failing.into())?;
    let help = "How long the oldest waiting power event has been known to this conductor";
    out.optional_gauge("baton_compute_oldest_event_age_seconds", help, age)?;
    let help = "Requests sent to Nova";
    out.counter("baton_compute_requests", help, stats.requests)?;
    let help = "Power events by Nova's result for the event, or by the error of their request";
    out.counters("baton_compute_event_results", help, "result", results)
}
