//! The stored progress of the steps that consist of BMC jobs, such as firmware updates.
//!
//! It is stored as JSON, so the names of fields and variants must not change, and a new field needs
//! `#[serde(default)]`.

mod stored;

use super::record::NodeRecord;
use crate::compat::texts;
use crate::machine::{BmcCommand, FirmwareFile, FirmwareSource, Flow, Job, Receipt};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, VecDeque};

/// The JSON key under which [`Jobs`] is stored in the running step, inside a list such as
/// `driver_internal_info/clean_steps`. The progress is thus removed from the record together with
/// that list.
pub const KEY: &str = "bmc_jobs";

/// Firmware versions by component name.
pub type Versions = BTreeMap<String, String>;

/// One firmware file that a step installs.
#[derive(Clone, Serialize, Deserialize)]
pub struct Update {
    #[serde(flatten)]
    /// The URL and the checksum of the file.
    pub source: FirmwareSource,
    /// `bios`, `bmc` or `nic:ID`; `None` for `management.update_firmware`.
    pub component: Option<Box<str>>,
    /// Seconds to wait after the BMC's task for this file has finished.
    pub wait: Option<u64>,
    /// Redfish's `Targets`, if the user has named them.
    pub targets: Option<Vec<Box<str>>>,
    /// The version in the file, if the user has named it.
    #[serde(default)]
    pub version: Option<Box<str>>,
}

impl Update {
    /// Whether the file is the BMC's own firmware, which needs no restart of the machine.
    #[must_use]
    pub fn is_for_bmc(&self) -> bool {
        self.component.as_deref() == Some("bmc")
    }
}

/// A job in the list of a step.
#[derive(Clone, Serialize, Deserialize)]
pub enum PlannedJob {
    /// A firmware update. Its `Job` is built only when it is sent, because the `Job` contains the
    /// URL at which the sending conductor serves the file.
    Update(Update),
    /// Any other job, ready to be sent.
    Job(Job),
}

impl PlannedJob {
    /// See [`Job::writes`].
    #[must_use]
    pub const fn writes(&self) -> bool {
        match self {
            Self::Update(_) => true,
            Self::Job(job) => job.writes(),
        }
    }
}

/// The stage of the current job, which is the first in `Jobs::left`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(from = "stored::StoredStage", into = "stored::StoredStage")]
pub enum Stage {
    /// The firmware file is being fetched.
    #[default]
    Fetch,
    /// The firmware versions before the update are being read.
    Look,
    /// The job is to be sent. Each BMC command is recorded in the node's lock before it is sent. If
    /// this job is already recorded there, it could have been sent before, and is not sent again.
    Send,
    /// The BMC's task for the job is being polled, or its lists if the task is not known.
    Watch(SentJob),
    /// The machine was switched off for the job, and is being switched on.
    Start(SentJob),
    /// The BMC is polled until it shows the result of the job.
    Verify(SentJob),
}

impl Stage {
    /// Returns what is known about the job, if it is beyond the stage `Send`.
    #[must_use]
    pub const fn sent(&self) -> Option<&SentJob> {
        match self {
            Self::Fetch | Self::Look | Self::Send => None,
            Self::Watch(sent) | Self::Start(sent) | Self::Verify(sent) => Some(sent),
        }
    }
}

/// What is known about a job that was sent. The default is a job whose response was lost.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SentJob {
    /// The BMC's response to the job. Without it, it is unknown whether the job has arrived.
    pub receipt: Option<Receipt>,
    /// Whether the BMC has reported success.
    pub is_confirmed: bool,
    /// Whether the machine was switched off for this job.
    pub was_restarted: bool,
    /// How often `receipt` was changed to a job to which a task has handed its work.
    pub handovers: u8,
    /// Whether the task in `receipt` no longer exists.
    pub is_task_gone: bool,
    /// The server error with which the BMC has responded to the job.
    pub server_error: Option<Box<str>>,
    /// The HTTP status of `server_error`. Versions up to 0.3.0 do not store it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server_status: Option<u16>,
    /// Whether there is no `receipt`, and the BMC's lists show no new task either.
    pub is_unlisted: bool,
    /// Whether the BMC has reported that the version in the file is already installed.
    pub is_skipped: bool,
    /// Whether the BMC has reported that the new firmware becomes active only after a restart.
    pub awaits_activation: bool,
}

