//! Processes a machine's inspection data before inspection rules run, like Ironic's inspection
//! hooks.
//!
//! The data are untrusted. Malformed parts are skipped, and `node::inspected` limits the size of
//! the result.

pub(crate) mod cards;
pub mod hooks;
mod lldp;
pub mod options;
pub(crate) mod ports;
pub mod report;
pub mod subnet;
