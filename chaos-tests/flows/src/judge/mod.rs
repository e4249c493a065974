//! Judges one machine by the guarantees of `docs/explanation/guarantees.md`, for the sequences of
//! events and for the cluster simulation.
//!
//! The judge reads only what a user can: requests, their responses, and the journal of the machine.
//! It calls no rule of baton. Whatever it lets pass against a guarantee is an [`Excuse`].

mod account;
mod guarantee;
mod journal;
mod request;
mod stop;
#[cfg(test)]
mod tests;

pub use account::{Promises, Ticket};
pub use guarantee::{Excuse, Excuses, Guarantee, ensure};
pub use request::{Promised, Request, Sender, Shown};

use account::{Account, Level};
use baton_model::env::Mono;
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::ProvisionState;
use std::hash::{Hash, Hasher};
use std::time::Duration;

/// How long a request without a response can still arrive: longer than any simulated pause.
const LOST_FOR: Duration = Duration::from_secs(30);

/// A time or a count, in which two states of a search can differ and still be the same.
#[derive(Clone, Copy, Debug, Default)]
struct Unhashed<T>(T);

impl<T> Hash for Unhashed<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// The judge of one machine.
#[derive(Clone, Hash, Debug, Default)]
pub struct Judge {
    /// Whether `force_power_state_during_sync` is off.
    pub lacks_force: bool,
    /// Why no command can reach the machine now.
    pub obstacle: Option<Excuse>,
    /// The time that "at once" allows for the first command of a stop.
    at_once: Duration,
    now: Unhashed<Mono>,
    account: Account,
    shown: Unhashed<Shown>,
    seen: journal::Seen,
    /// Whether the machine has a system that nobody has given up.
    is_in_use: bool,
    /// Whether a step that installs a system has begun before the erasure was accepted.
    has_older_installation: bool,
    /// Whether a backup was restored, and nobody has decided about the machine since.
    is_restored: bool,
    /// Whether nothing has happened since [`Self::at_rest`].
    is_at_rest: bool,
    /// The power state that a healthy machine without a protection must reach.
    must_be_on: Option<bool>,
    /// The next command of an emergency stop.
    stop_due: Option<stop::Due>,
    /// Whether an emergency stop has been without any command, while the machine was on.
    lacks_command: bool,
    /// Until when a command that is on its way can arrive.
    in_flight_until: Option<Unhashed<Mono>>,
    /// The first violation.
    violation: Option<Guarantee>,
    excuses: Unhashed<Excuses>,
}

impl Judge {
    /// Creates the judge of a machine whose journal is empty.
    #[must_use]
    pub fn new(is_on: bool, shown: Shown, at_once: Duration) -> Self {
        Self {
            at_once,
            seen: journal::Seen::new(is_on),
            is_in_use: shown.provision_state == ProvisionState::Active,
            shown: Unhashed(shown),
            ..Self::default()
        }
    }

    /// Returns the verdict on everything so far.
    ///
    /// # Errors
    /// The first guarantee that was violated.
    pub fn verdict(&self) -> Result<(), Guarantee> {
        self.violation.map_or(Ok(()), Err)
    }

    /// Returns the excuses that were used since the last call.
    pub fn take_excuses(&mut self) -> Excuses {
        std::mem::take(&mut self.excuses.0)
    }

    /// Notes a violation unless `holds`.
    pub fn require(&mut self, holds: bool, guarantee: Guarantee) {
        self.require_or(holds, None, guarantee);
    }

    /// Unless `holds`, counts the excuse, or else notes a violation.
    pub fn require_or(&mut self, holds: bool, excuse: Option<Excuse>, guarantee: Guarantee) {
        match excuse {
            _ if holds => {}
            Some(excuse) => self.count(excuse),
            None => self.violation = self.violation.or(Some(guarantee)),
        }
    }

    fn count(&mut self, excuse: Excuse) {
        self.excuses.0.count(excuse);
    }

    // --- Requests and responses ------------------------------------------------------------------

