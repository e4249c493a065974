//! Conductors that join, leave, fail and take over each other's nodes.

mod balancer;
mod damage;
mod failover;
pub(crate) mod faults;
mod identity;
mod late_commands;
mod membership;
mod partitions;
mod quota;
mod renewal;
mod takeover;
