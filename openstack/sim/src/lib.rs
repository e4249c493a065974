//! Simulated compute, network and identity services, for tests and `baton dev`. They implement the
//! requests that baton sends, with fault injection and a ledger of the received events.
//!
//! The compute service accepts events for any server, unless `strict` limits it to announced
//! servers. The control endpoint under `/control` sets faults and shows the ledger. The ledger also
//! detects a server that is in two requests at once.

mod bindings;
mod command;
mod faults;
mod ledger;
mod networks;
mod server;

pub use command::{ComputeSimArgs, section};
pub use faults::Faults;
pub use ledger::{Ledger, ReceivedEvent, Server};
pub use server::{PASSWORD, Simulator, USER};
