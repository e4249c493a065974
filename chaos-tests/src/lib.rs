//! A deterministic simulation of baton in one thread, with simulated time, disks, network and
//! machines, from one seed.
//!
//! The conductors run the production code: actors, consensus core, Raft log and storage formats.
//! Only their I/O is simulated. A [`scenario`] runs in a [`world`]. The [`world::nemesis`] injects
//! faults, and clients send a [`workload`] of requests. The machines of the [`farm`] are only
//! powered on and off, while other machines run provisioning [`flows`]. An [`oracle`] records all
//! commits, and the [`invariants`] are checked at the end. The same seed gives the same [`trace`].
//! `docs/develop/chaos.md` explains the usage.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "is no part of a conductor")
)]

mod bad_days;
pub mod blackbox;
pub mod compute;
pub mod farm;
pub mod flows;
pub mod invariants;
pub mod operations;
pub mod oracle;
pub mod plan;
pub mod plant;
mod protections;
pub mod scenario;
pub mod seeds;
pub mod settings;
mod slowness;
pub mod timeline;
pub mod trace;
pub mod workload;
pub mod world;
