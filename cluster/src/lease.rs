//! The leader lease from the voters' side: for one election timeout (the lease period) after a
//! message from the leader, a voter votes for no other candidate.
//!
//! A new leader relies on this rule. The quorum that elected the new leader had no contact with the
//! previous leader for a whole lease period. Confirming leadership also takes a quorum, and any two
//! quorums overlap. So the previous leader cannot have confirmed its leadership during that period
//! (`crate::sessions` uses this).
//!
//! In these cases a voter cannot give this guarantee; it *waives* the lease:
//!
//! - In a leadership transfer, openraft lets a voter vote immediately. A leader whose transfer
//!   times out steps down before its own lease has expired.
//! - openraft also lets a voter vote immediately if its leader is the candidate.
//! - A voter that has just restarted does not know when it last acknowledged a leader.
//!
//! Each vote response therefore states whether the voter kept the lease.

use baton_model::env::{Clock, Mono};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Tracks whether this member, and the voters that elected it, have honoured the leader lease.
pub(crate) struct LeaderLease {
    period: Duration,
    clock: Arc<dyn Clock>,
    /// The last time at which the lease is known to have been waived.
    waived: AtomicU64,
}

impl LeaderLease {
    /// Creates the lease for a starting process. The lease begins as waived, because this process
    /// does not know when the previous process last heard from a leader.
    pub(crate) fn new(period: Duration, clock: Arc<dyn Clock>) -> Self {
        let waived = AtomicU64::new(clock.now().0);
        Self {
            period,
            clock,
            waived,
        }
    }

    /// How long a voter refuses other candidates after it heard from a leader.
    pub(crate) const fn period(&self) -> Duration {
        self.period
    }

    /// Records that a vote was cast without waiting for the lease to expire, either by this member
    /// or by a voter that answered this member's vote request.
    pub(crate) fn waive(&self) {
        let now = self.clock.now().0;
        self.waived.fetch_max(now, Ordering::AcqRel);
    }

    /// Whether the lease was not waived during the last lease period. In that case, a vote of this
    /// member for a new leader proves that this member has not acknowledged the previous leader for
    /// a whole lease period.
    pub(crate) fn kept(&self) -> bool {
        let waived = Mono(self.waived.load(Ordering::Acquire));
        self.clock.now().since(waived) >= self.period
    }
}
