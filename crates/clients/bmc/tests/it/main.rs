//! Integration tests of the BMC clients: against our simulator, against misbehaving servers in this
//! process, and against third-party simulators. If a third-party program is not installed, its test
//! is not skipped: the test fails and names the package to install.

#![expect(
    clippy::unwrap_used,
    reason = "a test that meets the unexpected has failed"
)]

mod bad_bmcs;
mod event_log;
mod ipmi_farm;
mod ipmi_sim;
mod pyghmi;
mod read_only;
mod redfish;
mod sensors;
mod slow_ipmi;
