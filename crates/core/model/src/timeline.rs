//! The entries of a node's timeline: what was done to its machine, and what any conductor has
//! observed about it.

use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use std::net::IpAddr;

/// The kinds of files that are served. Sent between conductors; append variants only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Item {
    /// The machine's iPXE script.
    Script,
    /// The virtual CD, or a part of it.
    Medium,
    /// The kernel, which iPXE fetches.
    Kernel,
    /// The ramdisk, which iPXE fetches.
    Ramdisk,
    /// The image that is written to the disk.
    Image,
    /// The config drive.
    ConfigDrive,
    /// Firmware, which the BMC fetches.
    Firmware,
}

impl Item {
    /// Returns the name for messages.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Script => "iPXE script",
            Self::Medium => "boot ISO",
            Self::Kernel => "kernel",
            Self::Ramdisk => "ramdisk",
            Self::Image => "image",
            Self::ConfigDrive => "config drive",
            Self::Firmware => "firmware",
        }
    }
}

/// What an entry is about. Sent between conductors; append variants only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryKind {
    /// Anything that no decision depends on.
    Other,
    /// The provision state has changed.
    StateChange,
    /// Work has failed.
    Failure,
    /// Console output, which only operators may see.
    Console,
    /// The progress of a download, or of the preparation of an image.
    Fetched {
        /// The file.
        item: Item,
        /// Whether the end of the file was sent.
        is_complete: bool,
    },
    /// A request of the node's agent was refused.
    AgentRefused,
    /// Like `AgentRefused`, for a wrong token. That follows every lookup that gave no token, so it
    /// must not replace the report of the lookup.
    WrongToken,
    /// The machine has requested a boot file and not received it.
    NotServed,
    /// A script request with MAC addresses of no port. It goes to all booting nodes.
    UnknownMachine,
    /// A refused request that matches no node. It goes to all booting nodes.
    UnknownAgent,
    /// An unknown machine got no ramdisk because of its UUID. It goes to all booting nodes without
    /// ports.
    #[serde(serialize_with = "Since::<9>::unit_variant")]
    UnexpectedMachine,
    /// A machine with the UUID of this node without ports has got its boot script.
    #[serde(serialize_with = "Since::<9>::unit_variant")]
    ExpectedMachine,
}

/// One entry, shown as `subject: details`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// What it is about.
    pub kind: EntryKind,
    /// Both parts share one allocation, because every node keeps dozens of entries.
    text: Box<str>,
    subject_len: Option<u16>,
}

impl Entry {
    const SEPARATOR: &str = ": ";

    /// Creates an entry with a subject and details.
    pub fn new(kind: EntryKind, subject: &str, details: impl Display) -> Self {
        Self {
            kind,
            text: format!("{subject}{}{details}", Self::SEPARATOR).into(),
            subject_len: subject.len().try_into().ok(),
        }
    }

    /// Creates an entry without parts.
    pub fn plain(text: impl Into<Box<str>>) -> Self {
        Self {
            kind: EntryKind::Other,
            text: text.into(),
            subject_len: None,
        }
    }

    /// Creates the entry for the progress of a download.
    #[must_use]
    pub fn fetched(peer: IpAddr, item: Item, percent: u64) -> Self {
        let is_complete = percent == 100;
        let kind = EntryKind::Fetched { item, is_complete };
        let subject = format!("{peer} fetched the {}", item.as_str());
        Self::new(kind, &subject, format_args!("{percent} %"))
    }

    /// Returns the whole text.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the subject and the details; `None` for a plain entry.
    #[must_use]
    pub fn parts(&self) -> Option<(&str, &str)> {
        let (subject, rest) = self.text.split_at_checked(self.subject_len?.into())?;
        Some((subject, rest.get(Self::SEPARATOR.len()..)?))
    }
}
