//! Jobs: what a BMC accepts at once and carries out later, such as a firmware update or a new RAID volume.

use serde::{Deserialize, Serialize};

/// What a BMC is to do. None of it is sent twice.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Job {
    /// Install firmware. For a BMC that cannot fetch it, this only begins an upload.
    Flash {
        /// Where the conductor serves the file.
        address: Box<str>,
        /// Redfish's `Targets`, if a user has named them.
        targets: Option<Vec<Box<str>>>,
    },
    /// Create a RAID volume.
    CreateVolume(NewVolume),
    /// Delete a RAID volume.
    DeleteVolume {
        /// [`Controller::collection`].
        collection: Box<str>,
        /// [`Volume::path`].
        path: Box<str>,
    },
    /// Restart itself.
    RestartBmc,
    /// Forget the jobs that wait in a Dell iDRAC.
    ClearJobQueue,
    /// Restore the secure boot keys of the factory.
    ResetKeys,
    /// Delete all secure boot keys.
    ClearKeys,
    /// Take the last bytes of the upload that has this task, and install the file.
    FinishUpload(Box<str>),
    /// Delete the foreign configuration on the disks of the controller with this id.
    ClearForeign(Box<str>),
}

impl Job {
    /// Whether it writes firmware or changes disks, so that a power change can do harm while it runs.
    #[must_use]
    pub const fn writes(&self) -> bool {
        match self {
            Self::Flash { .. }
            | Self::FinishUpload(_)
            | Self::CreateVolume(_)
            | Self::DeleteVolume { .. }
            | Self::ClearForeign(_) => true,
            Self::RestartBmc | Self::ClearJobQueue | Self::ResetKeys | Self::ClearKeys => false,
        }
    }

    /// The words of errors and logs.
    #[must_use]
    pub const fn operation(&self) -> &'static str {
        match self {
            Self::Flash { .. } => "update firmware",
            Self::FinishUpload(_) => "finish firmware upload",
            Self::ClearForeign(_) => "clear foreign configuration",
            Self::CreateVolume(_) => "create volume",
            Self::DeleteVolume { .. } => "delete volume",
            Self::RestartBmc => "restart BMC",
            Self::ClearJobQueue => "clear job queue",
            Self::ResetKeys => "reset secure boot keys",
            Self::ClearKeys => "clear secure boot keys",
        }
    }
}

/// What a BMC says when it accepts a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Receipt {
    /// The path at which it tells how the job goes.
    pub task: Option<Box<str>>,
    /// The job begins when the machine starts the next time.
    pub at_restart: bool,
}

impl Receipt {
    /// How the task of an upload begins. Only the conductor that uploads knows it.
    pub const UPLOAD: &str = "upload:";
}

/// How a job goes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Task {
    /// How far it is.
    pub state: TaskState,
    /// Its last message asks for a restart.
    pub wants_restart: bool,
    /// The words of the BMC.
    pub words: Box<str>,
}

/// How far a job is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TaskState {
    /// It has not begun.
    Waiting,
    /// It runs, or may be running.
    Running,
    /// It has succeeded.
    Done,
    /// It has failed or was cancelled.
    Failed,
    /// The BMC does not know it any more. Many forget their tasks when they restart.
    Gone,
    /// It has ended before the BMC had the file, so nothing was written.
    NotReceived,
    /// Its upload waits for [`Job::FinishUpload`].
    Uploaded,
}

/// Firmware as a step names it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct FirmwareSource {
    /// Where it is.
    pub url: Box<str>,
    /// SHA-1, SHA-256 or SHA-512 in hexadecimal digits.
    pub checksum: Option<Box<str>>,
}

/// Firmware that a conductor has fetched and checked.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FirmwareFile {
    /// Its name in the image store.
    pub stored_as: Box<str>,
    /// The BMC gets this content and no other.
    pub sha256: Box<str>,
}

/// A RAID controller.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Controller {
    /// The `Id` of its Redfish `Storage`.
    pub id: Box<str>,
    /// The path of the collection of its volumes.
    pub collection: Box<str>,
    /// The Redfish `RAIDType`s that it can create.
    pub types: Vec<Box<str>>,
    /// Its physical disks.
    pub drives: Vec<Drive>,
    /// Its logical disks.
    pub volumes: Vec<Volume>,
}

/// A physical disk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Drive {
    /// What users call it.
    pub id: Box<str>,
    /// Where the BMC has it.
    pub path: Box<str>,
    /// Its size.
    pub bytes: u64,
    /// `HDD` or `SSD`.
    pub media: Box<str>,
    /// Such as `SAS`.
    pub protocol: Box<str>,
    /// Why it must not become part of a volume, such as "is a hot spare".
    pub unfit: Option<Box<str>>,
}

impl Drive {
    /// Why a disk is unfit that has a volume of another controller.
    pub const FOREIGN: &str = "has a foreign configuration";

    /// Whether it is such a disk.
    #[must_use]
    pub fn is_foreign(&self) -> bool {
        self.unfit.as_deref() == Some(Self::FOREIGN)
    }
}

/// A logical disk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Volume {
    /// Its `Id`.
    pub id: Box<str>,
    /// Where the BMC has it.
    pub path: Box<str>,
    /// Its name.
    pub name: Box<str>,
    /// Its `RAIDType`; empty if the BMC does not tell.
    pub raid_type: Box<str>,
    /// Its size.
    pub bytes: u64,
    /// The paths of its physical disks, sorted.
    pub drives: Vec<Box<str>>,
    /// Its World Wide Name in hexadecimal digits.
    pub wwn: Option<Box<str>>,
}

impl Volume {
    /// The `RAIDType` of a disk that the controller passes through.
    pub const JBOD: &str = "None";

    /// Whether it is such a disk.
    #[must_use]
    pub fn is_jbod(&self) -> bool {
        &*self.raid_type == Self::JBOD
    }
}

/// A logical disk that is to be created.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct NewVolume {
    /// [`Controller::collection`].
    pub collection: Box<str>,
    /// Its name.
    pub name: Option<Box<str>>,
    /// Its `RAIDType`.
    pub raid_type: Box<str>,
    /// Its size; `None` for all that is free.
    pub bytes: Option<u64>,
    /// The paths of its physical disks, sorted.
    pub drives: Vec<Box<str>>,
    /// Images are to be written to it.
    pub is_root: bool,
}
