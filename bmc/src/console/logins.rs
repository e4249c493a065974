//! Limits failed console logins. Through Nova, a tenant can open a console repeatedly, and a BMC
//! that locks its user out also refuses power commands.

use baton_model::driver::console::ConsoleTarget;
use baton_model::machine::BmcError;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long a failure counts. BMCs count failures for some minutes.
const FAILURE_WINDOW: Duration = Duration::from_secs(600);
/// How many password attempts may remain unconfirmed. An attempt remains unconfirmed if the console
/// is disabled during its login. BMCs lock the user out after three or more failures.
const UNANSWERED_MAX: usize = 2;

/// The recent logins that have not succeeded; a few for each console at most.
#[derive(Debug, Default)]
pub(crate) struct Logins(Mutex<Vec<(ConsoleTarget, Instant)>>);

/// A view of `Logins` for one console target.
#[derive(Clone, Copy)]
pub(crate) struct Login<'a>(&'a Logins, &'a ConsoleTarget);

impl Logins {
    pub(crate) const fn of<'a>(&'a self, target: &'a ConsoleTarget) -> Login<'a> {
        Login(self, target)
    }

    fn recent(&self) -> MutexGuard<'_, Vec<(ConsoleTarget, Instant)>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(_, at)| at.elapsed() < FAILURE_WINDOW);
        all
    }
}

impl Login<'_> {
    fn is_barred(self, all: &[(ConsoleTarget, Instant)]) -> bool {
        all.iter().filter(|(target, _)| target == self.1).count() >= UNANSWERED_MAX
    }

    /// Runs a login `attempt`, unless logins to this target have failed recently. A refused login
    /// blocks further attempts.
    pub(super) async fn guard<T>(
        self,
        bmc: &str,
        attempt: impl Future<Output = Result<T, BmcError>>,
    ) -> Result<T, BmcError> {
        if self.is_barred(&self.0.recent()) {
            return Err(BmcError::Busy {
                bmc: bmc.into(),
                reason: "a login to its console has failed; the next one waits 10 minutes, or for a change of driver_info".into(),
                retry_after: None,
            });
        }
        let outcome = attempt.await;
        if matches!(outcome, Err(BmcError::Refused { .. })) {
            while self.may_send() {}
        }
        outcome
    }

    /// Whether the password may be sent now. It counts as a failure until it is
    /// [`accepted`](Self::accepted).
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
