//! Gives the requests of users precedence in a takeover.
//!
//! A user's call starts before all waiting reads. But hundreds of concurrent logins use up the CPU,
//! and so slow down each of the seven or more round trips of a power request. So during a *burst*,
//! when more reads wait than can run, the reads *yield*: they keep to the initial limit.

use baton_model::env::Mono;
use std::time::Duration;

/// How long the reads yield after a user's call has started: enough for a login to a slow BMC, and
/// for the commit before the request's next call.
const YIELD_FOR: Duration = Duration::from_secs(1);

/// The reads yield only in this first part of a burst. That is enough for the requests that have
/// waited for the takeover, and continuous work, such as deployments, cannot starve power sync.
const BURST_START: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Precedence {
    /// The end of `YIELD_FOR` for the last call of a user.
    user_until: Mono,
    burst_since: Option<Mono>,
    is_yielding: bool,
}

impl Precedence {
    pub(super) fn user_call_started(&mut self, now: Mono) {
        self.user_until = now + YIELD_FOR;
    }

    /// Decides whether the reads yield. A burst lasts until no read waits for a slot.
    pub(super) fn update(&mut self, now: Mono, waiting_reads: usize, limit: usize) {
        let begins = (waiting_reads > limit).then_some(now);
        self.burst_since = self.burst_since.filter(|_| waiting_reads > 0).or(begins);
        self.is_yielding = self
            .burst_since
            .is_some_and(|since| now < self.user_until.min(since + BURST_START));
    }

    pub(super) const fn is_yielding(&self) -> bool {
        self.is_yielding
    }
}
