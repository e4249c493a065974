//! The steps of the deploy interfaces `direct` and `ramdisk` that the conductor runs itself.
//! Source: Ironic `agent.py` and `ramdisk.py`.

use super::agent_step::call_agent;
use crate::work::agent;
use crate::work::steps::step::{Step, StepResult, StepRun, perform};
use baton_model::machine::{AgentCall, CallResponse, Network};
use baton_model::node::power::PowerState;

/// The step that boots the deploy agent. It has nothing to do itself, because `FlowWork`, which
/// runs the steps, boots the agent before any step that needs the agent.
pub(super) struct BootRamdisk;

impl Step for BootRamdisk {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        run.done(Vec::new())
    }

    fn can_resume(&self) -> bool {
        true
    }
}

/// Makes the disk bootable after the image has been written to it.
pub(super) struct FinishDisk;

impl Step for FinishDisk {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        call_agent(run.view, AgentCall::FinishDisk)
    }

    /// The agent keeps the results of the commands that it has run, so a repeated call does not run
    /// them again.
    fn can_resume(&self) -> bool {
        true
    }
}

/// Switches the machine off, connects it to the networks of its instance, and makes its disk the
/// persistent boot device.
pub(super) struct TearDownAgent;

impl Step for TearDownAgent {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        let mut actions = agent::end(run.view, Some(Network::Instance));
        actions.extend(agent::boot_disk(run.view.node));
        perform(actions)
    }

    fn finish(&self, run: StepRun<'_>, _: Option<CallResponse>) -> StepResult {
        let power = run.power_change(agent::stopped(run.view.node));
        run.done(vec![power])
    }

    fn can_resume(&self) -> bool {
        true
    }
}

/// Boots the instance from its ISO image (`boot_iso`) or its volume, and makes that boot device
/// persistent.
pub(super) struct BootLive;

impl Step for BootLive {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        agent::check_level(run.view)?;
        perform(agent::boot_live(run.view).ok_or("the instance has no boot_iso")?)
    }

    fn finish(&self, run: StepRun<'_>, _: Option<CallResponse>) -> StepResult {
        let power = run.power_change(PowerState::On);
        run.done(vec![power])
    }

    /// An instance that runs from an ISO image keeps no state, so another boot loses nothing.
    fn can_resume(&self) -> bool {
        true
    }
}