    /// Notes that a user sends a request.
    pub fn sent(&mut self, ticket: Ticket, request: Request) {
        let was_at_rest = std::mem::take(&mut self.is_at_rest);
        self.must_be_on = match request {
            Request::Power(is_on, _) if was_at_rest && self.must_obey() => Some(is_on),
            _ => None,
        };
        if request == Request::Cancel {
            for open in &mut self.account.open {
                open.is_cancelled = true;
            }
        } else if request == Request::BreakLock {
            self.excuse_stop(Excuse::BrokenLock);
        } else if request.is_stop() && self.seen.is_on {
            self.expect_first_stop();
        }
        self.account.sent(ticket, request);
    }

    fn must_obey(&self) -> bool {
        use Promised::{Fence, Lockout, Maintenance, RebootFence};
        let mut shown = self.shown.0.protections.iter();
        [Fence, RebootFence, Lockout, Maintenance]
            .into_iter()
            .all(|one| self.account.lacks(one))
            && !shown.any(|kind| matches!(kind, ProtectionKind::Fault(_)))
            && !self.seen.is_wet
            && !self.seen.is_silent
            && self.obstacle.is_none()
            && !self.is_restored
            && self.shown.0.provision_state == ProvisionState::Active
    }

    /// Notes that baton has accepted the request or a part of it, or that it may have.
    pub fn accepted(&mut self, ticket: Ticket) {
        let Some(before) = self.account.accepted(ticket) else {
            return;
        };
        let request = before.request;
        self.is_in_use &= !request.gives_up_system();
        match request {
            Request::Protect(Promised::Erasure) if !before.is_accepted && !before.is_overtaken => {
                let is_new = !self.account.is_acknowledged(Promised::Erasure);
                self.has_older_installation |= is_new && self.seen.may_install;
                *self.account.promises.level(Promised::Erasure) = Level::Acknowledged;
            }
            // The operator says that the machine is free.
            Request::Accept | Request::EndMaintenance if self.is_restored => {
                // The maintenance of a restore begins only with the first read.
                let has_ended = request == Request::Accept || self.shown.0.power_state.is_some();
                self.is_restored = !has_ended;
                self.is_in_use = false;
            }
            _ => {}
        }
    }

    /// Notes the last response to a request.
    pub fn ended(&mut self, ticket: Ticket, is_success: bool) {
        let request = self.account.ended(ticket, is_success);
        if request.is_some_and(Request::is_stop) && !self.is_stopping() {
            let is_true = !is_success || !self.lacks_command;
            self.require(is_true, Guarantee::StopIsImmediate);
            self.stop_due.take_if(|_| is_success);
        }
    }

    /// Notes that the client of a request stops waiting. A response can still follow.
    pub fn delayed(&mut self, ticket: Ticket) {
        if let Some(open) = self.account.find(ticket) {
            open.is_delayed = true;
        }
    }

    /// Notes that a request will get no response, and can still take effect.
    pub fn lost(&mut self, ticket: Ticket) {
        self.account.lose(ticket, self.now.0 + LOST_FOR);
    }

    /// Notes that a fleet operation sends a power or provision request. After a cancellation, only
    /// those may do so that have to take their machine to the end.
    pub fn continued(&mut self, ticket: Ticket, finishes_machine: bool) {
        let Some(open) = self.account.find(ticket) else {
            return;
        };
        let has_begun = std::mem::replace(&mut open.has_begun, true);
        let runs_to_end = matches!(open.request, Request::Unfence | Request::Qualify);
        let may_go_on = !open.is_cancelled || runs_to_end || finishes_machine && has_begun;
        self.require(may_go_on, Guarantee::CancelledStops);
    }

    /// Notes the response to a read of the node. The judge must get each change.
    pub fn shown(&mut self, shown: Shown) {
        let before = self.shown.0.provision_state;
        if (before, shown.provision_state) == (ProvisionState::Deploying, ProvisionState::Active) {
            (self.is_in_use, self.is_restored) = (true, false);
            let is_owed = self.account.holds(Promised::Erasure);
            self.require(!is_owed, Guarantee::ErasureIsDone);
        }
        self.seen.may_install |= shown.is_installing;
        self.seen.has_shown_leak |= shown.protections.contains(&ProtectionKind::Leak);
        if !shown.is_locked {
            self.seen.end_reboot();
        }
        self.shown.0 = shown;
    }

