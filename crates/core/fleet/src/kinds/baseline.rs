//! Runs a baseline (a runbook with wanted BIOS settings and firmware versions) on a machine that
//! differs from it, and returns the node to its state. This kind is always a rollout.

use crate::backend::{Comparison, Request, Response};
use crate::kind::{Kind, Next, Step, View};
use crate::retry::Retries;
use baton_model::node::provision::ProvisionState::{
    Active, Available, CleanFailed, CleanHold, CleanWait, Cleaning, Manageable,
};
use baton_model::node::provision::Verb;
use baton_model::rollout::{Machine, Rollout, Stage};

/// How long a cleaning or servicing may take. Erasing disks takes many hours. The conductor of the
/// node ends an operation that hangs, so only a `hold` step that nobody ends reaches this limit.
pub(crate) const STAGE_HOURS_MAX: u64 = 24;

pub(crate) struct Baseline<'a> {
    pub(crate) rollout: &'a Rollout,
    pub(crate) machine: &'a Machine,
}

impl Kind for Baseline<'_> {
    type Stage = Stage;
    const FIRST: Stage = Stage::Comparing;
    /// An outage says nothing about the machine, and its repair can take a night. Ten minutes cover
    /// the restart of a BMC, and a power change that has the lock.
    const RETRIES: Retries = Retries {
        unavailable_s: 24 * 3600,
        locked_s: 600,
        failed_s: 600,
        invalid_s: 0,
    };

    fn next(&self, stage: &Stage, view: &View<'_>) -> Next<Stage> {
        let (node, found) = (view.node, view.node.provision_state);
        view.state
            .check_baseline(self.rollout, self.machine, node)?;
        let wait = || {
            if view.elapsed.as_secs() > STAGE_HOURS_MAX * 3600 {
                return Err(format!("timed out after {STAGE_HOURS_MAX} hours: {found}").into());
            }
            Ok(Step::Wait(None))
        };
        let ended_badly =
            || Err(format!("{found}: {}", node.last_error.as_deref().unwrap_or("-")).into());
        match stage {
            Stage::Comparing => self.compare(view, false),
            Stage::Managing => Ok(Step::Send(Request::verb(Verb::Manage), Stage::Starting)),
            Stage::Starting if view.is_too_late() => {
                Err("skipped: the rollout was halted before the runbook could begin".into())
            }
            Stage::Starting => {
                let verb = if found == Active {
                    Verb::Service
                } else {
                    Verb::Clean
                };
                let runbook = (*self.rollout.settings.runbook).into();
                Ok(Step::Send(
                    Request::verb_with(verb, "runbook", runbook),
                    Stage::Running,
                ))
            }
            Stage::Running if node.is_locked() || found.is_working() || found.is_waiting() => {
                wait()
            }
            Stage::Running if found == self.machine.selected.state_around_runbook() => {
                self.compare(view, true)
            }
            Stage::Running => ended_badly(),
            Stage::Returning => Ok(Step::Send(Request::verb(Verb::Provide), Stage::Providing)),
            Stage::Providing if matches!(found, Cleaning | CleanWait | CleanHold) => wait(),
            Stage::Providing if matches!(found, CleanFailed | Manageable) => ended_badly(),
            // Somebody can have deployed the node in the moment since it became available.
            _ => Ok(Step::Done),
        }
    }

    fn stored(stage: &Stage) -> Option<Stage> {
        Some(*stage)
    }
}

impl Baseline<'_> {
    fn compare(&self, view: &View<'_>, has_run: bool) -> Next<Stage> {
        let Some(Response::Compared(comparison)) = view.response else {
            let (runbook, read) = (self.rollout.settings.runbook.clone(), has_run);
            return Ok(Step::Ask(Request::Compare { runbook, read }));
        };
        let was_available = self.machine.selected.state == Available;
        Ok(Step::Enter(match (has_run, comparison) {
            (false, Comparison::Matching) => Stage::Unchanged,
            (false, Comparison::Differing) if was_available => Stage::Managing,
            (false, Comparison::Differing) => Stage::Starting,
            (false, Comparison::Unknown) => {
                return Err("skipped: it cannot be compared with the baseline".into());
            }
            (true, Comparison::Matching) if was_available => Stage::Returning,
            (true, Comparison::Matching) => Stage::Succeeded,
            (true, Comparison::Differing | Comparison::Unknown) => {
                let text = "the runbook has run, but the machine still differs";
                return Err(format!("{text}; the node is {}", view.node.provision_state).into());
            }
        }))
    }
}
