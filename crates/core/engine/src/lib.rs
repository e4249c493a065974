//! The decisions that one conductor makes alone:
//!
//! - the node core, the state machine that manages one node;
//! - work and its steps;
//! - the sync pool, which schedules all calls to BMCs;
//! - the outbox, which delivers power events to Nova.
//!
//! `baton_model` has the records and rules that all conductors must agree on.
//!
//! Nothing here starts a thread, awaits, logs, opens a file or reads a clock. Every input of a
//! decision is an argument. Every output is an *effect*: a value that describes an action, which
//! `baton_actors` then performs.

pub mod boot_times;
pub mod emergency;
mod event_log;
pub mod freshness;
pub mod interface;
pub mod login;
pub mod node;
pub mod outbox;
pub mod pool;
pub mod relatives;
mod rules;
mod sensors;
mod timeline;
pub mod work;

pub use rules::EngineRules;
