//! Ends work that nobody needs any more, where no dropped future says so.

use std::time::Duration;

/// How often the need is checked. Each check is a lookup in memory, for each waiting machine.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Runs `work` for as long as `is_needed`, and returns `None` if it was dropped. Work that is about
/// to end gets one more interval.
pub(crate) async fn while_needed<T>(
    is_needed: impl Fn() -> bool,
    work: impl Future<Output = T>,
) -> Option<T> {
    let mut work = Box::pin(work);
    loop {
        let is_last = !is_needed();
        match tokio::time::timeout(CHECK_INTERVAL, &mut work).await {
            Ok(result) => return Some(result),
            Err(_) if is_last && !is_needed() => return None,
            Err(_) => {}
        }
    }
}
