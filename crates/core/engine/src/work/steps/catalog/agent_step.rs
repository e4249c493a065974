//! A step that the deploy agent runs inside the machine, such as `deploy.erase_devices`.

use crate::work::steps::step::{Outcome, Step, StepResult, StepRun, perform};
use crate::work::steps::{erasure, raid_config};
use crate::work::{Next, NodeView, agent};
use baton_model::command::{NodeChange, by};
use baton_model::disks::keys;
use baton_model::json::Json;
use baton_model::machine::{AgentCall, CallResponse};
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::steps::Progress;

/// Moves the node to its waiting provision state (such as `clean wait`), and then polls the agent
/// until the call is done.
pub(super) fn call_agent(view: NodeView<'_>, call: AgentCall) -> StepResult {
    if view.node.provision_state.is_waiting() {
        perform(vec![agent::poll_agent(view, call)])
    } else {
        Ok(Outcome::Pending(Next::Save(vec![by(Verb::Wait)])))
    }
}

/// Replaces the running step, `write_image`, with the one that installs a bootable container.
fn install_container_instead(mut run: StepRun<'_>) -> Outcome {
    run.step["step"] = "execute_bootc_install".into();
    let shown = NodeChange::Step {
        flow: run.flow,
        step: run.step.as_object().map_or(Json::EMPTY, Json::from_map),
    };
    let mut changes = Progress::of(run.view.node, run.flow).replace_running(run.step);
    changes.push(shown);
    Outcome::Pending(Next::Save(changes))
}

pub(super) struct AgentStep;

impl Step for AgentStep {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        let ramdisk = Ramdisk::of(run.view.node).ok_or("the deploy agent is not running")?;
        let version = ramdisk
            .listed(run.flow)
            .ok_or("the deploy agent has not listed its steps")?;
        let call = AgentCall::RunStep {
            flow: run.flow,
            number: ramdisk.steps_run(),
            step: run.step.as_object().map_or(Json::EMPTY, Json::from_map),
            version: version.clone(),
        };
        call_agent(run.view, call)
    }

    fn finish(&self, run: StepRun<'_>, last: Option<CallResponse>) -> StepResult {
        let changes = match last {
            // An erasure changes neither the root device hints nor the other properties.
            Some(CallResponse::Raid(_)) if keys::is_added(&run.step) => {
                return Ok(erasure::after_raid_step(run.view.node, &run.step));
            }
            Some(CallResponse::StepFailed(error)) => {
                return Ok(erasure::after_failed_deletion(&error));
            }
            Some(CallResponse::Erased(found)) => return erasure::finish(run, &found),
            Some(CallResponse::Installed(disk)) => vec![NodeChange::SystemDisk(disk)],
            Some(CallResponse::Raid(found)) => raid_config::changed(run.view.node, found),
            Some(CallResponse::Container) => return Ok(install_container_instead(run)),
            _ => Vec::new(),
        };
        run.done(changes)
    }

    /// The step can be resumed after a takeover: the agent keeps the results of its commands, so no
    /// command is run twice.
    fn can_resume(&self) -> bool {
        true
    }
}
