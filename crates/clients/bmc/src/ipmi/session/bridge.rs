//! IPMI bridging, where a BMC forwards commands to the controllers of machines behind it, such as
//! blades. This module decides which commands are forwarded, and how failures are reported.
//!
//! A missing controller must not be reported as an unresponsive BMC, because the sync pool (the
//! scheduler for BMC calls) would then stop calling the other machines behind that BMC. A missing
//! controller and an unresponsive BMC can look the same, because some BMCs send nothing until the
//! controller has responded. To tell them apart, each `Job` (one operation on a BMC) first sends a
//! request that the BMC itself answers, and only then sends its bridged command.

use super::Job;
use super::errors::ErrorBuilder;
use super::link::Link;
use crate::ipmi::wire::code::CompletionCode;
use crate::ipmi::wire::command::Command;
use baton_model::driver::ipmi::{Bridge, IpmiTarget};
use baton_model::machine::BmcError;

/// Returns the bridge that `command` goes through, if any. Session commands are always for the BMC
/// itself.
pub(super) const fn for_command(target: &IpmiTarget, command: &Command) -> Option<Bridge> {
    match command {
        Command::SetPrivilege(_) | Command::GetPrivilege | Command::CloseSession(_) => None,
        _ => target.bridge,
    }
}

/// Whether the command of a job has to be forwarded to a controller behind the BMC.
pub(super) fn is_needed(target: &IpmiTarget, job: Job, link: &Link) -> bool {
    job.command(link.ids().bmc)
        .is_some_and(|command| for_command(target, &command).is_some())
}

/// Returns the error for a bridged request without a response. It is possible that the controller
/// has carried out the command.
pub(super) fn unanswered(errors: ErrorBuilder<'_>) -> BmcError {
    errors.garbled("the request was passed on, and the controller did not answer")
}

/// Converts the completion code of a failed Send Message (§22.7) into an error.
pub(super) fn failure(errors: ErrorBuilder<'_>, code: CompletionCode) -> BmcError {
    const KEYS: &str = "check the channels and addresses of ipmi_bridging";
    match code {
        CompletionCode::TIMEOUT => unanswered(errors),
        CompletionCode(0x81 | 0x82) => errors.garbled("collision or error on the bus"),
        CompletionCode(0x83) => errors.declined(format!("no controller has this address; {KEYS}")),
        _ if code.is_busy() || code == CompletionCode::INSUFFICIENT_PRIVILEGE => errors.code(code),
        _ => errors.declined(format!("the request was not passed on ({code}); {KEYS}")),
    }
}
