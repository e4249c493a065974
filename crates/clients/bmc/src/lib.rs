//! BMC protocols: native IPMI 2.0 RMCP+ and Redfish. Their simulator is a separate crate, in
//! `crates/clients/bmc/sim`.
//!
//! This crate contains the wire formats, BMC sessions, connections and vendor quirks.
//! [`client::BmcClient`] implements the trait `Machines` of `model::port::machine`. The crate makes
//! no decisions about nodes: when to call, how often to retry, and what a response means for a node
//! record are decided elsewhere. Every call ends within its time limit (`budget`), every cache is
//! bounded, and any data from a BMC results in a value or a typed error.

pub mod client;
mod console;
mod hazards;
pub mod ipmi;
mod mark;
pub mod read_only;
mod reconnect;
pub mod redfish;
mod refusal;
mod transcript;
pub mod vendor;

/// Whether this build has serial consoles over SSH: the cargo feature `ssh`.
pub const HAS_SSH: bool = cfg!(feature = "ssh");

/// Whether this build reaches old BMCs through OpenSSL.
pub const HAS_OPENSSL: bool = cfg!(feature = "openssl");

/// Returns how long to wait for a response that a power command can do without, if the BMC is
/// expected to need `usual`. The least time keeps an emergency power-off within its budget of 2 s.
fn optional_read_limit(usual: std::time::Duration) -> std::time::Duration {
    usual.max(std::time::Duration::from_millis(1500))
}
