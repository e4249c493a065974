//! Decides where a power-off begins with a shutdown of the operating system: wherever the data on
//! the disks is meant to survive. A system loses what it has not written yet when its power is cut.

use super::{Action, NodeView};
use baton_model::hardware::PowerDriver;
use baton_model::machine::{BmcCommand, Flow, PowerAction};
use baton_model::node::intent::IntentKind;
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::{self, Ramdisk};
use baton_model::node::steps::is_manual;
use std::time::Duration;

/// How long a system gets to shut down. Most need seconds, but systemd gives each service 90 s.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(180);

/// The same before a rescue, whose system often hangs. Nova waits as long (`shutdown_timeout`).
const RESCUE_SHUTDOWN_LIMIT: Duration = Duration::from_secs(60);

/// Returns the shutdown before a restart, if the work keeps the data of an instance.
pub(super) fn of_instance(view: NodeView<'_>) -> Option<Action> {
    let node = view.node;
    let keeps_data = match Flow::of(node.provision_state) {
        Some(Flow::Service) => true,
        Some(Flow::Deploy) => node.intent.as_ref().is_some_and(|intent| {
            matches!(
                intent.kind,
                IntentKind::Provision {
                    verb: Verb::Rebuild
                }
            )
        }),
        Some(Flow::Clean) => false,
        None => ramdisk::boots_rescue_ramdisk(node),
    };
    of_system(view).filter(|_| keeps_data)
}

/// Returns the shutdown before the restart for a change of the firmware or the BIOS. A manual
/// cleaning gets one too, because a `manageable` machine can run a system that nobody has adopted.
pub(super) fn for_firmware(view: NodeView<'_>) -> Option<Action> {
    if Flow::of(view.node.provision_state) == Some(Flow::Clean) && is_manual(view.node) {
        return of_system(view);
    }
    of_instance(view)
}

/// Returns the shutdown, unless the machine runs a ramdisk or must stay on.
fn of_system(view: NodeView<'_>) -> Option<Action> {
    let node = view.node;
    let runs_ramdisk = node.unfinished.ramdisk
        || Ramdisk::of(node).is_some_and(|one| one.url.is_some() || one.follows_ramdisk());
    let limit = match ramdisk::boots_rescue_ramdisk(node) {
        true => RESCUE_SHUTDOWN_LIMIT,
        false => SHUTDOWN_LIMIT,
    };
    let limit = limit.min(view.context.settings.soft_timeout);
    (PowerDriver::of(node).has_bmc() && !node.disable_power_off && !runs_ramdisk)
        .then_some(Action::ShutDown(limit))
}

/// Puts `shutdown` in front of each power-off in `actions`.
pub(super) fn before_power_off(shutdown: Option<&Action>, actions: Vec<Action>) -> Vec<Action> {
    let extend = |action| match action {
        Action::Send(BmcCommand::Power(PowerAction::Off)) => {
            shutdown.cloned().into_iter().chain([action]).collect()
        }
        Action::IfPower { on, off } => {
            let on = before_power_off(shutdown, on);
            vec![Action::IfPower { on, off }]
        }
        other => vec![other],
    };
    actions.into_iter().flat_map(extend).collect()
}
