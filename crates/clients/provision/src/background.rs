//! Low-priority threads for CPU-heavy tasks: checking, decompressing and compressing images.
//!
//! At normal priority, twenty concurrent images would delay Raft's heartbeats, and the cluster
//! would lose its leader.

use rustix::process::setpriority_process;
use std::io;
use std::thread;
use tokio::sync::{Semaphore, oneshot};

/// The nice value of these threads and their child threads. When threads compete for a CPU, one
/// with the default nice value of 0 gets nine times as much time as one with 10.
const NICENESS: i32 = 10;

/// The threads that work on files. On a mount that hangs, each retry would add one for good. The
/// limit is far above the downloads that run at once.
static FILE_THREADS: Semaphore = Semaphore::const_new(512);

/// Like [`compute`], for work that uses files.
pub(crate) async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let permit = FILE_THREADS.acquire().await;
    Ok(compute(move || (work(), permit)).await?.0)
}

/// Runs `work` on its own thread. Dropping the future does not stop `work`, which must detect
/// cancellation itself.
pub(crate) async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (sender, done) = oneshot::channel();
    thread::Builder::new()
        .name("baton-image".to_owned())
        .spawn(move || {
            // On Linux, this call changes the priority of the calling thread only, not of the
            // process.
            if let Err(error) = setpriority_process(None, NICENESS) {
                tracing::debug!(%error, "image work runs with ordinary priority");
            }
            // The send fails only if the caller no longer waits for the result.
            drop(sender.send(work()));
        })?;
    done.await
        .map_err(|_| io::Error::other("Internal error: a thread that works on images has panicked"))
}
