//! Counters of notifications, for Prometheus and for the log. A notification is counted once for
//! each topic that it is sent to.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::time::Duration;

/// Minimum time between two log lines about dropped notifications, so that an outage of the broker
/// does not fill the log.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// The notification counters of one conductor. Clones share the values.
#[derive(Clone, Debug, Default)]
pub struct NotificationMetrics {
    pub(super) sent: Counter,
    pub(super) dropped: Counter,
    pub(super) waiting: Gauge,
    /// How many drops have been logged.
    reported: Counter,
}

impl NotificationMetrics {
    /// Registers the metrics.
    pub fn register(&self, registry: &mut Registry) {
        registry.register(
            "baton_notifications_sent",
            "Notifications that RabbitMQ has confirmed",
            self.sent.clone(),
        );
        registry.register(
            "baton_notifications_dropped",
            "Notifications that were too large, did not fit into the backlog, or were rejected by RabbitMQ",
            self.dropped.clone(),
        );
        registry.register(
            "baton_notifications_waiting",
            "Notifications that RabbitMQ has not confirmed yet",
            self.waiting.clone(),
        );
    }

    /// Logs the drops since the last call.
    pub(super) fn report(&self) {
        let count = self.dropped.get().saturating_sub(self.reported.get());
        if count > 0 {
            self.reported.inc_by(count);
            tracing::warn!(
                event = "notifications_dropped",
                count,
                waiting = self.waiting.get(),
                "dropped notifications; check the alarms and queue limits of RabbitMQ, and `notifier.backlog_mib`"
            );
        }
    }

    pub(super) async fn keep_reporting(&self) {
        loop {
            tokio::time::sleep(REPORT_EVERY).await;
            self.report();
        }
    }
}
