//! What an inspection makes of the report of a machine before inspection rules see it: the job of Ironic's inspection hooks.
//!
//! Reports are untrusted. What cannot be understood is left out, and `node::inspected` limits the size of the result.

pub(crate) mod cards;
pub(crate) mod hooks;
mod lldp;
pub mod options;
pub(crate) mod ports;
pub mod report;
pub mod subnet;
