//! [`SessionBackoff`]: the delay between a lost session and the next one.

use baton_model::env::Mono;
use std::time::Duration;

/// Delays the next session of a conductor that keeps losing its session. Each return moves its
/// nodes twice, and costs logins at their BMCs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SessionBackoff {
    losses: u32,
    last_loss: Mono,
}

impl SessionBackoff {
    /// The longest delay. The others manage the nodes meanwhile, but with less redundancy.
    const DELAY_MAX: Duration = Duration::from_secs(30);

    /// Earlier losses are forgotten after this time without one. It is longer than the longest
    /// delay, so that waiting alone does not reset it.
    const RESET_AFTER: Duration = Duration::from_secs(300);

    /// Records the loss of a session, and returns the delay until the next: none after the first
    /// loss, then 1 s, and twice as long after each further one.
    pub(crate) fn record_loss(&mut self, now: Mono) -> Duration {
        if now.since(self.last_loss) >= Self::RESET_AFTER {
            self.losses = 0;
        }
        let seconds = 2_u64.saturating_pow(self.losses) / 2;
        (self.losses, self.last_loss) = (self.losses.saturating_add(1), now);
        Duration::from_secs(seconds).min(Self::DELAY_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_loss_delays_the_next_session_longer() {
        let mut backoff = SessionBackoff::default();
        let delays = (1..=9).map(|minute| backoff.record_loss(Mono(minute * 60_000)).as_secs());
        assert_eq!(Vec::from_iter(delays), [0, 1, 2, 4, 8, 16, 30, 30, 30]);
        assert_eq!(backoff.record_loss(Mono(14 * 60_000)), Duration::ZERO);
    }
}
