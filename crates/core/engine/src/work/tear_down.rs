//! Undeployment, which takes a node from `deleting` to `cleaning`. It powers the machine off and
//! removes the instance from the node record.

use super::steps::disk_plan::note_next_image;
use super::{
    Action, ActionResponse, CommandFailure, LockEntry, Next, NodeView, Remedy, Rules, WorkKind,
    agent, by,
};
use baton_model::authority::authors::record_medium_author;
use baton_model::command::{LimitedWork, NodeChange};
use baton_model::console;
use baton_model::hardware::{PowerDriver, Slot, Validation, fake, validate};
use baton_model::json::Json;
use baton_model::machine::{BmcCommand, BmcError, Call, CallResponse, Network};
use baton_model::node::edit::{NodeEdit, Refused};
use baton_model::node::live::Served;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::BootMethod;
use baton_model::node::record::NodeRecord;
use baton_model::node::steps::end_lease;

#[derive(Debug)]
pub(super) struct TearDown {
    /// Those of the request; `None` if the work is resumed from the node record.
    pub(super) arguments: Option<Json>,
}

/// Removes the instance from the record. Cleaning follows under the same lock.
fn forget_instance(view: NodeView<'_>, state: Option<PowerState>) -> Next {
    let mut info = view.node.driver_internal_info.to_map();
    Served::forget(&mut info);
    let mut changes = Vec::from_iter(end_lease(&mut info));
    changes.extend(agent::set_shutdown_pending(view, false));
    changes.extend(record_medium_author(view.node, None).map(NodeChange::Edit));
    changes.extend([
        NodeChange::InternalInfo(Json::from_map(&info)),
        NodeChange::ForgetRamdisk,
        view.power(state, PowerCause::Step),
        NodeChange::ForgetInstance,
        by(Verb::Clean),
    ]);
    Next::Save(changes)
}

/// Returns the action that ejects all virtual media. This is done regardless of the boot interface,
/// because API users can insert media too. If the node has an `owner` or `lessee` project, that
/// project may have inserted a medium. In that case a failure to eject fails the undeployment.
fn eject_all(node: &NodeRecord) -> Option<Action> {
    let has_drives = PowerDriver::of(node) == PowerDriver::Redfish
        || BootMethod::of(node) == Some(BootMethod::Media);
    let has_project = node.owner.is_some() || node.lessee.is_some();
    let action = if has_project {
        Action::Send
    } else {
        Action::TrySend
    };
    has_drives.then(|| action(BmcCommand::EjectMedia(None)))
}

impl WorkKind for TearDown {
    /// Even a failed undeployment removes the instance from the record. So refuse to begin if the
    /// power interface is misconfigured, because the machine could not be powered off.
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

    fn lock_entry(&self, view: NodeView<'_>) -> LockEntry {
        // Skip the limit on concurrent undeployments if the node is in a waiting provision state
        // such as `wait call-back`. This request has already ended the operation that was waiting,
        // so it is too late to refuse the request.
        let is_free = !view.node.provision_state.is_waiting();
        let limit = is_free.then_some(NodeChange::CheckLimit {
            work: LimitedWork::Unprovisioning,
            max: view.context.settings.limits.concurrent_clean,
        });
        // Disable the console, as Ironic does, so that a user who knows the console's TCP port
        // cannot reach the next tenant's machine.
        let console = console::is_enabled(view.node)
            .then_some(NodeChange::Edit(NodeEdit::ConsoleEnabled(false)));
        let arguments = self.arguments.as_ref();
        let next_image = arguments.and_then(|given| note_next_image(&mut view.node.clone(), given));
        let changes = limit.into_iter().chain(console).chain(next_image);
        let changes = changes.chain(agent::revoke(view));
        LockEntry::provision(changes.collect())
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        if let Some(error) = fake::failure(view.node, Slot::Deploy, "tear_down") {
            Next::Fail(error)
        } else if PowerDriver::of(view.node).has_bmc() {
            Next::Run(vec![Action::call(Call::ReadPower)])
        } else {
            forget_instance(view, view.node.power_state)
        }
    }

    fn on_response(&self, view: NodeView<'_>, read: ActionResponse<'_>) -> Result<Next, Box<str>> {
        let mut actions = Vec::new();
        if read.power() != Some(PowerState::Off) {
            actions = agent::stop(view);
        }
        // Reset boot mode and secure boot now. That depends on what the instance has requested,
        // which is no longer in the record when cleaning runs.
        actions.extend(agent::firmware_settings(view.node, false));
        actions.extend(eject_all(view.node));
        actions.extend(agent::connect(view, Network::Nothing));
        actions.extend(agent::reboot_if_running(view));
        Ok(Next::Run(actions))
    }

    /// A BMC without virtual drives has nothing to eject.
    fn on_command_failure(&self, _: NodeView<'_>, failure: CommandFailure<'_>) -> Remedy {
        match (failure.command, failure.error.bmc()) {
            (BmcCommand::EjectMedia(_), Some(BmcError::Unsupported { .. })) => Remedy::Continue,
            _ => Remedy::None,
        }
    }

    fn end(&self, view: NodeView<'_>, _: Option<CallResponse>) -> Next {
        forget_instance(view, Some(agent::stopped(view.node)))
    }

    fn failure_message(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        format!("Failed to tear down: {error}")
    }
}
