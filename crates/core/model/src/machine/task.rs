//! The progress of BMC jobs, as the BMC reports it in Redfish tasks and jobs.

use crate::level::Since;
use serde::{Deserialize, Serialize};

/// The status of a job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Task {
    /// The state of the job.
    pub state: TaskState,
    /// Whether the job begins, or its firmware becomes active, only after a restart.
    pub wants_restart: bool,
    /// The BMC's message.
    pub message: Box<str>,
    /// The path of the Redfish job to which this task has handed its work. That job has the
    /// outcome, whatever `state` says.
    #[serde(with = "Since::<3>")]
    pub handed_to: Option<Box<str>>,
    /// The HTTP status, if the BMC has responded to the job with an error instead of a task. Only
    /// the conductor that has sent the job needs it.
    #[serde(skip)]
    pub http_status: Option<u16>,
}

impl Task {
    /// Creates a task that wants no restart, and does its work itself.
    pub fn new(state: TaskState, message: impl Into<Box<str>>) -> Self {
        Self {
            state,
            wants_restart: false,
            message: message.into(),
            handed_to: None,
            http_status: None,
        }
    }
}

/// The state of a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TaskState {
    /// It has not begun, or has paused.
    Waiting,
    /// It runs, or may be running.
    Running,
    /// It has succeeded.
    Done,
    /// It has failed or was cancelled.
    Failed,
    /// The task no longer exists. Many BMCs lose their tasks when they restart.
    Gone,
    /// The job ended before the BMC had received the firmware file, so nothing was written.
    NotReceived,
    /// The file is uploaded except for its last bytes, which
    /// [`Job::FinishUpload`](super::Job::FinishUpload) sends.
    Uploaded,
    /// Nothing was written, because the version in the file is already installed.
    #[serde(serialize_with = "Since::<3>::unit_variant")]
    Skipped,
}

/// An entry in the BMC's lists of tasks and jobs that may write firmware or change disks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ListedTask {
    /// Identifies the task among all that the BMC has had. The path does not, because some BMCs
    /// number their tasks from 0 after a restart.
    pub fingerprint: u32,
    /// The Redfish path.
    pub path: Box<str>,
    /// Whether the BMC shows each update in this same entry, as HPE does in its update service.
    pub is_reused: bool,
    /// The status.
    pub task: Task,
    /// Whether the BMC calls the task paused or waiting, without saying for what. Its state is
    /// `Running` all the same, so that baton's own jobs wait for it.
    #[serde(with = "Since::<4>")]
    pub is_paused: bool,
}

impl ListedTask {
    /// Whether the task may be writing now.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.task.state == TaskState::Running && !self.is_paused
    }
}
