//! Jobs: operations that a BMC accepts at once and carries out later, such as a firmware update or
//! a new RAID volume.

use crate::compat::texts;
use serde::{Deserialize, Serialize};

/// An asynchronous operation of a BMC. A job is never sent twice.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Job {
    /// Install firmware. If the BMC cannot download the file itself, this job only begins uploading
    /// the file; `FinishUpload` completes the upload.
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
    /// Restart the BMC.
    RestartBmc,
    /// Clear the job queue of a Dell iDRAC.
    ClearJobQueue,
    /// Restore the secure boot keys of the factory.
    ResetKeys,
    /// Delete all secure boot keys.
    ClearKeys,
    /// Send the last bytes of a firmware upload, and install the file. The value is the upload's
    /// `Receipt::task`.
    FinishUpload(Box<str>),
    /// Delete the foreign configuration on the disks of the controller with this id.
    ClearForeign(Box<str>),
}

impl Job {
    /// Whether it writes firmware or changes disks, so that a power change can do harm while it
    /// runs.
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

    /// Returns the name of the operation, for errors and logs.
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

/// The BMC's response when it accepts a job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Receipt {
    /// The path of the task that shows the job's progress.
    pub task: Option<Box<str>>,
    /// The job begins when the machine starts the next time.
    pub at_restart: bool,
}

impl Receipt {
    /// The prefix of `task` for a firmware upload. Such a task is not a resource of the BMC; it
    /// exists only in the conductor that uploads the file.
    pub const UPLOAD: &str = "upload:";
}

/// A firmware file, as given in the arguments of a clean, deploy or service step.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct FirmwareSource {
    /// The URL of the file.
    pub url: Box<str>,
    /// SHA-1, SHA-256 or SHA-512 in hexadecimal digits.
    pub checksum: Option<Box<str>>,
}

/// Firmware that a conductor has fetched and checked.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FirmwareFile {
    /// The file's name in the conductor's image store.
    pub stored_as: Box<str>,
    /// The SHA-256 hash of the file; the BMC gets only this content.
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
    /// What it accepts besides `types`.
    pub limits: VolumeLimits,
}

/// The limits of a RAID controller for its volumes. The default is a controller without any.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct VolumeLimits {
    /// Why it creates no volumes, such as "is read-only".
    pub refusal: Option<Box<str>>,
    /// It is a boot device whose only volume is part of the product, and is not a configuration.
    pub is_preconfigured: bool,
    /// Whether the request for a new volume has a size.
    pub size: SizeRule,
    /// The smallest size of a volume.
    pub bytes_min: u64,
    /// The maximum number of volumes.
    pub volumes_max: Option<usize>,
    /// The maximum length of a volume's name.
    pub name_chars_max: Option<usize>,
}

/// Whether a RAID controller takes the size of a new volume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum SizeRule {
    /// Without a size, the volume gets all free space on its disks.
    #[default]
    Optional,
    /// A request without a size is refused.
    Required,
    /// A request with a size is refused: a volume always fills its disks.
    Refused,
}

/// A physical disk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Drive {
    /// The id by which users name the disk.
    pub id: Box<str>,
    /// Its Redfish path.
    pub path: Box<str>,
    /// Its size.
    pub bytes: u64,
    /// `HDD` or `SSD`.
    pub media: Box<str>,
    /// Such as `SAS`.
    pub protocol: Box<str>,
    /// Why it must not become part of a volume, such as "is a hot spare".
    pub unfit: Option<Box<str>>,
    /// The disk itself says that it is passed through. Other BMCs list a [`Volume::JBOD`] for it.
    pub is_jbod: bool,
}

impl Drive {
    /// The value of `unfit` for a disk that has a RAID configuration written by another controller.
    pub const FOREIGN: &str = texts::FOREIGN_DISK;

    /// Whether the disk has a foreign configuration.
    #[must_use]
    pub fn is_foreign(&self) -> bool {
        texts::is_foreign_disk(self.unfit.as_deref())
    }
}

/// A logical disk.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Volume {
    /// Its `Id`.
    pub id: Box<str>,
    /// Its Redfish path.
    pub path: Box<str>,
    /// Its name.
    pub name: Box<str>,
    /// Its `RAIDType`, or the older `VolumeType` if that implies RAID; otherwise empty.
    pub raid_type: Box<str>,
    /// Its size.
    pub bytes: u64,
    /// The paths of its physical disks, sorted.
    pub drives: Vec<Box<str>>,
    /// Its World Wide Name in hexadecimal digits.
    pub wwn: Option<Box<str>>,
    /// The BMC does not allow its deletion.
    pub is_permanent: bool,
}

impl Volume {
    /// The `RAIDType` of a disk that the controller passes through.
    pub const JBOD: &str = "None";

    /// Whether the controller passes this disk through.
    #[must_use]
    pub fn is_jbod(&self) -> bool {
        &*self.raid_type == Self::JBOD
    }

    /// Whether it is known to be a RAID volume. One without a type can be a plain disk.
    #[must_use]
    pub fn is_raid(&self) -> bool {
        !self.raid_type.is_empty() && !self.is_jbod()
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
    /// Whether this is the root volume, to which the instance's image is written.
    pub is_root: bool,
}
