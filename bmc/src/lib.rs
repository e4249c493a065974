//! BMC protocols: native IPMI 2.0 RMCP+ and Redfish. Their simulator is a crate of its own, in `bmc/sim`.
//!
//! Owns wire formats, sessions, connections and what is known about vendors. Implements `model::port::machine` once, as
//! [`client::BmcClient`]. Decides nothing about nodes: when to ask, how often to try again and what an answer means for
//! a machine's record is not known here. Every call ends within the budget it was given, every cache is bounded, and
//! whatever a BMC sends is a value or a typed error.

pub mod client;
mod console;
pub mod ipmi;
mod mark;
mod reconnect;
pub mod redfish;
pub mod vendor;
