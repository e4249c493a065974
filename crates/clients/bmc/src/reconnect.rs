//! Reconnects a console of any protocol, with exponential backoff.

use baton_model::machine::BmcError;
use baton_model::port::console::Terminal;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Delay before the first retry. It doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Maximum delay: short compared to the minutes that a BMC takes to restart.
const PAUSE_MAX: Duration = Duration::from_secs(20);

/// Calls `session`, which connects to the console and runs it, and calls it again after each
/// failure. Stops when `session` returns `Ok`, or an error that only an operator can correct.
pub(crate) async fn keep_connected<T, F: Future<Output = Result<T, BmcError>>>(
    terminal: &dyn Terminal,
    session: impl Fn() -> F,
) {
    let mut pause = PAUSE_MIN;
    loop {
        let began = Instant::now();
        let Err(error) = session().await else { return };
        tracing::debug!(%error, "a console is not connected");
        terminal.connected(Err(&error));
        if matches!(
            error,
            BmcError::Unsupported { .. } | BmcError::Refused { .. }
        ) {
            return;
        }
        if began.elapsed() > PAUSE_MAX {
            pause = PAUSE_MIN;
        }
        sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}