impl SentJob {
    /// Whether the BMC will run the job at the machine's next restart, and that restart has not
    /// happened yet.
    #[must_use]
    pub fn awaits_restart(&self) -> bool {
        !self.was_restarted && self.receipt.as_ref().is_some_and(|one| one.at_restart)
    }

    /// Whether `server_error` is the BMC's own refusal. Other server errors can come from a proxy,
    /// or from a BMC that still takes the file.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        let from_text = || texts::http_status(self.server_error.as_deref()?);
        self.server_status.or_else(from_text) == Some(500)
    }
}

/// The current job: its stage, and what was prepared for sending it.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct CurrentJob {
    /// The stage that has to run next, or is running.
    #[serde(flatten)]
    pub stage: Stage,
    /// Identifies this job when it is recorded as the BMC command in the node's lock; see
    /// `is_announced`.
    pub id: u64,
    /// The unguessable part of the URL of the job's file. The field is named `token` because the
    /// API masks the values of such keys.
    pub token: Box<str>,
    /// The firmware file, once a conductor has fetched and checked it.
    pub file: Option<FirmwareFile>,
    /// The firmware versions before the update.
    pub before: Versions,
    /// The task id of the firmware upload. It is set when only the file's last bytes are left to
    /// send.
    pub upload: Option<Box<str>>,
    /// The fingerprints of the tasks that the BMC listed before the job was sent. Any other task
    /// may belong to the job.
    #[serde(default)]
    pub earlier_tasks: Option<Vec<u32>>,
    /// See [`FirmwareInventory::bios_target`](crate::machine::FirmwareInventory::bios_target).
    #[serde(default)]
    pub bios_target: Option<Box<str>>,
}

/// The progress of a step that consists of jobs.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Jobs {
    /// The jobs that are not verified yet, starting with the current one.
    pub left: VecDeque<PlannedJob>,
    /// The progress of the first job in `left`.
    pub current: CurrentJob,
    /// How often the transfer of the current job's file to the BMC has failed.
    pub failed_transfers: u8,
    /// The Redfish paths of the RAID volumes that existed before the current job.
    pub volumes: Vec<Box<str>>,
}

impl Jobs {
    /// Reads the progress from a step; `None` if its jobs are not planned yet.
    pub fn of(step: &Value) -> Option<Result<Self, serde_json::Error>> {
        step.get(KEY).map(Self::deserialize)
    }
}

/// Returns all clean, deploy and service steps in `driver_internal_info`.
fn all_steps(info: &Map<String, Value>) -> impl Iterator<Item = &Value> {
    let lists = Flow::ALL.map(|flow| info.get(&format!("{}_steps", flow.as_str())));
    let lists = lists.into_iter().flatten().filter_map(Value::as_array);
    lists.flatten()
}

/// Whether the job with this id is announced: recorded in the node's lock as the BMC command that
/// is about to be sent or was sent.
pub fn is_announced(node: &NodeRecord, id: u64) -> bool {
    let write = node
        .intent
        .as_ref()
        .and_then(|intent| intent.write.as_ref());
    matches!(write.map(|write| &write.command), Some(BmcCommand::Job(job)) if job.0 == id)
}

/// Whether the BMC may have received a firmware or RAID job whose result has not been verified.
#[must_use]
pub fn may_be_running(node: &NodeRecord) -> bool {
    let info = node.driver_internal_info.to_map();
    all_steps(&info).filter_map(Jobs::of).any(|jobs| {
        let Ok(jobs) = jobs else { return true };
        jobs.left.front().is_some_and(PlannedJob::writes)
            && match jobs.current.stage {
                Stage::Fetch | Stage::Look => false,
                Stage::Send => is_announced(node, jobs.current.id),
                Stage::Watch(_) | Stage::Start(_) | Stage::Verify(_) => true,
            }
    })
}

/// Returns the firmware file that the node's BMC may download now with this token.
#[must_use]
pub fn offered(node: &NodeRecord, token: &str) -> Option<(FirmwareSource, FirmwareFile)> {
    let info = node.driver_internal_info.to_map();
    all_steps(&info).find_map(|step| {
        let mut jobs = Jobs::of(step)?.ok()?;
        match jobs.left.pop_front()? {
            PlannedJob::Update(update) if *jobs.current.token == *token => {
                Some((update.source, jobs.current.file?))
            }
            _ => None,
        }
    })
}
