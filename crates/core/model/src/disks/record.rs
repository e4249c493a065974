//! The stored types: a disk, and the record of an erasure.

use crate::ids::WallMs;
use crate::json::Json;
use crate::text::one_line;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The most disks of one machine that are stored. A server with eight shelves has about 850. The
/// record of so many takes less than half of the largest log entry.
pub(super) const DISKS_MAX: usize = 1024;
/// The length of a text from the agent. Models and serial numbers have up to 40 characters.
pub(super) const TEXT_CHARS_MAX: usize = 48;

/// A disk, as the deploy agent reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// Such as `/dev/sda`. It can differ at the next boot.
    pub name: Box<str>,
    /// Empty if unknown.
    pub model: Box<str>,
    /// Empty if unknown.
    pub serial: Box<str>,
    /// In bytes.
    pub size: u64,
    /// With its extension; empty if unknown. A controller's volumes can differ in nothing else.
    #[serde(with = "crate::level::Since::<9>")]
    pub wwn: Box<str>,
    /// Where a counted disk is connected, as `/dev/disk/by-path` names it; else empty.
    #[serde(with = "crate::level::Since::<9>")]
    pub slot: Box<str>,
}

pub(super) fn is_array(name: &str) -> bool {
    name.starts_with("/dev/md")
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = match self.size {
            0 => String::new(),
            size @ ..1_000_000_000 => format!("{} MB", size / 1_000_000),
            size => format!("{} GB", size / 1_000_000_000),
        };
        let serial = (!self.serial.is_empty()).then(|| format!("serial number {}", self.serial));
        let parts = [self.model.to_string(), serial.unwrap_or_default(), size];
        let parts = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty()));
        if parts.is_empty() {
            return f.write_str(&self.name);
        }
        write!(f, "{} ({})", self.name, parts.join(", "))
    }
}

pub(super) fn list<'a>(disks: impl IntoIterator<Item = &'a Disk>) -> String {
    Vec::from_iter(disks.into_iter().map(Disk::to_string)).join(", ")
}

/// What a node stores about the disks of its machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskRecord {
    /// The counted disks of the last inspection or deployment.
    pub known: Box<[Disk]>,
    /// Whether the machine has run a system from a disk, which need not be a known one.
    pub has_run_system: bool,
    /// The user whose request has begun the last cleaning.
    pub requester: Option<Box<str>>,
    /// The last erasure, until the next deployment or adoption.
    pub erasure: Option<ErasureRecord>,
    /// Whether that erasure was owed, and the node has not been `available` since.
    pub skips_next_erasure: bool,
    /// The disk to which the last deployment has written its image.
    pub system: Option<SystemDisk>,
    /// The keys of `instance_info` that describe the installed image, if an edit has changed them
    /// and no deployment has followed.
    pub installed_image: Option<Json>,
    /// The size of the software RAID that had the last system. It outlasts `system`, because the
    /// array outlasts an undeployment.
    #[serde(with = "crate::level::Since::<9>")]
    pub system_array_bytes: Option<u64>,
    /// The root device hints with which `system` was written; `None` if they are unknown.
    #[serde(with = "crate::level::Since::<9>")]
    pub system_hints: Option<Json>,
    /// The remote disks of the agent's last boot, and the arrays on those that are kept.
    #[serde(with = "crate::level::Since::<9>")]
    pub remote: Box<[RemoteDisk]>,
    /// Whether the machine has, or has had, an instance.
    #[serde(with = "crate::level::Since::<9>")]
    pub instances: Instances,
    /// What `known` was, while a deployment runs that has found fewer disks.
    #[serde(with = "crate::level::Since::<9>")]
    pub known_before: Box<[Disk]>,
    /// Whose data the disks hold.
    #[serde(with = "crate::level::Since::<9>")]
    pub holders: Holders,
    /// Like `installed_image`, for a system whose replacement or erasure has not reached the disks.
    #[serde(with = "crate::level::Since::<9>")]
    pub intact_image: Option<Json>,
    /// Whether the agent has found no local disk, and none is known.
    #[serde(with = "crate::level::Since::<10>")]
    pub has_no_local_disk: bool,
}

/// Somebody whose data a machine can hold. Stored in the log: append variants only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holder {
    /// The node has no project.
    Operator,
    /// Nova's project, else the lessee, else the owner.
    Project {
        /// Its name or id.
        name: Box<str>,
        /// The lessee or the owner, if that is another project. It can edit Nova's keys, so it
        /// could otherwise pass for a former holder.
        assigned: Option<Box<str>>,
    },
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator => f.write_str("the operator"),
            Self::Project { name, assigned } => {
                write!(f, "project {}", one_line(name, TEXT_CHARS_MAX))?;
                let assigned = assigned.as_ref().map(|one| one_line(one, TEXT_CHARS_MAX));
                assigned.map_or(Ok(()), |other| write!(f, " (on a node of {other})"))
            }
        }
    }
}

