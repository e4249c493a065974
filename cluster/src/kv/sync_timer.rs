//! Measures how long the disk takes for a write.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long a measurement is valid. An idle conductor writes nothing, and must not look slow for
/// ever because of its last sync.
const VALID_FOR: Duration = Duration::from_secs(10);

/// See [`super::Store::sync_time`].
#[derive(Default)]
pub(super) struct SyncTimer(Mutex<Times>);

#[derive(Default)]
struct Times {
    /// The start of the write in progress.
    started: Option<Instant>,
    /// The end and the duration of the last synced write.
    last: Option<(Instant, Duration)>,
}

impl SyncTimer {
    fn times(&self) -> MutexGuard<'_, Times> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn start(&self) {
        self.times().started = Some(Instant::now());
    }

    /// Ends the write in progress. One without a sync says nothing about the disk.
    pub(super) fn stop(&self, has_synced: bool) {
        let mut times = self.times();
        if let Some(started) = times.started.take().filter(|_| has_synced) {
            times.last = Some((Instant::now(), started.elapsed()));
        }
    }

    pub(super) fn age(&self) -> Duration {
        let started = self.times().started;
        started.map_or(Duration::ZERO, |started| started.elapsed())
    }

    pub(super) fn read(&self) -> Duration {
        let times = self.times();
        let last = times.last.filter(|(end, _)| end.elapsed() < VALID_FOR);
        let running = times.started.map(|started| started.elapsed());
        running.max(last.map(|(_, took)| took)).unwrap_or_default()
    }
}
