//! The Bare Metal v1 REST API and the admin endpoint.
//!
//! Reads come from the replicated state in memory, after a read barrier. The conductor that
//! receives an edit proposes it to the cluster; work on a machine is sent to the node's conductor.
//! This crate depends on neither actors nor Raft: it uses them through the traits in `model::port`.
//!
//! | folder | content |
//! |---|---|
//! | `listen/` | sockets and TLS |
//! | `http/` | request handling that is independent of any resource |
//! | `cluster/` | the replicated state, read barriers, proposals, work for the owners of nodes |
//! | `resource/` | code shared by all resources: fields, filters, pages, creating and patching |
//! | `v1/` | the routes, and one file or folder per resource |
//! | `admin/` | the admin endpoint and the dashboard |
//! | `notifications/` | delivery of notifications to the broker; their payloads are in `v1/` |
//!
//! Dependencies go in one direction only: `v1` → `resource` → `cluster` → `http` ← `listen`.
//!
//! The wire contract (statuses, texts, shapes, minimum microversions) is Ironic's. Where Ironic is
//! known to be wrong, the safe behaviour is implemented instead, with a comment beside the code.
//! `v1::routes` is the single table of endpoints, from which the router, the version checks, the
//! policy names and `docs/reference/compatibility.md` are derived.

mod admin;
mod audit;
mod bmc_events;
mod cluster;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod http;
mod listen;
mod listeners;
mod notifications;
mod observing;
mod options;
mod probes;
mod request_checks;
mod resource;
mod system_report;
mod traces;
mod v1;

pub use admin::compute_metrics::register_notifier_metrics;
pub use admin::host_metrics::{certificate_expiry, register_host_metrics};
pub use admin::power_metrics::register_power_metrics;
pub use admin::{AdminApi, AdminToken, ApiPorts, RunningConfig, bulk_actions};
pub use audit::check as check_audit_log;
pub use cluster::Deps;
pub use cluster::changes::Changes;
pub use http::origin::DeployListener;
pub use http::policy::{Policy, PolicyCase, PolicyError};
pub use http::service::PublicApi;
pub use listen::server::{ServeOptions, serve};
pub use listen::tls::Certificate;
pub use listeners::{
    Certificates, ListenError, Listeners, MachineFiles, Startup, handle_admin_request,
};
pub use notifications::Notifications;
pub use notifications::metrics::NotificationMetrics;
pub use options::{ApiOptions, Auth};
pub use probes::Probes;
pub use traces::export as export_traces;
pub use v1::routes::compatibility;

/// Returns the state of an empty cluster at the current feature level.
#[cfg(test)]
fn empty_state() -> baton_model::state::ClusterState {
    use baton_model::state::{ClusterState, Stored};
    ClusterState::restore([Stored::Level(baton_model::level::LEVEL)])
}
