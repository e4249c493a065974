//! Steps that consist of jobs of the BMC: what their arguments ask for, and how far they are. `work::jobs` carries them out.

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

/// The key of [`Jobs`] in the running step of a list. So it leaves the record together with the list.
pub(super) const KEY: &str = "bmc_jobs";

/// Which jobs a step has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JobStep {
    /// An update for each file in its arguments.
    Firmware,
    /// One for each volume that is deleted or created.
    Raid,
    /// One for each RAID controller with foreign disks.
    Foreign,
    /// These.
    Fixed(&'static [Job]),
}

impl JobStep {
    /// Whether the node can do the step with these arguments. The error follows the name of the step.
    pub(super) fn check(self, node: &NodeRecord, step: &Value) -> Result<(), String> {
        match self {
            Self::Fixed(_) => return Ok(()),
            Self::Firmware => drop(firmware::wanted(step)?),
            Self::Foreign => drop(foreign::wanted(step)?),
            Self::Raid => drop(layout::wanted(node, step)?),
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
pub(super) enum Planned {
    /// Its job has the address of the conductor that sends it.
    Update(Update),
    Job(Job),
}

/// How far the first job is.
#[derive(Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) enum Stage {
    /// Its file is fetched.
    #[default]
    Fetch,
    /// The versions before it are read.
    Look,
    /// It is sent, unless the lock has announced it already.
    Send,
    /// Its task is polled.
    Watch,
    /// The machine was switched off for it, and is switched on.
    Start,
    /// The machine is read until it shows the result.
    Verify,
}

/// What is known of the first job.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Current {
    pub(super) stage: Stage,
    /// Tells its announcement from that of any other job.
    pub(super) id: u64,
    /// Part of the address of its file, which nobody can guess. The API masks keys with this name.
    pub(super) token: Box<str>,
    pub(super) file: Option<FirmwareFile>,
    pub(super) before: Versions,
    /// `None` after it was sent: nobody knows whether the BMC has got it.
    pub(super) receipt: Option<Receipt>,
    /// The BMC has said that it succeeded.
    pub(super) is_confirmed: bool,
    pub(super) was_restarted: bool,
    /// The task of its upload, once only the last bytes are left to send.
    pub(super) upload: Option<Box<str>>,
}

/// How far a step is.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Jobs {
    pub(super) left: VecDeque<Planned>,
    pub(super) current: Current,
    /// How often the file of the first job has not reached the BMC.
    pub(super) failed_transfers: u8,
    /// The paths of the volumes before the first job.
    pub(super) volumes: Vec<Box<str>>,
}

impl Jobs {
    /// As a step has it; `None` before its jobs are planned.
    pub(super) fn of(step: &Value) -> Option<Result<Self, serde_json::Error>> {
        step.get(KEY).map(Self::deserialize)
    }
}

/// The steps of all flows in `driver_internal_info`.
fn all_steps(info: &Map<String, Value>) -> impl Iterator<Item = &Value> {
    let lists = Flow::ALL.map(|flow| info.get(&format!("{}_steps", flow.as_str())));
    let lists = lists.into_iter().flatten().filter_map(Value::as_array);
    lists.flatten()
}

/// Whether the lock of the node has announced the job of this id.
pub(super) fn is_announced(node: &NodeRecord, id: u64) -> bool {
    let write = node
        .intent
        .as_ref()
        .and_then(|intent| intent.write.as_ref());
    matches!(write.map(|write| &write.command), Some(BmcCommand::Job(job)) if job.0 == id)
}

/// Whether the BMC may have got a firmware or RAID job whose result has not been seen.
#[must_use]
pub fn may_be_running(node: &NodeRecord) -> bool {
    let info = node.driver_internal_info.to_map();
    all_steps(&info).filter_map(Jobs::of).any(|jobs| {
        let Ok(jobs) = jobs else { return true };
        let writes = jobs.left.front().is_some_and(|first| match first {
            Planned::Update(_) => true,
            Planned::Job(job) => job.writes(),
        });
        writes
            && match jobs.current.stage {
                Stage::Fetch | Stage::Look => false,
                Stage::Send => is_announced(node, jobs.current.id),
                Stage::Watch | Stage::Start | Stage::Verify => true,
            }
    })
}

/// The firmware that the BMC of this node may fetch now with this token.
#[must_use]
pub fn offered(node: &NodeRecord, token: &str) -> Option<(FirmwareSource, FirmwareFile)> {
    let info = node.driver_internal_info.to_map();
    all_steps(&info).find_map(|step| {
        let mut jobs = Jobs::of(step)?.ok()?;
        match jobs.left.pop_front()? {
            Planned::Update(update) if *jobs.current.token == *token => {
                Some((update.source, jobs.current.file?))
            }
            _ => None,
        }
    })
}
