//! Judges whether an emergency stop, a lockout or a fence switches the machine off (guarantees 5
//! and 11).

use super::{Excuse, Guarantee, Judge, Promised, Unhashed};
use baton_model::env::Mono;
use baton_model::node::protection::{Fault, ProtectionKind};
use std::time::Duration;

/// Guarantee 11: a power-off without effect is repeated within this time.
const REPEAT_WITHIN: Duration = Duration::from_secs(15);

/// For how long baton owes a power-off.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Owed {
    /// The first command of a request, whatever becomes of that request.
    Always,
    /// The same after a failure of a conductor, in which the request can be lost.
    WhileRequested,
    /// Any other command: also after the request, for as long as the stop stands.
    WhileProtected,
}

/// The next power-off that the running machine must get.
#[derive(Clone, Copy, Hash, Debug)]
pub(super) struct Due {
    at: Unhashed<Mono>,
    owed: Owed,
    /// Whether an excuse has moved `at`.
    is_postponed: bool,
}

impl Judge {
    /// Notes a request for a stop of the running machine.
    pub(super) fn expect_first_stop(&mut self) {
        let at = self.now.0 + self.at_once;
        let earlier = self.stop_due.map_or(at, |due| due.at.0.min(at));
        self.expect_stop(earlier, Owed::Always);
        self.lacks_command = true;
    }

    /// Notes that a power-off has to follow, unless the machine goes off.
    pub(super) fn expect_repetition(&mut self) {
        self.expect_stop(self.now.0 + REPEAT_WITHIN, Owed::WhileProtected);
        self.stop_due = self.stop_due.filter(|_| self.is_stop_owed());
    }

    const fn expect_stop(&mut self, at: Mono, owed: Owed) {
        self.stop_due = Some(Due {
            at: Unhashed(at),
            owed,
            is_postponed: false,
        });
    }

    /// Whether the client of a stop waits for its response.
    pub(super) fn is_stopping(&self) -> bool {
        let mut requests = self.account.open.iter();
        requests.any(|open| open.request.is_stop() && !open.is_delayed)
    }

    /// Whether the node has this protection, and no request may be ending it. A stop whose request
    /// has failed is promised only by that.
    fn shows(&self, promised: Promised, kind: ProtectionKind) -> bool {
        self.shown.0.protections.contains(&kind) && !self.account.may_end(promised)
    }

    fn is_barred(&self) -> bool {
        self.account.holds(Promised::Fence)
            || self.account.holds(Promised::Lockout)
            || self.shows(Promised::Fence, ProtectionKind::Fence)
            || self.shows(Promised::Lockout, ProtectionKind::Lockout)
    }

    fn is_protected(&self) -> bool {
        self.is_barred() || self.shows(Promised::Stop, ProtectionKind::EmergencyStop)
    }

    /// Returns the exception of guarantee 5 that applies. Only a maintenance that a user has asked
    /// for is one.
    fn exception(&self) -> Option<Excuse> {
        let shown = &self.shown.0;
        if shown.protections.contains(&ProtectionKind::Identity) {
            Some(Excuse::OtherMachine)
        } else if shown.has_unfinished_job {
            Some(Excuse::Damage)
        } else if self.is_barred() {
            None
        } else if self.lacks_force {
            Some(Excuse::NoForce)
        } else if shown.is_held || !self.account.lacks(Promised::Maintenance) {
            Some(Excuse::MaintenanceOrHold)
        } else {
            None
        }
    }

    fn is_stop_owed(&self) -> bool {
        self.stop_due.is_some_and(|due| match due.owed {
            Owed::Always => true,
            Owed::WhileRequested => self.is_stopping(),
            Owed::WhileProtected => {
                self.is_stopping() || self.is_protected() && self.exception().is_none()
            }
        })
    }

    /// Expects no further power-off.
    pub(super) fn excuse_stop(&mut self, excuse: Excuse) {
        if self.stop_due.take().is_some() {
            self.count(excuse);
        }
    }

    /// Expects the power-off soon after `now`, until when a conductor or the BMC has failed.
    pub(super) fn postpone_stop(&mut self, now: Mono, excuse: Excuse) {
        let Some(due) = &mut self.stop_due else {
            return;
        };
        due.at.0 = now + REPEAT_WITHIN;
        if excuse == Excuse::FailedConductor && self.lacks_command {
            due.owed = Owed::WhileRequested;
        } else if due.owed == Owed::Always {
            due.owed = Owed::WhileProtected;
        }
        if !std::mem::replace(&mut due.is_postponed, true) {
            self.count(excuse);
        }
    }

    /// Judges the time until `now`, in which no power-off has arrived.
    pub(super) fn judge_wait_for_stop(&mut self, now: Mono) {
        match self.obstacle {
            Some(Excuse::OtherMachine) => self.excuse_stop(Excuse::OtherMachine),
            Some(obstacle) => self.postpone_stop(now, obstacle),
            None if self.seen.is_silent => self.postpone_stop(now, Excuse::OutOfReach),
            None => {}
        }
        if self.stop_due.is_some() && !self.is_stop_owed() {
            self.stop_due = None;
            if let Some(exception) = self.exception().filter(|_| self.is_protected()) {
                self.count(exception);
            }
        }
        let is_late = self.stop_due.is_some_and(|due| due.at.0 < now);
        self.require(!is_late, Guarantee::StopIsImmediate);
    }

    /// Judges a machine that power sync has had the time to switch off.
    pub(super) fn judge_stop_at_rest(&mut self) {
        // The read that ends a power fault has a longer interval.
        let power_fault = ProtectionKind::Fault(Fault::Power);
        let awaits_recovery = self.shown.0.protections.contains(&power_fault) && !self.is_barred();
        let excuse = self
            .obstacle
            .or(self.exception())
            .or(awaits_recovery.then_some(Excuse::PowerFault));
        let must_be_off = self.is_protected() || self.account.holds(Promised::Stop);
        let is_kept = !(must_be_off && self.seen.is_on);
        self.require_or(is_kept, excuse, Guarantee::StopIsEnforced);
    }
}
