//! The actors of a conductor, with their mailboxes, timers and supervision. This crate carries out
//! the decisions that `baton-model` makes.
//!
//! One conductor actor per process supervises one node actor for each node that the conductor
//! manages. The sync pool actor schedules all calls to BMCs, and the notifier actor tells Nova
//! about power changes. [`Conductor::start`] connects the actors.

pub mod conductor;
mod console;
mod direct_calls;
mod downloads;
mod emergency;
mod feed;
#[cfg(feature = "testkit")]
mod held_writes;
pub mod node;
pub mod notifier;
mod pending_offs;
mod power_reports;
mod probe;
mod router;
mod sensor_table;
pub mod shared;
mod start;
pub mod sync_pool;
#[cfg(any(test, feature = "testkit"))]
pub mod testkit;
mod twins;
mod vital;

pub use emergency::{Emergency, EmergencySetup, Reboot};
pub use feed::ChangeFeed;
pub use start::{Conductor, Feeds, Parts, Settings};