    /// Notes that an allocation has chosen the node. Its deployment must not be known to fail.
    pub fn allocated(&mut self) {
        let is_other = self.shown.0.protections.contains(&ProtectionKind::Identity);
        // The commit of a leak follows its report, and waits for the node's lock.
        let is_stored = self.seen.has_shown_leak || self.seen.has_idled_with_leak;
        let is_sound = !(is_other || self.account.holds(Promised::Leak) && is_stored);
        self.require(is_sound, Guarantee::OrdinaryWorkSucceeds);
    }

    /// Notes the deletion of the node. Only an operator may drop a fence or a lockout by that.
    pub fn node_deleted(&mut self, is_by_operator: bool) {
        let mut old = std::mem::take(&mut self.account.promises);
        self.seen.has_shown_leak = false;
        for kept in [Promised::Fence, Promised::RebootFence, Promised::Lockout] {
            if !is_by_operator {
                *self.account.promises.level(kept) = *old.level(kept);
            }
        }
    }

    /// Returns what a backup contains.
    #[must_use]
    pub fn promises(&self) -> Promises {
        self.account.certain()
    }

    /// Notes the restore of a backup with these promises and this node. Newer promises are lost.
    pub fn restored(&mut self, mut promises: Promises, in_backup: &Shown) {
        *promises.level(Promised::LostStop) = Level::None;
        if !self.seen.is_wet {
            *promises.level(Promised::Leak) = Level::None;
        }
        (self.account, self.seen.has_shown_leak) = (Account::default(), false);
        self.account.promises = promises;
        self.is_restored = true;
        self.stop_due = None;
        // The backup's state is no end of a deployment.
        self.shown.0.provision_state = in_backup.provision_state;
    }

    // --- Failures and time -----------------------------------------------------------------------

    /// Notes that a conductor has failed, and that the open requests have ended with it.
    pub fn conductor_failed(&mut self) {
        self.account.open.clear();
        // It has told no user of a leak that the node does not show.
        if !self.shown.0.protections.contains(&ProtectionKind::Leak) {
            self.account.promises.doubt(Promised::Leak);
        }
        (self.is_at_rest, self.must_be_on) = (false, None);
        self.postpone_stop(self.now.0, Excuse::FailedConductor);
    }

    /// Notes that a command may be on its way to the BMC, and arrives by this time.
    pub const fn expect_command(&mut self, until: Mono) {
        self.in_flight_until = Some(Unhashed(until));
    }

    /// Lets time pass until `now`.
    pub fn advance(&mut self, now: Mono) {
        self.must_be_on.take_if(|_| self.obstacle.is_some());
        self.judge_wait_for_stop(now.max(self.now.0));
        if now <= self.now.0 {
            return;
        }
        self.now.0 = now;
        self.seen.pass_time();
        self.seen.has_idled_with_leak |=
            self.account.holds(Promised::Leak) && !self.shown.0.is_locked;
        self.in_flight_until.take_if(|until| until.0 < now);
        while let Some(ticket) = self.account.expired(now) {
            self.accepted(ticket);
            self.ended(ticket, false);
        }
    }

    /// Judges a machine for which nothing has changed for longer than power sync needs to act.
    pub fn at_rest(&mut self) {
        let (shown, is_on) = (self.shown.0.clone(), self.seen.is_on);
        // A leak is stored only when the node's lock is free, and cannot end before that.
        let has_begun = |one: &Promised| *one != Promised::Leak || self.seen.has_shown_leak;
        for promised in Vec::from_iter(Promised::ALL.into_iter().filter(has_begun)) {
            let is_shown = |kind| shown.protections.contains(&kind);
            let is_kept =
                !self.account.holds(promised) || promised.protection().is_none_or(is_shown);
            self.require(is_kept, Guarantee::ProtectionsAreIndependent);
        }
        self.judge_stop_at_rest();
        let has_obeyed = self.must_be_on.take().is_none_or(|wanted| wanted == is_on);
        let excuse = self.seen.has_failed.then_some(Excuse::UnhealthyMachine);
        self.require_or(has_obeyed, excuse, Guarantee::HealthyObeys);
        if !shown.is_locked {
            self.account.rest();
        }
        self.seen.rest();
        self.is_at_rest = true;
    }
}
