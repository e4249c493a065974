//! The steps of the deploy interfaces that the conductor runs itself.
//! Source: Ironic `agent.py` and `ramdisk.py`.

use super::agent_step::call_agent;
use super::kexec;
use crate::work::steps::step::{Outcome, Step, StepProgress, StepResult, StepRun, perform};
use crate::work::{Action, ActionResponse, Next, agent, files};
use baton_model::machine::{AgentCall, CallResponse, Network};
use baton_model::node::live::Source;
use baton_model::node::power::PowerState;
use baton_model::node::steps::Progress;
use serde::{Deserialize, Serialize};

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

/// Flushes the disks, and makes a disk image bootable that the agent has written.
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
/// persistent boot device. With kexec, the machine stays on.
pub(super) struct TearDownAgent;

impl Step for TearDownAgent {
    type Progress = ();

    fn begin(&self, run: StepRun<'_>) -> StepResult {
        if let Some(planned) = kexec::begin(run.view) {
            return planned;
        }
        let mut actions = agent::end(run.view, Some(Network::Instance));
        actions.extend(agent::boot_written_disk(run.view));
        actions.push(Action::StartLater);
        perform(actions)
    }

    fn on_response(&self, _: StepRun<'_>, read: ActionResponse<'_>) -> Result<Next, String> {
        Ok(match read.response {
            CallResponse::KexecRefused(reason) => kexec::refuse(reason),
            _ => Next::Continue,
        })
    }

    fn finish(&self, run: StepRun<'_>, last: Option<CallResponse>) -> StepResult {
        if kexec::is_running(run.view.node) {
            return kexec::finish(run, last.as_ref());
        }
        let power = run.power_change(agent::stopped(run.view.node));
        run.done(vec![power])
    }

    fn can_resume(&self) -> bool {
        true
    }
}

/// Boots an instance that is not on a local disk, and makes its boot device persistent.
pub(super) struct BootLive;

/// Whether the files of the instance were fetched or checked.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Prepared(bool);

const PREPARED: &str = "files_prepared";

impl StepProgress for Prepared {
    const KEY: Option<&'static str> = Some(PREPARED);
}

fn has_files_to_prepare(run: &StepRun<'_, Prepared>) -> bool {
    !run.progress.0 && Source::of(run.view.node).is_some()
}

impl Step for BootLive {
    type Progress = Prepared;

    fn begin(&self, run: StepRun<'_, Prepared>) -> StepResult {
        let view = run.view;
        if has_files_to_prepare(&run) {
            let prepare = files::prepare_live(view, false);
            return perform(Vec::from_iter(
                prepare.map(|call| agent::poll_call(view, call)),
            ));
        }
        perform(agent::boot_live(view)?)
    }

    /// In a rebuild, the running instance keeps its files until those of the next one are ready.
    fn finish(&self, mut run: StepRun<'_, Prepared>, response: Option<CallResponse>) -> StepResult {
        if has_files_to_prepare(&run) {
            let mut progress = Progress::of(run.view.node, run.flow);
            files::record_live(run.view, response, progress.info());
            run.step[PREPARED] = true.into();
            return Ok(Outcome::Pending(Next::Save(
                progress.replace_running(run.step),
            )));
        }
        let power = run.power_change(PowerState::On);
        run.done(vec![power])
    }

    /// An instance that runs from an ISO image keeps no state, so another boot loses nothing.
    fn can_resume(&self) -> bool {
        true
    }
}
