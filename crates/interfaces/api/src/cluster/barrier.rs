//! Shares one Raft read barrier among concurrent reads. A barrier waits until the local state
//! contains all changes that were acknowledged before the barrier started.
//!
//! A read must not return stale data, so it waits for a barrier that *starts* after the read
//! arrived. All reads that arrive while one barrier runs share the next barrier. Under load, the
//! number of barriers thus depends on their round-trip time, not on the number of reads.

use baton_model::port::cluster::{ProposeError, Proposer};
use futures_util::FutureExt;
use futures_util::future::Shared;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};

pub(crate) type SharedBarrier =
    Shared<Pin<Box<dyn Future<Output = Result<(), ProposeError>> + Send>>>;

#[derive(Default)]
struct Queue {
    /// The newest barrier: running, finished, or waiting for its predecessor.
    newest: Option<SharedBarrier>,
    /// Whether `newest` has not started yet, so that new reads can still share it.
    pending: bool,
}

/// Shares barriers among reads. Cancelling a waiting read does not affect the other reads.
pub(crate) struct Barriers {
    proposer: Arc<dyn Proposer>,
    queue: Arc<Mutex<Queue>>,
}

impl Barriers {
    pub(crate) fn new(proposer: Arc<dyn Proposer>) -> Self {
        Self {
            proposer,
            queue: Arc::default(),
        }
    }

    /// Waits until the local state contains every change that was acknowledged before this call.
    pub(crate) fn wait(&self) -> SharedBarrier {
        let mut queue = self.queue.lock().unwrap_or_else(PoisonError::into_inner);
        if let (true, Some(newest)) = (queue.pending, &queue.newest) {
            return newest.clone();
        }
        let before = queue.newest.take();
        let proposer = Arc::clone(&self.proposer);
        let shared = Arc::clone(&self.queue);
        let turn: SharedBarrier = async move {
            if let Some(before) = before {
                // Only the completion of the previous barrier matters here, not its result.
                drop(before.await);
            }
            shared
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .pending = false;
            proposer.barrier().await
        }
        .boxed()
        .shared();
        queue.pending = true;
        queue.newest = Some(turn.clone());
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::command::{Command, Reply};
    use baton_model::port::BoxFuture;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::sync::Semaphore;

    struct Slow {
        started: AtomicU32,
        finish: Semaphore,
    }

    impl Proposer for Slow {
        fn propose(&self, _: Command) -> BoxFuture<'_, Result<Reply, ProposeError>> {
            Box::pin(async {
                Err(ProposeError::Unavailable {
                    reason: "not asked".into(),
                })
            })
        }

        fn barrier(&self) -> BoxFuture<'_, Result<(), ProposeError>> {
            Box::pin(async {
                self.started.fetch_add(1, Ordering::SeqCst);
                self.finish.acquire().await.expect("open").forget();
                Ok(())
            })
        }
    }

    #[tokio::test]
    async fn reads_that_arrive_during_a_barrier_share_the_next_one() {
        let slow = Arc::new(Slow {
            started: AtomicU32::new(0),
            finish: Semaphore::new(0),
        });
        let barriers = Barriers::new(Arc::clone(&slow) as Arc<dyn Proposer>);
        let first = barriers.wait();
        tokio::pin!(first);
        assert!(first.as_mut().now_or_never().is_none());
        assert_eq!(slow.started.load(Ordering::SeqCst), 1);
        let late: Vec<_> = (0..10).map(|_| Box::pin(barriers.wait())).collect();
        let mut late = futures_util::future::join_all(late);
        assert!((&mut late).now_or_never().is_none());
        assert_eq!(
            slow.started.load(Ordering::SeqCst),
            1,
            "not before the first ended"
        );
        slow.finish.add_permits(2);
        assert_eq!(first.await, Ok(()));
        assert!(late.await.into_iter().all(|result| result.is_ok()));
        assert_eq!(slow.started.load(Ordering::SeqCst), 2);
    }

    #[tokio::test]
    async fn a_reader_that_gives_up_blocks_nobody() {
        let slow = Arc::new(Slow {
            started: AtomicU32::new(0),
            finish: Semaphore::new(8),
        });
        let barriers = Barriers::new(Arc::clone(&slow) as Arc<dyn Proposer>);
        for _ in 0..3 {
            drop(barriers.wait());
        }
        assert_eq!(barriers.wait().await, Ok(()));
        assert_eq!(slow.started.load(Ordering::SeqCst), 1);
    }
}
