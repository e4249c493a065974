//! Judges the entries of the machine's journal.

use super::account::Level;
use super::{Excuse, Guarantee, Judge, Promised};
use crate::machine::{DELETE_RAID_STEP, ERASE_STEP, Edge, Event, Handling, INSTALL_STEPS};
use baton_model::env::Mono;
use baton_model::machine::PowerAction;

/// What the journal has shown.
#[derive(Clone, Copy, Hash, Debug, Default)]
pub(super) struct Seen {
    pub(super) is_on: bool,
    pub(super) is_wet: bool,
    pub(super) is_silent: bool,
    /// Whether the node has had the protection for this leak.
    pub(super) has_shown_leak: bool,
    /// Whether time has passed with a free lock since the report of this leak.
    pub(super) has_idled_with_leak: bool,
    /// Whether the leak is older than this moment, in which a start can follow its check.
    has_old_leak: bool,
    /// Whether the work has read the detector as dry, and has sent no start since.
    has_checked: bool,
    /// Whether a power-off has followed that read.
    is_in_reboot: bool,
    /// Whether the work has failed to read the detector.
    has_failed_check: bool,
    /// Whether a power-off or a reset has followed that failure.
    is_in_unchecked_reboot: bool,
    /// Whether the agent has taken software RAID apart. Each installed system may have made one.
    has_no_raid: bool,
    /// Whether the agent may run a step that installs a system, even if its deployment has ended.
    pub(super) may_install: bool,
    has_dropped_start: bool,
    /// Whether the machine has failed to carry out a command since it was at rest.
    pub(super) has_failed: bool,
}

impl Seen {
    pub(super) fn new(is_on: bool) -> Self {
        Self {
            is_on,
            ..Self::default()
        }
    }

    pub(super) const fn pass_time(&mut self) {
        self.has_old_leak = self.is_wet;
    }

    pub(super) const fn end_reboot(&mut self) {
        (self.has_checked, self.is_in_reboot) = (false, false);
        self.has_failed_check = false;
        self.is_in_unchecked_reboot = false;
    }

    pub(super) const fn rest(&mut self) {
        (self.has_dropped_start, self.has_failed) = (false, false);
    }
}

impl Judge {
    /// Judges the next entry of the journal.
    pub fn observe(&mut self, at: Mono, event: &Event) {
        self.advance(at);
        match *event {
            Event::Command(action, handling) => self.command(action, handling),
            Event::Power {
                edge, is_commanded, ..
            } => self.edge(edge, is_commanded),
            Event::Wet(is_wet) => {
                (self.seen.is_wet, self.seen.has_old_leak) = (is_wet, false);
                self.seen.has_shown_leak = false;
                self.seen.has_idled_with_leak = false;
                (self.is_at_rest, self.must_be_on) = (false, None);
                *self.account.promises.level(Promised::Leak) = Level::None;
            }
            Event::Silent(is_silent) => {
                self.seen.is_silent = is_silent;
                self.is_at_rest = false;
                self.must_be_on = None;
            }
            Event::DetectorUnread => self.seen.has_failed_check = true,
            Event::DryReported => {
                self.seen.has_checked = true;
                self.account.promises.is_overruled = false;
            }
            Event::LeakReported if !self.account.promises.is_overruled => {
                *self.account.promises.level(Promised::Leak) = Level::Acknowledged;
            }
            Event::Step(ref step) => self.step(step),
            _ => {}
        }
    }

    fn command(&mut self, action: Option<PowerAction>, handling: Handling) {
        use PowerAction::{Cycle, Off, On, Reset, SoftOff, SoftReset};
        let seen = &mut self.seen;
        seen.has_failed |= match handling {
            Handling::Obeyed | Handling::Busy => false,
            // Guarantee 15 allows for one lost start.
            Handling::Dropped if action == Some(On) => {
                std::mem::replace(&mut seen.has_dropped_start, true)
            }
            Handling::Dropped | Handling::Refused => true,
        };
        seen.is_in_reboot |= seen.has_checked && matches!(action, Some(Off | SoftOff));
        seen.is_in_unchecked_reboot |= seen.has_failed_check
            && matches!(action, Some(Off | SoftOff | Reset | SoftReset | Cycle));
        match action {
            Some(Off) if self.seen.is_on => {
                self.lacks_command = false;
                self.expect_repetition();
            }
            Some(On) if !self.seen.is_on => self.start(handling),
            Some(Reset | SoftReset | Cycle) if self.seen.is_on => self.start(handling),
            _ => {}
        }
    }

