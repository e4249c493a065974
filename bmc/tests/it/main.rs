//! Integration tests of the BMC clients: against our simulator, against hostile servers in this process, and against other
//! people's simulators. A program that is missing is a failure that names its package, not a skip.

#![expect(
    clippy::unwrap_used,
    reason = "a test that meets the unexpected has failed"
)]

mod bad_bmcs;
mod event_log;
mod ipmi_farm;
mod ipmi_sim;
mod redfish;
mod sensors;
mod slow_ipmi;
