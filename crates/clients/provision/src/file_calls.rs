//! Short file calls in directories that can be on a mount that hangs. Each kind of directory gets
//! only a part of the runtime's 512 blocking threads, which logins and other requests need too.

use std::io;
use tokio::sync::Semaphore;

/// For the image cache and the boot files. A disk gains nothing from more reads at once.
pub(crate) static IMAGES: FileCalls = FileCalls(Semaphore::const_new(64));

/// For the logs of deploy agents. One at a time, because each write also removes the oldest files.
pub(crate) static AGENT_LOGS: FileCalls = FileCalls(Semaphore::const_new(1));

/// For the inspections of other nodes, and for archives of agents. Each call reads much, so a few
/// threads are enough.
pub(crate) static INSPECTIONS: FileCalls = FileCalls(Semaphore::const_new(4));

pub(crate) struct FileCalls(Semaphore);

impl FileCalls {
    /// Runs `work` on a blocking thread, which counts until `work` returns.
    pub(crate) async fn run<T: Send + 'static>(
        &'static self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let permit = self.0.acquire().await;
        let counted = move || {
            let _permit = permit;
            work()
        };
        tokio::task::spawn_blocking(counted).await?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test]
    async fn a_call_that_hangs_counts_after_its_caller_has_given_up() {
        static CALLS: FileCalls = FileCalls(Semaphore::const_new(1));
        let (mount, hung) = std::sync::mpsc::channel::<()>();
        let short = Duration::from_millis(50);
        timeout(short, CALLS.run(move || Ok(hung.recv())))
            .await
            .unwrap_err();
        timeout(short, CALLS.run(|| Ok(()))).await.unwrap_err();
        drop(mount);
        CALLS.run(|| Ok(())).await.unwrap();
    }
}
