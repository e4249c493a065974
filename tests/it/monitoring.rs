//! What an operator sees: the dashboard, alerts, metrics, logs and notifications.

mod alerts;
mod dashboard;
mod health;
mod locks;
mod machine_metrics;
mod notifications;
mod probes;
