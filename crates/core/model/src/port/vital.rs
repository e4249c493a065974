//! Supervises the *vital* tasks: those that a conductor cannot run without.
//!
//! Suppose one such task ended, for example the scheduler of BMC calls, while the process kept
//! running. The process would keep telling the Raft leader that it is alive, so no other conductor
//! would take over the nodes that it neglects. Every vital task therefore runs inside
//! [`Vitals::keep`], which reports the task's end and so makes the process exit. The cluster then
//! gives the nodes to other conductors within a second.

use crate::planted::planted;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Reports the end of vital tasks. Clones share their state.
#[derive(Clone)]
pub struct Vitals(Arc<Inner>);

struct Inner {
    report: Box<dyn Fn(String) + Send + Sync>,
    stopping: AtomicBool,
}

impl Vitals {
    /// Creates a supervisor that calls `report` when a vital task ends. `report` has to make the
    /// process exit.
    #[must_use]
    pub fn new(report: impl Fn(String) + Send + Sync + 'static) -> Self {
        Self(Arc::new(Inner {
            report: Box::new(report),
            stopping: AtomicBool::new(false),
        }))
    }

    /// Marks the process as stopping: from now on, tasks may end without a report.
    pub fn stopping(&self) {
        self.0.stopping.store(true, Ordering::Relaxed);
    }

    /// Runs `task`, and reports if it returns or panics. Dropping the future is not reported.
    pub fn keep<F>(&self, name: &'static str, task: F) -> impl Future<Output = ()> + use<F>
    where
        F: Future<Output = ()>,
    {
        let watch = Watch {
            what: name,
            vitals: self.clone(),
        };
        async move {
            let watch = watch;
            task.await;
            watch.report("has ended");
        }
    }
}

/// Detects a panic of the task by being dropped while the thread unwinds.
struct Watch {
    what: &'static str,
    vitals: Vitals,
}

impl Watch {
    fn report(&self, how: &str) {
        if !self.vitals.0.stopping.load(Ordering::Relaxed) && !planted("dead-pool") {
            (self.vitals.0.report)(format!("{} {how}", self.what));
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.report("panicked (the log has the panic)");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::{pending, ready};
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::Mutex;
    use std::task::{Context, Poll, Waker};

    /// Polls the future once and then drops it, as a runtime does with a task that has panicked.
    fn run(life: impl Future<Output = ()>) {
        let mut life = Box::pin(life);
        let poll = || life.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let polled: Result<Poll<()>, _> = catch_unwind(AssertUnwindSafe(poll));
        drop(polled);
    }

    #[test]
    fn an_end_and_a_panic_are_reported_and_what_is_dropped_or_stops_is_not() {
        let reports = Arc::new(Mutex::new(Vec::new()));
        let sink = reports.clone();
        let vitals = Vitals::new(move |what| sink.lock().unwrap().push(what));
        let take_reports = || std::mem::take(&mut *reports.lock().unwrap());
        run(vitals.keep("the pool", ready(())));
        assert_eq!(take_reports(), ["the pool has ended"]);
        run(vitals.keep("the pool", async { panic!("planted") }));
        assert_eq!(
            take_reports(),
            ["the pool panicked (the log has the panic)"]
        );
        run(vitals.keep("the pool", pending()));
        assert_eq!(take_reports(), [""; 0]);
        vitals.stopping();
        run(vitals.keep("the pool", ready(())));
        assert_eq!(take_reports(), [""; 0]);
    }
}
