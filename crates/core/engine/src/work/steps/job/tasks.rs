//! Interprets the tasks that a BMC reports: the task of the current job, and the BMC's lists.
//!
//! The lists have two uses. They show whether any update runs, whoever began it. And they replace
//! the job's own task if that is not known: the response was lost, it named no task, or the task is
//! gone. Then every task that was not listed before the job counts as the job's. That can include
//! somebody else's task, which does no harm: the step still verifies the result itself.

use super::{JOB_LIMIT, JobRun, READY_LIMIT, RESULT_LIMIT};
use crate::work::{Action, ActionResponse, Next};
use baton_model::machine::{Call, CallResponse, ListedTask, Receipt, Task, TaskState};
use baton_model::node::jobs::{SentJob, Stage};
use std::time::Duration;

/// The maximum number of attempts to transfer one file to a BMC. The conductor that manages the
/// node serves the file, so a restart of that conductor breaks the transfer. A rolling restart of
/// three conductors can break three attempts, which leaves a fourth.
const TRANSFERS_MAX: u8 = 4;
/// How often a task is followed into a job. Once is enough, unless the job does not exist yet.
const HANDOVERS_MAX: u8 = 4;
/// How long a job whose response was lost may take to show in the BMC's lists. Together with a
/// takeover and `SECOND_READ_WAIT`, the node's lock ends within a minute.
const LOST_RESPONSE_WAIT: Duration = Duration::from_secs(20);
/// How long an accepted update may take to show, if the response names no task. HPE's `ilorest`
/// allows 200 s.
const NO_TASK_WAIT: Duration = Duration::from_secs(240);
/// How long the lists are read again before a job counts as missing from them.
const SECOND_READ_WAIT: Duration = Duration::from_secs(10);

/// Returns the action that waits until the BMC lists no running task. Before a job is sent
/// (`is_sent` is false), a failure does no harm, so the wait is shorter, and an error ends it.
pub(in crate::work::steps) const fn await_idle(is_sent: bool) -> Action {
    Action::Call {
        call: Call::ReadTasks,
        limit: if is_sent { JOB_LIMIT } else { RESULT_LIMIT },
        retries_errors: is_sent,
    }
}

/// Orders the tasks that may belong to one job. The first decides: nothing happens while any task
/// runs, and after mixed outcomes the job's result is verified.
const fn rank(task: &Task) -> u8 {
    match task.state {
        TaskState::Running | TaskState::Uploaded => 0,
        TaskState::Waiting if !task.wants_restart => 1,
        TaskState::Waiting => 2,
        // Its job is in the lists too, unless the BMC keeps no list of jobs.
        _ if task.handed_to.is_some() => 6,
        TaskState::Done => 3,
        TaskState::Failed | TaskState::Gone => 4,
        TaskState::Skipped | TaskState::NotReceived => 5,
    }
}

