//! The steps that power on, power off or reboot a machine or its child nodes.

use crate::relatives::Relatives;
use crate::work::steps::step::{Outcome, Step, StepRequest, StepResult, StepRun, perform};
use crate::work::{Action, NodeView, agent, plan};
use baton_model::hardware::{PowerDriver, Slot, fake};
use baton_model::machine::CallResponse;
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::steps::{Progress, named_children};

/// Returns the actions of the node's power driver for a request.
pub(super) fn actions(view: NodeView<'_>, request: PowerRequest) -> Result<Vec<Action>, String> {
    let from = |state| {
        let actions = plan::plan(view.node, request, None, Some(state), view.context.settings);
        actions.map_err(|refused| String::from(refused.text))
    };
    // The actions of a reboot depend on the power state, and the recorded state may be out of date
    // after a takeover. So plan for both states, and let `IfPower` choose.
    let (on, off) = (from(PowerState::On)?, from(PowerState::Off)?);
    Ok(if on == off {
        on
    } else {
        vec![Action::IfPower { on, off }]
    })
}

/// `power_on`, `power_off` and `reboot`.
pub(super) struct Switch(pub(super) PowerRequest);

impl Step for Switch {
    type Progress = ();

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        if PowerDriver::of(request.node) == PowerDriver::None {
            Err("needs a power interface that can change power.".to_owned())
        } else if self.0 == PowerRequest::Off && request.node.disable_power_off {
            Err("switches the machine off, and disable_power_off is set.".to_owned())
        } else {
            Ok(())
        }
    }

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        let node = run.view.node;
        match fake::failure(node, Slot::Power, "power") {
            Some(error) => Err(error),
            None => perform(actions(run.view, self.0)?),
        }
    }

    fn finish(&self, run: StepRun<'_>, _: Option<CallResponse>) -> StepResult {
        Ok(Outcome::Done {
            changes: vec![run.power_change(self.0.target())],
            has_stopped_agent: self.0 != PowerRequest::On,
        })
    }

    /// A conductor that takes the node over does not resume a reboot: the machine may have
    /// restarted already, and the user did not request a second restart.
    fn can_resume(&self) -> bool {
        !self.0.is_reboot()
    }
}

/// `deploy.boot_instance`: starts the machine after the ramdisk was shut down.
pub(super) struct BootInstance;

impl Step for BootInstance {
    type Progress = ();

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        Switch(PowerRequest::On).validate(request)
    }

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        if run.view.node.has_untried_boot_loader() {
            return Switch(PowerRequest::On).finish(run, None);
        } else if run.view.node.disable_power_off {
            // The machine was not switched off, so it still runs the ramdisk and needs a restart.
            return perform(agent::start(run.view));
        }
        perform(actions(run.view, PowerRequest::On)?)
    }

    fn finish(&self, run: StepRun<'_>, last: Option<CallResponse>) -> StepResult {
        Switch(PowerRequest::On).finish(run, last)
    }

    fn can_resume(&self) -> bool {
        true
    }
}

/// A power step with `execute_on_child_nodes`. It leaves the node's own machine alone.
pub(super) struct SwitchChildren(pub(super) PowerRequest);

impl Step for SwitchChildren {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        let targets = Relatives::Children(named_children(&run.step));
        let index = Progress::of(run.view.node, run.flow).index();
        let (number, settings) = (index.unwrap_or_default(), run.view.context.settings);
        perform(vec![Action::relatives(targets, self.0, number, settings)])
    }

    /// The step can be resumed after a takeover, because the conductors of the child nodes
    /// deduplicate the power request by its id.
    fn can_resume(&self) -> bool {
        true
    }
}
