//! The input and the result of a dry run, which shows what clean or service steps would change on
//! a machine. The admin API sends a [`Plan`] as it is, so the names of its fields must not change.

use crate::machine::{Call, CallResponse};
use serde::Serialize;

/// A read-only call that a dry run has needed, with the BMC's response or the error text.
pub type Reading = (Call, Result<CallResponse, String>);

/// What a list of steps would do on one machine.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Plan {
    /// The steps in order, up to the first one that cannot be planned.
    pub steps: Vec<StepPlan>,
    /// Why the steps would fail, or why that is unknown; `None` if the plan is valid.
    pub error: Option<String>,
    /// Reasons why a real run could differ from the plan.
    pub warnings: Vec<String>,
}

/// What one step would do.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct StepPlan {
    /// `interface.step`
    pub step: String,
    /// `None` for a step whose effect a dry run cannot show.
    pub preview: Option<Preview>,
}

/// The effect of a step on the machine.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Preview {
    /// The changes, in the order in which the step makes them.
    pub changes: Vec<Change>,
    /// Whether the step restarts the machine.
    pub restart: Restart,
}

/// Whether a step restarts the machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Restart {
    /// It does not.
    No,
    /// It does if the BMC asks for a restart, which is known only after a job was sent.
    Possible,
    /// It does.
    Yes,
}

/// One thing that a step would do to the machine, or skip.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum Change {
    /// A RAID volume is deleted, with its data.
    DeleteVolume(PlannedVolume),
    /// A RAID volume is created.
    CreateVolume(PlannedVolume),
    /// The volumes that another controller has left on these disks are deleted.
    ClearForeign {
        /// The id of the controller.
        controller: Box<str>,
        /// The ids of its foreign disks.
        physical_disks: Vec<Box<str>>,
    },
    /// A firmware file is installed.
    UpdateFirmware(PlannedFile),
    /// A firmware file is skipped, because its version is installed.
    SkipFirmware(PlannedFile),
}

/// A RAID volume, in the terms of a node's `raid_config`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct PlannedVolume {
    /// The id of the controller.
    pub controller: Box<str>,
    /// The id of the volume; `None` if it does not exist yet.
    pub id: Option<Box<str>>,
    /// Its name, if it has one.
    pub name: Option<Box<str>>,
    /// The level as Ironic names it; `None` if the BMC does not report one.
    pub raid_level: Option<Box<str>>,
    /// The size in GiB; `None` if the volume takes all free space of its disks.
    pub size_gb: Option<u64>,
    /// The ids of its disks.
    pub physical_disks: Vec<Box<str>>,
    /// Whether images are written to this volume.
    pub is_root_volume: bool,
}

/// A firmware file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct PlannedFile {
    /// The component, if the step names one.
    pub component: Option<Box<str>>,
    /// The version that the component has at this point of the plan, if it is known.
    pub current_version: Option<Box<str>>,
    /// The version in the file, if the step states it.
    pub version: Option<Box<str>>,
    /// The URL of the file, with its login and query masked.
    pub url: String,
}
