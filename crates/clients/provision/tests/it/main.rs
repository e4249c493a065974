//! Integration tests against agents, image servers, and the tools that read this crate's output.

#![expect(
    clippy::unwrap_used,
    reason = "helpers of tests, outside the test functions that clippy exempts"
)]

mod agent;
mod curl;
mod direct;
mod drives;
mod fake_agent;
mod file_server;
mod glance;
mod images;
mod kinds;
mod proxy;
mod real_agent;
mod registry;
mod renewal;
mod retries;
mod rig;
mod served;
mod signed_urls;
mod switches;
