//! Makes `spawn_blocking` deterministic, with which conductors parse and write files. Its thread
//! runs only when the scheduler parks, and the scheduler then waits for the end of the thread.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::SeqCst};
use std::time::Duration;
use tokio::runtime::Builder;

const ABSENT: u8 = 0;
const WAITING: u8 = 1;
const RUNNING: u8 = 2;

/// The state of the only blocking thread of a runtime.
#[derive(Clone, Default)]
pub(super) struct BlockingThread(Arc<AtomicU8>);

impl BlockingThread {
    /// Returns the builder of a runtime that uses this thread.
    pub(super) fn builder(&self) -> Builder {
        let [spawned, started, stopped, parked] = [(); 4].map(|()| self.clone());
        let mut builder = Builder::new_current_thread();
        builder
            .max_blocking_threads(1)
            .thread_keep_alive(Duration::ZERO)
            // This is the only callback that runs within `spawn_blocking`.
            .thread_name_fn(move || {
                spawned.0.store(WAITING, SeqCst);
                "blocking".to_owned()
            })
            .on_thread_start(move || started.wait_for(RUNNING))
            .on_thread_stop(move || stopped.0.store(ABSENT, SeqCst))
            .on_thread_park(move || parked.run());
        builder
    }

    /// Runs all blocking work that waits.
    pub(super) fn run(&self) {
        if self.0.load(SeqCst) == WAITING {
            self.0.store(RUNNING, SeqCst);
            self.wait_for(ABSENT);
        }
    }

    fn wait_for(&self, state: u8) {
        while self.0.load(SeqCst) != state {
            std::thread::yield_now();
        }
    }
}
