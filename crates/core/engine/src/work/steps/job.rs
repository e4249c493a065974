//! The stages that all steps with BMC jobs (such as firmware updates and RAID changes) share: send
//! the job, poll its Redfish task, and restart the machine if the job needs a restart. The step
//! itself plans the jobs and verifies their results. Each [`Stage`] is saved in the node record
//! before it begins (ADR 33).
//!
//! - Before a job is sent, it is written to the node record, as part of the node's lock. A job that
//!   is found there is never sent again. If the BMC's response is lost, the BMC's lists of tasks
//!   show what has become of the job.
//! - The machine is powered off only when the BMC reports either that the job is done or that the
//!   job is waiting for a restart, and at most once per job.
//! - No job is sent, the machine is not powered off, and the step does not end while the BMC lists
//!   a running task, whoever began it.
//! - The node stays locked, in a provision state such as `cleaning` rather than `clean wait`. So
//!   power sync, abort and undeploy cannot affect it.

mod tasks;

pub(super) use tasks::await_idle;

use super::step::{Outcome, StepProgress, StepResult, StepRun, perform};
use crate::work::{Action, Next, agent, plan, shutdown};
use baton_model::command::NodeChange;
use baton_model::machine::{BmcCommand, Call, CallResponse, Controller, Job, TaskState};
use baton_model::node::jobs::{self, CurrentJob, Jobs, PlannedJob, SentJob, Stage, Update};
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
        matches!(self.current.stage, Stage::Watch(_)).then_some(TASK_AGE_MAX)
    }

    /// During a firmware update, no error releases the node's lock. Errors are expected then: a BMC
    /// that updates its own firmware can refuse logins, or present a different TLS certificate.
    fn keeps_lock(&self) -> bool {
        matches!(self.left.front(), Some(PlannedJob::Update(_)))
            && matches!(self.current.stage, Stage::Watch(_) | Stage::Verify(_))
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

    /// Returns the current job if it is a firmware update.
    pub(super) fn current_update(&self) -> Option<Update> {
        match self.progress.left.front()? {
            PlannedJob::Update(update) => Some(update.clone()),
            PlannedJob::Job(_) => None,
        }
    }

    fn current_job_writes(&self) -> bool {
        self.progress.left.front().is_some_and(PlannedJob::writes)
    }

    /// Plans the current stage. `job` is sent in the stage `Send`, and `verify` plans the stage
    /// `Verify`. If `job` is an error, the step fails only in the stage `Send`.
    pub(super) fn begin_stage(
        self,
        job: Result<Job, String>,
        verify: impl FnOnce(&CurrentJob, &SentJob) -> Result<Vec<Action>, String>,
    ) -> StepResult {
        let current = &self.progress.current;
        let is_sent = jobs::is_announced(self.view.node, current.id);
        perform(match current.stage.clone() {
            Stage::Send if is_sent => {
                return Ok(Outcome::Pending(
                    self.enter(Stage::Watch(SentJob::default())),
                ));
            }
            Stage::Look | Stage::Send if self.needs_earlier_tasks() => vec![await_idle(false)],
            Stage::Fetch | Stage::Look => {
                vec![Action::poll(Call::ReadFirmwareInventory, READY_LIMIT)]
            }
            Stage::Send => {
                // The jobs that write nothing are the operator's remedy for a task that hangs, so
                // they do not wait for it.
                let mut actions =
                    Vec::from_iter(self.current_job_writes().then(|| await_idle(false)));
                if current.bios_target.is_some() {
                    actions.extend(self.stop(false)?);
                }
                actions.push(Action::Send(BmcCommand::Job(Box::new((current.id, job?)))));
                actions
            }
            Stage::Watch(sent) => match self.watch(&sent)? {
                Some(actions) => actions,
                None => return Ok(Outcome::Pending(self.enter(Stage::Verify(sent)))),
            },
            Stage::Start(_) => self.start()?,
            Stage::Verify(sent) => verify(current, &sent)?,
        })
    }

    /// Returns the actions of the stage `Watch`; `None` if there is no task to wait for.
    fn watch(&self, sent: &SentJob) -> Result<Option<Vec<Action>>, String> {
        let update = self.current_update();
        let task = sent.receipt.as_ref().map(|receipt| receipt.task.clone());
        let call = match task {
            _ if sent.is_confirmed => {
                let wait_s = update.and_then(|update| update.wait);
                return self.power_off(wait_s.unwrap_or_default()).map(Some);
            }
            Some(Some(task)) if !sent.is_task_gone => Call::ReadTask(task),
            Some(None) if sent.awaits_restart() => return self.power_off(0).map(Some),
            // A controller that names no task has changed its volumes at once.
            Some(None) if update.is_none() => return Ok(None),
            _ if !self.current_job_writes() => return Ok(None),
            _ => Call::ReadTasks,
        };
        Ok(Some(vec![Action::poll(call, JOB_LIMIT)]))
    }

    /// Plans the end of a step whose jobs are all verified. A restart for one of them can have
    /// started another task, and the next step may change the power.
    pub(super) fn begin_end() -> StepResult {
        perform(vec![await_idle(true)])
    }

    /// Plans the current stage of a step whose jobs change RAID controllers. Such a step reads the
    /// controllers before it plans its jobs, and again to verify each one.
    pub(super) fn begin_storage_stage(self) -> StepResult {
        if !self.has_progress() {
            // Controllers have no power while the machine is off.
            let mut actions = vec![await_idle(false)];
            actions.extend(self.start()?);
            actions.push(Action::poll(Call::ReadStorage, READY_LIMIT));
            return perform(actions);
        }
        let verify = vec![Action::poll(Call::ReadStorage, RESULT_LIMIT)];
        match self.current_job() {
            Some(job) => self.begin_stage(Ok(job), |_, _| Ok(verify)),
            None => Self::begin_end(),
        }
    }

    /// Moves to the next stage after the actions of the current one are done.
    pub(super) fn finish_stage(mut self, last: Option<CallResponse>) -> StepResult {
        if self.progress.left.is_empty() {
            return self.done(Vec::new());
        }
        let has_job = self.current_job().is_some();
        let current = &mut self.progress.current;
        Ok(Outcome::Pending(match (current.stage.clone(), last) {
            (Stage::Send, Some(CallResponse::Task(task))) if task.state == TaskState::Skipped => {
                self.skip(SentJob::default())
            }
            (Stage::Send, response) => {
                let mut sent = SentJob::default();
                match response {
                    Some(CallResponse::Receipt(receipt)) => sent.receipt = Some(receipt),
                    Some(CallResponse::Task(task)) => {
                        sent.server_error = Some(task.message);
                        sent.server_status = task.http_status;
                    }
                    _ => {}
                }
                self.enter(Stage::Watch(sent))
            }
            (Stage::Watch(sent), _) => self.after_power_off(sent),
            (Stage::Start(sent), _) => {
                current.stage = if sent.is_confirmed {
                    Stage::Verify(sent)
                } else {
                    Stage::Watch(sent)
                };
                let on = self.power_change(PowerState::On);
                self.save(vec![on])
            }
            (Stage::Verify(_), _) if has_job => self.complete_job(Vec::new()),
            // The BMC was restarted to activate its firmware, so read its version again.
            (Stage::Verify(_), _) => self.save(Vec::new()),
            (Stage::Fetch | Stage::Look, _) => {
                Next::Fail("Internal error: unexpected response".to_owned())
            }
        }))
    }

    /// Continues after the BMC has reported that the firmware is already installed.
    fn skip(self, mut sent: SentJob) -> Next {
        (sent.is_skipped, sent.is_confirmed) = (true, true);
        if self.progress.current.bios_target.is_none() {
            return self.enter(Stage::Verify(sent));
        }
        // The machine was switched off before the job was sent.
        self.after_power_off(sent)
    }

    /// Records that the machine is off, and continues by switching it on.
    fn after_power_off(mut self, mut sent: SentJob) -> Next {
        sent.was_restarted = true;
        self.progress.current.stage = Stage::Start(sent);
        if Ramdisk::of(self.view.node).is_some() {
            self.step["reboot_requested"] = true.into();
        }
        let off = self.power_change(PowerState::Off);
        self.save(vec![off])
    }

    /// Returns the actions that power the machine off for the job, after `delay_s` seconds. The
    /// power-off is not saved as a stage of its own. So a conductor that takes the node over reads
    /// the BMC's tasks again before it powers off.
    fn power_off(&self, delay_s: u64) -> Result<Vec<Action>, String> {
        let mut actions = vec![
            Action::Settle(Duration::from_secs(delay_s)),
            await_idle(true),
        ];
        actions.extend(self.stop(true)?);
        actions.push(Action::StartLater);
        Ok(actions)
    }

    /// Returns the actions that switch the machine off. `is_sent` is as for [`await_idle`].
    fn stop(&self, is_sent: bool) -> Result<Vec<Action>, String> {
        let shutdown = match self.current_update() {
            Some(_) => shutdown::for_firmware(self.view),
            None => shutdown::of_instance(self.view),
        };
        // A task can have begun while a system has ignored the request.
        let recheck = Action::IfPower {
            on: vec![await_idle(is_sent)],
            off: Vec::new(),
        };
        let mut actions = shutdown.map_or_else(Vec::new, |shutdown| vec![shutdown, recheck]);
        actions.extend(self.power(PowerRequest::Off)?);
        Ok(actions)
    }

    /// Returns the actions that switch the machine on. One that has run the ramdisk for a
    /// RAID step boots it again, and not the system on its disks.
    fn start(&self) -> Result<Vec<Action>, String> {
        match Ramdisk::of(self.view.node).filter(|_| baton_model::node::steps::is_raid(&self.step))
        {
            Some(ramdisk) => {
                let off = agent::boot_actions(self.view, &ramdisk)?;
                Ok(vec![Action::IfPower {
                    on: Vec::new(),
                    off,
                }])
            }
            None => self.power(PowerRequest::On),
        }
    }

    fn power(&self, request: PowerRequest) -> Result<Vec<Action>, String> {
        let (node, settings) = (self.view.node, self.view.context.settings);
        plan::plan(node, request, None, None, settings).map_err(|refused| refused.text.into())
    }

    /// Decides how to continue if the result of the job is not visible, for this `reason`. `Err`
    /// means that it has to be read again.
    pub(super) fn not_verified(&self, reason: String) -> Result<Next, String> {
        const LOST: &str = "the response to the command was lost, and baton does not send it twice";
        let Some(sent) = self.progress.current.stage.sent() else {
            return Err(reason);
        };
        match (&sent.receipt, &sent.server_error, sent.is_unlisted) {
            (Some(_), ..) => Err(reason),
            (None, Some(error), true) => {
                let text = format!("the BMC has refused the job: {error}");
                Ok(if sent.is_refused() {
                    Next::Fail(text)
                } else {
                    Next::FailInDoubt(text)
                })
            }
            (None, Some(error), false) => Err(format!("{reason}; the BMC's response was {error}")),
            // A BMC can also work without a task, so this is not certain.
            (None, None, true) => Ok(Next::FailInDoubt(format!(
                "{reason}, and the BMC lists no task for the job, which has probably not arrived; {LOST}"
            ))),
            (None, None, false) => Err(format!("{reason}; {LOST}")),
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
