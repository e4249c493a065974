//! The progress of the work on an image. Callers watch it, and other conductors wait for it instead
//! of doing the same work.

use baton_model::port::provision::{OnProgress, Preparation, PreparationStage};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Other conductors do not wait for work that has not advanced for this long. Its disk may hang.
const STALLED_AFTER: Duration = Duration::from_secs(30);

/// Measures the work on one file.
#[derive(Default)]
pub(super) struct Meter(Mutex<Reading>);

#[derive(Clone, Copy, Default)]
struct Reading {
    /// How far the work has come, and when it has last advanced.
    progress: Option<(Preparation, Instant)>,
    /// Whether this conductor makes the file, or is about to.
    is_claimed: bool,
}

impl Meter {
    pub(super) fn begin(&self, stage: PreparationStage, length: Option<u64>) {
        let preparation = Preparation {
            stage,
            bytes: 0,
            length,
        };
        self.lock().progress = Some((preparation, Instant::now()));
    }

    pub(super) fn advance(&self, bytes: u64) {
        if let Some((preparation, at)) = &mut self.lock().progress {
            (preparation.bytes, *at) = (preparation.bytes + bytes, Instant::now());
        }
    }

    pub(super) fn set_claimed(&self, is_claimed: bool) {
        self.lock().is_claimed = is_claimed;
    }

    /// Whether other conductors should wait for this work.
    pub(super) fn is_worth_waiting(&self) -> bool {
        let reading = *self.lock();
        let has_advanced = |(_, at): (_, Instant)| at.elapsed() < STALLED_AFTER;
        reading.is_claimed && reading.progress.is_some_and(has_advanced)
    }

    fn lock(&self) -> MutexGuard<'_, Reading> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The meters of the running work, by the key of its file.
#[derive(Default)]
pub(super) struct Meters(Mutex<BTreeMap<Box<str>, Weak<Meter>>>);

impl Meters {
    /// Returns the meter of a key. It is a new one unless somebody holds it.
    pub(super) fn of(&self, key: &str) -> Arc<Meter> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, meter| meter.strong_count() > 0);
        all.get(key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let meter = Arc::default();
            all.insert(key.into(), Arc::downgrade(&meter));
            meter
        })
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
        let progress = meter.lock().progress;
        if let Some((preparation, at)) = progress
            && reported.replace(at) != Some(at)
        {
            (observer.on_progress)(preparation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
                assert!(meter.is_worth_waiting());
            }
            sleep(STALLED_AFTER).await;
            assert!(!meter.is_worth_waiting());
        };
        observe(Some(&observer), &meter, work).await;
        assert_eq!(*reported.lock().unwrap(), [7, 14]);
    }
}
