//! The implementations of openraft's traits: type configuration, log storage, state machine and
//! network. openraft is not exposed outside this crate.

pub mod core;
pub(crate) mod election;
pub(crate) mod log_limit;
pub mod log_store;
pub(crate) mod maintenance;
pub mod network;
pub mod records;
pub mod runtime;
pub mod snapshot;
pub mod state_machine;
pub mod types;
pub(crate) mod usage;
