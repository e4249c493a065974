//! Mailboxes, timers and supervision. This crate carries out the decisions that `baton-model`
//! makes.
//!
//! One conductor actor per process supervises one node actor per owned node. The sync pool actor
//! schedules the calls to BMCs, and the notifier actor sends power events to Nova.
//! [`Conductor::start`] connects them.

pub mod conductor;
mod console;
mod feed;
#[cfg(feature = "testkit")]
mod held_writes;
pub mod node;
pub mod notifier;
mod power_reports;
mod probe;
mod router;
pub mod shared;
mod start;
pub mod sync_pool;
#[cfg(any(test, feature = "testkit"))]
pub mod testkit;
mod vital;

pub use feed::ChangeFeed;
pub use start::{Conductor, Feeds, Parts, Settings};
