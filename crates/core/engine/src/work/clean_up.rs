//! The clean-up after an operation on a node has failed or was aborted. It first handles the
//! machine's power and virtual medium, and then its networks and volumes. It also ejects the medium
//! of a project that has lost the node.
//!
//! The module `early_end` decides what has to be done. If the commands to the BMC fail, the
//! clean-up does not come back to them: an unresponsive BMC is a common cause of the original
//! failure, and the operator needs the node unlocked to repair the BMC. The clean-up of networks
//! and volumes is retried until it succeeds.

use super::early_end::POWER_UNKNOWN;
use super::{
    Action, CommandFailure, LockEntry, Next, NodeView, Remedy, Rules, WorkKind, agent, by, inspect,
};
use baton_model::authority::authors::{has_former_medium, record_medium_author};
use baton_model::command::NodeChange;
use baton_model::machine::{BmcCommand, BmcError, Call, CallResponse};
use baton_model::node::cleanup;
use baton_model::node::edit::Refused;
use baton_model::node::error_info::ErrorInfo;
use baton_model::node::power::{PowerCause, PowerState};
use baton_model::node::provision::{ProvisionState, Verb};
use baton_model::node::record::NodeRecord;
use baton_model::node::unfinished::{PowerCleanup, Unfinished};
use std::time::Duration;

/// The text that is appended to `last_error` while the clean-up of networks and volumes fails.
const NOT_CLEANED_UP: &str =
    "The machine may still have its former networks and volumes; baton keeps trying: ";

/// The time limit of one clean-up. It allows for two power changes, a change of the virtual medium,
/// and a slow network service.
const LIMIT: Duration = Duration::from_secs(600);

/// How long a busy or unresponsive BMC is retried if the clean-up includes no power change. This is
/// shorter than the time for which an API request waits for the node's lock.
const RETRY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct CleanUp {
    /// Whether this part is the machine's. The record cannot tell that at the end: when a
    /// maintenance ends, the machine's part can become due while the networks are cleaned up.
    uses_bmc: bool,
}

impl CleanUp {
    pub(crate) const fn of(node: &NodeRecord) -> Self {
        Self {
            uses_bmc: node.unfinished.needs_bmc(),
        }
    }
}

/// Whether the clean-up ejects the medium of a former project. An instance keeps its medium.
fn ejects_former_medium(node: &NodeRecord) -> bool {
    node.provision_state.is_vacant() && has_former_medium(node)
}

fn machine_actions(view: NodeView<'_>) -> Vec<Action> {
    let node = view.node;
    let leaves_on =
        node.provision_state == ProvisionState::InspectFailed && inspect::leaves_on(view);
    let mut actions = match node.unfinished.power {
        Some(PowerCleanup::StartInstance) => agent::return_to_instance(view),
        Some(PowerCleanup::Stop) if !leaves_on => agent::shut_down(view, None),
        Some(PowerCleanup::Stop) | None => Vec::from_iter(agent::eject(node)),
    };
    if ejects_former_medium(node) {
        actions.push(Action::Send(BmcCommand::EjectMedia(Some("cd,dvd".into()))));
    }
    actions.push(Action::call(Call::ReadPower));
    actions
}

impl WorkKind for CleanUp {
    fn check(&self, _: &NodeRecord, _: Rules) -> Result<(), Refused> {
        Ok(())
    }

    fn lock_entry(&self, _: NodeView<'_>) -> LockEntry {
        LockEntry::new(LIMIT, Vec::new())
    }

    fn begin(&self, view: NodeView<'_>) -> Next {
        let node = view.node;
        if self.uses_bmc {
            Next::Run(machine_actions(view))
        } else if cleanup::is_marked(&node.driver_internal_info) {
            Next::Run(Vec::from_iter(agent::reconnect(view)))
        } else {
            Next::Done(Vec::new())
        }
    }

    fn end(&self, view: NodeView<'_>, last_response: Option<CallResponse>) -> Next {
        let node = view.node;
        let Some(CallResponse::Power(read)) = last_response else {
            let error = match node.error_before_clean_up() {
                "" => NodeChange::LastError(None),
                first => NodeChange::error(node.error_info().with_clean_up_at(None), first),
            };
            return Next::Done(vec![
                NodeChange::InternalInfo(cleanup::marked(&node.driver_internal_info, false)),
                error,
            ]);
        };
        let power = view.power(PowerState::from_reading(read.power), PowerCause::Step);
        let left = Unfinished {
            power: None,
            eject: false,
            ..node.unfinished
        };
        let mut changes = vec![power, NodeChange::Unfinished(left)];
        if ejects_former_medium(node) {
            changes.extend(record_medium_author(node, None).map(NodeChange::Edit));
        }
        if node.unfinished.power == Some(PowerCleanup::StartInstance) {
            changes.push(by(Verb::Abort));
        }
        Next::Save(changes)
    }

    /// A BMC without virtual drives has nothing to eject.
    fn on_command_failure(&self, view: NodeView<'_>, failure: CommandFailure<'_>) -> Remedy {
        match (failure.command, failure.error.bmc()) {
            (BmcCommand::EjectMedia(_), Some(BmcError::Unsupported { .. })) => Remedy::Continue,
            _ => failure
                .for_one_boot(view)
                .map_or(Remedy::None, Remedy::Instead),
        }
    }

    fn retry_timeout(&self, view: NodeView<'_>) -> Duration {
        match view.node.unfinished.power {
            Some(_) => view.context.settings.change_timeout,
            None => RETRY_TIMEOUT,
        }
    }

    fn failure_info(&self, node: &NodeRecord) -> ErrorInfo {
        let at = (!self.uses_bmc).then(|| node.error_before_clean_up().len());
        node.error_info().with_clean_up_at(at)
    }

    fn failure_message(&self, node: &NodeRecord, error: &str, _: bool) -> String {
        let first = node.error_before_clean_up();
        if !self.uses_bmc {
            let space = if first.is_empty() { "" } else { " " };
            return format!("{first}{space}{NOT_CLEANED_UP}{error}");
        }
        let first = first.trim_end_matches('.');
        match node.unfinished.power {
            None if first.is_empty() => format!("The virtual medium was not ejected: {error}"),
            None => format!("{first}. The virtual medium was not ejected: {error}"),
            Some(PowerCleanup::Stop) => format!("{first}. The machine was not stopped: {error}"),
            Some(PowerCleanup::StartInstance) => {
                format!("{first}. The instance was not started; repeat the abort: {error}")
            }
        }
    }

    /// Drops the part of the clean-up that has failed. If that part was the power change, the
    /// ejection of the medium stays pending, so that it is attempted separately.
    fn failure_changes(&self, node: &NodeRecord) -> Vec<NodeChange> {
        if !self.uses_bmc {
            return Vec::new();
        }
        let mut left = node.unfinished;
        let power = left.power.take().map(|_| POWER_UNKNOWN);
        left.eject &= power.is_some();
        Vec::from_iter(power.into_iter().chain([NodeChange::Unfinished(left)]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::{NodeId, WallMs};
    use uuid::Uuid;

    #[test]
    fn a_failure_of_the_networks_drops_no_ejection_that_has_become_due_meanwhile() {
        let mut node = NodeRecord::new(NodeId(Uuid::nil()), "redfish".into(), WallMs(0));
        (node.unfinished.job, node.unfinished.eject) = (true, true);
        let work = CleanUp::of(&node);
        node.unfinished.job = false;
        assert!(work.failure_changes(&node).is_empty());
        let message = work.failure_message(&node, "no response", false);
        assert_eq!(message, format!("{NOT_CLEANED_UP}no response"));
    }
}
