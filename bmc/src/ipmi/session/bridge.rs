//! Bridging to machines behind a BMC: which commands go to their controller, and how failures are
//! reported.
//!
//! A missing controller is never reported as an unresponsive BMC, because the sync pool would stop
//! calling the other machines behind that BMC. Some BMCs send nothing until the controller has
//! responded, so each job first gets a response from the BMC itself, and only then sends its
//! command.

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

/// Whether the command of a job is for another controller.
pub(super) fn is_needed(target: &IpmiTarget, job: Job, link: &Link) -> bool {
    job.command(link.ids().bmc)
        .is_some_and(|command| for_command(target, &command).is_some())
}

/// Returns the error for a bridged request without a response. The command may have been carried
/// out.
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
