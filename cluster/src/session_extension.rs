//! [`Extension`]: when a leader extends the sessions. No I/O.
//!
//! A lease counts from the request. If the quorum is slow, it has run out before the response
//! arrives, and no conductor can send a command. So the leader then grants longer sessions.
//!
//! Invariant: the log has the extension from before the first such grant until the last one has
//! expired. Every later leader therefore waits long enough.

use baton_model::deadlines::{SESSION_EXTENSION, SLOWNESS_KEPT};
use baton_model::env::Mono;
use baton_model::session::SessionPeriods;
use std::time::Duration;

/// The state of one term of leadership.
pub(crate) struct Extension {
    periods: SessionPeriods,
    /// When the first of an unbroken series of slow renewals was confirmed.
    slow_since: Option<Mono>,
    needed_until: Mono,
    /// What renewals get now.
    granted: Duration,
    /// The latest time at which this leader or an earlier one can have granted an extension.
    last_grant: Mono,
}

impl Extension {
    pub(crate) const fn new(periods: SessionPeriods, now: Mono) -> Self {
        Self {
            periods,
            slow_since: None,
            needed_until: now,
            granted: Duration::ZERO,
            last_grant: now,
        }
    }

    /// Returns the extension for a renewal that the quorum has confirmed `now`.
    pub(crate) fn grant(&mut self, arrived: Mono, now: Mono) -> Duration {
        if now.since(arrived) < self.periods.margin() {
            self.slow_since = None;
        } else if arrived >= *self.slow_since.get_or_insert(now) + self.periods.ttl {
            // A single stall does not get here, because its renewals all arrive before its end.
            self.needed_until = now + SLOWNESS_KEPT;
        }
        if !self.granted.is_zero() {
            self.last_grant = now;
        }
        self.granted
    }

    /// Returns the value to commit in place of `stored`, if one is due.
    pub(crate) fn next_change(&mut self, stored: Duration, now: Mono) -> Option<Duration> {
        if now < self.needed_until {
            return self
                .granted
                .is_zero()
                .then_some(SESSION_EXTENSION.max(stored));
        }
        self.granted = Duration::ZERO;
        let have_expired = now.since(self.last_grant) >= self.periods.extended(stored).grace();
        (!stored.is_zero() && have_expired).then_some(Duration::ZERO)
    }

    pub(crate) const fn on_committed(&mut self, extension: Duration) {
        self.granted = extension;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Duration = Duration::ZERO;

    fn leader() -> Extension {
        let ttl = Duration::from_millis(500);
        Extension::new(SessionPeriods { ttl }, Mono(0))
    }

    #[test]
    fn a_single_stall_extends_nothing() {
        let mut leader = leader();
        for arrived in (0..3000).step_by(125) {
            leader.grant(Mono(arrived), Mono(3000));
        }
        assert_eq!(leader.next_change(NONE, Mono(3000)), None);
    }

    #[test]
    fn the_log_has_the_extension_for_as_long_as_any_lease() {
        let mut leader = leader();
        leader.grant(Mono(0), Mono(300));
        leader.grant(Mono(800), Mono(1100));
        let long = leader.next_change(NONE, Mono(1100)).unwrap();
        assert_eq!(leader.grant(Mono(1200), Mono(1200)), NONE);
        leader.on_committed(long);
        assert_eq!(leader.grant(Mono(11_000), Mono(11_000)), long);
        assert_eq!(leader.next_change(long, Mono(13_399)), None);
        assert_eq!(leader.grant(Mono(13_399), Mono(13_399)), NONE);
        assert_eq!(leader.next_change(long, Mono(13_400)), Some(NONE));
    }

    #[test]
    fn a_new_leader_waits_for_the_leases_of_the_former_one() {
        assert_eq!(leader().next_change(SESSION_EXTENSION, Mono(2399)), None);
        assert_eq!(
            leader().next_change(SESSION_EXTENSION, Mono(2400)),
            Some(NONE)
        );
    }
}
