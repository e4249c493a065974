//! The requests and responses of the admin API. The server and the command line share these types,
//! and the OpenAPI document is derived from them, with their comments.
//!
//! The command line also talks to conductors of other versions, so:
//! - A new field of a response is an `Option`, a list or a flag that can be missing. A number never
//!   has a default. If this version always sends a value, `#[schemars(with = …)]` says so.
//! - A new field of a request is not serialized while it has its default, because conductors refuse
//!   unknown fields.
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
