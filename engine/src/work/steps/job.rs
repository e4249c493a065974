//! The stages that all steps with BMC jobs (such as firmware updates and RAID changes) share: send
//! the job, poll its Redfish task, and restart the machine if the job needs a restart. The step
//! itself plans the jobs and verifies their results. Each [`Stage`] is saved in the node record
//! before it begins (ADR 33).
//!
//! - Before a job is sent, it is written to the node record, as part of the node's lock. A job that
//!   is found there is never sent again. If the BMC's response is lost, the job counts as complete
//!   only when its result can be read from the BMC.
//! - The machine is powered off at most once per job, and only when the BMC reports either that the
//!   job is done or that the job is waiting for a restart.
//! - The node stays locked, in a provision state such as `cleaning` rather than `clean wait`. So
//!   power sync, abort and undeploy cannot affect it.

use super::step::{Outcome, StepProgress, StepResult, StepRun, perform};
use crate::work::{Action, Next, plan};
use baton_model::command::NodeChange;
use baton_model::machine::{BmcCommand, Call, CallResponse, Controller, Job, Task, TaskState};
use baton_model::node::jobs::{self, CurrentJob, Jobs, PlannedJob, Stage};
use baton_model::node::power::{PowerRequest, PowerState};
use baton_model::node::ramdisk::Ramdisk;
use std::time::Duration;

/// The time limit of a job: Ironic's `firmware_update_overall_timeout`.
pub(super) const JOB_LIMIT: Duration = Duration::from_secs(7200);
/// How long to wait for the result of a finished job to become visible. Some machines write their
/// firmware during the boot, and boot three times.
pub(super) const RESULT_LIMIT: Duration = Duration::from_secs(1800);
/// The time limit for a download. Also how long to wait after a power-on for the BMC to list the
/// RAID controllers.
pub(super) const READY_LIMIT: Duration = Duration::from_secs(600);
/// The machine is powered off when a Redfish task reports that it is waiting for a restart. If the
/// BMC is busy, the power-off is retried only for this long. After that, the task's report is too
/// old to rely on: the task may be writing firmware by now.
const TASK_AGE_MAX: Duration = Duration::from_secs(15);

impl StepProgress for Jobs {
    const KEY: Option<&'static str> = Some(jobs::KEY);

    fn retry_timeout(&self) -> Option<Duration> {
        (self.current.stage == Stage::Watch).then_some(TASK_AGE_MAX)
    }

    /// During a firmware update, no error releases the node's lock. Errors are expected then: a BMC
    /// that updates its own firmware can refuse logins, or present a different TLS certificate.
    fn keeps_lock(&self) -> bool {
        matches!(self.left.front(), Some(PlannedJob::Update(_)))
            && matches!(self.current.stage, Stage::Watch | Stage::Verify)
    }
}

/// A running step that consists of BMC jobs.
pub(super) type JobRun<'a> = StepRun<'a, Jobs>;

