//! baton: a conductor cluster for bare-metal fleets, in one binary.
//!
//! This crate is the composition root. It has the command line, and is the only place that sees
//! every layer and connects the crates through the traits of `model::port`. It makes no decisions
//! about machines.

mod allocator;
mod cli;
mod clocks;
mod cluster;
#[cfg(test)]
mod contract;
mod crashes;
mod data_owner;
mod directory_watch;
#[cfg(test)]
mod examples;
mod help;
mod host_facts;
mod host_network;
mod log_queue;
mod logging;
mod observe;
mod prepare;
mod recent_logs;
#[cfg(test)]
mod reference;
mod run;
mod runtimes;
mod signals;
mod simulators;
mod state_report;
mod wiring;

fn main() -> std::process::ExitCode {
    // The store, backups, keys and logs must be readable only by baton's own user, whatever the
    // inherited umask is.
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
    cli::main()
}
