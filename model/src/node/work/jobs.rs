//! Steps that consist of BMC jobs: firmware, RAID and secure boot keys. Each job goes through the
//! stages of [`Stage`], and each stage is stored in the record before it begins (ADR 33).
//!
//! - A job that is announced in the lock is not sent again. If the response is lost, only its
//!   visible result can complete the job.
//! - An update is restarted only if it is certain that the BMC never received the file.
//! - The machine is switched off at most once per job, and only when the BMC reports that the job
//!   is done or waits for a restart.
//! - The node stays locked in a working state, where power sync, abort and undeploy cannot affect
//!   it.

use super::{Action, Next, NodeView, plan};
use crate::command::NodeChange;
use crate::machine::{
    AgentCall, BmcCommand, Call, CallResponse, Controller, Findings, Flow, Job, Task, TaskState,
    Volume,
};
use crate::node::bios;
use crate::node::jobs::firmware::{self, Update};
use crate::node::jobs::{
    self, CurrentJob, JobStep, Jobs, PlannedJob, Stage, foreign, layout, volumes,
};
use crate::node::power::{PowerCause, PowerRequest, PowerState};
use crate::node::ramdisk::Ramdisk;
use crate::node::steps::{self, Kind, Progress};
use serde_json::{Value, json};
use std::time::Duration;

/// How long a job may run: Ironic's `firmware_update_overall_timeout`.
const JOB_LIMIT: Duration = Duration::from_secs(7200);
/// How long the result of a finished job may take to show. Some machines write firmware while they
/// start, and start three times.
const RESULT_LIMIT: Duration = Duration::from_secs(1800);
/// The time limit for a download, and for a starting machine until its BMC lists the RAID
/// controllers.
const READY_LIMIT: Duration = Duration::from_secs(600);
/// How long to wait after an update of firmware whose version cannot be read: Ironic's
/// `firmware_update_reboot_delay`.
const UNVERIFIED_WAIT: Duration = Duration::from_secs(300);
/// How long to wait after a BMC restart command. The BMC keeps responding for up to half of this
/// time.
const BMC_SHUTDOWN_WAIT: Duration = Duration::from_secs(60);
/// How long the power-off for a task is retried at a busy BMC. A task that was waiting longer ago
/// may be writing firmware by now.
const TASK_AGE_MAX: Duration = Duration::from_secs(15);
/// The maximum number of attempts to transfer one file to a BMC. A rolling restart of three
/// conductors can break three of them.
const TRANSFERS_MAX: u8 = 4;

const fn poll(call: Call, limit: Duration) -> Action {
    Action::Call {
        call,
        limit,
        retries_errors: true,
    }
}

fn fetch(update: &Update) -> Action {
    poll(
        Call::Agent(AgentCall::PrepareFirmware(update.source.clone())),
        READY_LIMIT,
    )
}

/// The running step and the progress of its jobs, read from the record.
pub(super) struct JobRun<'a> {
    view: NodeView<'a>,
    flow: Flow,
    kind: JobStep,
    step: Value,
    jobs: Jobs,
}

impl<'a> JobRun<'a> {
    /// Returns `None` if the running step does not consist of BMC jobs.
    pub(super) fn of(view: NodeView<'a>, flow: Flow) -> Option<Self> {
        let step = Progress::of(view.node, flow).running()?.clone();
        let Kind::Jobs(kind) = steps::kind(view.node, flow, &step)? else {
            return None;
        };
        let jobs = Jobs::of(&step).and_then(Result::ok).unwrap_or_default();
        Some(Self {
            view,
            flow,
            kind,
            step,
            jobs,
        })
    }

    /// Returns the actions of the current stage; `None` when all jobs are done.
    pub(super) fn begin(self) -> Option<Next> {
        let next = match Jobs::of(&self.step) {
            None => self.prepare(),
            Some(Ok(mut jobs)) => self.stage(&jobs.left.pop_front()?),
            Some(Err(_)) => Err("the record of its progress cannot be read".to_owned()),
        };
        Some(next.unwrap_or_else(Next::Fail))
    }

    /// Returns the actions that are needed before the jobs can be planned.
    fn prepare(self) -> Result<Next, String> {
        Ok(match self.kind {
            JobStep::Firmware => {
                self.files_url()?;
                // Fetch all files first, so that a bad last file does not leave the machine half
                // updated.
                Next::Run(
                    firmware::parse_args(&self.step)?
                        .iter()
                        .map(fetch)
                        .collect(),
                )
            }
            // Controllers have no power while the machine is off.
            JobStep::Raid | JobStep::Foreign => {
                let mut all = self.power(PowerRequest::On)?;
                all.push(poll(Call::ReadStorage, READY_LIMIT));
                Next::Run(all)
            }
            JobStep::Fixed(jobs) => {
                self.planned(jobs.iter().cloned().map(PlannedJob::Job), Vec::new())
            }
        })
    }

