//! Undeployment, `deleting` to `cleaning`: the machine is switched off and its instance forgotten.

use super::{LockEntry, Next, NodeView, Rules, Step, StepAnswer, WorkKind, agent, by};
use crate::command::{LimitedWork, NodeChange};
use crate::console;
use crate::hardware::{PowerDriver, fake};
use crate::machine::{Answer, Call, Network, PowerAction};
use crate::node::edit::{NodeEdit, Refused};
use crate::node::power::{PowerCause, PowerState};
use crate::node::provision::Verb;
use crate::node::record::NodeRecord;
use crate::node::steps::{end_lease, forget_ramdisk};

#[derive(Debug)]
pub(super) struct TearDown;

/// Cleaning follows, under the same lock.
fn forget_instance(view: NodeView<'_>, state: Option<PowerState>) -> Next {
    let mut changes = end_lease(view.node);
    changes.extend(forget_ramdisk(view.node));
    changes.extend([
        view.power(state, PowerCause::Step),
        NodeChange::ForgetInstance,
        by(Verb::Clean),
    ]);
    Next::Note(changes)
}

impl WorkKind for TearDown {
    fn check(&self, _: &NodeRecord, _: Rules) -> Result<(), Refused> {
        Ok(())
    }

    fn opening(&self, view: NodeView<'_>) -> LockEntry {
        // Work that waited for the machine was ended for this, so there is no way back.
        let is_free = !view.node.provision_state.is_waiting();
        let limit = is_free.then_some(NodeChange::CheckLimit {
            work: LimitedWork::Unprovisioning,
            max: view.context.knobs.limits.concurrent_clean,
        });
        // Whoever knows its port must not get to the next tenant. Ironic does the same.
        let console = console::is_enabled(view.node)
            .then_some(NodeChange::Edit(NodeEdit::ConsoleEnabled(false)));
        LockEntry::provision(limit.into_iter().chain(console).collect())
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
            steps = agent::switch(view, PowerAction::Off, PowerState::Off);
        }
        // Cleaning will not know any more what the instance has asked for.
        steps.extend(agent::firmware(view.node, false));
        if &*view.node.interfaces.deploy == "ramdisk" {
            steps.extend(agent::eject(view.node));
        }
        steps.extend(agent::connect(view, Network::Nothing));
        Ok(Next::Do(steps))
    }

    fn end(&self, view: NodeView<'_>, _: Option<Answer>) -> Next {
        forget_instance(view, Some(PowerState::Off))
    }

    fn failure(&self, _: &NodeRecord, error: &str, _: bool) -> String {
        format!("Failed to tear down: {error}")
    }

    /// The instance is gone from here however its machine took it (Ironic clears it in a `finally`).
    fn failed(&self, node: &NodeRecord, _: &str) -> Vec<NodeChange> {
        let mut changes = end_lease(node);
        changes.push(NodeChange::ForgetInstance);
        changes
    }
}
