//! Carries out [`Action::ShutDown`]. A power-off always follows, so nothing here fails the work.
//! No progress is stored: a conductor that takes over reads the power state, and waits anew.

use super::{Transition, Work, WorkContext};
use crate::interface::CallError;
use crate::work::Action;
use baton_model::machine::{BmcCommand, Delivery, PowerAction, PowerReading};
use std::time::Duration;

const REQUEST: BmcCommand = BmcCommand::Power(PowerAction::SoftOff);

/// The attempts of the request while the BMC is busy or fails. Some BMCs always respond to it with
/// a server error, which must not delay the work for as long as an outage of the BMC may.
const ATTEMPTS_MAX: u32 = 3;

impl Work {
    /// Continues after the power state was read.
    pub(super) fn begin_shutdown(
        &mut self,
        power: PowerReading,
        limit: Duration,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        if !matches!(power, PowerReading::Off | PowerReading::Paused) {
            self.actions.push_front(Action::AwaitShutdown(limit));
            if power != PowerReading::PoweringOff {
                self.actions.push_front(Action::TrySend(REQUEST));
            }
        }
        self.advance(ctx)
    }

    /// Whether the last command was the request for a shutdown.
    pub(super) fn requests_shutdown(&self) -> bool {
        matches!(self.actions.front(), Some(Action::AwaitShutdown(_)))
    }

    /// Whether a command that has failed this often may be sent again.
    pub(super) fn has_attempts_left(&self, tries: u32) -> bool {
        !self.requests_shutdown() || tries < ATTEMPTS_MAX
    }

    /// Goes on after the request has failed. It waits only if the request may have arrived.
    pub(super) fn on_shutdown_failure(
        &mut self,
        error: &CallError,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        if error.delivery() != Delivery::Unknown {
            self.actions.pop_front();
            self.warn(format!("The power was cut without a shutdown: {error}"));
        }
        self.advance(ctx)
    }

    /// Whether the work waits for the system to shut down.
    pub(crate) const fn is_shutting_down(&self) -> bool {
        self.awaits_shutdown && self.awaits_power()
    }

    pub(super) fn cut_shutdown(&mut self, ctx: &mut WorkContext<'_>) -> Transition {
        self.warn(
            "The power was cut during the shutdown, because a user has requested a power-off."
                .to_owned(),
        );
        self.advance(ctx)
    }

    pub(super) fn on_shutdown_timeout(
        &mut self,
        limit: Duration,
        ctx: &mut WorkContext<'_>,
    ) -> Transition {
        let seconds = limit.as_secs();
        self.warn(format!(
            "The system has not shut down within {seconds} s, so its power was cut."
        ));
        self.advance(ctx)
    }
}
