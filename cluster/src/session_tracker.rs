//! [`SessionTracker`]: how the leader finds expired [sessions](baton_model::session).

use baton_model::command::Session;
use baton_model::env::Mono;
use baton_model::session::SessionPeriods;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The leader's record of all renewals. Created anew for each term of leadership.
#[derive(Clone, Debug)]
pub(crate) struct SessionTracker {
    /// With the extension that the log has.
    pub(crate) periods: SessionPeriods,
    renewed: BTreeMap<Session, Mono>,
    /// Sessions that have expired. They are never renewed again, because a renewal would not be
    /// safe: without a quorum, the `ConductorDown` log entry that ends such a session can be
    /// pending for a long time. When the entry commits, it ends the session regardless of any
    /// renewal in between.
    expired: BTreeSet<Session>,
}

impl SessionTracker {
    /// Creates the tracker of a new leader. The leader has seen no renewals, so each session's
    /// period begins when the tracker first sees the session.
    #[must_use]
    pub(crate) const fn new(periods: SessionPeriods) -> Self {
        Self {
            periods,
            renewed: BTreeMap::new(),
            expired: BTreeSet::new(),
        }
    }

    /// Records a renewal request that arrived at `now`, whether or not it will be granted. That is
    /// safe: the request shows that the sender is alive, and it was sent before `now`, so the
    /// sender will not act for longer than one period from `now`. Ignored for a session that has
    /// expired.
    pub(crate) fn record_renewal(&mut self, session: Session, now: Mono) {
        if !self.expired.contains(&session) {
            let renewed = self.renewed.entry(session).or_insert(now);
            *renewed = now.max(*renewed);
        }
    }

    /// Records a renewal and returns whether to grant it: `true` unless the session has expired.
    /// The session then lasts a full period from `arrived`. `arrived` can be earlier than the
    /// creation of this tracker.
    #[must_use]
    pub(crate) fn grant(&mut self, session: Session, arrived: Mono) -> bool {
        self.record_renewal(session, arrived);
        !self.expired.contains(&session)
    }

    /// Extends all sessions by `span`, during which the leader was paused or had no quorum,
    /// and could not receive renewals.
    pub(crate) fn extend_all(&mut self, span: Duration, now: Mono) {
        for renewed in self.renewed.values_mut() {
            *renewed = (*renewed + span).min(now);
        }
    }

