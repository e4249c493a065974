//! Measures for how long the conductor has stood still since it last asked the BMC for its tasks.
//! After a *stall*, such as a pause of the process, that list can be far older than it seems.
//!
//! The time of a response cannot tell a stall from a slow BMC. A timer that fires late can.

use super::{Work, WorkState};
use crate::work::Action;
use baton_model::env::Mono;
use baton_model::machine::{BmcCommand, Call};
use std::time::Duration;

/// The interval of the timer while a stall would matter.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// A stall from this length on outdates the list. With one interval that is not measured, that
/// stays within the 5 s in which the manual lets baton miss an update.
const LONG: Duration = Duration::from_secs(3);

/// Whether a deadline is noticed so late that it has passed during a stall.
pub(super) fn has_passed_in_stall(deadline: Mono, now: Mono) -> bool {
    now.since(deadline) >= PROBE_INTERVAL
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stall {
    total: Duration,
    /// When the next event is due at the latest.
    due: Option<Mono>,
}

impl Stall {
    pub(super) const fn expect_event(&mut self, at: Mono) {
        self.due = Some(at);
    }

    pub(super) fn measure(&mut self, now: Mono) {
        self.total += now.since(self.due.unwrap_or(now));
    }

    pub(super) fn note_call(&mut self, call: &Call) {
        if *call == Call::ReadTasks {
            self.total = Duration::ZERO;
        }
    }

    pub(super) fn is_long(self) -> bool {
        self.total >= LONG
    }
}

impl Work {
    /// Returns when the timer must fire to show a stall.
    pub(super) fn next_stall_probe(&self, now: Mono) -> Mono {
        let is_job = |action: &Action| matches!(action, Action::Send(BmcCommand::Job(_)));
        let matters = matches!(
            self.state,
            WorkState::Calling {
                call: Call::ReadTasks,
                ..
            } | WorkState::Checking { .. }
                | WorkState::Sent { .. }
        ) || self.actions.iter().any(is_job);
        match matters {
            true => now + PROBE_INTERVAL,
            false => Mono(u64::MAX),
        }
    }
}
