//! The Raft leader's tracking of conductor sessions: records renewals and detects expired sessions.
//! A session is a conductor's right to manage nodes, and expires unless the conductor keeps
//! renewing it. Each session has a unique number, its incarnation.
//!
//! The leader grants a renewal only after a quorum has confirmed its leadership. So a leader that
//! was deposed without noticing cannot renew any session. Every renewal by an earlier leader
//! therefore dates from before the election, and the new leader can calculate the latest time at
//! which a session expires (`model::session`).

use crate::codec::peer::{LeaderError, Response};
use crate::lease::LeaderLease;
use crate::raft::core::{Raft, read_index, term_of};
use crate::raft::types::RaftId;
use crate::session_tracker::SessionTracker;
use crate::watch;
use baton_model::command::Session;
use baton_model::env::{Env, Mono};
use baton_model::ids::{Incarnation, StartCount};
use baton_model::session::SessionPeriods;
use baton_model::state::{ConductorStatus, StateView};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Maximum of sessions that one process can start. An incarnation number is the conductor's start
/// count (how often it has been started) times this value, plus a counter. Even a refused attempt
/// to start a session increments the counter. At two refused attempts a second, the 65,536 numbers
/// last nine hours; then the process must be restarted.
const SESSIONS_PER_PROCESS: u64 = 1 << 16;

/// Allocates this process's incarnation numbers and, on the leader, tracks the sessions of all
/// conductors.
pub(crate) struct SessionBook {
    periods: SessionPeriods,
    lease: Arc<LeaderLease>,
    env: Env,
    view: StateView,
    applied: watch::Receiver<u64>,
    leadership: Mutex<Option<Leadership>>,
    sessions_started: AtomicU64,
    pub(crate) sessions_lost: AtomicU64,
}

/// The session tracking state for one term in which this member is the leader.
struct Leadership {
    term: u64,
    tracker: SessionTracker,
    last_check: Mono,
}

impl SessionBook {
    pub(crate) const fn new(
        periods: SessionPeriods,
        lease: Arc<LeaderLease>,
        env: Env,
        view: StateView,
        applied: watch::Receiver<u64>,
    ) -> Self {
        Self {
            periods,
            lease,
            env,
            view,
            applied,
            leadership: Mutex::new(None),
            sessions_started: AtomicU64::new(0),
            sessions_lost: AtomicU64::new(0),
        }
    }

    /// Returns the incarnation number for this process's next session; `None` if the process has
    /// used all of its numbers.
    pub(crate) fn next_incarnation(&self, starts: StartCount) -> Option<Incarnation> {
        let number = self.sessions_started.fetch_add(1, Ordering::Relaxed);
        // The start count is durable, so incarnation numbers also increase across restarts.
        let first = starts.0.saturating_mul(SESSIONS_PER_PROCESS);
        (number < SESSIONS_PER_PROCESS).then(|| Incarnation(first.saturating_add(number)))
    }

    /// How long sessions last.
    pub(crate) const fn periods(&self) -> SessionPeriods {
        self.periods
    }

    /// The replicated state.
    pub(crate) fn view(&self) -> StateView {
        self.view.clone()
    }

    /// Handles a renewal on the leader. The session's new lifetime counts from the arrival of the
    /// request, even if a slow disk or quorum delays the response. That is safe, because the
    /// renewing conductor counts from an even earlier time, when it sent the request. So the
    /// conductor stops acting before the leader considers the session expired.
    pub(crate) async fn renew(&self, raft: &Raft, session: Session) -> Response {
        let arrived = self.env.clock.now();
        if let Some(leadership) = &mut *self.leadership() {
            leadership.tracker.record_renewal(session, arrived);
        }
        let index = match read_index(raft).await {
            Ok(index) => index,
            Err(not_done) => return Response::NotDone(not_done),
        };
        // Wait until all committed log entries are applied here, because one of them, from a
        // previous leader, may have ended the session.
        let mut applied = self.applied.clone();
        if applied.wait_for(|applied| *applied >= index).await.is_err() {
            return Response::NotDone(LeaderError::NotLeader(None));
        }
        if !self.view.read().is_live(session) {
            return Response::SessionOver;
        }
        let term = term_of(raft);
        match &mut *self.leadership() {
            // `grant` records the renewal again. The first attempt above had no effect if this
            // term's tracker did not exist yet.
            Some(leadership) if leadership.term == term => {
                if leadership.tracker.grant(session, arrived) {
                    Response::Renewed
                } else {
                    // The session has expired, but the log entry that ends it (`ConductorDown`) is
                    // not applied yet.
                    Response::SessionOver
                }
            }
            // The task that watches sessions has not yet noticed that this member is the leader, so
            // there is no tracker for this term. A retry will succeed.
            Some(_) | None => Response::NotDone(LeaderError::NotLeader(None)),
        }
    }

    /// Returns the sessions of all conductors that are not marked as down.
    fn live(&self) -> Vec<Session> {
        let state = self.view.read();
        let live = state
            .conductors()
            .iter()
            .filter(|(_, record)| record.status != ConductorStatus::Down);
        live.map(|(id, record)| Session {
            conductor: *id,
            incarnation: record.incarnation,
        })
        .collect()
    }

    /// Whether session tracking was started for `term`.
    pub(crate) fn is_leading_in(&self, term: u64) -> bool {
        self.leadership()
            .as_ref()
            .is_some_and(|office| office.term == term)
    }

    /// Starts session tracking as the leader of a new term. `previous` is the previous leader, if
    /// that was another member.
    pub(crate) fn start_leading(&self, term: u64, previous: Option<RaftId>) {
        let now = self.env.clock.now();
        let mut tracker = SessionTracker::new(self.periods);
        // Let the previous leader's own session expire early, so that other conductors take over
        // its nodes sooner.
        //
        // This is safe if the voters kept the leader lease, that is, if they had no contact with
        // the previous leader for a whole lease period before they elected this member. Renewing a
        // session needs a quorum, and every quorum includes at least one of those voters. So the
        // previous leader's last renewal is at least one lease period old.
        let previous = previous.filter(|_| self.lease.kept());
        for session in self.live() {
            if Some(session.conductor.0) == previous {
                tracker.record_renewal(session, now - self.lease.period());
            }
        }
        *self.leadership() = Some(Leadership {
            term,
            tracker,
            last_check: now,
        });
    }

    /// On the leader, returns the expired sessions and the delay until the next check.
    pub(crate) fn check_expiry(&self) -> (Vec<Session>, Duration) {
        let now = self.env.clock.now();
        let tick = self.periods.margin() / 4;
        let live = self.live();
        let mut leadership = self.leadership();
        let Some(leadership) = &mut *leadership else {
            return (Vec::new(), tick);
        };
        // If this check is late, this process was stalled and could not receive renewals either. So
        // extend all sessions by the length of the stall.
        let stalled = now.since(leadership.last_check).saturating_sub(tick * 2);
        if !stalled.is_zero() {
            leadership.tracker.extend_all(stalled, now);
        }
        leadership.last_check = now;
        let (over, next) = leadership.tracker.expired(live, now);
        let pause = next.map_or(tick, |at| {
            at.since(now).clamp(Duration::from_millis(1), tick)
        });
        (over, pause)
    }

    pub(crate) fn stop_leading(&self) {
        *self.leadership() = None;
    }

    fn leadership(&self) -> MutexGuard<'_, Option<Leadership>> {
        self.leadership
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the start count of the process that allocated this incarnation number.
pub(crate) const fn starts_of(session: Incarnation) -> StartCount {
    StartCount(session.0 / SESSIONS_PER_PROCESS)
}
