//! Patience with a BMC that is busy, slow or silent for a moment: the same is tried again, and operators read until when.

use super::{Hands, RETRY_AFTER, Work};
use crate::env::Mono;
use crate::node::interface::ReadError;
use std::time::Duration;

/// The longest pause between two tries. A BMC that restarts is away for minutes.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// What the BMC says, or does not say, instead of doing what the present step needs.
#[derive(Clone, Debug)]
pub(super) struct Trouble {
    since: Mono,
    /// When the work fails with it.
    pub(super) until: Mono,
    pub(super) error: Box<str>,
}

impl Trouble {
    /// How long it is waited for in all.
    pub(super) fn patience(&self) -> Duration {
        self.until.since(self.since)
    }

    /// For operators, after what is waited for.
    pub(super) fn told(&self, now: Mono) -> String {
        let left = self.until.since(now).as_secs();
        format!(" (retried for {left} s more): {}", self.error)
    }
}

impl Work {
    /// The BMC has not done what the present step needs. How long to wait before the next try; `None` if it has been waited for long
    /// enough.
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
