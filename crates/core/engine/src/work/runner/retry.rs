//! Retries with backoff while a BMC is busy, slow or briefly unreachable. Operators can see how
//! long the retries will continue.

use super::{RETRY_AFTER, Work, WorkContext};
use crate::interface::CallError;
use baton_model::env::Mono;
use std::time::Duration;

/// The longest delay between two attempts. A BMC that restarts is unreachable for minutes.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The period in which the current action is retried after transient errors, and the last error.
#[derive(Clone, Debug)]
pub(super) struct RetryWindow {
    since: Mono,
    /// When the retries end and the work fails with `error`.
    pub(super) deadline: Mono,
    /// Whether `deadline` also ends a running attempt.
    is_strict: bool,
    pub(super) error: Box<str>,
}

impl RetryWindow {
    /// Returns the total length of the retry period.
    pub(super) fn duration(&self) -> Duration {
        self.deadline.since(self.since)
    }

    /// Returns the text that `Work::waiting_for` appends: the remaining retry time and the last
    /// error.
    pub(super) fn describe(&self, now: Mono) -> String {
        let left = self.deadline.since(now).as_secs();
        format!(" (retried for {left} s more): {}", self.error)
    }
}

impl Work {
    /// Records a transient error of the current action. Returns the delay before the next attempt;
    /// `None` if the retry period is over.
    pub(super) fn retry_delay(
        &mut self,
        error: &CallError,
        ctx: &WorkContext<'_>,
    ) -> Option<Duration> {
        let now = ctx.now();
        let timeout = self.kind.as_ref().map_or(Duration::ZERO, |kind| {
            kind.retry_timeout(ctx.view(self.taken_over))
        });
        let left = self.kind.as_ref().and_then(|kind| {
            let age_ms = (ctx.context.wall.0).saturating_sub(ctx.node.intent.as_ref()?.since.0);
            Some(
                kind.retry_limit()?
                    .saturating_sub(Duration::from_millis(age_ms)),
            )
        });
        let left = left.filter(|left| *left < timeout);
        let retry = self.retry.get_or_insert_with(|| RetryWindow {
            since: now,
            deadline: now + left.unwrap_or(timeout),
            is_strict: left.is_some(),
            error: Box::default(),
        });
        retry.error = error.to_string().into();
        let longest = if retry.is_strict {
            RETRY_AFTER
        } else {
            PAUSE_MAX
        };
        let pause = (now.since(retry.since) / 10).clamp(RETRY_AFTER, longest);
        (now < retry.deadline).then_some(pause)
    }

    /// Returns when the work fails, unless it has got further by then.
    pub(super) fn fails_at(&self) -> Mono {
        let strict = self.retry.as_ref().filter(|retry| retry.is_strict);
        strict.map_or(self.deadline, |retry| retry.deadline.min(self.deadline))
    }

    /// Like [`Self::retry_delay`], but `None` for an error that a retry does not help with.
    pub(super) fn delay_if_transient(
        &mut self,
        error: &CallError,
        ctx: &WorkContext<'_>,
    ) -> Option<Duration> {
        error.is_transient().then(|| self.retry_delay(error, ctx))?
    }
}