    /// Returns the sessions of `live` that have expired at `now`, and the next expiry time of the
    /// others.
    #[must_use]
    pub(crate) fn expired(
        &mut self,
        live: impl IntoIterator<Item = Session>,
        now: Mono,
    ) -> (Vec<Session>, Option<Mono>) {
        let mut expired = Vec::new();
        let mut next = None;
        let mut known = BTreeMap::new();
        for session in live {
            let renewed = self.renewed.get(&session).copied().unwrap_or(now);
            known.insert(session, renewed);
            let ends = renewed + self.periods.grace();
            if ends <= now || self.expired.contains(&session) {
                expired.push(session);
            } else {
                next = Some(next.map_or(ends, |at: Mono| at.min(ends)));
            }
        }
        self.renewed = known;
        self.expired = expired.iter().copied().collect();
        (expired, next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::ids::{ConductorId, Incarnation};

    const PERIODS: SessionPeriods = SessionPeriods {
        ttl: Duration::from_millis(1000),
    };

    fn session(conductor: u64) -> Session {
        Session {
            conductor: ConductorId(conductor),
            incarnation: Incarnation(1),
        }
    }

    #[test]
    fn the_holder_stops_before_the_leader_declares_it_dead() {
        let mut leader = SessionTracker::new(PERIODS);
        leader.record_renewal(session(1), Mono(5000));
        let stops = PERIODS.holder_until(Mono(5000));
        assert_eq!(leader.expired([session(1)], stops).0, Vec::new());
        let (expired, next) = leader.expired([session(1)], Mono(6199));
        assert_eq!((expired, next), (Vec::new(), Some(Mono(6200))));
        assert_eq!(leader.expired([session(1)], Mono(6200)).0, vec![session(1)]);
        assert!(stops + PERIODS.margin() * 2 <= Mono(6200));
    }

    #[test]
    fn a_new_leader_grants_everybody_one_period() {
        let mut leader = SessionTracker::new(PERIODS);
        let all = [session(1), session(2)];
        assert_eq!(leader.expired(all, Mono(9000)).0, Vec::new());
        assert_eq!(leader.expired(all, Mono(10_199)).0, Vec::new());
        leader.record_renewal(session(2), Mono(10_000));
        assert_eq!(leader.expired(all, Mono(10_200)).0, vec![session(1)]);
    }

    #[test]
    fn a_leader_pause_extends_all_sessions() {
        let mut leader = SessionTracker::new(PERIODS);
        leader.record_renewal(session(1), Mono(1000));
        leader.extend_all(Duration::from_millis(5000), Mono(6500));
        assert_eq!(leader.expired([session(1)], Mono(7199)).0, Vec::new());
        assert_eq!(leader.expired([session(1)], Mono(7200)).0, vec![session(1)]);
        let mut leader = SessionTracker::new(PERIODS);
        leader.record_renewal(session(1), Mono(8000));
        leader.extend_all(Duration::from_millis(5000), Mono(8100));
        assert_eq!(leader.expired([session(1)], Mono(9299)).0, Vec::new());
        assert_eq!(leader.expired([session(1)], Mono(9300)).0, vec![session(1)]);
    }

    #[test]
    fn an_expired_session_is_not_renewed_while_its_entry_is_pending() {
        let mut leader = SessionTracker::new(PERIODS);
        leader.record_renewal(session(1), Mono(1000));
        assert!(leader.grant(session(1), Mono(1000)));
        assert_eq!(leader.expired([session(1)], Mono(2200)).0, vec![session(1)]);
        leader.record_renewal(session(1), Mono(2300));
        assert!(!leader.grant(session(1), Mono(2300)));
        // The session is returned again, so that the log entry that ends it is proposed until it
        // has been applied.
        assert_eq!(leader.expired([session(1)], Mono(2400)).0, vec![session(1)]);
        let reborn = Session {
            incarnation: Incarnation(2),
            ..session(1)
        };
        assert_eq!(leader.expired([reborn], Mono(2500)).0, Vec::new());
        assert!(leader.grant(reborn, Mono(2600)));
    }

    #[test]
    fn a_renewal_received_before_the_term_lasts_a_full_period() {
        // Conductor 1 is the previous leader. The new leader last heard from it at 4700. A renewal
        // from conductor 1 arrived at 4990, and is granted only after the new term has begun.
        let mut leader = SessionTracker::new(PERIODS);
        leader.record_renewal(session(1), Mono(4700));
        assert_eq!(leader.expired([session(1)], Mono(5000)).0, Vec::new());
        assert!(leader.grant(session(1), Mono(4990)));
        assert!(PERIODS.holder_until(Mono(4990)) < Mono(6189));
        assert_eq!(leader.expired([session(1)], Mono(6189)).0, Vec::new());
        assert_eq!(leader.expired([session(1)], Mono(6190)).0, vec![session(1)]);
    }

    #[test]
    fn a_delayed_renewal_does_not_shorten_the_session() {
        let mut leader = SessionTracker::new(PERIODS);
        leader.record_renewal(session(1), Mono(2000));
        assert!(leader.grant(session(1), Mono(1500)));
        assert_eq!(leader.expired([session(1)], Mono(3199)).0, Vec::new());
    }

    #[test]
    fn a_new_session_is_not_kept_alive_by_renewals_of_the_old_one() {
        let mut leader = SessionTracker::new(PERIODS);
        assert_eq!(leader.expired([session(1)], Mono(4000)).0, Vec::new());
        let reborn = Session {
            incarnation: Incarnation(2),
            ..session(1)
        };
        leader.record_renewal(session(1), Mono(5000));
        assert_eq!(leader.expired([reborn], Mono(5100)).0, Vec::new());
        leader.record_renewal(session(1), Mono(6000));
        assert_eq!(leader.expired([reborn], Mono(6300)).0, vec![reborn]);
    }
}
