//! What a kind of work makes of a command that the BMC does not take.

use super::NodeView;
use crate::hardware::PowerDriver;
use crate::machine::{BmcCommand, BmcError};
use crate::node::interface::ReadError;
use std::time::Duration;

/// A command that the BMC did not take.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct NotTaken<'a> {
    pub(super) command: &'a BmcCommand,
    pub(super) error: &'a ReadError,
    /// How often it was sent in vain.
    pub(super) tries: u32,
}

impl NotTaken<'_> {
    /// Nobody knows whether it was carried out, and it must not be repeated.
    pub(super) fn is_in_doubt(&self) -> bool {
        !self.command.is_repeatable() && self.error.may_pass() && !self.error.had_no_effect()
    }

    /// The pause as `[redfish]` sets it, where this is a boot device and the BMC has said "not now".
    pub(super) fn boot_pause(&self, view: NodeView<'_>) -> Option<Duration> {
        let is_boot = matches!(self.command, BmcCommand::SetBootDevice(_));
        if is_boot && matches!(self.error.bmc(), Some(BmcError::Busy { .. })) {
            view.context.knobs.boot_tries.pause_after(self.tries)
        } else {
            Some(Duration::ZERO)
        }
    }

    /// A lasting boot device that the BMC does not keep is told for one boot (Ironic `redfish/management.py`).
    pub(super) fn for_one_boot(&self, view: NodeView<'_>) -> Option<BmcCommand> {
        let mut command = self.command.clone();
        let order = match &mut command {
            BmcCommand::SetBootDevice(order) => order,
            BmcCommand::SetHttpBoot(wish) => &mut wish.0,
            _ => return None,
        };
        let is_declined = matches!(
            self.error,
            ReadError::Bmc(BmcError::Declined { .. } | BmcError::Unsupported { .. })
        );
        let may_help =
            order.persistent && is_declined && PowerDriver::of(view.node) == PowerDriver::Redfish;
        order.persistent = false;
        may_help.then_some(command)
    }
}

/// What helps when the BMC did not take a command.
#[derive(Debug)]
pub(in crate::node) enum Remedy {
    /// Nothing; the work has failed, unless it can do without.
    None,
    /// Another command in its place.
    Instead(BmcCommand),
    /// To go on: what follows shows whether it was carried out.
    GoOn,
    /// Nobody knows whether it was carried out, and it must not be repeated: the machine is looked at, as by a new holder of the lock.
    Look,
}
