//! baton: a conductor cluster for bare-metal fleets, in one binary.
//!
//! This crate is the composition root: the command line, and the only place that sees every layer and joins siblings
//! through the traits of `model::port`. It decides nothing about machines. A subcommand is one file.

mod aliases;
mod cli;
mod clocks;
mod cluster;
#[cfg(test)]
mod contract;
mod help;
mod logging;
mod output;
#[cfg(test)]
mod reference;
mod run;
mod runtimes;
mod signals;
mod simulators;
mod wiring;

fn main() -> std::process::ExitCode {
    // The store, backups, keys and logs hold what only baton's own user may read, whatever the caller's umask is.
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
    cli::main()
}
