//! The management steps that send a fixed list of jobs to the BMC and have no arguments: they
//! restart the BMC, clear its job queue (Ironic `drac/management.py`), or change the UEFI secure
//! boot keys.

use super::require_redfish;
use crate::work::steps::job::{JobRun, READY_LIMIT};
use crate::work::steps::step::{Outcome, Step, StepRequest, StepResult};
use crate::work::{Action, ActionResponse, Next};
use baton_model::machine::{Call, CallResponse, Job};
use baton_model::node::jobs::{Jobs, SentJob};
use std::time::Duration;

/// How long to wait after a command that restarts the BMC. A BMC keeps responding for up to 30 s
/// before it goes down, so an earlier poll could mistake it for restarted.
const BMC_SHUTDOWN_WAIT: Duration = Duration::from_secs(60);

pub(super) struct FixedJobs(pub(super) &'static [Job]);

impl Step for FixedJobs {
    type Progress = Jobs;

    fn validate(&self, request: StepRequest<'_>) -> Result<(), String> {
        require_redfish(request)
    }

    fn begin(&self, run: JobRun<'_>) -> StepResult {
        if !run.has_progress() {
            return Ok(Outcome::Pending(run.plan_jobs(self.0.to_vec(), Vec::new())));
        }
        let Some(job) = run.current_job() else {
            return run.done(Vec::new());
        };
        run.begin_stage(Ok(job.clone()), |_, sent| verify(&job, sent))
    }

    fn on_response(&self, run: JobRun<'_>, read: ActionResponse<'_>) -> Result<Next, String> {
        run.on_tasks(read)
    }

    fn finish(&self, run: JobRun<'_>, last: Option<CallResponse>) -> StepResult {
        run.finish_stage(last)
    }

    /// The step can be resumed after a takeover, because the node record has the progress of each
    /// BMC job.
    fn can_resume(&self) -> bool {
        true
    }
}

/// Returns the actions that verify a job. The effect of these jobs cannot be read back, so the only
/// confirmation is the BMC's response to the command, or the state of its Redfish task.
fn verify(job: &Job, sent: &SentJob) -> Result<Vec<Action>, String> {
    match &sent.receipt {
        Some(_) if *job == Job::RestartBmc => Ok(await_bmc_restart()),
        Some(receipt) if sent.is_confirmed || receipt.task.is_none() => Ok(Vec::new()),
        _ => Err(format!(
            "it is not known whether the BMC has carried out `{}`; baton does not send it twice",
            job.operation()
        )),
    }
}

/// Returns the actions that wait until the BMC has restarted.
pub(in crate::work) fn await_bmc_restart() -> Vec<Action> {
    vec![
        Action::Settle(BMC_SHUTDOWN_WAIT),
        Action::poll(Call::ReadFirmware, READY_LIMIT),
    ]
}
