//! The settings that `baton-engine` uses for its decisions. `baton-config` builds them from the
//! configuration.

mod node;
mod pool;
mod runbooks;

pub use node::{BootTries, Limits, NodeSettings, RandomDelay, Safeguards, WaitLimits};
pub use pool::{FIRST_CONTACT, PoolSettings};
pub use runbooks::CleaningRunbooks;
