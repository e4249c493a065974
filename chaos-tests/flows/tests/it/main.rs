//! Tests that interrupt every provisioning operation (deployment, cleaning and so on) at every
//! external call and every write to the Raft log. `chaos-tests/README.md` describes how.

#![expect(clippy::expect_used, reason = "helpers of tests")]

mod early_boots;
mod explore;
mod faults;
mod guarantees;
mod options;
mod passwords;
mod planted;
mod requests;
mod scenarios;
mod stalls;
mod steps;
