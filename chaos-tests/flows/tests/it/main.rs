//! Every flow is interrupted at every effect; `chaos-tests/README.md` describes how.

#![expect(clippy::expect_used, reason = "helpers of tests")]

mod explore;
mod faults;
mod operator;
mod planted;
mod requests;
mod scenarios;
mod steps;
mod world;
