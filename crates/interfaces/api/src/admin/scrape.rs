//! Writes the metrics that are computed at each scrape instead of being kept in the registry.

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use std::fmt;
use std::time::Duration;

/// Makes `registry` call `write` at each scrape.
pub(super) fn on_scrape(
    registry: &mut Registry,
    write: impl Fn(&mut Scrape<'_>) -> fmt::Result + Send + Sync + 'static,
) {
    registry.register_collector(Box::new(Callback(write)));
}

struct Callback<F>(F);

impl<F> fmt::Debug for Callback<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Callback")
    }
}

impl<F: Fn(&mut Scrape<'_>) -> fmt::Result + Send + Sync + 'static> Collector for Callback<F> {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0(&mut Scrape(encoder))
    }
}

/// The response to one scrape.
pub(super) struct Scrape<'a>(DescriptorEncoder<'a>);

impl Scrape<'_> {
    pub(super) fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.optional_gauge(name, help, Some(value))
    }

    /// Writes a gauge. If `value` is `None`, writes only the metric's description.
    pub(super) fn optional_gauge(
        &mut self,
        name: &str,
        help: &str,
        value: Option<impl EncodeGaugeValue>,
    ) -> fmt::Result {
        let metric = self
            .0
            .encode_descriptor(name, help, None, MetricType::Gauge)?;
        value.map_or(Ok(()), |value| ConstGauge::new(value).encode(metric))
    }

    pub(super) fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        let metric = self
            .0
            .encode_descriptor(name, help, None, MetricType::Counter)?;
        ConstCounter::new(value).encode(metric)
    }

    /// Writes one gauge for each value of `label`.
    pub(super) fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        rows: impl IntoIterator<Item = (impl AsRef<str>, u64)>,
    ) -> fmt::Result {
        let rows = rows.into_iter().map(|(value, number)| ([value], number));
        self.family(MetricType::Gauge, name, help, [label], rows)
    }

    /// Writes one gauge in seconds for each value of `label`.
    pub(super) fn durations<'r>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        rows: impl IntoIterator<Item = (&'r str, Duration)>,
    ) -> fmt::Result {
        let mut family = self
            .0
            .encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (value, duration) in rows {
            let labels = [(label, value)];
            ConstGauge::new(duration.as_secs_f64()).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }

    /// Writes one counter for each value of `label`.
    pub(super) fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        rows: impl IntoIterator<Item = (impl AsRef<str>, u64)>,
    ) -> fmt::Result {
        let rows = rows.into_iter().map(|(value, number)| ([value], number));
        self.family(MetricType::Counter, name, help, [label], rows)
    }

    /// Writes one gauge or counter for each row. A row consists of one value for each of `labels`,
    /// and the number to report.
    pub(super) fn family<const N: usize>(
        &mut self,
        kind: MetricType,
        name: &str,
        help: &str,
        labels: [&str; N],
        rows: impl IntoIterator<Item = ([impl AsRef<str>; N], u64)>,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, kind)?;
        for (values, number) in rows {
            let values = values.iter().map(AsRef::<str>::as_ref);
            let labels = Vec::from_iter(labels.into_iter().zip(values));
            let metric = family.encode_family(&labels)?;
            match kind {
                MetricType::Counter => ConstCounter::new(number).encode(metric)?,
                _ => ConstGauge::new(number).encode(metric)?,
            }
        }
        Ok(())
    }
}