    fn stage(self, first: &PlannedJob) -> Result<Next, String> {
        let current = &self.jobs.current;
        let actions = match (current.stage, first) {
            (Stage::Fetch, PlannedJob::Update(update)) => vec![fetch(update)],
            (Stage::Fetch | Stage::Look, _) => vec![poll(Call::ReadFirmware, READY_LIMIT)],
            (Stage::Send, _) if jobs::is_announced(self.view.node, current.id) => {
                return Ok(self.enter(Stage::Verify));
            }
            (Stage::Send, _) => {
                let job = Box::new((current.id, self.job(first)?));
                vec![Action::Send(BmcCommand::Job(job))]
            }
            (Stage::Watch, _) => match current
                .receipt
                .as_ref()
                .and_then(|receipt| receipt.task.clone())
            {
                Some(task) => vec![poll(Call::ReadTask(task), JOB_LIMIT)],
                None if self.awaits_restart() => self.power(PowerRequest::Off)?,
                None => return Ok(self.enter(Stage::Verify)),
            },
            (Stage::Start, _) => self.power(PowerRequest::On)?,
            (Stage::Verify, _) => self.verify(first)?,
        };
        Ok(Next::Run(actions))
    }

    /// Returns how long a busy BMC is retried, if that is shorter than usual.
    pub(super) fn retry_timeout(&self) -> Option<Duration> {
        (self.jobs.current.stage == Stage::Watch).then_some(TASK_AGE_MAX)
    }

    /// Whether the BMC may be writing firmware now.
    pub(super) fn may_flash(&self) -> bool {
        self.kind == JobStep::Firmware
            && matches!(self.jobs.current.stage, Stage::Watch | Stage::Verify)
    }

    fn awaits_restart(&self) -> bool {
        let current = &self.jobs.current;
        !current.was_restarted
            && current
                .receipt
                .as_ref()
                .is_some_and(|receipt| receipt.at_restart)
    }

