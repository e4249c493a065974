//! The Bare Metal v1 REST API and the admin endpoint.
//!
//! Reads come from the replicated state in memory, after a read barrier. Edits are proposed to the cluster from
//! whichever conductor was asked; work on a machine is handed to its owner through a port. This crate knows neither
//! actors nor Raft: it meets them as `model::port` traits.
//!
//! | folder | holds |
//! |---|---|
//! | `listen/` | sockets and TLS |
//! | `http/` | one request in, one reply out; knows no resource |
//! | `cluster/` | the replicated state, read barriers, proposals, work for the owners of nodes |
//! | `resource/` | what all resources have in common: fields, filters, pages, creating and patching |
//! | `v1/` | the routes, and one file or folder per resource |
//! | `admin/` | the admin endpoint and its page |
//! | `notifications/` | the way of notifications to the message broker; their payloads are in `v1/` |
//!
//! Arrows: `v1` → `resource` → `cluster` → `http` ← `listen`, and nobody back.
//!
//! The wire contract (statuses, texts, shapes, gates by microversion) is Ironic's; where Ironic is known to be wrong
//! the safe behaviour is implemented instead and noted beside the code. `v1::routes` is the one table of endpoints, from
//! which the router, the gates, the policy names and `docs/reference/compatibility.md` all come.

mod admin;
mod audit;
pub mod client;
mod cluster;
mod http;
mod listen;
mod listeners;
mod notifications;
mod options;
mod resource;
mod traces;
mod v1;

pub use admin::compute_metrics::register_notifier_metrics;
pub use admin::host_metrics::register_host_metrics;
pub use admin::power_metrics::register_power_metrics;
pub use admin::{AdminApi, AdminToken, ApiPorts, parse_duration};
pub use audit::check as check_audit_log;
pub use cluster::Deps;
pub use cluster::changes::Changes;
pub use http::origin::DeployListener;
pub use http::policy::{Case, Policy, PolicyError};
pub use http::service::PublicApi;
pub use listen::server::{ServeOptions, serve};
pub use listen::tls::Certificate;
pub use listeners::{Certificates, ListenError, Listeners, MachineFiles, answer_operator};
pub use notifications::Notifications;
pub use notifications::metrics::NotificationMetrics;
pub use options::{ApiOptions, Auth};
pub use traces::export as export_traces;
pub use v1::routes::compatibility;