/// Whose data the disks of a machine hold (ADR 80).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holders {
    /// The holder of the present instance, from the moment that its image is written.
    pub instance: Option<Holder>,
    /// Whether that instance has run, so that nobody has given its data up.
    pub has_run: bool,
    /// The last holders whose instances have ended since the last erasure.
    pub former: Vec<Holder>,
    /// The disks that may have kept a former holder's data.
    pub unerased: Vec<UnerasedDisk>,
    /// Whether the owner or the lessee has changed since the node became `available`.
    pub is_reassigned: bool,
    /// Set from the start of an erasure that nobody has requested until its end.
    pub handover: Option<Handover>,
    /// Whether `former` accounts for the data that the machine had before its record began.
    #[serde(with = "crate::level::Since::<10>")]
    pub is_complete: bool,
    /// Whether an instance was adopted since the last erasure on request.
    #[serde(with = "crate::level::Since::<10>")]
    pub is_adopted: bool,
    /// Whether a RAID step has run since the last erasure. A disk that looks new can be its volume.
    #[serde(with = "crate::level::Since::<10>")]
    pub has_new_volumes: bool,
}

/// An erasure that separates two holders. It passes a missing disk, and an array that stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// Whether the site's cleaning does not overwrite. The erasure then also overwrites a frozen
    /// disk, and passes a read-only one.
    pub is_added: bool,
}

/// A disk that has kept its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnerasedDisk {
    /// As it was last seen.
    pub disk: Disk,
    /// Why it was not erased.
    pub cause: Unerased,
    /// Whose data it has.
    pub holder: Holder,
    /// Whether a handover has passed it, which an operator should know.
    pub is_passed: bool,
}

/// Why an erasure has not reached a disk. Stored in the log: append variants only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Unerased {
    /// The agent has not found it, but this many disks that look the same.
    Missing(usize),
    /// It cannot be written.
    ReadOnly,
    /// It has room for data beside a member of an array that stays.
    BesideArray,
    /// It is a remote disk that another machine may use.
    Shared,
}

/// Whether a machine has run an instance. Stored in the log: append variants only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Instances {
    /// baton knows of none.
    #[default]
    Never,
    /// Its system can still be on a disk.
    Present,
    /// It has ended.
    Former,
}

/// A disk outside the machine, such as a LUN.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteDisk {
    /// What identifies it.
    pub disk: SystemDisk,
    /// Set if no step may write to it.
    pub kept: Option<KeepReason>,
}

/// Why a remote disk can have another machine's data. Stored in the log: append variants only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeepReason {
    /// The node with this name has shown it too.
    Shared(Box<str>),
    /// No instance of this machine can have written to it.
    NoFormerInstance,
    /// Neither a hint, `target_raid_config` nor the record of the system names it.
    #[serde(serialize_with = "crate::level::Since::<10>::unit_variant")]
    Unnamed,
}

impl fmt::Display for RemoteDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.disk.disk)?;
        match &self.kept {
            Some(KeepReason::Shared(node)) => write!(f, ", which {node} has shown too"),
            Some(KeepReason::NoFormerInstance) => {
                f.write_str(", which no instance of this machine has used")
            }
            Some(KeepReason::Unnamed) => f.write_str(", which no hint names"),
            None => Ok(()),
        }
    }
}

/// The disk that has the system of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SystemDisk {
    /// As at the deployment, without its WWN.
    pub disk: Disk,
    /// With its extension; empty if unknown.
    pub wwn: Box<str>,
    /// For a software RAID, the WWN or else the serial number of each of its disks.
    #[serde(with = "crate::level::Since::<9>")]
    pub members: Box<[Box<str>]>,
}

/// What happens to a disk. Stored in the log: append variants only.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Fate {
    /// Nothing is written.
    Kept,
    /// Its partition table and the signatures of its file systems are removed.
    Tables,
    /// It is overwritten, or erased by its firmware.
    Erased,
    /// baton cannot tell.
    Unknown,
}

impl Fate {
    /// Returns the word for users.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Kept => "kept",
            Self::Tables => "tables removed",
            Self::Erased => "erased",
            Self::Unknown => "unknown",
        }
    }
}

/// The agent's step that erases disks.
pub const ERASE_STEP: &str = "deploy.erase_devices";

/// An erasure that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureRecord {
    /// When it ended; 0 until its log entry is applied.
    pub at: WallMs,
    /// Who has asked for it; `None` without a login, and until its log entry is applied.
    pub user: Option<Box<str>>,
    /// The serial number of the machine; empty if unknown.
    pub serial: Box<str>,
    /// The options that the agent was given, by their names in the configuration.
    pub options: Json,
    /// Each disk that the agent has seen.
    pub disks: Vec<(Disk, Fate)>,
    /// Why data may be left.
    pub warnings: Vec<Box<str>>,
    /// The disks that certainly keep their holder's data.
    #[serde(with = "crate::level::Since::<9>")]
    pub unerased: Vec<(Disk, Unerased)>,
}

impl ErasureRecord {
    /// Returns a software RAID that the agent has seen, unless it is kept on purpose. The agent
    /// skips the disks of its members, but not those of a RAID of the firmware.
    #[must_use]
    pub fn array(&self) -> Option<&Disk> {
        let given_up = self.disks.iter().filter(|(_, fate)| *fate != Fate::Kept);
        let mut disks = given_up.map(|(disk, _)| disk);
        let may_be_skipped = |(_, fate): &(Disk, Fate)| *fate == Fate::Unknown;
        let array = disks.find(|disk| is_array(&disk.name));
        array.filter(|_| self.disks.iter().any(may_be_skipped))
    }
}