    fn files_url(&self) -> Result<&str, &'static str> {
        let url = self.view.context.settings.files_url.as_deref();
        url.ok_or("BMCs cannot fetch files from this conductor; set `listen` in [deploy]")
    }

    fn job(&self, planned: &PlannedJob) -> Result<Job, String> {
        if let Some(upload) = &self.jobs.current.upload {
            return Ok(Job::FinishUpload(upload.clone()));
        }
        Ok(match planned {
            PlannedJob::Job(job) => job.clone(),
            PlannedJob::Update(update) => {
                let (url, node, token) = (
                    self.files_url()?,
                    self.view.node.id,
                    &self.jobs.current.token,
                );
                Job::Flash {
                    address: format!("{url}/{node}/{token}/firmware/{}", update.name()).into(),
                    targets: update.targets.clone(),
                }
            }
        })
    }

    fn power(&self, request: PowerRequest) -> Result<Vec<Action>, String> {
        let actions = plan::plan(
            self.view.node,
            request,
            None,
            None,
            self.view.context.settings,
        );
        actions.map_err(|refused| refused.text.into())
    }

    fn switched(&self, state: PowerState) -> Vec<NodeChange> {
        vec![self.view.power(Some(state), PowerCause::Step)]
    }

    /// Returns the actions that check the result of a job.
    fn verify(&self, first: &PlannedJob) -> Result<Vec<Action>, String> {
        let current = &self.jobs.current;
        Ok(match first {
            PlannedJob::Update(update) => {
                let unverified_wait = update
                    .previous_version(&current.before)
                    .is_none()
                    // A file without a component may be a BIOS, which is written while the machine
                    // starts.
                    .then_some(if update.component.is_some() {
                        UNVERIFIED_WAIT
                    } else {
                        RESULT_LIMIT
                    });
                let wait = update.wait.map(Duration::from_secs).or(unverified_wait);
                // Without a confirmation the firmware may still be being written, so keep the
                // protecting lock for longer.
                let limit = if current.is_confirmed {
                    RESULT_LIMIT
                } else {
                    JOB_LIMIT
                };
                vec![
                    Action::Settle(wait.unwrap_or_default()),
                    poll(Call::ReadFirmware, limit),
                ]
            }
            PlannedJob::Job(
                Job::CreateVolume(_) | Job::DeleteVolume { .. } | Job::ClearForeign(_),
            ) => {
                vec![poll(Call::ReadStorage, RESULT_LIMIT)]
            }
            PlannedJob::Job(job) => match &current.receipt {
                Some(_) if *job == Job::RestartBmc => vec![
                    Action::Settle(BMC_SHUTDOWN_WAIT),
                    poll(Call::ReadFirmware, READY_LIMIT),
                ],
                Some(receipt) if current.is_confirmed || receipt.task.is_none() => Vec::new(),
                _ => {
                    let job = job.operation();
                    return Err(format!(
                        "it is not known whether the BMC has carried out `{job}`; baton does not send it twice"
                    ));
                }
            },
        })
    }

    /// Handles a response. An error is the reason why the call has to be repeated.
    pub(super) fn on_response(mut self, response: &CallResponse) -> Result<Next, String> {
        let node = self.view.node;
        let current = &mut self.jobs.current;
        let hint = match current.receipt {
            None => "; the response to the command was lost, and baton does not send it twice",
            Some(_) => "",
        };
        Ok(match (self.jobs.left.front(), response) {
            (None, CallResponse::Storage(found))
                if found.iter().all(|one| one.drives.is_empty()) =>
            {
                return Err("the BMC shows no RAID controller with disks".to_owned());
            }
            (None, CallResponse::Storage(found)) => {
                self.plan_volumes(found).unwrap_or_else(Next::Fail)
            }
            (Some(_), CallResponse::FirmwareFile(file)) => {
                current.file = Some(file.clone());
                self.enter(Stage::Look)
            }
            (Some(PlannedJob::Update(update)), CallResponse::Firmware(found))
                if current.stage == Stage::Look =>
            {
                current.before = firmware::versions(found);
                if let Some(reason) = update.unknown_card(&current.before) {
                    return Ok(Next::Fail(reason));
                }
                current.stage = Stage::Send;
                // A component that is not recorded yet gets its initial version.
                let versions = Findings {
                    firmware: found.firmware.clone(),
                    ..Findings::default()
                };
                self.save(bios::findings(node, versions).collect())
            }
            (Some(_), CallResponse::Task(task)) => self.on_task_status(task)?,
            (Some(PlannedJob::Update(update)), CallResponse::Firmware(found)) => {
                let installed = update.check_installed(
                    &current.before,
                    &firmware::versions(found),
                    current.is_confirmed,
                );
                installed.map_err(|why| why + hint)?;
                self.finished(bios::findings(node, found.clone()).collect())
            }
            (Some(PlannedJob::Job(job)), CallResponse::Storage(found)) => {
                let root = volumes::check_result(job, &self.jobs.volumes, found)
                    .map_err(|why| why + hint)?;
                let changes = self.record_volumes(found, root);
                self.finished(changes)
            }
            _ => Next::Continue,
        })
    }

    fn plan_volumes(mut self, found: &[Controller]) -> Result<Next, String> {
        let jobs = match self.kind {
            JobStep::Foreign => foreign::jobs(&self.step, found)?,
            _ => layout::parse_args(self.view.node, &self.step)?.jobs(found)?,
        };
        let mut changes = self.switched(PowerState::On);
        changes.extend(self.record_volumes(found, None));
        Ok(self.planned(jobs.into_iter().map(PlannedJob::Job), changes))
    }

    fn record_volumes(&mut self, found: &[Controller], root: Option<&Volume>) -> Vec<NodeChange> {
        self.jobs.volumes = volumes::paths(found);
        match self.kind {
            // Volumes in `raid_config` would change what `delete_configuration` deletes.
            JobStep::Foreign => Vec::new(),
            _ => volumes::record(self.view.node, found, root),
        }
    }

    /// Restarts the update as a new job, which serves the file from this conductor.
    fn transfer_again(mut self, reason: &str) -> Next {
        self.jobs.failed_transfers += 1;
        if self.jobs.failed_transfers < TRANSFERS_MAX {
            return self.next_job(Vec::new());
        }
        Next::Fail(format!(
            "the file did not reach the BMC in {TRANSFERS_MAX} attempts, and nothing of it was installed: {reason}"
        ))
    }

    fn on_task_status(mut self, task: &Task) -> Result<Next, String> {
        let update = match self.jobs.left.front() {
            Some(PlannedJob::Update(update)) => Some(update),
            _ => None,
        };
        let activates =
            !self.jobs.current.was_restarted && update.is_some_and(|update| !update.is_for_bmc());
        let is_fetching = update.is_some() && !self.jobs.current.was_restarted;
        let wait = match task.state {
            TaskState::Waiting if self.awaits_restart() || activates && task.wants_restart => None,
            TaskState::Done if self.awaits_restart() || activates => {
                update.and_then(|update| update.wait)
            }
            TaskState::Waiting | TaskState::Running => {
                return Err(format!(
                    "the task of the BMC is not finished: {}",
                    task.words
                ));
            }
            TaskState::Uploaded => {
                let current = &mut self.jobs.current;
                current.upload = current.receipt.take().and_then(|receipt| receipt.task);
                current.id = self.view.node.revision.0;
                return Ok(self.enter(Stage::Send));
            }
            TaskState::NotReceived if is_fetching => return Ok(self.transfer_again(&task.words)),
            TaskState::Failed | TaskState::NotReceived => {
                let hint = if is_fetching && self.view.taken_over {
                    " after the conductor that served its file was replaced, which may have broken the download"
                } else {
                    ""
                };
                return Ok(Next::Fail(format!(
                    "the task of the BMC failed{hint}: {}",
                    task.words
                )));
            }
            TaskState::Done | TaskState::Gone => {
                self.jobs.current.is_confirmed = task.state == TaskState::Done;
                return Ok(self.enter(Stage::Verify));
            }
        };
        // The power-off is not a stage of its own, so that after a takeover the next conductor
        // reads the task again first.
        let mut all = vec![Action::Settle(Duration::from_secs(
            wait.unwrap_or_default(),
        ))];
        all.extend(self.power(PowerRequest::Off)?);
        Ok(Next::Run(all))
    }

    /// Moves on after the actions of the current stage are done.
    pub(super) fn end(mut self, last_response: Option<CallResponse>) -> Next {
        let Some(first) = self.jobs.left.front() else {
            // No jobs are planned yet, and all files have been fetched and checked.
            return match firmware::parse_args(&self.step) {
                Ok(updates) => {
                    self.planned(updates.into_iter().map(PlannedJob::Update), Vec::new())
                }
                Err(reason) => Next::Fail(reason),
            };
        };
        let current = &mut self.jobs.current;
        match (current.stage, last_response) {
            (Stage::Send, Some(CallResponse::Receipt(receipt))) => {
                current.receipt = Some(receipt);
                self.enter(Stage::Watch)
            }
            (Stage::Send, _) => self.enter(Stage::Verify),
            (Stage::Watch, response) => {
                current.is_confirmed = matches!(response, Some(CallResponse::Task(task)) if task.state == TaskState::Done);
                (current.stage, current.was_restarted) = (Stage::Start, true);
                if Ramdisk::of(self.view.node).is_some() {
                    self.step["reboot_requested"] = true.into();
                }
                let off = self.switched(PowerState::Off);
                self.save(off)
            }
            (Stage::Start, _) => {
                current.stage = if current.is_confirmed {
                    Stage::Verify
                } else {
                    Stage::Watch
                };
                let on = self.switched(PowerState::On);
                self.save(on)
            }
            (Stage::Verify, _) if matches!(first, PlannedJob::Job(_)) => self.finished(Vec::new()),
            (Stage::Fetch | Stage::Look | Stage::Verify, _) => {
                Next::Fail("Internal error: unexpected response".to_owned())
            }
        }
    }

    // --- The record ------------------------------------------------------------------------------

    fn planned(mut self, jobs: impl Iterator<Item = PlannedJob>, changes: Vec<NodeChange>) -> Next {
        self.jobs.left = jobs.collect();
        self.next_job(changes)
    }

    fn finished(mut self, changes: Vec<NodeChange>) -> Next {
        self.jobs.left.pop_front();
        self.jobs.failed_transfers = 0;
        self.next_job(changes)
    }

    fn next_job(mut self, changes: Vec<NodeChange>) -> Next {
        let [high, low, ..] = self.view.context.randomness;
        self.jobs.current = CurrentJob {
            stage: match self.jobs.left.front() {
                Some(PlannedJob::Update(_)) => Stage::Fetch,
                _ => Stage::Send,
            },
            id: self.view.node.revision.0,
            token: format!("{high:016x}{low:016x}").into(),
            ..CurrentJob::default()
        };
        self.save(changes)
    }

    fn enter(mut self, stage: Stage) -> Next {
        self.jobs.current.stage = stage;
        self.save(Vec::new())
    }

    fn save(mut self, mut changes: Vec<NodeChange>) -> Next {
        self.step[jobs::KEY] = json!(self.jobs);
        changes.extend(Progress::of(self.view.node, self.flow).replace_running(self.step));
        Next::Save(changes)
    }
}
