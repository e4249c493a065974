//! A fake machine that records its events, and the checks that read them.
//!
//! The tests of this crate run each provisioning operation, such as a deployment or a cleaning, in
//! a [`world`] of one node, and interrupt it at every external call and at every write to the Raft
//! log. [`sequences`] of events test the guarantees there. The cluster simulation uses the same
//! [`machine`], [`invariants`] and [`judge`], but runs complete conductors.

pub mod invariants;
pub mod judge;
pub mod machine;
pub mod nodes;
pub mod requests;
pub mod rng;
pub mod sequences;
pub mod world;
