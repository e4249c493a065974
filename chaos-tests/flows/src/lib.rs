//! A fake machine with state and a journal, and the invariants of provisioning.
//!
//! The tests of this crate interrupt every flow at every effect of the node core. The cluster
//! simulation uses the same machine and invariants with whole conductors.

pub mod invariants;
pub mod machine;
pub mod nodes;
pub mod requests;
