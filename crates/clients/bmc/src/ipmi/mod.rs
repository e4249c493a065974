//! Native IPMI over LAN: IPMI 2.0 RMCP+ with cipher suites 3 and 17.
//!
//! [`wire`] encodes and decodes packets. [`session`] is the protocol state machine for one BMC,
//! without I/O or a clock. [`client`] has the sockets and the clock, and makes no protocol
//! decisions.

mod capabilities;
pub mod client;
mod detect;
pub mod session;
mod vendor;
pub mod wire;

pub use client::{IpmiClient, IpmiSettings, IpmiStats};
pub(crate) use detect::detect;
pub use session::SessionIds;