impl JobRun<'_> {
    /// Returns the current job, unless it is a firmware update or all jobs are done.
    pub(super) fn current_job(&self) -> Option<Job> {
        match self.progress.left.front()? {
            PlannedJob::Job(job) => Some(job.clone()),
            PlannedJob::Update(_) => None,
        }
    }

    /// Plans the current stage. `job` is sent in the stage `Send`, and `verify` is performed in the
    /// stage `Verify`. If either argument is an error, the step fails only in the stage that uses
    /// that argument.
    pub(super) fn begin_stage(
        self,
        job: Result<Job, String>,
        verify: Result<Vec<Action>, String>,
    ) -> StepResult {
        let current = &self.progress.current;
        let task = current
            .receipt
            .as_ref()
            .and_then(|receipt| receipt.task.clone());
        perform(match (current.stage, task) {
            (Stage::Fetch | Stage::Look, _) => vec![Action::poll(Call::ReadFirmware, READY_LIMIT)],
            (Stage::Send, _) if !jobs::is_announced(self.view.node, current.id) => {
                vec![Action::Send(BmcCommand::Job(Box::new((current.id, job?))))]
            }
            (Stage::Watch, Some(task)) => vec![Action::poll(Call::ReadTask(task), JOB_LIMIT)],
            (Stage::Watch, None) if self.awaits_restart() => self.power(PowerRequest::Off)?,
            (Stage::Send | Stage::Watch, _) => {
                return Ok(Outcome::Pending(self.enter(Stage::Verify)));
            }
            (Stage::Start, _) => self.power(PowerRequest::On)?,
            (Stage::Verify, _) => verify?,
        })
    }

    /// Plans the current stage of a step whose jobs change RAID controllers. Such a step reads the
    /// controllers before it plans its jobs, and again to verify each one.
    pub(super) fn begin_storage_stage(self) -> StepResult {
        if !self.has_progress() {
            // Controllers have no power while the machine is off.
            let mut actions = self.power(PowerRequest::On)?;
            actions.push(Action::poll(Call::ReadStorage, READY_LIMIT));
            return perform(actions);
        }
        let verify = vec![Action::poll(Call::ReadStorage, RESULT_LIMIT)];
        match self.current_job() {
            Some(job) => self.begin_stage(Ok(job), Ok(verify)),
            None => self.done(Vec::new()),
        }
    }

    /// Handles the state of the job's Redfish task. `Err` means that the task has to be polled
    /// again, and says why.
    pub(super) fn on_task(mut self, task: &Task) -> Result<Next, String> {
        let message = &task.message;
        match task.state {
            TaskState::Waiting | TaskState::Done if self.awaits_restart() => self.power_off(0),
            TaskState::Waiting | TaskState::Running | TaskState::Uploaded => {
                Err(format!("the task of the BMC is not finished: {message}"))
            }
            TaskState::Failed | TaskState::NotReceived => {
                Ok(Next::Fail(format!("the task of the BMC failed: {message}")))
            }
            TaskState::Done | TaskState::Gone => {
                self.progress.current.is_confirmed = task.state == TaskState::Done;
                Ok(self.enter(Stage::Verify))
            }
        }
    }

    /// Moves to the next stage after the actions of the current one are done.
    pub(super) fn finish_stage(mut self, last: Option<CallResponse>) -> StepResult {
        let has_job = self.current_job().is_some();
        let current = &mut self.progress.current;
        Ok(Outcome::Pending(match (current.stage, last) {
            (Stage::Send, Some(CallResponse::Receipt(receipt))) => {
                current.receipt = Some(receipt);
                self.enter(Stage::Watch)
            }
            (Stage::Send, _) => self.enter(Stage::Verify),
            (Stage::Watch, last) => {
                current.is_confirmed =
                    matches!(last, Some(CallResponse::Task(task)) if task.state == TaskState::Done);
                (current.stage, current.was_restarted) = (Stage::Start, true);
                if Ramdisk::of(self.view.node).is_some() {
                    self.step["reboot_requested"] = true.into();
                }
                let off = self.power_change(PowerState::Off);
                self.save(vec![off])
            }
            (Stage::Start, _) => {
                current.stage = if current.is_confirmed {
                    Stage::Verify
                } else {
                    Stage::Watch
                };
                let on = self.power_change(PowerState::On);
                self.save(vec![on])
            }
            (Stage::Verify, _) if has_job => self.complete_job(Vec::new()),
            (Stage::Fetch | Stage::Look | Stage::Verify, _) => {
                Next::Fail("Internal error: unexpected response".to_owned())
            }
        }))
    }

    /// Whether the BMC will run the job at the machine's next restart, and that restart has not
    /// happened yet.
    pub(super) fn awaits_restart(&self) -> bool {
        let current = &self.progress.current;
        let receipt = current.receipt.as_ref();
        !current.was_restarted && receipt.is_some_and(|receipt| receipt.at_restart)
    }

    /// Powers the machine off for the job, after `delay_s` seconds. The power-off is not saved as a
    /// stage of its own. So a conductor that takes the node over reads the task again before it
    /// powers off.
    pub(super) fn power_off(&self, delay_s: u64) -> Result<Next, String> {
        let mut actions = vec![Action::Settle(Duration::from_secs(delay_s))];
        actions.extend(self.power(PowerRequest::Off)?);
        Ok(Next::Run(actions))
    }

    fn power(&self, request: PowerRequest) -> Result<Vec<Action>, String> {
        let (node, settings) = (self.view.node, self.view.context.settings);
        plan::plan(node, request, None, None, settings).map_err(|refused| refused.text.into())
    }

    /// Returns `reason`, which says why the result of the job is not visible yet, with a note if
    /// the BMC's response to the job was lost.
    pub(super) fn not_verified(&self, reason: String) -> String {
        match self.progress.current.receipt {
            None => {
                reason + "; the response to the command was lost, and baton does not send it twice"
            }
            Some(_) => reason,
        }
    }

    /// Saves the list of jobs, and begins the first one.
    pub(super) fn plan_jobs(mut self, jobs: Vec<Job>, changes: Vec<NodeChange>) -> Next {
        self.progress.left = jobs.into_iter().map(PlannedJob::Job).collect();
        self.start_job(changes)
    }

    /// Removes the current job from the list, and begins the next one.
    pub(super) fn complete_job(mut self, changes: Vec<NodeChange>) -> Next {
        self.progress.left.pop_front();
        self.progress.failed_transfers = 0;
        self.start_job(changes)
    }

    /// Begins the first job of the list, with a new id and a new random token for the URL of its
    /// file.
    pub(super) fn start_job(mut self, changes: Vec<NodeChange>) -> Next {
        let [high, low, ..] = self.view.context.randomness;
        self.progress.current = CurrentJob {
            stage: match self.progress.left.front() {
                Some(PlannedJob::Update(_)) => Stage::Fetch,
                _ => Stage::Send,
            },
            id: self.view.node.revision.0,
            token: format!("{high:016x}{low:016x}").into(),
            ..CurrentJob::default()
        };
        self.save(changes)
    }

    pub(super) fn enter(mut self, stage: Stage) -> Next {
        self.progress.current.stage = stage;
        self.save(Vec::new())
    }
}

/// Returns an error if no controller lists a disk: the BMC of a starting machine needs time to
/// detect the disks.
pub(super) fn check_disks_are_listed(controllers: &[Controller]) -> Result<(), String> {
    if controllers.iter().all(|one| one.drives.is_empty()) {
        return Err("the BMC shows no RAID controller with disks".to_owned());
    }
    Ok(())
}
