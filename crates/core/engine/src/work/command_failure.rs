//! The types with which a `WorkKind` (the logic of one kind of operation on a node) decides how to
//! handle a failed BMC command.

use super::{Action, NodeView};
use crate::interface::CallError;
use baton_model::hardware::PowerDriver;
use baton_model::machine::{BmcCommand, BmcError, Delivery};
use std::time::Duration;

/// A command that the BMC has not accepted, with its error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandFailure<'a> {
    pub(super) command: &'a BmcCommand,
    pub(super) error: &'a CallError,
    /// The number of failed attempts.
    pub(super) tries: u32,
}

impl CommandFailure<'_> {
    /// Whether the command may or may not have been executed, and is also unsafe to repeat.
    pub(super) fn is_in_doubt(&self) -> bool {
        !self.command.is_repeatable()
            && self.error.is_transient()
            && self.error.delivery() == Delivery::Unknown
    }

    /// If a busy BMC has rejected a boot device, returns the retry delay from the configuration
    /// section `[redfish]`, or `None` after the last attempt. For other failures the delay is zero.
    pub(super) fn boot_retry_delay(&self, view: NodeView<'_>) -> Option<Duration> {
        let is_boot = matches!(self.command, BmcCommand::SetBootDevice(_));
        if is_boot && matches!(self.error.bmc(), Some(BmcError::Busy { .. })) {
            view.context.settings.boot_tries.pause_after(self.tries)
        } else {
            Some(Duration::ZERO)
        }
    }

    /// If a Redfish BMC has declined a persistent boot device, returns a command that sets the same
    /// device for one boot only (Ironic `redfish/management.py`).
    pub(super) fn for_one_boot(&self, view: NodeView<'_>) -> Option<BmcCommand> {
        let mut command = self.command.clone();
        let order = match &mut command {
            BmcCommand::SetBootDevice(order) => order,
            BmcCommand::SetHttpBoot(http_boot) => &mut http_boot.0,
            _ => return None,
        };
        let is_declined = matches!(
            self.error,
            CallError::Bmc(BmcError::Declined { .. } | BmcError::Unsupported { .. })
        );
        let may_help =
            order.persistent && is_declined && PowerDriver::of(view.node) == PowerDriver::Redfish;
        order.persistent = false;
        may_help.then_some(command)
    }
}

/// The way to continue after a command has failed.
#[derive(Debug)]
pub(crate) enum Remedy {
    /// The work fails, unless the command is optional.
    None,
    /// Send this command instead.
    Instead(BmcCommand),
    /// Continue with the next action. A later check shows whether the command was executed.
    Continue,
    /// Replace the remaining actions with these.
    Run(Vec<Action>),
    /// It is unknown whether the command was executed, and it must not be repeated. Read the
    /// machine's state, and decide in the same way as a conductor that takes over an interrupted
    /// operation.
    Recheck,
}
