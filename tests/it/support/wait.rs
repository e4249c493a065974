//! Waits for a condition. A wait that fails shows the responses and outputs of its last attempt.

use std::cell::RefCell;
use std::fmt::Arguments;
use std::time::Duration;
use tokio::time::Instant;

/// The timeout of every wait in a test; far longer than any wait normally takes.
pub(crate) const DEADLINE: Duration = Duration::from_secs(120);

thread_local! {
    /// What the current attempt has seen; `None` outside a wait.
    static SEEN: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Records a response or an output for the message of a failed wait.
pub(super) fn note(observation: Arguments<'_>) {
    SEEN.with_borrow_mut(|seen| {
        if let Some(seen) = seen {
            *seen += &format!("\n{observation}");
        }
    });
}

/// Polls until `probe` returns `Some`, or panics after [`DEADLINE`].
#[track_caller]
pub(crate) fn eventually<T>(what: &str, probe: impl FnMut() -> Option<T>) -> T {
    eventually_within(DEADLINE, what, probe)
}

#[track_caller]
#[expect(
    clippy::disallowed_methods,
    reason = "a black-box test waits in real time"
)]
pub(crate) fn eventually_within<T>(
    timeout: Duration,
    what: &str,
    mut probe: impl FnMut() -> Option<T>,
) -> T {
    let start = Instant::now();
    loop {
        let outer = SEEN.replace(Some(String::new()));
        let found = probe();
        let seen = SEEN.replace(outer).unwrap_or_default();
        if let Some(found) = found {
            return found;
        }
        // The limit has room for the records of several nodes.
        assert!(start.elapsed() < timeout, "never saw {what}{seen:.30000}");
        // Each attempt costs CPU time, so a long wait polls less often, and ends a tenth late.
        let [shortest, longest] = [50, 400].map(Duration::from_millis);
        std::thread::sleep((start.elapsed() / 10).clamp(shortest, longest));
    }
}

#[test]
#[should_panic(expected = "Node absent could not be found")]
fn a_failed_wait_shows_the_last_response() {
    let data = tempfile::tempdir().unwrap();
    let dev = super::Dev::start_with(0, data.path(), &["--conductors=1"]);
    let api = dev.api(1);
    eventually_within(Duration::ZERO, "the node", || {
        super::get(api, "/v1/nodes/absent")
    });
}
