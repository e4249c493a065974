//! Simulated compute (Nova), network (Neutron) and identity (Keystone) services, for tests and
//! `baton dev`. They implement the requests that baton sends, with fault injection and a ledger,
//! which records the received power events.
//!
//! The compute service accepts events for any server, unless the fault `strict` limits it to
//! servers that a test has registered. The control endpoint under `/control` sets faults and shows
//! the ledger. The ledger also detects a server that is in two concurrent requests.
//!
//! Servers follow the model in [`nova`]. There is no nova-compute here, so events take effect at
//! once, and nothing compares servers with their machines.

mod bindings;
mod command;
mod faults;
mod ledger;
mod networks;
pub mod nova;
mod server;

pub use command::{ComputeSimArgs, section};
pub use faults::Faults;
pub use ledger::{Ledger, ReceivedEvent, Server};
pub use server::{PASSWORD, Simulator, USER};
