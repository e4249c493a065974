//! The state of BMC logins in a node record: the logins that the BMC refused, and the previous BMC
//! password, which baton falls back to if a new password is refused (ADR 41).

use crate::ids::{LogIndex, WallMs};
use crate::json::Json;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The limits on refused logins at one BMC, which keep the BMC from locking the account. Each pair
/// `(n, d)` allows at most `n` refusals within a window. The window's length is the configuration
/// option `auth_breaker_open` divided by `d`. With that option's default of 15 minutes, the limits
/// are two refusals in 75 s and three in 15 minutes.
///
/// iDRAC and Supermicro lock the account after three refusals in at most 60 s, and GB200 after four
/// in 600 s.
const BUDGET: [(usize, u32); 2] = [(2, 12), (REFUSALS_KEPT, 1)];

/// How many of the newest refusals are stored. Older ones do not matter to [`BUDGET`].
const REFUSALS_KEPT: usize = 3;

/// The refused logins and the previous password of a node. A node whose login works has none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Logins {
    /// The times at which the BMC has refused a login, counting only those after its last accepted
    /// login. The newest is the last.
    pub refused: Vec<WallMs>,
    /// The index of the Raft log entry that recorded the newest refusal.
    pub refused_index: LogIndex,
    /// The BMC's error message for the newest refusal.
    pub reason: Box<str>,
    /// The password that `driver_info` had before. It is kept until a login with the new password
    /// succeeds.
    pub previous: Option<PreviousPassword>,
    /// Whether the BMC demands a new password. It has accepted the present one then.
    #[serde(with = "Since::<4>")]
    pub required_change: Option<RequiredChange>,
}

/// How far the replacement of a factory or expired password has got.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RequiredChange {
    /// The BMC allows nothing else.
    Pending,
    /// The BMC works. This is kept until the node is verified, so that `baton enroll` does not
    /// store the factory password of its file again.
    Done,
}

/// A password that was replaced in `driver_info`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PreviousPassword {
    /// A JSON object with the password under its `driver_info` key. No API response shows it.
    pub entry: Json,
    /// Which of the two passwords is used.
    pub stage: Stage,
    /// When the password in `driver_info` was last changed.
    pub since: WallMs,
    /// The index of the Raft log entry that changed the password.
    pub index: LogIndex,
}

/// The stage of a password change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Stage {
    /// The new password is tried next.
    Untried,
    /// The BMC has refused the new password, so the previous one is used.
    InUse,
    /// The BMC has refused the previous password, so the new one is used.
    Refused,
}

/// The part of [`Logins`] that the node's conductor updates from the results of its logins.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LoginReport {
    /// Replaces [`Logins::refused`].
    pub refused: Vec<WallMs>,
    /// Replaces [`Logins::reason`].
    pub reason: Box<str>,
    /// The Raft log index of the password change that `stage` refers to. If the password has been
    /// changed again by now, `stage` is ignored.
    pub index: LogIndex,
    /// The new value of `PreviousPassword::stage`; `None` after a login with the new password has
    /// succeeded.
    pub stage: Option<Stage>,
    /// Replaces [`Logins::required_change`].
    #[serde(with = "Since::<4>")]
    pub required_change: Option<RequiredChange>,
}

impl LoginReport {
    /// Returns a report with the current values of `logins`; applying it changes nothing.
    #[must_use]
    pub fn of(logins: Option<&Logins>) -> Self {
        let previous = logins.and_then(|logins| logins.previous.as_ref());
        Self {
            refused: logins.map(|one| one.refused.clone()).unwrap_or_default(),
            reason: logins.map(|one| one.reason.clone()).unwrap_or_default(),
            index: previous.map_or(LogIndex(0), |previous| previous.index),
            stage: previous.map(|previous| previous.stage),
            required_change: logins.and_then(|one| one.required_change),
        }
    }

    /// Counts one more refused login.
    pub fn count(&mut self, now: WallMs, reason: &str) {
        self.reason = reason.into();
        self.refused.push(now);
        let over = self.refused.len().saturating_sub(REFUSALS_KEPT);
        self.refused.drain(..over);
    }
}

/// Returns the absolute difference between `at` and `now`. If a wrong clock recorded a refusal far
/// in the future, that refusal thus counts as old, and does not block logins until that future
/// time.
pub const fn age(at: WallMs, now: WallMs) -> Duration {
    Duration::from_millis(now.0.abs_diff(at.0))
}

/// Returns how long to wait before the next login attempt; `None` if it may be made now. An attempt
/// may be made when `BUDGET` has room for its refusal and for `reserve` further refusals. `refused`
/// has the times of past refusals, and `window` is the option `auth_breaker_open`.
pub(super) fn budget_wait(
    refused: impl IntoIterator<Item = WallMs>,
    reserve: usize,
    now: WallMs,
    window: Duration,
) -> Option<Duration> {
    let mut ages: Vec<Duration> = refused.into_iter().map(|at| age(at, now)).collect();
    ages.sort();
    let waits = BUDGET.into_iter().filter_map(|(max, fraction)| {
        let oldest = ages.get(max.saturating_sub(reserve + 1))?;
        (window / fraction).checked_sub(*oldest)
    });
    waits.max().filter(|wait| !wait.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const WINDOW: Duration = Duration::from_secs(900);

    proptest! {
        /// For any timing of attempts, the admitted logins stay below the vendors' lockout
        /// thresholds.
        #[test]
        fn the_budget_is_below_the_lockout_thresholds(
            pauses in prop::collection::vec((0..200_000u64, 0..2usize), 1..80),
        ) {
            let (mut now, mut report, mut all) = (0, LoginReport::default(), Vec::new());
            for (pause, reserve) in pauses {
                now += pause;
                let wait = |report: &LoginReport, reserve| {
                    budget_wait(report.refused.iter().copied(), reserve, WallMs(now), WINDOW)
                };
                if wait(&report, reserve).is_none() {
                    report.count(WallMs(now), "HTTP 401");
                    all.push(now);
                    prop_assert!(reserve == 0 || wait(&report, 0).is_none());
                }
            }
            prop_assert!(!all.is_empty());
            prop_assert!(all.windows(3).all(|three| three[2] - three[0] > 60_000));
            prop_assert!(all.windows(4).all(|four| four[3] - four[0] > 600_000));
        }
    }
}
