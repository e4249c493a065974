//! Tests of the simulator with third-party clients: ipmitool, freeipmi and an HTTP client. If a
//! tool is not installed, its tests are not skipped: they fail with a message that names the tool's
//! Debian package.

#![expect(
    clippy::unwrap_used,
    reason = "a test that meets the unexpected has failed"
)]

mod control;
mod freeipmi;
mod ipmitool;
mod redfish;
mod tool;
