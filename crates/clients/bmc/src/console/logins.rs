//! Limits the number of failed console logins at a BMC. Through Nova, a tenant can open a console
//! again and again, and baton logs in each time. If all these logins failed, the BMC would lock
//! baton's account, and would then also refuse power commands.

use baton_model::driver::console::ConsoleTarget;
use baton_model::machine::BmcError;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long a failed login counts towards the limit. BMCs remember failed logins for some minutes.
const FAILURE_WINDOW: Duration = Duration::from_secs(600);
/// How many times baton sends the password for one console without the BMC accepting it. A login
/// without a result counts too; that happens if the console is disabled while baton is logging in.
/// The limit is two because BMCs lock an account after three or more failures.
const UNANSWERED_MAX: usize = 2;

/// The recent logins that have not succeeded. Each console has at most `UNANSWERED_MAX` entries.
#[derive(Debug, Default)]
pub(crate) struct ConsoleAttempts(Mutex<Vec<(ConsoleTarget, Instant)>>);

/// A view of `ConsoleAttempts` for one console target.
#[derive(Clone, Copy)]
pub(crate) struct Attempts<'a>(&'a ConsoleAttempts, &'a ConsoleTarget);

impl ConsoleAttempts {
    pub(crate) const fn of<'a>(&'a self, target: &'a ConsoleTarget) -> Attempts<'a> {
        Attempts(self, target)
    }

    fn recent(&self) -> MutexGuard<'_, Vec<(ConsoleTarget, Instant)>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(_, at)| at.elapsed() < FAILURE_WINDOW);
        all
    }
}

impl Attempts<'_> {
    fn is_barred(self, all: &[(ConsoleTarget, Instant)]) -> bool {
        all.iter().filter(|(target, _)| target == self.1).count() >= UNANSWERED_MAX
    }

    /// Runs a login `attempt`, unless this console has reached the limit of `UNANSWERED_MAX` failed
    /// logins. If the BMC refuses the login, the console's failure count is raised to that limit at
    /// once, which blocks further attempts.
    pub(super) async fn guard<T>(
        self,
        bmc: &str,
        attempt: impl Future<Output = Result<T, BmcError>>,
    ) -> Result<T, BmcError> {
        if self.is_barred(&self.0.recent()) {
            return Err(BmcError::ClientBusy {
                bmc: bmc.into(),
                reason: "a login to its console has failed; the next one waits 10 minutes, or for a change of driver_info".into(),
            });
        }
        let outcome = attempt.await;
        if matches!(outcome, Err(BmcError::Refused { .. })) {
            while self.may_send() {}
        }
        outcome
    }

    /// Returns whether sending the password is allowed now. If so, the attempt is recorded, and
    /// counts as a failure until [`accepted`](Self::accepted) is called.
    pub(super) fn may_send(self) -> bool {
        let mut all = self.0.recent();
        let may = !self.is_barred(&all);
        all.extend(may.then(|| (self.1.clone(), Instant::now())));
        may
    }

    pub(super) fn accepted(self) {
        self.0.recent().retain(|(target, _)| target != self.1);
    }
}
