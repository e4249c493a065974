//! The limits on refused logins. The `match` in `Purpose::limits` is the table of
//! `docs/how-to/rotate-bmc-passwords.md`, whose times follow from the default of the option
//! `auth_breaker_open`.

use super::logins::budget_wait;
use crate::ids::WallMs;
use std::time::Duration;

/// Why baton wants to log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The first retry of a password that has worked before.
    FirstRetry {
        /// Whether a power request or other work waits for the login.
        is_awaited: bool,
    },
    /// A second retry, after a restart of the BMC or during a job. It has the time between the two
    /// refusals.
    SecondRetry(Duration),
    /// Any other call, such as power sync, an event stream or a probe.
    Routine,
    /// A console. Tenants can cause such logins, so it never takes the last one of the budget.
    Console {
        /// Whether the node had a refusal, and no sign of a repair since.
        was_refused: bool,
    },
    /// A request of a user, who may have repaired the BMC.
    Request,
    /// A test of credentials that no node has yet, or that have worked since their last refusal.
    Test,
    /// An emergency power-off. It may use the login that is otherwise kept for new credentials.
    Emergency,
}

impl Purpose {
    /// Returns the pause after a refusal, and for how many further refusals the budget must have
    /// room.
    fn limits(self, window: Duration) -> (Duration, usize) {
        match self {
            Self::FirstRetry { is_awaited: true } => (window / 90, 0),
            Self::FirstRetry { is_awaited: false } => (window / 12, 0),
            Self::SecondRetry(between) => ((between * 4).clamp(window / 12, window / 3), 0),
            Self::Routine => (window, 0),
            Self::Console { was_refused } => (window, 1 + usize::from(was_refused)),
            Self::Request => (Duration::ZERO, 1),
            Self::Test | Self::Emergency => (Duration::ZERO, 0),
        }
    }

    /// Returns for how long refused credentials are not tried without a sign of a repair.
    #[must_use]
    pub fn pause(self, window: Duration) -> Duration {
        self.limits(window).0
    }

    /// Returns how long a login has to wait for the budget of a BMC that has refused logins at
    /// these times; `None` if the budget has room.
    #[must_use]
    pub fn wait(
        self,
        refused: impl IntoIterator<Item = WallMs>,
        now: WallMs,
        window: Duration,
    ) -> Option<Duration> {
        budget_wait(refused, self.limits(window).1, now, window)
    }
}
