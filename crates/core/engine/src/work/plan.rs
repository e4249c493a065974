//! Translates a power request into a list of actions (BMC commands and waits), depending on the
//! node's power interface. Source: Ironic `ipmitool.py`, `redfish/power.py`, `fake.py`.

use super::Action;
use baton_model::hardware::PowerDriver;
use baton_model::machine::PowerAction::{Off, On, Reset, SoftOff, SoftReset};
use baton_model::machine::{BmcCommand, BootOrder};
use baton_model::node::boot;
use baton_model::node::edit::Refused;
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::record::NodeRecord;
use baton_model::settings::NodeSettings;
use std::time::Duration;

/// The BMC reports the power state "on" throughout a hard reset, so Ironic waits this long before
/// it trusts that report.
const RESET_SETTLE: Duration = Duration::from_secs(15);

/// Returns the actions that carry out `request`. `seen` is the power state that was just read, if
/// known.
pub(super) fn plan(
    node: &NodeRecord,
    request: PowerRequest,
    timeout: Option<Duration>,
    seen: Option<PowerState>,
    settings: &NodeSettings,
) -> Result<Vec<Action>, Refused> {
    let hard = timeout.unwrap_or(settings.change_timeout);
    let soft = timeout.unwrap_or(settings.soft_timeout);
    let wait = |state, limit| Action::AwaitPower { state, limit };
    let (on, off) = (wait(PowerState::On, hard), wait(PowerState::Off, hard));
    let actions = match (PowerDriver::of(node), request) {
        (PowerDriver::None, _) => {
            let text = format!(
                "Node {} has the power interface '{}', which can not change power. Set power_interface to one that \
                 is enabled.",
                node.id, node.interfaces.power
            );
            return Err(Refused::new(400, text));
        }
        (PowerDriver::Fake, _) => vec![fake_call(node, settings)],
        (_, PowerRequest::On) => vec![Action::power(On), on],
        (_, PowerRequest::Off) => vec![Action::power(Off), off],
        (_, PowerRequest::SoftOff) => vec![Action::power(SoftOff), wait(PowerState::Off, soft)],
        (_, PowerRequest::Reboot) if node.disable_power_off && seen != Some(PowerState::Off) => {
            vec![Action::power(Reset), Action::Settle(RESET_SETTLE), on]
        }
        (PowerDriver::Ipmi, PowerRequest::SoftReboot) if node.disable_power_off => {
            let text = format!(
                "Node {} hardware does not support feature soft power off, which is required based upon the \
                 requested configuration.",
                node.id
            );
            return Err(Refused::new(400, text));
        }
        (PowerDriver::Redfish, PowerRequest::SoftReboot) if node.disable_power_off => {
            vec![Action::power(SoftReset), wait(PowerState::On, soft)]
        }
        _ if seen == Some(PowerState::Off) => vec![Action::power(On), on],
        (_, PowerRequest::Reboot) => vec![Action::power(Off), off, Action::power(On), on],
        // Redfish's `GracefulRestart` is not used: a third of the machines lack it, and its
        // completion cannot be observed.
        (_, PowerRequest::SoftReboot) => vec![
            Action::power(SoftOff),
            wait(PowerState::Off, soft),
            Action::power(On),
            wait(PowerState::On, soft),
        ],
    };
    Ok(restoring_boot_device(node, actions))
}

/// Inserts a `SetBootDevice` before each power-on or reset, if the node record has a boot device to
/// restore. This is for BMCs that keep the boot device for one boot only.
fn restoring_boot_device(node: &NodeRecord, actions: Vec<Action>) -> Vec<Action> {
    let Some(device) = boot::remembered(node) else {
        return actions;
    };
    let order = BootOrder {
        device,
        // IPMI BMCs keep a persistent boot device. The device is still set again, in case something
        // else has changed it.
        persistent: PowerDriver::of(node) == PowerDriver::Ipmi,
        mode: boot::wanted_mode(node),
    };
    let starts = |action: &Action| {
        matches!(
            action,
            Action::Send(BmcCommand::Power(On | Reset | SoftReset))
        )
    };
    let mut all = Vec::with_capacity(actions.len() + 1);
    for action in actions {
        if starts(&action) {
            // Start the machine even if its boot device cannot be set.
            all.push(Action::TrySend(BmcCommand::SetBootDevice(order)));
        }
        all.push(action);
    }
    all
}

/// Returns the delay that simulates one call of a fake interface. It is pseudo-random, derived from
/// the node's id and revision, so all replicas get the same value.
pub(super) fn fake_call(node: &NodeRecord, settings: &NodeSettings) -> Action {
    let (high, low) = node.id.0.as_u64_pair();
    let mixed = (high ^ low ^ node.revision.0).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    Action::Settle(settings.fake_delay.sample(mixed >> 32))
}

/// Returns an upper bound of the time that a request can take. It becomes the time limit of the
/// node's lock.
pub(super) fn limit(
    request: PowerRequest,
    timeout: Option<Duration>,
    settings: &NodeSettings,
) -> Duration {
    /// Time for the reads before and after, and for the commands themselves.
    const MARGIN: Duration = Duration::from_secs(60);
    let one = timeout.unwrap_or(if request.is_soft() {
        settings.soft_timeout
    } else {
        settings.change_timeout
    });
    let halves = if request.is_reboot() { 2 } else { 1 };
    // Each power change can use the timeout twice: first while waiting for the BMC to accept the
    // command, and then while waiting for the new power state. A reboot consists of two power
    // changes.
    one * halves * 2 + MARGIN
}
