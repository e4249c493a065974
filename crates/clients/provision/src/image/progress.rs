//! The progress of the work on an image. Callers watch it, and other conductors wait for it instead
//! of doing the same work.

use super::claim::Work;
use baton_model::port::provision::{OnProgress, Preparation, PreparationStage};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Measures the work on one file.
#[derive(Default)]
pub(super) struct Meter(Mutex<Reading>);

#[derive(Default)]
struct Reading {
    /// How far the work has come, and when it has last advanced.
    progress: Option<(Preparation, Instant)>,
    /// Whether this conductor makes the file, or is about to.
    is_claimed: bool,
    /// The meter of a copy that the work waits for. It replaces `progress`.
    copy: Option<Arc<Meter>>,
}

impl Meter {
    pub(super) fn begin(&self, stage: PreparationStage, length: Option<u64>) {
        let preparation = Preparation {
            stage,
            bytes: 0,
            length,
        };
        let mut reading = self.lock();
        (reading.progress, reading.copy) = (Some((preparation, Instant::now())), None);
    }

    /// Shows the progress of a copy, until the next stage begins.
    pub(super) fn follow(&self, copy: Arc<Self>) {
        self.lock().copy = Some(copy);
    }

    fn progress(&self) -> Option<(Preparation, Instant)> {
        let reading = self.lock();
        let of_copy = reading.copy.as_ref().and_then(|copy| copy.progress());
        of_copy.or(reading.progress)
    }

    pub(super) fn advance(&self, bytes: u64) {
        if let Some((preparation, at)) = &mut self.lock().progress {
            (preparation.bytes, *at) = (preparation.bytes + bytes, Instant::now());
        }
    }

    pub(super) fn set_claimed(&self, is_claimed: bool) {
        self.lock().is_claimed = is_claimed;
    }

    fn work<'a>(&self, source: &'a str) -> Work<'a> {
        let idle = self.progress().map(|(_, at)| at.elapsed());
        Work {
            source,
            is_claimed: self.lock().is_claimed,
            idle: idle.unwrap_or(Duration::MAX),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Reading> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The key of a file, and its server.
type MeterKey = (Box<str>, Box<str>);

/// The meters of the running work.
#[derive(Default)]
pub(super) struct Meters(Mutex<BTreeMap<MeterKey, Weak<Meter>>>);

impl Meters {
    /// Returns the meter of a key and a source. It is a new one unless somebody holds it.
    pub(super) fn of(&self, key: &str, source: &str) -> Arc<Meter> {
        let (mut all, key) = (self.lock(), (key.into(), source.into()));
        all.retain(|_, meter| meter.strong_count() > 0);
        all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let meter = Arc::default();
            all.insert(key, Arc::downgrade(&meter));
            meter
        })
    }

    /// Whether any work on this key is [worth waiting for](Work::is_worth_waiting).
    pub(super) fn is_worth_waiting(&self, key: &str, source: Option<&str>) -> bool {
        self.lock().iter().any(|((other, own), meter)| {
            let meter = meter.upgrade().filter(|_| **other == *key);
            meter.is_some_and(|meter| meter.work(own).is_worth_waiting(source))
        })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<MeterKey, Weak<Meter>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Somebody who is notified of the progress, at most once in `interval`.
#[derive(Clone)]
pub(super) struct Observer {
    pub(super) interval: Duration,
    pub(super) on_progress: OnProgress,
}

/// Runs `work`, and tells the observer whenever `meter` has advanced.
pub(super) async fn observe<T>(
    observer: Option<&Observer>,
    meter: &Meter,
    work: impl Future<Output = T>,
) -> T {
    let Some(observer) = observer else {
        return work.await;
    };
    let (mut work, mut reported) = (pin!(work), None);
    loop {
        if let Ok(result) = timeout(observer.interval, &mut work).await {
            return result;
        }
        if let Some((preparation, at)) = meter.progress()
            && reported.replace(at) != Some(at)
        {
            (observer.on_progress)(preparation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::claim::STALLED_AFTER;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn work_that_stalls_is_neither_reported_nor_waited_for() {
        let (meter, reported) = (Meter::default(), Arc::new(Mutex::new(Vec::new())));
        let seen = Arc::clone(&reported);
        let observer = Observer {
            interval: Duration::from_secs(1),
            on_progress: Arc::new(move |now| seen.lock().unwrap().push(now.bytes)),
        };
        let work = async {
            meter.begin(PreparationStage::Converting, None);
            meter.set_claimed(true);
            for _ in 0..2 {
                meter.advance(7);
                sleep(STALLED_AFTER / 2).await;
                assert!(meter.work("").is_worth_waiting(None));
            }
            sleep(STALLED_AFTER).await;
            assert!(!meter.work("").is_worth_waiting(None));
        };
        observe(Some(&observer), &meter, work).await;
        assert_eq!(*reported.lock().unwrap(), [7, 14]);
    }
}