impl JobRun<'_> {
    /// Whether the BMC's lists have to be recorded before the current job is sent.
    pub(super) fn needs_earlier_tasks(&self) -> bool {
        self.current_job_writes() && self.progress.current.earlier_tasks.is_none()
    }

    /// Handles a response about tasks, and ignores all others. `Err` means that the call has to be
    /// repeated, and says why.
    pub(in crate::work::steps) fn on_tasks(self, read: ActionResponse<'_>) -> Result<Next, String> {
        match (read.response, self.progress.current.stage.clone()) {
            (CallResponse::Task(task), Stage::Watch(sent)) => self.on_task(sent, task, read.waited),
            (CallResponse::Tasks(listed), Stage::Watch(sent)) if read.is_last => match listed {
                Some(listed) => self.search(sent, listed, read.waited),
                None => Ok(self.enter(Stage::Verify(sent))),
            },
            (CallResponse::Tasks(listed), _) => {
                self.check_idle(listed.as_deref().unwrap_or_default())
            }
            _ => Ok(Next::Continue),
        }
    }

    /// Whether the task writes, or can begin to write at any moment.
    fn is_active(&self, task: &Task) -> bool {
        let sent = self.progress.current.stage.sent();
        match task.state {
            TaskState::Running => true,
            TaskState::Waiting => !task.wants_restart && !sent.is_some_and(SentJob::awaits_restart),
            _ => false,
        }
    }

    fn check_idle(mut self, listed: &[ListedTask]) -> Result<Next, String> {
        if let Some(active) = listed.iter().find(|one| self.is_active(&one.task)) {
            let (path, message) = (&active.path, &active.task.message);
            return Err(format!(
                "another task of the BMC is not finished: {path}: {message}"
            ));
        }
        let current = &self.progress.current;
        if !matches!(current.stage, Stage::Look | Stage::Send) || !self.needs_earlier_tasks() {
            return Ok(Next::Continue);
        }
        let fingerprints = listed.iter().map(|one| one.fingerprint);
        self.progress.current.earlier_tasks = Some(fingerprints.collect());
        Ok(self.save(Vec::new()))
    }

    /// Finds the state of the current job in the BMC's lists.
    fn search(
        mut self,
        mut sent: SentJob,
        listed: &[ListedTask],
        waited: Duration,
    ) -> Result<Next, String> {
        let current = &mut self.progress.current;
        // An earlier task that runs again is new: HPE shows each update in the same place.
        let mut running = listed
            .iter()
            .filter(|one| one.task.state == TaskState::Running);
        if let Some(earlier) = &mut current.earlier_tasks
            && let Some(again) = running.find(|one| earlier.contains(&one.fingerprint))
        {
            earlier.retain(|one| *one != again.fingerprint);
            return Ok(self.save(Vec::new()));
        }
        // After this time, a BMC that has accepted the job no longer shows the previous outcome.
        let is_current = sent.receipt.is_some() && waited >= NO_TASK_WAIT;
        let is_new = |one: &&ListedTask| match &current.earlier_tasks {
            _ if one.is_reused && is_current => true,
            Some(earlier) => !earlier.contains(&one.fingerprint),
            // An earlier version of baton has sent the job.
            None => matches!(one.task.state, TaskState::Waiting | TaskState::Running),
        };
        let new = listed.iter().filter(is_new).map(|one| &one.task);
        match new.min_by_key(|task| rank(task)) {
            Some(_) if sent.is_unlisted => {
                sent.is_unlisted = false;
                Ok(self.enter(Stage::Watch(sent)))
            }
            Some(task) => self.on_task(sent, task, waited),
            None => self.on_no_task(sent, listed, waited),
        }
    }

    /// Handles lists that have no task for the current job. The machine is not restarted then,
    /// because the BMC may be writing without a task.
    fn on_no_task(
        self,
        mut sent: SentJob,
        listed: &[ListedTask],
        waited: Duration,
    ) -> Result<Next, String> {
        let current = &self.progress.current;
        let wait = match &sent.receipt {
            _ if sent.is_unlisted || sent.is_task_gone => SECOND_READ_WAIT,
            Some(_) => NO_TASK_WAIT,
            None if sent.server_error.is_some() => Duration::ZERO,
            None => LOST_RESPONSE_WAIT,
        };
        if waited < wait {
            return Err("the BMC lists no task for the job yet".to_owned());
        }
        // If all earlier tasks are gone, the BMC has restarted, and may have lost the job's too.
        let is_complete = current.earlier_tasks.as_ref().is_some_and(|earlier| {
            earlier.is_empty() || listed.iter().any(|one| earlier.contains(&one.fingerprint))
        });
        if sent.receipt.is_none() && is_complete && !sent.is_unlisted {
            sent.is_unlisted = true;
            return Ok(self.enter(Stage::Watch(sent)));
        }
        sent.is_unlisted &= is_complete;
        Ok(self.enter(Stage::Verify(sent)))
    }

    fn on_task(mut self, mut sent: SentJob, task: &Task, waited: Duration) -> Result<Next, String> {
        let (update, awaits_restart) = (self.current_update(), sent.awaits_restart());
        let may_restart = self.current_job_writes()
            && !sent.was_restarted
            && !update.as_ref().is_some_and(|update| update.is_for_bmc());
        let (current, message) = (&mut self.progress.current, &task.message);
        if let Some(job) = &task.handed_to {
            if sent.handovers >= HANDOVERS_MAX {
                return Ok(self.enter(Stage::Verify(sent)));
            }
            sent.handovers += 1;
            sent.receipt.get_or_insert_with(Receipt::default).task = Some(job.clone());
            sent.is_task_gone = false;
            return Ok(self.enter(Stage::Watch(sent)));
        }
        match task.state {
            TaskState::Waiting if awaits_restart || may_restart && task.wants_restart => {
                self.power_off(0).map(Next::Run)
            }
            // OpenBMC can leave its task paused for hours after the restart. And staged firmware of
            // the BMC needs a restart of the BMC, which is part of the verification.
            TaskState::Waiting if task.wants_restart && waited >= READY_LIMIT => {
                sent.is_confirmed = !sent.was_restarted;
                Ok(self.enter(Stage::Verify(sent)))
            }
            TaskState::Waiting | TaskState::Running => {
                Err(format!("the task of the BMC is not finished: {message}"))
            }
            TaskState::Done => {
                (sent.is_confirmed, sent.awaits_activation) = (true, task.wants_restart);
                // Firmware other than the BMC's own becomes active when the machine starts.
                let restarts = awaits_restart || may_restart && update.is_some();
                Ok(self.enter(if restarts {
                    Stage::Watch(sent)
                } else {
                    Stage::Verify(sent)
                }))
            }
            TaskState::Gone => {
                sent.is_task_gone = true;
                Ok(self.enter(Stage::Watch(sent)))
            }
            TaskState::Skipped => Ok(self.skip(sent)),
            TaskState::Uploaded => {
                current.upload = sent.receipt.and_then(|receipt| receipt.task);
                // The upload may have waited for hours.
                (current.id, current.earlier_tasks) = (self.view.node.revision.0, None);
                Ok(self.enter(Stage::Send))
            }
            TaskState::NotReceived if update.is_some() && !sent.was_restarted => {
                Ok(self.transfer_again(message))
            }
            TaskState::Failed
                if update.is_some() && !sent.was_restarted && self.view.taken_over =>
            {
                Ok(Next::Fail(format!(
                    "the task of the BMC failed after the conductor that served its file was replaced, \
                     which may have broken the download: {message}"
                )))
            }
            TaskState::Failed | TaskState::NotReceived => {
                Ok(Next::Fail(format!("the task of the BMC failed: {message}")))
            }
        }
    }

    /// Begins the current update anew, because it is certain that the BMC never had the file.
    fn transfer_again(mut self, message: &str) -> Next {
        self.progress.failed_transfers += 1;
        if self.progress.failed_transfers < TRANSFERS_MAX {
            // The new job serves the file from this conductor.
            return self.start_job(Vec::new());
        }
        Next::Fail(format!(
            "the file did not reach the BMC in {TRANSFERS_MAX} attempts, and nothing of it was \
             installed: {message}"
        ))
    }
}
