//! Failed logins at consoles. Through Nova, a tenant can have a console opened again and again, and a BMC that locks its user
//! out takes no power commands either.

use baton_model::driver::console::ConsoleTarget;
use baton_model::machine::BmcError;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long a failure counts. BMCs count failures for some minutes.
const REMEMBER: Duration = Duration::from_secs(600);
/// Passwords that may stay without an answer. One does if a console is disabled during its login; BMCs lock after three or more.
const UNANSWERED_MAX: usize = 2;

/// The recent logins that have not succeeded; a few for each console at most.
#[derive(Debug, Default)]
pub(crate) struct Logins(Mutex<Vec<(ConsoleTarget, Instant)>>);

/// Those with one `driver_info`.
#[derive(Clone, Copy)]
pub(crate) struct Login<'a>(&'a Logins, &'a ConsoleTarget);

impl Logins {
    pub(crate) const fn of<'a>(&'a self, target: &'a ConsoleTarget) -> Login<'a> {
        Login(self, target)
    }

    fn recent(&self) -> MutexGuard<'_, Vec<(ConsoleTarget, Instant)>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(_, at)| at.elapsed() < REMEMBER);
        all
    }
}

impl Login<'_> {
    fn is_barred(self, all: &[(ConsoleTarget, Instant)]) -> bool {
        all.iter().filter(|(target, _)| target == self.1).count() >= UNANSWERED_MAX
    }

    /// Runs something that logs in, unless that has failed lately.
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

    /// Whether the password may be sent now. It counts as a failure until it is [`accepted`](Self::accepted).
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
