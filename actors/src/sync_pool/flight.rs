//! One call to a BMC, from the last lease check until its outcome is sent to the pool.

use baton_model::driver::BmcTarget;
use baton_model::machine::{Answer, BmcCommand, BmcError, BmcSession, Call, PowerAction};
use baton_model::planted::planted;
use baton_model::pool::{Failure, Job, JobId, PoolRefusal};
use baton_model::port::lease::LeaseCheck;
use baton_model::port::machine::Machines;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

/// How far a call may exceed its budget before it is cancelled. The BMC client must finish within
/// the budget; this limit only keeps a bug there from occupying a slot forever.
const OVERTIME: Duration = Duration::from_secs(2);

/// A call that the pool has allowed to start.
pub(super) struct Flight {
    pub(super) id: JobId,
    pub(super) job: Job,
    pub(super) target: BmcTarget,
    pub(super) budget: Duration,
    pub(super) machines: Arc<dyn Machines>,
    pub(super) lease: Arc<dyn LeaseCheck>,
}

/// The result of a finished call.
#[derive(Debug)]
pub(super) struct Landed {
    pub(super) id: JobId,
    pub(super) rtt: Duration,
    pub(super) outcome: Result<Answer, Failure>,
}

/// A guard that reports the call as lost if it panics, is dropped, or exceeds its budget.
struct Landing {
    id: JobId,
    operation: &'static str,
    started: Instant,
    home: Option<mpsc::UnboundedSender<Landed>>,
}

impl Landing {
    fn land(&mut self, outcome: Result<Answer, Failure>) {
        if let Some(home) = self.home.take() {
            let (id, rtt) = (self.id, self.started.elapsed());
            // The channel is closed only when the pool is gone.
            drop(home.send(Landed { id, rtt, outcome }));
        }
    }
}

impl Drop for Landing {
    fn drop(&mut self) {
        let operation = self.operation;
        self.land(Err(Failure::Lost { operation }));
    }
}

impl Flight {
    /// Makes the call and sends its outcome to `results`.
    pub(super) async fn run(self, home: mpsc::UnboundedSender<Landed>) {
        let Job {
            node, epoch, call, ..
        } = &self.job;
        let operation = call.operation();
        let mut landing = Landing {
            id: self.id,
            operation,
            started: Instant::now(),
            home: Some(home),
        };
        // The last lease check before the call.
        if !self.lease.may_leave(*node, *epoch, call) {
            landing.land(Err(PoolRefusal::LeaseOver { operation }.into()));
            return;
        }
        let mut call = std::pin::pin!(self.call());
        let mut ended = timeout(self.budget, &mut call).await;
        if ended.is_err() {
            // The overtime starts now, because after a suspension of the process the client's own
            // timers have only just expired too.
            ended = timeout(OVERTIME, call).await;
        }
        match ended {
            Ok(result) => landing.land(result.map_err(Failure::Bmc)),
            // Dropping the guard reports the call as lost.
            Err(_) => {
                tracing::error!(%node, operation, "cancelled a BMC call that exceeded its timeout; please report \
                this as a bug")
            }
        }
    }

    async fn call(&self) -> Result<Answer, BmcError> {
        let call = &self.job.call;
        if planted("no-fence") && matches!(call, Call::EndSession(_)) {
            return Ok(Answer::Done);
        }
        if *call == Call::LogIn {
            let started = Instant::now();
            // The session is abandoned even if it cannot be closed.
            timeout(self.budget / 2, self.machines.forget(&self.target))
                .await
                .ok();
            let budget = self.budget.saturating_sub(started.elapsed());
            return self
                .machines
                .call(&self.target, &Call::ReadPower, budget)
                .await;
        }
        let result = self.machines.call(&self.target, call, self.budget).await;
        if let Ok(Answer::Power(read)) = &result
            && planted("stray-command")
            && self.job.ticket.0.is_multiple_of(24)
        {
            let stray = Call::Send {
                command: BmcCommand::Power(PowerAction::Off),
                session: read.session.clone().unwrap_or(BmcSession::Unbound),
            };
            drop(self.machines.call(&self.target, &stray, self.budget).await);
        }
        result
    }
}
