//! Tests of the simulator with third-party clients: ipmitool, freeipmi and an HTTP client. A
//! missing tool fails the test, with the name of its Debian package, instead of skipping it.

#![expect(
    clippy::unwrap_used,
    reason = "a test that meets the unexpected has failed"
)]

mod control;
mod freeipmi;
mod ipmitool;
mod redfish;
mod tool;
