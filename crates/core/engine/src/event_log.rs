//! Caches the newest entries of one BMC's event log in the conductor's memory, and decides which of
//! these entries raise an alarm.
//!
//! A *read* of the log consists of one or more calls to the BMC, each for one *source* (one part of
//! the log). A *search* is a read that first finds out where the BMC keeps its log. A *mark* is a
//! hash that identifies a log entry, or a response of the BMC.

use super::interface::CallError;
use baton_model::env::Mono;
use baton_model::ids::WallMs;
use baton_model::machine::{
    BmcError, Health, LOG_ENTRIES_MAX, LogAlarm, LogEntry, LogPart, LogReport, LogSource, Sensor,
    SensorId,
};

/// The maximum number of BMC calls in one read of the log. Some IPMI BMCs return their log only
/// entry by entry from the start, and this limit is enough for 4,096 such entries.
const CALLS_MAX: u16 = 4097;
/// After this many malformed responses in a row, the log is not read again until the next search.
/// Responses can be malformed because the log is too large, and then retries do not help.
const GARBLED_MAX: u8 = 3;
/// How long a critical entry counts as recent, so that its alarm stays open: a day, so that each
/// shift of operators sees the alarm.
const RECENT_MS: u64 = 24 * 3_600_000;
/// The minimum time between two alarms of a node. Each alarm is a write to the Raft log, and takes
/// one of the 64 rows of the node's history.
const ALARM_PAUSE_MS: u64 = 3_600_000;

/// The cached entries, and the state of the read in progress.
#[derive(Clone, Debug, Default)]
pub(super) struct EventLog {
    pub(super) report: LogReport,
    /// The source that is polled to find out whether the log has changed; `None` if the BMC has no
    /// log.
    watch: Option<LogSource>,
    /// When the next search is due.
    search_at: Mono,
    /// The accumulated result of the read in progress; `calls` counts its calls.
    read: LogPart,
    calls: u16,
    garbled: u8,
    /// The most recent critical entries that were new when they were read, each with the time of
    /// that read. The oldest comes first.
    critical: Vec<(LogEntry, WallMs)>,
}

impl EventLog {
    /// Creates an empty cache with a read in progress.
    pub(super) fn new_reading() -> Self {
        Self {
            read: LogSource::Start.into(),
            ..Self::default()
        }
    }

    /// Begins a read, unless one is in progress. If a search is due, this read is a search, and the
    /// following search is scheduled for `search_at`.
    pub(super) fn begin(&mut self, now: Mono, search_at: Mono) {
        if self.source().is_some() {
            return;
        }
        let is_search = self.search_at <= now;
        if is_search {
            self.watch.get_or_insert(LogSource::Start);
            (self.search_at, self.garbled) = (search_at, 0);
        }
        self.read.next = match &self.watch {
            Some(LogSource::Head { .. }) if is_search => Some(LogSource::Start),
            watch => watch.clone().filter(|_| self.garbled < GARBLED_MAX),
        };
    }

    /// Returns the source to read next; `None` between reads.
    pub(super) const fn source(&self) -> Option<&LogSource> {
        self.read.next.as_ref()
    }

    /// Handles the response for [`Self::source`]. At the end of a read, returns the numbers of new
    /// entries by severity.
    pub(super) fn handle_response(
        &mut self,
        wall: WallMs,
        response: Result<LogPart, CallError>,
        sensors: &[Sensor],
    ) -> [u64; Health::ALL.len()] {
        let mut read = std::mem::take(&mut self.read);
        let calls = std::mem::take(&mut self.calls) + 1;
        match response {
            Ok(_) if calls > CALLS_MAX => {
                self.garbled = GARBLED_MAX;
                self.report.problem = Some("the event log is too long to be read; clear it".into());
            }
            Ok(part) => {
                read.entries
                    .extend(part.entries.into_iter().map(|entry| named(entry, sensors)));
                let surplus = read.entries.len().saturating_sub(LOG_ENTRIES_MAX.into());
                read.entries.drain(..surplus);
                (read.changed, read.next) = (part.changed.or(read.changed.take()), part.next);
                if read.next.is_none() {
                    return self.end(wall, read);
                }
                // If a search finds the same log again, keep the mark of the previous response, so
                // that an unchanged log is recognized as unchanged.
                if let Some(LogSource::Head { path, is_short, .. }) = self.watch.clone()
                    && read.next
                        == Some(LogSource::Head {
                            path,
                            is_short,
                            mark: None,
                        })
                {
                    read.next.clone_from(&self.watch);
                }
                (self.read, self.calls) = (read, calls);
            }
            Err(error) => {
                self.garbled += u8::from(matches!(error, CallError::Bmc(BmcError::Garbled { .. })));
                self.report.problem = Some(error.to_string().into());
            }
        }
        Default::default()
    }

