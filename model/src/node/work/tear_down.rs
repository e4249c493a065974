//! Undeployment, `deleting` to `cleaning`: switches the machine off and removes its instance from
//! the record.

use super::{
    LockEntry, Next, NodeView, NotTaken, Remedy, Rules, Step, StepAnswer, WorkKind, agent, by,
};
use crate::command::{LimitedWork, NodeChange};
use crate::console;
use crate::hardware::{PowerDriver, Slot, Validation, fake, validate};
use crate::json::Json;
use crate::machine::{Answer, BmcCommand, BmcError, Call, Network};
use crate::node::edit::{NodeEdit, Refused};
use crate::node::power::{PowerCause, PowerState};
use crate::node::provision::Verb;
use crate::node::ramdisk::BootWay;
use crate::node::record::NodeRecord;
use crate::node::steps::end_lease;

#[derive(Debug)]
pub(super) struct TearDown;

/// Removes the instance from the record. Cleaning follows under the same lock.
fn forget_instance(view: NodeView<'_>, state: Option<PowerState>) -> Next {
    let mut info = view.node.driver_internal_info.to_map();
    let mut changes = Vec::from_iter(end_lease(&mut info));
    changes.extend(agent::set_left(view, false));
    changes.extend([
        NodeChange::InternalInfo(Json::from_map(&info)),
        NodeChange::ForgetRamdisk,
        view.power(state, PowerCause::Step),
        NodeChange::ForgetInstance,
        by(Verb::Clean),
    ]);
    Next::Note(changes)
}

/// Returns the action that empties all virtual drives, whatever the boot interface, because users
/// can insert media too. If the node has an owner or a lessee, who may have done so, a failure to
/// eject fails the undeployment.
fn eject_all(node: &NodeRecord) -> Option<Step> {
    let has_drives =
        PowerDriver::of(node) == PowerDriver::Redfish || BootWay::of(node) == Some(BootWay::Media);
    let has_project = node.owner.is_some() || node.lessee.is_some();
    let step = if has_project { Step::Send } else { Step::Try };
    has_drives.then(|| step(BmcCommand::EjectMedia(None)))
}

impl WorkKind for TearDown {
    /// Even a failed tear-down removes the instance, so it must not begin if the machine cannot be
    /// reached.
    fn check(&self, node: &NodeRecord, rules: Rules) -> Result<(), Refused> {
        match validate(node, Slot::Power, rules.provided) {
            Validation::Bad(reason) if PowerDriver::of(node).has_bmc() => {
                let text = format!(
                    "Failed to validate power driver interface for node {}. Can not delete instance. Error: {reason}",
                    node.id
                );
                Err(Refused::new(400, text))
            }
            Validation::Good | Validation::Bad(_) => Ok(()),
        }
    }

    fn opening(&self, view: NodeView<'_>) -> LockEntry {
        // In a waiting state, the running work has already been ended for this request, so the
        // limit must not refuse it.
        let is_free = !view.node.provision_state.is_waiting();
        let limit = is_free.then_some(NodeChange::CheckLimit {
            work: LimitedWork::Unprovisioning,
            max: view.context.knobs.limits.concurrent_clean,
        });
        // Disable the console, as Ironic does, so that a user who knows its port cannot reach the
        // next tenant's machine.
        let console = console::is_enabled(view.node)
            .then_some(NodeChange::Edit(NodeEdit::ConsoleEnabled(false)));
        let changes = limit.into_iter().chain(console).chain(agent::revoke(view));
        LockEntry::provision(changes.collect())
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        if let Some(error) = fake::failure(view.node, &view.node.interfaces.deploy, "tear_down") {
            Next::Fail(error)
        } else if PowerDriver::of(view.node).has_bmc() {
            Next::Do(vec![Step::ask(Call::ReadPower)])
        } else {
            forget_instance(view, view.node.power_state)
        }
    }

    fn heard(&self, view: NodeView<'_>, heard: StepAnswer<'_>) -> Result<Next, Box<str>> {
        let mut steps = Vec::new();
        if heard.power() != Some(PowerState::Off) {
            steps = agent::stop(view);
        }
        // Reset the firmware settings now: during cleaning, the settings of the instance are no
        // longer in the record.
        steps.extend(agent::firmware(view.node, false));
        steps.extend(eject_all(view.node));
        steps.extend(agent::connect(view, Network::Nothing));
        steps.extend(agent::reboot_if_running(view));
        Ok(Next::Do(steps))
    }

    /// A BMC without virtual drives has nothing to eject.
    fn refused(&self, _: NodeView<'_>, refusal: NotTaken<'_>) -> Remedy {
        match (refusal.command, refusal.error.bmc()) {
            (BmcCommand::EjectMedia(_), Some(BmcError::Unsupported { .. })) => Remedy::GoOn,
            _ => Remedy::None,
        }
    }

    fn end(&self, view: NodeView<'_>, _: Option<Answer>) -> Next {
        forget_instance(view, Some(agent::stopped(view.node)))
    }

    fn failure(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        format!("Failed to tear down: {error}")
    }
}
