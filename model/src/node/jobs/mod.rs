//! The arguments and the stored progress of steps that consist of BMC jobs. `work::jobs` runs the
//! jobs.

pub(super) mod firmware;
pub(super) mod foreign;
pub(super) mod layout;
pub(super) mod volumes;

use super::record::NodeRecord;
use crate::machine::{BmcCommand, FirmwareFile, FirmwareSource, Flow, Job, Receipt};
use firmware::{Update, Versions};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::VecDeque;

/// The key of [`Jobs`] in the running step of a step list, so that the progress is removed from the
/// record together with the list.
pub(super) const KEY: &str = "bmc_jobs";

/// The kind of jobs that a step consists of.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobStep {
    /// An update for each file in its arguments.
    Firmware,
    /// One job for each volume that is deleted or created.
    Raid,
    /// One job for each RAID controller with foreign disks.
    Foreign,
    /// A fixed list of jobs.
    Fixed(&'static [Job]),
}

impl JobStep {
    /// Checks that the node can run the step with these arguments. An error is the rest of a
    /// sentence that begins with the name of the step.
    pub(super) fn check(self, node: &NodeRecord, step: &Value) -> Result<(), String> {
        match self {
            Self::Fixed(_) => return Ok(()),
            Self::Firmware => drop(firmware::parse_args(step)?),
            Self::Foreign => drop(foreign::parse_args(step)?),
            Self::Raid => drop(layout::parse_args(node, step)?),
        }
        if node.disable_power_off {
            return Err(
                "may have to switch the machine off, and disable_power_off is set.".to_owned(),
            );
        }
        Ok(())
    }
}

/// A job in the list of a step.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum PlannedJob {
    /// A firmware update. Its `Job` is built only when it is sent, because it contains the URL of
    /// the sending conductor.
    Update(Update),
    Job(Job),
}

/// The stage of the current job, which is the first in `Jobs::left`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) enum Stage {
    /// The firmware file is being fetched.
    #[default]
    Fetch,
    /// The firmware versions before the update are being read.
    Look,
    /// The job is sent, unless the lock shows that it was already announced.
    Send,
    /// The BMC's task for the job is being polled.
    Watch,
    /// The machine was switched off for the job, and is being switched on.
    Start,
    /// The BMC is polled until it shows the result of the job.
    Verify,
}

/// The progress of the current job.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct CurrentJob {
    pub(super) stage: Stage,
    /// Distinguishes the announcement of this job from that of any other job.
    pub(super) id: u64,
    /// The unguessable part of the URL of the job's file. The API masks keys with this name.
    pub(super) token: Box<str>,
    pub(super) file: Option<FirmwareFile>,
    pub(super) before: Versions,
    /// The BMC's response to the job. If it is `None` after the job was sent, it is unknown whether
    /// the BMC has received the job.
    pub(super) receipt: Option<Receipt>,
    /// Whether the BMC has reported success.
    pub(super) is_confirmed: bool,
    pub(super) was_restarted: bool,
    /// The task of the file upload, once only the last bytes are left to send.
    pub(super) upload: Option<Box<str>>,
}

/// The progress of a step that consists of jobs.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Jobs {
    pub(super) left: VecDeque<PlannedJob>,
    pub(super) current: CurrentJob,
    /// How often the transfer of the current job's file to the BMC has failed.
    pub(super) failed_transfers: u8,
    /// The paths of the volumes before the current job.
    pub(super) volumes: Vec<Box<str>>,
}

impl Jobs {
    /// Reads the progress from a step; `None` if its jobs are not planned yet.
    pub(super) fn of(step: &Value) -> Option<Result<Self, serde_json::Error>> {
        step.get(KEY).map(Self::deserialize)
    }
}

/// Returns the steps of all flows in `driver_internal_info`.
fn all_steps(info: &Map<String, Value>) -> impl Iterator<Item = &Value> {
    let lists = Flow::ALL.map(|flow| info.get(&format!("{}_steps", flow.as_str())));
    let lists = lists.into_iter().flatten().filter_map(Value::as_array);
    lists.flatten()
}

/// Whether the job with this id is the command that is announced in the node's lock.
pub(super) fn is_announced(node: &NodeRecord, id: u64) -> bool {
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
        let writes = jobs.left.front().is_some_and(|first| match first {
            PlannedJob::Update(_) => true,
            PlannedJob::Job(job) => job.writes(),
        });
        writes
            && match jobs.current.stage {
                Stage::Fetch | Stage::Look => false,
                Stage::Send => is_announced(node, jobs.current.id),
                Stage::Watch | Stage::Start | Stage::Verify => true,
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
