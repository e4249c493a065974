//! The BMC simulator: thousands of IPMI and Redfish BMCs in one process, on loopback.
//!
//! It has three layers. [`machine`], [`ipmi`], [`redfish`] and [`bmc`] do no I/O: time, the random
//! seed and bytes are arguments, so the chaos harness drives them in simulated time. [`farm`]
//! connects them to sockets. [`control`] is the HTTP endpoint that injects faults, changes power
//! without a BMC command, and reports each BMC's counters.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use baton_bmc_sim::{Farm, FarmConfig};
//! let farm = Farm::start(FarmConfig { ipmi: 30, redfish: 30, ..FarmConfig::default() }).await?;
//! for machine in farm.machines() { let _addresses = (machine.ipmi, machine.redfish); }
//! farm.stop().await;
//! # Ok(()) }
//! ```
//!
//! The simulator uses the production codecs. To catch bugs that baton's client and the simulator
//! could share, the tests also use the third-party clients `ipmitool`, freeipmi and `sushy`.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "is no part of a conductor")
)]

pub mod account;
pub mod activity;
pub mod bmc;
mod certificate;
pub mod command;
pub mod control;
pub mod core;
mod disk;
mod event_log;
pub mod farm;
pub mod fault;
mod firmware;
mod guest;
mod hardware;
pub mod images;
mod installed;
pub mod ipmi;
pub mod journal;
pub mod machine;
pub mod random;
pub mod redfish;
mod rehearsal;
mod replay;
pub mod ring;
mod sensors;
mod serial;
pub mod switch;

pub use account::Account;
pub use farm::config::{FarmConfig, Guests, Initial, Layout};
pub use farm::{Farm, FarmError, MachineInfo};
pub use fault::{Fault, FaultKind, UpdateFault};
pub use guest::AgentVersion;
pub use machine::{SoftOff, Timing};
