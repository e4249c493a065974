//! The requests and responses of the admin API. The server and the command line share these types,
//! and the OpenAPI document is derived from them, with their comments.
//!
//! During a rolling upgrade, the command line and the conductors of this version and of the last
//! release work together, so:
//! - A response field that the last release lacks is an `Option`, a list or a flag that can be
//!   missing. A number never has a default. If this version always sends a value,
//!   `#[schemars(with = …)]` says so.
//! - A new field of a request is not serialized while it has its default, because conductors refuse
//!   unknown fields. This also keeps the lines of the audit log short.
//! - A response field that the last release requires is retired in two steps. It is still sent for
//!   one release, and marked with `skip_deserializing`.
//! - An enum in a response has a variant `Other` for the values of later versions.
//!
//! No request implements `Debug`, because some contain passwords.

#![allow(
    missing_docs,
    reason = "most fields only need their names; the manual describes the API"
)]

mod baselines;
mod bmcs;
mod bulk;
mod cluster;
mod compute;
mod corrections;
mod dry_run;
mod enroll;
mod fleet;
mod import;
mod nodes;
mod qualify;
mod rollouts;
mod selector;
mod sensors;
mod users;

pub use baselines::*;
pub use bmcs::*;
pub use bulk::*;
pub use cluster::*;
pub use compute::*;
pub use corrections::*;
pub use dry_run::*;
pub use enroll::*;
pub use fleet::*;
pub use import::*;
pub use nodes::*;
pub use qualify::*;
pub use rollouts::*;
pub use selector::*;
pub use sensors::*;
pub use users::*;

/// The body of each response with an error status.
#[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct ErrorBody {
    pub error: String,
}