    fn end(&mut self, wall: WallMs, mut read: LogPart) -> [u64; Health::ALL.len()] {
        let mut counts = [0; Health::ALL.len()];
        (self.garbled, self.report.problem) = (0, None);
        let Some((total, watch)) = read.changed else {
            if self.watch == Some(LogSource::Start) {
                self.watch = None;
                self.report.problem = Some("the BMC has no event log that baton knows".into());
            }
            return counts;
        };
        let is_first = self.report.total.is_none();
        // The entries before the first one that is already cached are old, so skip them. Check each
        // later entry separately. Skipping up to the last cached entry would be wrong: on a BMC
        // without a clock, a repeated event has the same mark as the earlier event, so it looks
        // cached although new entries can precede it.
        let old = read.entries.iter().position(|entry| self.has(entry.mark));
        for entry in read.entries.iter().skip(old.unwrap_or(0)) {
            if self.has(entry.mark) {
                continue;
            }
            counts[entry.severity as usize] += u64::from(!is_first);
            // Without an earlier read, only the BMC's timestamps show which entries are new.
            let is_new = !is_first || entry.at.is_some_and(|at| at.0.abs_diff(wall.0) < RECENT_MS);
            if is_new && entry.severity == Health::Critical {
                self.critical.push((entry.clone(), wall));
            }
        }
        let surplus = self.critical.len().saturating_sub(LOG_ENTRIES_MAX.into());
        self.critical.drain(..surplus);
        read.entries.shrink_to_fit();
        (self.report.total, self.report.entries, self.watch) =
            (Some(total), read.entries, Some(watch));
        counts
    }

    fn has(&self, mark: u64) -> bool {
        self.report.entries.iter().any(|entry| entry.mark == mark)
    }

    /// Whether the entry with this `mark` is gone from the BMC's log: the cache holds the whole
    /// log, and the entry is not in it.
    fn has_lost(&self, mark: u64) -> bool {
        self.report.total == Some(self.report.entries.len() as u64) && !self.has(mark)
    }

    /// Returns the new value for `recorded`, the alarm in the node record: either a new alarm, or a
    /// copy of `recorded` that is marked as closed. Returns `None` if nothing changes.
    pub(super) fn alarm(&self, recorded: Option<&LogAlarm>, wall: WallMs) -> Option<LogAlarm> {
        let age = |at: WallMs| wall.0.abs_diff(at.0);
        let mut later = self
            .critical
            .iter()
            .rev()
            .take_while(|(entry, _)| recorded.is_none_or(|alarm| alarm.mark != entry.mark));
        let unreported = later.find(|(entry, read_at)| {
            let is_suppressed = recorded.is_some_and(|alarm| {
                let is_repeated = alarm.text == entry.text
                    && read_at.0 < alarm.at.0 + RECENT_MS
                    && !self.has_lost(alarm.mark);
                is_repeated || age(alarm.at) < ALARM_PAUSE_MS
            });
            !is_suppressed && !self.has_lost(entry.mark)
        });
        if let Some((entry, _)) = unreported {
            return Some(LogAlarm {
                mark: entry.mark,
                text: entry.text.clone(),
                at: wall,
                is_open: true,
            });
        }
        let over = recorded.filter(|alarm| {
            alarm.is_open && (age(alarm.at) >= RECENT_MS || self.has_lost(alarm.mark))
        })?;
        Some(LogAlarm {
            is_open: false,
            ..over.clone()
        })
    }
}

/// Appends the sensor's name to an IPMI entry, which has only the sensor's number.
fn named(mut entry: LogEntry, sensors: &[Sensor]) -> LogEntry {
    let is_meant = |sensor: &&Sensor| match sensor.id {
        Some(SensorId::Ipmi { number, .. }) => entry.sensor == Some(number),
        _ => false,
    };
    if let Some(sensor) = sensors.iter().find(is_meant) {
        entry.text = format!("{} ({})", entry.text, sensor.name).into();
    }
    entry
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_keeps_the_mark_of_the_same_log() {
        let head = |path: &str, mark| LogSource::Head {
            path: path.into(),
            is_short: true,
            mark,
        };
        let searching = |watch| {
            let mut log = EventLog {
                watch: Some(watch),
                ..EventLog::default()
            };
            log.begin(Mono(0), Mono(1));
            log
        };
        let summary = LogSource::Summary(7);
        assert_eq!(searching(summary.clone()).source(), Some(&summary));
        for (found, mark) in [("/SEL", Some(7)), ("/IML", None)] {
            let mut log = searching(head("/SEL", Some(7)));
            assert_eq!(log.source(), Some(&LogSource::Start));
            log.handle_response(WallMs(0), Ok(head(found, None).into()), &[]);
            assert_eq!(log.source(), Some(&head(found, mark)));
        }
    }
}
