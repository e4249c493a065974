//! The retry policy of all fleet operations.

use baton_model::node::edit::Refused;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The pause before a request is sent again: about the time of an election.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// For how many seconds a request is retried, by the cause of its refusal. Each cause has its own
/// budget. A missing permission or node, and a failed precondition, are final.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    /// The cluster or the node's conductor cannot take the request now.
    pub(crate) unavailable_s: u64,
    /// Other work has the node's lock.
    pub(crate) locked_s: u64,
    /// Any other conflict, or an error of the BMC.
    pub(crate) failed_s: u64,
    /// The request does not suit the node.
    pub(crate) invalid_s: u64,
}

impl Retries {
    /// For one request that a user waits for: outlasts an election and a takeover.
    pub(crate) const TAKEOVER: Self = Self {
        unavailable_s: 10,
        locked_s: 0,
        failed_s: 0,
        invalid_s: 0,
    };

    /// Outlasts a restart of all conductors, and a power change that has the lock.
    pub(crate) const RESTART: Self = Self {
        unavailable_s: 120,
        locked_s: 120,
        ..Self::TAKEOVER
    };

    /// `max_concurrent_deploy` and `max_concurrent_clean` refuse a request until other work has
    /// ended, which usually takes less than an hour.
    pub(crate) const PROVISION: Self = Self {
        unavailable_s: 3600,
        locked_s: 3600,
        ..Self::TAKEOVER
    };
}

/// The retries of one request.
pub(crate) struct Retry {
    limits: Retries,
    spent: [Duration; 4],
}

impl Retry {
    pub(crate) const fn new(limits: Retries) -> Self {
        Self {
            limits,
            spent: [Duration::ZERO; 4],
        }
    }

    /// Counts an attempt that has failed after the time `took`, and returns whether to try again.
    fn allows(&mut self, refused: &Refused, took: Duration) -> bool {
        let [unavailable, locked, failed, invalid] = &mut self.spent;
        let (spent, limit_s) = match refused.status {
            // A retry has the same id, so it is also safe after an unknown outcome.
            503 | 504 => (unavailable, self.limits.unavailable_s),
            _ if refused.is_locked() => (locked, self.limits.locked_s),
            409 | 500.. => (failed, self.limits.failed_s),
            400 => (invalid, self.limits.invalid_s),
            _ => return false,
        };
        *spent += took + INTERVAL;
        spent.as_secs() < limit_s
    }

    /// Waits for the next attempt after the one that `began`, or returns its refusal as final.
    pub(crate) async fn pause(&mut self, refused: Refused, began: Instant) -> Result<(), Refused> {
        if !self.allows(&refused, began.elapsed()) {
            return Err(refused);
        }
        sleep(INTERVAL).await;
        Ok(())
    }

    /// Repeats an attempt that depends on no record.
    pub(crate) async fn run<T, F: Future<Output = Result<T, Refused>>>(
        mut self,
        attempt: impl Fn() -> F,
    ) -> Result<T, Refused> {
        loop {
            let began = Instant::now();
            match attempt().await {
                Err(refused) => self.pause(refused, began).await?,
                done => return done,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_does_not_use_up_the_retries_for_errors() {
        let mut retry = Retry::new(Retries {
            unavailable_s: 86_400,
            failed_s: 600,
            ..Retries::RESTART
        });
        let mut allows = |status, minutes: u64| {
            retry.allows(&Refused::new(status, ""), Duration::from_secs(minutes * 60))
        };
        assert!(allows(503, 600) && allows(409, 6));
        assert!(!allows(400, 0) && !allows(412, 0));
        assert!(!allows(500, 6) && !allows(503, 1440));
    }
}
