//! The crate against peers: agents, image servers, and the tools that read what it writes.

#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests, outside the test functions that clippy exempts"
)]

mod agent;
mod drives;
mod fake_agent;
mod file_server;
mod glance;
mod images;
mod kinds;
mod real_agent;
mod registry;
mod retries;
mod rig;
mod served;
mod switches;
