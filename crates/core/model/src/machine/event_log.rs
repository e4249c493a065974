//! The hardware event log of a BMC. The log is read in a series of short calls. Each call reads one
//! `LogSource`, and returns the `LogSource` to read next.

use super::health::Health;
use crate::ids::WallMs;
use serde::{Deserialize, Serialize};

/// The number of newest entries that are read and kept. They take about 5 KiB per machine. The most
/// verbose known BMC returns that many entries in one page of 60 KiB.
pub const LOG_ENTRIES_MAX: u16 = 30;

/// One event.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogEntry {
    /// A hash of the entry's time and content, which identifies it. The BMC's own ids cannot be
    /// used for that, because they start again when the log is cleared.
    pub mark: u64,
    /// When it happened by the clock of the BMC, which may be wrong by years.
    pub at: Option<WallMs>,
    /// How bad it is.
    pub severity: Health,
    /// What happened, in one short line without control characters.
    pub text: Box<str>,
    /// The number of the IPMI sensor that caused the event, if the sensor belongs to the BMC
    /// itself.
    pub sensor: Option<u8>,
}

/// The part of the log that one call reads.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum LogSource {
    /// The start of the search for the log among the BMC's resources.
    Start,
    /// Redfish resources that could lead to the log. The call reads the first one.
    Search(Vec<Box<str>>),
    /// The beginning of a Redfish collection of entries.
    Head {
        /// Its path.
        path: Box<str>,
        /// Whether only the first entries are asked for.
        is_short: bool,
        /// The hash of the previous response, to detect changes.
        mark: Option<u64>,
    },
    /// The Redfish entries at this path and query.
    Page(Box<str>),
    /// The paths of single Redfish log entries. The call reads the first one.
    Entries(Vec<Box<str>>),
    /// The summary of an IPMI event log (SEL). The number is the hash of the previous summary, to
    /// detect changes.
    Summary(u64),
    /// The IPMI entry with this id.
    Record(u16),
}

/// The result of one call that reads the log.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LogPart {
    /// Set if the log has changed: its number of entries, and the source to poll for the next
    /// change. The newest entries are then delivered in `entries`, by this call or the next ones.
    pub changed: Option<(u64, LogSource)>,
    /// Entries, the oldest first.
    pub entries: Vec<LogEntry>,
    /// The source to read next.
    pub next: Option<LogSource>,
}

impl From<LogSource> for LogPart {
    fn from(next: LogSource) -> Self {
        Self {
            next: Some(next),
            ..Self::default()
        }
    }
}

/// The part of a BMC's event log that has been read by the conductor that manages the node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LogReport {
    /// How many entries the BMC has, once that is known.
    pub total: Option<u64>,
    /// The newest entries, the oldest first.
    pub entries: Vec<LogEntry>,
    /// The reason why `entries` is out of date or incomplete, if it is.
    pub problem: Option<Box<str>>,
}

/// The last critical event log entry that was reported to operators. It is stored in the node
/// record, so that a conductor that takes over the node does not report it again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogAlarm {
    /// The `mark` of the entry.
    pub mark: u64,
    /// The `text` of the entry.
    pub text: Box<str>,
    /// When a conductor recorded it.
    pub at: WallMs,
    /// Whether the node still needs attention because of this entry.
    pub is_open: bool,
}
