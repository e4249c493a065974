//! The leader's tracking of conductor sessions: records renewals and detects expired sessions.
//!
//! The leader grants a renewal only after a quorum has confirmed its leadership. So a deposed
//! leader that has not noticed it renews nothing, and the new leader can calculate how long
//! existing sessions may still be valid (`model::session`).

use crate::codec::peer::{NotDone, Response};
use crate::lease::LeaderLease;
use crate::raft::core::{Raft, read_index, term_of};
use crate::raft::types::RaftId;
use crate::watch;
use baton_model::command::Session;
use baton_model::env::{Env, Mono};
use baton_model::ids::{Incarnation, StartCount};
use baton_model::session::{SessionPeriods, SessionTracker};
use baton_model::state::{ConductorStatus, StateView};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Maximum of sessions that one process may start; their incarnation numbers share the upper bits.
/// At two attempts a second, this lasts for nine hours in which the cluster refuses all of them;
/// then the process must be restarted.
const LIVES_PER_PROCESS: u64 = 1 << 16;

/// Allocates this process's incarnation numbers and, on the leader, tracks the sessions of all
/// conductors.
pub(crate) struct SessionBook {
    periods: SessionPeriods,
    lease: Arc<LeaderLease>,
    env: Env,
    view: StateView,
    applied: watch::Receiver<u64>,
    office: Mutex<Option<Office>>,
    lives: AtomicU64,
}

/// The session tracking state for one term in which this member is the leader.
struct Office {
    term: u64,
    tracker: SessionTracker,
    looked: Mono,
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
            office: Mutex::new(None),
            lives: AtomicU64::new(0),
        }
    }

    /// The number of this process's next session; `None` once it has used them all.
    pub(crate) fn next_incarnation(&self, starts: StartCount) -> Option<Incarnation> {
        let life = self.lives.fetch_add(1, Ordering::Relaxed);
        // The start count is durable, so incarnation numbers also increase across restarts.
        let first = starts.0.saturating_mul(LIVES_PER_PROCESS);
        (life < LIVES_PER_PROCESS).then(|| Incarnation(first.saturating_add(life)))
    }

    /// How long sessions last.
    pub(crate) const fn periods(&self) -> SessionPeriods {
        self.periods
    }

    /// The replicated state.
    pub(crate) fn view(&self) -> StateView {
        self.view.clone()
    }

    /// Handles a renewal on the leader. The session is extended from the arrival of the request,
    /// even if a slow disk or quorum delays the response. The holder counts its lease from the time
    /// at which it sent the request.
    pub(crate) async fn renew(&self, raft: &Raft, session: Session) -> Response {
        let arrived = self.env.clock.now();
        if let Some(office) = &mut *self.office() {
            office.tracker.heard(session, arrived);
        }
        let index = match read_index(raft).await {
            Ok(index) => index,
            Err(not_done) => return Response::NotDone(not_done),
        };
        // A previous leader may have ended the session in an entry that is not applied here yet.
        let mut applied = self.applied.clone();
        if applied.wait_for(|applied| *applied >= index).await.is_err() {
            return Response::NotDone(NotDone::NotLeader(None));
        }
        if !self.view.read().is_live(session) {
            return Response::SessionOver;
        }
        let term = term_of(raft);
        match &mut *self.office() {
            // Record the renewal again, because it may have arrived before this term's tracker
            // existed.
            Some(office) if office.term == term => {
                if office.tracker.grant(session, arrived) {
                    Response::Renewed
                } else {
                    // The session has expired, and the `ConductorDown` entry is pending.
                    Response::SessionOver
                }
            }
            // The session watch has not yet noticed that this member is the leader; a retry will
            // succeed.
            Some(_) | None => Response::NotDone(NotDone::NotLeader(None)),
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
    pub(crate) fn is_in_office(&self, term: u64) -> bool {
        self.office()
            .as_ref()
            .is_some_and(|office| office.term == term)
    }

    /// Starts session tracking as the leader of a new term. `previous` is the previous leader, if
    /// that was another member.
    pub(crate) fn take_office(&self, term: u64, former: Option<RaftId>) {
        let now = self.env.clock.now();
        let mut tracker = SessionTracker::new(self.periods);
        // If the lease was kept, the voters that elected this member had no contact with the
        // previous leader for a whole lease period. That leader could not confirm its leadership
        // without at least one of them, so its own last renewal is at least that old.
        let former = former.filter(|_| self.lease.kept());
        for session in self.live() {
            if Some(session.conductor.0) == former {
                tracker.heard(session, now - self.lease.period());
            }
        }
        *self.office() = Some(Office {
            term,
            tracker,
            looked: now,
        });
    }

    /// On the leader, returns the expired sessions and the delay until the next check.
    pub(crate) fn look(&self) -> (Vec<Session>, Duration) {
        let now = self.env.clock.now();
        let tick = self.periods.margin() / 4;
        let live = self.live();
        let mut office = self.office();
        let Some(office) = &mut *office else {
            return (Vec::new(), tick);
        };
        // If this check is late, the process was stalled and could not receive renewals either, so
        // extend the sessions by the delay.
        let deaf = now.since(office.looked).saturating_sub(tick * 2);
        if !deaf.is_zero() {
            office.tracker.forgive(deaf, now);
        }
        office.looked = now;
        let (over, next) = office.tracker.expired(live, now);
        let pause = next.map_or(tick, |at| {
            at.since(now).clamp(Duration::from_millis(1), tick)
        });
        (over, pause)
    }

    pub(crate) fn leave_office(&self) {
        *self.office() = None;
    }

    fn office(&self) -> MutexGuard<'_, Option<Office>> {
        self.office.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the start count of the process that allocated this incarnation number.
pub(crate) const fn starts_of(session: Incarnation) -> StartCount {
    StartCount(session.0 / LIVES_PER_PROCESS)
}
