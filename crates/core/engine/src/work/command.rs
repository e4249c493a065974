//! The kind of work (operation under the node's lock) that sends a single BMC command other than a
//! power change: boot settings, a diagnostic interrupt, or a method of a vendor interface.

use super::{Action, CommandFailure, LockEntry, Next, NodeView, Rules, WorkKind, medium};
use crate::interface::CallError;
use baton_model::command::NodeChange;
use baton_model::hardware::{ManagementInterface, PowerDriver, VendorInterface};
use baton_model::machine::{BmcCommand, BmcError, BootState, CallResponse, PowerAction};
use baton_model::node::boot;
use baton_model::node::edit::Refused;
use baton_model::node::record::NodeRecord;
use std::time::Duration;

#[derive(Clone, Debug)]
pub(super) struct OneCommand(pub(super) BmcCommand);

const NMI: BmcCommand = BmcCommand::Power(PowerAction::Nmi);

/// Checks that the node has an interface that offers the command, and that its power interface uses
/// the matching protocol.
fn check(node: &NodeRecord, command: &BmcCommand) -> Result<(), Refused> {
    let driver = PowerDriver::of(node);
    let vendor = &node.interfaces.vendor;
    let is_supported = match command {
        &NMI if driver.has_bmc() => true,
        &NMI => return Err(boot::unsupported(node, "inject_nmi")),
        BmcCommand::SetBootDevice(order) => {
            boot::check_device(node, order.device)?;
            return boot::manager(node, "set_boot_device").map(drop);
        }
        BmcCommand::ClearBootDevice => return boot::manager(node, "set_boot_device").map(drop),
        BmcCommand::SetBootMode(_) => return check_boot_settings(node, "set_boot_mode"),
        BmcCommand::SetSecureBoot(_) => return check_boot_settings(node, "set_secure_boot"),
        BmcCommand::SetIndicator(_) => {
            let offers = node.interfaces.management == ManagementInterface::Redfish;
            offers && driver == PowerDriver::Redfish
        }
        BmcCommand::SendRaw(_) | BmcCommand::ResetBmc { .. } => {
            let offers = *vendor == VendorInterface::Ipmitool;
            offers && driver == PowerDriver::Ipmi
        }
        BmcCommand::EjectMedia(_) | BmcCommand::InsertMedia(_) => {
            let offers = *vendor == VendorInterface::Redfish
                || node.interfaces.management == ManagementInterface::Redfish;
            offers && driver == PowerDriver::Redfish
        }
        BmcCommand::Subscribe(_) | BmcCommand::Unsubscribe(_) => {
            let offers = *vendor == VendorInterface::Redfish;
            offers && driver == PowerDriver::Redfish
        }
        // These commands cannot be requested on their own. They are sent only as part of other
        // work, such as a power request or a clean step.
        BmcCommand::Power(_)
        | BmcCommand::SetHttpBoot(_)
        | BmcCommand::ApplyBios(_)
        | BmcCommand::ResetBios
        | BmcCommand::ClearLog
        | BmcCommand::SetClock(_)
        | BmcCommand::SetPassword(_)
        | BmcCommand::Job(_) => false,
    };
    if is_supported {
        Ok(())
    } else {
        Err(boot::unsupported(node, command.operation()))
    }
}

/// Checks that the boot mode or secure boot can be changed. That needs Redfish, and the node must
/// not be in a transitional provision state such as `cleaning` or `clean wait`.
fn check_boot_settings(node: &NodeRecord, operation: &str) -> Result<(), Refused> {
    if boot::manager(node, operation)? != PowerDriver::Redfish {
        return Err(boot::unsupported(node, operation));
    }
    let state = node.provision_state;
    if state.is_working() || state.is_waiting() {
        let text = format!(
            "Node {} is in state \"{state}\" and changing to another one. Boot settings cannot be changed now; try again \
             later.",
            node.id
        );
        return Err(Refused::new(409, text));
    }
    Ok(())
}

impl WorkKind for OneCommand {
    fn check(&self, node: &NodeRecord, _: Rules) -> Result<(), Refused> {
        check(node, &self.0)
    }

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        let reports_in_last_error = !self.is_awaited() && self.0 != NMI;
        LockEntry {
            // Retries can go on for `change_timeout`, and the last attempt can then take the full
            // time limit of the command.
            limit: view.context.settings.change_timeout + self.0.limit(),
            changes: Vec::from_iter(reports_in_last_error.then_some(NodeChange::LastError(None))),
            first: Some(self.0.clone()),
        }
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        let left = view
            .announced()
            .filter(|write| view.taken_over && !write.command.is_repeatable());
        match left {
            Some(write) => {
                let text = format!(
                    "`{}` was interrupted by the failure of a conductor after it was recorded in {}; it is not known whether \
                     the machine executed it",
                    write.command, write.session
                );
                Next::Done(vec![NodeChange::LastError(Some(text.into()))])
            }
            None => Next::Run(vec![Action::Send(self.0.clone())]),
        }
    }

    fn end(&self, view: NodeView<'_>, _: Option<CallResponse>) -> Next {
        let boots = |state| boot::change(view.node, state);
        let change = match &self.0 {
            BmcCommand::SetBootDevice(order) => {
                let sent = view.announced().map(|write| &write.command);
                // If the BMC has accepted a persistent boot device only as a one-time device, baton
                // emulates persistence: it sets the device again before each boot.
                let is_emulated = order.persistent && sent != Some(&self.0);
                boot::after_setting(view.node, *order, is_emulated).map(NodeChange::InternalInfo)
            }
            BmcCommand::SetBootMode(mode) => boots(BootState {
                mode: Some(*mode),
                ..BootState::default()
            }),
            BmcCommand::SetSecureBoot(on) => boots(BootState {
                secure_boot: Some(*on),
                ..BootState::default()
            }),
            BmcCommand::EjectMedia(_) => medium::record_replacing(view.node, false),
            _ => None,
        };
        Next::Done(change.into_iter().collect())
    }

    fn retry_timeout(&self, view: NodeView<'_>) -> Duration {
        view.context.settings.change_timeout
    }

    fn min_retry_delay(&self, view: NodeView<'_>, failure: CommandFailure<'_>) -> Option<Duration> {
        failure.boot_retry_delay(view)
    }

    fn failure_message(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        match &self.0 {
            &NMI => format!("Failed to inject NMI: {error}"),
            BmcCommand::SetBootDevice(_) => error.to_owned(),
            BmcCommand::SetBootMode(mode) => {
                format!("Failed to change boot mode to '{mode}': {error}")
            }
            BmcCommand::SetSecureBoot(on) => {
                format!("Failed to change secure boot state to '{on}': {error}")
            }
            command => format!("Failed to {}: {error}", command.operation()),
        }
    }

    fn is_awaited(&self) -> bool {
        matches!(
            self.0,
            BmcCommand::SetBootDevice(_)
                | BmcCommand::ClearBootDevice
                | BmcCommand::SetIndicator(_)
                | BmcCommand::Subscribe(_)
                | BmcCommand::Unsubscribe(_)
                | BmcCommand::InsertMedia(_)
        )
    }

    fn status(&self, error: &CallError) -> u16 {
        match (&self.0, error) {
            // If the BMC declines a command, the caller's arguments are wrong (status 400).
            // `SetBootDevice` is the exception, and keeps the status of the error.
            (BmcCommand::SetBootDevice(_), _) => error.status(),
            (_, CallError::Bmc(BmcError::Declined { .. })) => 400,
            _ => error.status(),
        }
    }
}
