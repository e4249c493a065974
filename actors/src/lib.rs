//! Mailboxes, timers and supervision. Decisions live in `baton-model`; here they are carried out.
//!
//! One conductor actor per process supervises one node actor per owned node; the sync pool actor lets BMC conversations
//! leave, and the notifier actor tells the compute service what changed. [`Conductor::start`] puts them together.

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
