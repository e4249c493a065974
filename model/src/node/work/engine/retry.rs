//! Retries with backoff while a BMC is busy, slow or briefly unreachable. Operators can see how
//! long the retries will continue.

use super::{Hands, RETRY_AFTER, Work};
use crate::env::Mono;
use crate::node::interface::ReadError;
use std::time::Duration;

/// The longest delay between two attempts. A BMC that restarts is unreachable for minutes.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The period in which the current action is retried after transient errors, and the last error.
#[derive(Clone, Debug)]
pub(super) struct Trouble {
    since: Mono,
    /// When the retries end and the work fails with `error`.
    pub(super) until: Mono,
    pub(super) error: Box<str>,
}

impl Trouble {
    /// Returns the total length of the retry period.
    pub(super) fn patience(&self) -> Duration {
        self.until.since(self.since)
    }

    /// Returns the suffix for `Work::waiting_for`, with the remaining time and the last error.
    pub(super) fn told(&self, now: Mono) -> String {
        let left = self.until.since(now).as_secs();
        format!(" (retried for {left} s more): {}", self.error)
    }
}

impl Work {
    /// Records a transient error of the current action. Returns the delay before the next attempt;
    /// `None` if the retry period is over.
    pub(super) fn bear(&mut self, error: &ReadError, hands: &Hands<'_>) -> Option<Duration> {
        let now = hands.now();
        let patience = self.kind.as_ref().map_or(Duration::ZERO, |kind| {
            kind.patience(hands.view(self.taken_over))
        });
        let trouble = self.trouble.get_or_insert_with(|| Trouble {
            since: now,
            until: now + patience,
            error: Box::default(),
        });
        trouble.error = error.to_string().into();
        let pause = (now.since(trouble.since) / 10).clamp(RETRY_AFTER, PAUSE_MAX);
        (now < trouble.until).then_some(pause)
    }
}
