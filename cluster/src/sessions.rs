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
use crate::raft::types::{RaftId, RaftMetrics};
use crate::session_extension::Extension;
use crate::session_tracker::SessionTracker;
use crate::watch;
use baton_model::command::Session;
use baton_model::env::{Env, Mono};
use baton_model::ids::{Incarnation, StartCount};
use baton_model::session::SessionPeriods;
use baton_model::state::{ConductorStatus, StateView};
use openraft::Instant as _;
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
    /// The incarnation of the last lost session.
    last_lost: AtomicU64,
}

/// The session tracking state for one term in which this member is the leader.
struct Leadership {
    term: u64,
    tracker: SessionTracker,
    extension: Extension,
    /// The session of the previous leader, if it expires early.
    previous: Option<Session>,
    started: Mono,
    last_check: Mono,
    /// The end of the last period that has not counted against the sessions.
    excused_until: Mono,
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
            last_lost: AtomicU64::new(0),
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

    /// Counts a session of this process as lost, once.
    pub(crate) fn record_loss(&self, Incarnation(lost): Incarnation) {
        if self.last_lost.fetch_max(lost, Ordering::Relaxed) < lost {
            self.sessions_lost.fetch_add(1, Ordering::Relaxed);
        }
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
                    match leadership.extension.grant(arrived, self.env.clock.now()) {
                        Duration::ZERO => Response::Renewed,
                        extension => Response::Extended(extension),
                    }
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
        let previous = self
            .live()
            .into_iter()
            .find(|one| Some(one.conductor.0) == previous);
        if let Some(session) = previous {
            tracker.record_renewal(session, now - self.lease.period());
        }
        *self.leadership() = Some(Leadership {
            term,
            tracker,
            extension: Extension::new(self.periods, now),
            previous,
            started: now,
            last_check: now,
            excused_until: now,
        });
    }

    /// On the leader, returns the extension that the log should have, if it has another.
    pub(crate) fn next_extension(&self) -> Option<Duration> {
        let stored = self.view.read().session_extension();
        self.leadership()
            .as_mut()?
            .extension
            .next_change(stored, self.env.clock.now())
    }

    pub(crate) fn on_extension_committed(&self, extension: Duration) {
        if let Some(leadership) = &mut *self.leadership() {
            leadership.extension.on_committed(extension);
        }
    }

    /// On the leader, returns the expired sessions and the delay until the next check.
    pub(crate) fn check_expiry(
        &self,
        metrics: &RaftMetrics,
        heartbeat: Duration,
    ) -> (Vec<Session>, Duration) {
        let now = self.env.clock.now();
        let tick = self.periods.margin() / 4;
        let periods = self.periods.extended(self.view.read().session_extension());
        let live = self.live();
        let mut leadership = self.leadership();
        let Some(leadership) = &mut *leadership else {
            return (Vec::new(), tick);
        };
        // If this check is late, this process was stalled and could not receive renewals either.
        let stalled = now.since(leadership.last_check).saturating_sub(tick * 2);
        // Nor is it the fault of a conductor if the leader hears no quorum.
        let silence = match metrics.last_quorum_acked {
            _ if metrics.membership_config.voter_ids().eq([metrics.id]) => Duration::ZERO,
            Some(acked) => acked.elapsed(),
            None => now.since(leadership.started),
        };
        let outage = Some(silence).filter(|silence| *silence > heartbeat + periods.ttl / 2);
        let excused = stalled
            .max(outage.unwrap_or_default())
            .min(now.since(leadership.excused_until));
        if !excused.is_zero() {
            leadership.tracker.extend_all(excused, now);
            leadership.excused_until = now;
        }
        leadership.last_check = now;
        // A previous leader that is back gets the time to find this one.
        let acked = |one: &mut Session| *metrics.heartbeat.as_ref()?.get(&one.conductor.0)?;
        if let Some(session) = leadership.previous.take_if(|one| acked(one).is_some()) {
            leadership.tracker.record_renewal(session, now);
        }
        // Until then, the log can have an extension that the state has not.
        if metrics
            .last_applied
            .is_none_or(|id| id.leader_id.term < leadership.term)
        {
            return (Vec::new(), tick);
        }
        leadership.tracker.periods = periods;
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
