//! Rules for changing the power of a machine. They apply to every kind of work (operation that
//! holds a node's lock).
//!
//! The runner of all work calls [`check_command`] before it sends any command, so a new kind of
//! work cannot miss the rules. The validation of requests uses the same rules, to refuse a request
//! before the lock is taken.

use super::steps;
use baton_model::machine::{BmcCommand, PowerAction};
use baton_model::node::edit::Refused;
use baton_model::node::intent::IntentKind;
use baton_model::node::power::Caller;
use baton_model::node::record::NodeRecord;
use std::fmt::Display;

/// Checks whether the holder of the node's lock is allowed to send this command now.
pub(super) fn check_command(
    node: &NodeRecord,
    relative_flashes: bool,
    command: &BmcCommand,
) -> Result<(), Refused> {
    let BmcCommand::Power(action) = command else {
        return Ok(());
    };
    if matches!(
        action,
        PowerAction::Off | PowerAction::SoftOff | PowerAction::Cycle
    ) {
        check_power_off(node, action)?;
    }
    let caller = match node.intent.as_ref().map(|intent| &intent.kind) {
        Some(IntentKind::Power { caller, .. }) => *caller,
        Some(IntentKind::Command(_)) => Some(Caller::Operator),
        _ => None,
    };
    check_not_writing(node, caller)?;
    // While the node's parent or one of its children has a firmware update, refuse the power
    // change. Requests from an operator are exempt. So are requests from the parent or a child,
    // because that node has already checked its own state.
    if relative_flashes && !matches!(caller, Some(Caller::Operator | Caller::Relative)) {
        return Err(refusal(node, "its parent or a child has a firmware update"));
    }
    Ok(())
}

/// Refuses a power-off for a node with `disable_power_off`: the BMC of such a machine is
/// unreachable while the machine is off.
pub(super) fn check_power_off(node: &NodeRecord, request: impl Display) -> Result<(), Refused> {
    if !node.disable_power_off {
        return Ok(());
    }
    let text = format!(
        "Failed to set node power state to {request}. The flag disable_power_off is set on node {}.",
        node.id
    );
    Err(Refused::new(409, text))
}

/// Refuses a power change while a firmware write may be in progress, or while the deploy agent runs
/// a step that must not be interrupted. A power request from an operator is still allowed, because
/// it serves as the emergency stop. `caller` is `None` for baton's own work.
pub(crate) fn check_not_writing(node: &NodeRecord, caller: Option<Caller>) -> Result<(), Refused> {
    if caller == Some(Caller::Operator) {
        return Ok(());
    }
    if node.unfinished.job {
        return Err(refusal(
            node,
            "its BMC may still be writing firmware or changing RAID volumes. Check the tasks of the BMC, \
             then end the maintenance of the node",
        ));
    }
    if caller.is_some() && node.provision_state.is_waiting() && steps::defer_abort(node).is_some() {
        return Err(refusal(
            node,
            "its deploy agent runs a step that must not be interrupted",
        ));
    }
    Ok(())
}

fn refusal(node: &NodeRecord, reason: &str) -> Refused {
    let text = format!("The power of node {} cannot be changed: {reason}.", node.id);
    Refused::new(409, text)
}
