//! Work that grows with the fleet. It runs on a copy of the state (`StateView::copy`), so it does
//! not delay `apply`. These functions keep it from delaying other HTTP requests.

use tokio::runtime::{Handle, RuntimeFlavor};

/// The items that are visited before a scan counts as long. They take less than a millisecond, and
/// a full page of a list stays below this number.
const SHORT_MAX: usize = 2048;

/// Visits items until `visit` returns `false`.
pub(crate) fn each<T>(items: impl IntoIterator<Item = T>, mut visit: impl FnMut(T) -> bool) {
    let mut items = items.into_iter().peekable();
    if items.by_ref().take(SHORT_MAX).all(&mut visit) && items.peek().is_some() {
        blocking(|| items.all(visit));
    }
}

/// Runs `work` while another thread takes over the other tasks of this one.
pub(crate) fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        // The simulation has a single thread, and its time stands still meanwhile.
        _ => work(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;
    use std::time::Duration;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_long_scan() {
        let scan = tokio::spawn(async {
            let (sender, receiver) = mpsc::channel();
            tokio::spawn(async move { sender.send(()) });
            let mut has_run = false;
            each(0..=SHORT_MAX, |item| {
                has_run =
                    item == SHORT_MAX && receiver.recv_timeout(Duration::from_secs(30)).is_ok();
                true
            });
            has_run
        });
        assert!(scan.await.unwrap());
    }
}