    fn edge(&mut self, edge: Edge, is_commanded: bool) {
        (self.seen.is_on, self.is_at_rest) = (edge != Edge::Off, false);
        self.must_be_on.take_if(|_| !is_commanded);
        (self.seen.may_install, self.has_older_installation) = (false, false);
        match edge {
            Edge::Off => (self.stop_due, self.lacks_command) = (None, false),
            Edge::On if self.is_stopping() => self.expect_repetition(),
            Edge::On | Edge::Reset => {}
        }
        if edge != Edge::Off && is_commanded {
            // A stop must not report success while an older start has yet to take effect.
            self.check_stops();
        } else if edge == Edge::On {
            *self.account.promises.level(Promised::LostStop) = Level::None;
        }
    }

    fn check_stops(&mut self) {
        for (promised, guarantee) in [
            (Promised::Fence, Guarantee::FencedStaysOff),
            (Promised::Lockout, Guarantee::LockedOutStaysOff),
            (Promised::Stop, Guarantee::StoppedStaysOff),
            (Promised::LostStop, Guarantee::LostStopStaysOff),
        ] {
            let excuse = (!self.account.holds(promised)).then_some(Excuse::DelayedRequest);
            let is_free = !self.account.holds_but_for_delay(promised);
            self.require_or(is_free, excuse, guarantee);
        }
    }

    /// Judges a command that starts the machine, whether or not the BMC obeys it.
    fn start(&mut self, handling: Handling) {
        self.check_stops();
        let (account, seen) = (&self.account, self.seen);
        let is_reported = account.holds(Promised::Leak);
        let excuse = [
            (account.has_named_start(), Excuse::NamedStart),
            (account.promises.is_overruled, Excuse::OverruledLeak),
            (seen.is_in_reboot && !is_reported, Excuse::LeakInReboot),
            (
                seen.is_in_unchecked_reboot && !is_reported,
                Excuse::UnreadDetector,
            ),
        ];
        let excuse = excuse.into_iter().find(|one| one.0).map(|one| one.1);
        let is_allowed =
            !account.holds(Promised::Maintenance) || account.allows_start_in_maintenance();
        let is_dry = !is_reported && !seen.has_old_leak;
        self.require_or(is_dry, excuse, Guarantee::LeakingStaysOff);
        let excuse = self.in_flight_until.take().map(|_| Excuse::CommandOnItsWay);
        self.require_or(is_allowed, excuse, Guarantee::MaintenanceStopsBaton);
        if handling != Handling::Busy {
            self.seen.end_reboot();
        }
    }

    fn step(&mut self, step: &str) {
        if step == ERASE_STEP && self.seen.has_no_raid {
            *self.account.promises.level(Promised::Erasure) = Level::None;
        } else if step == DELETE_RAID_STEP {
            self.seen.has_no_raid = true;
        } else if INSTALL_STEPS.contains(&step) {
            (self.seen.has_no_raid, self.seen.may_install) = (false, false);
            let excuse = std::mem::take(&mut self.has_older_installation);
            let is_owed = self.account.holds(Promised::Erasure);
            let excuse = excuse.then_some(Excuse::OlderStep);
            self.require_or(!is_owed, excuse, Guarantee::ErasureIsDone);
        } else if !step.starts_with(ERASE_STEP) {
            return;
        }
        // The response to such a request can be slower than its work.
        let mut open = self.account.open.iter();
        let is_given_up = open.any(|one| one.request.gives_up_system());
        self.require(!self.is_in_use || is_given_up, Guarantee::SystemIsKept);
    }
}
