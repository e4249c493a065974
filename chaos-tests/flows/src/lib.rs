//! A fake machine that records its events, and the invariants that provisioning must keep.
//!
//! The tests of this crate run each provisioning operation, such as a deployment or a cleaning, on
//! this machine. They interrupt the operation at every external call and at every write to the Raft
//! log. The cluster simulation uses the same machine and invariants, but runs complete conductors.

pub mod invariants;
pub mod machine;
pub mod nodes;
pub mod requests;
