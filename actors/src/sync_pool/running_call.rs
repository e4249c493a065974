//! One call to a BMC, from the last check of the conductor's lease (its time-limited right to
//! manage nodes) until the outcome is sent to the sync pool, which schedules the calls.

use baton_engine::pool::{Failure, Job, JobId, NotStarted, Priority};
use baton_model::driver::BmcTarget;
use baton_model::machine::{
    BmcCommand, BmcError, BmcSession, Call, CallResponse, PowerAction, PowerReading,
};
use baton_model::planted::planted;
use baton_model::port::lease::LeaseCheck;
use baton_model::port::machine::{LOGIN_WAIT, Machines};
use futures_util::future::OptionFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

/// How far a call is allowed to exceed its time budget before it is cancelled. This limit matters
/// only if the BMC client has a bug. A hung call would otherwise occupy one of the pool's slots for
/// concurrent calls forever.
const OVERTIME: Duration = LOGIN_WAIT.saturating_add(Duration::from_secs(2));

/// A call that the pool has allowed to start.
pub(super) struct RunningCall {
    pub(super) id: JobId,
    pub(super) job: Job,
    pub(super) target: BmcTarget,
    pub(super) budget: Duration,
    pub(super) machines: Arc<dyn Machines>,
    pub(super) lease: Arc<dyn LeaseCheck>,
}

/// The result of a finished call.
#[derive(Debug)]
pub(super) struct FinishedCall {
    pub(super) id: JobId,
    pub(super) rtt: Duration,
    pub(super) outcome: Result<CallResponse, Failure>,
}

/// A guard that reports the call as lost if the call panics, is dropped, or is cancelled after
/// `OVERTIME`.
struct CompletionGuard {
    id: JobId,
    operation: &'static str,
    started: Instant,
    results: Option<mpsc::UnboundedSender<FinishedCall>>,
}

impl CompletionGuard {
    fn finish(&mut self, outcome: Result<CallResponse, Failure>) {
        if let Some(results) = self.results.take() {
            let (id, rtt) = (self.id, self.started.elapsed());
            // The channel is closed only when the pool is gone.
            drop(results.send(FinishedCall { id, rtt, outcome }));
        }
    }
}

impl Drop for CompletionGuard {
    fn drop(&mut self) {
        let operation = self.operation;
        self.finish(Err(Failure::Lost { operation }));
    }
}

impl RunningCall {
    /// Makes the call and sends its outcome to `results`. A message on `cancelled` abandons it.
    pub(super) async fn run(
        self,
        results: mpsc::UnboundedSender<FinishedCall>,
        cancelled: Option<oneshot::Receiver<()>>,
    ) {
        let Job {
            node, epoch, call, ..
        } = &self.job;
        let operation = call.operation();
        let mut guard = CompletionGuard {
            id: self.id,
            operation,
            started: Instant::now(),
            results: Some(results),
        };
        // The last lease check before the call.
        if !self.lease.may_send(*node, *epoch, call) {
            guard.finish(Err(NotStarted::LeaseOver { operation }.into()));
            return;
        }
        let mut call = std::pin::pin!(self.call());
        let cancelled = OptionFuture::from(cancelled);
        let mut ended = tokio::select! {
            biased;
            ended = timeout(self.budget, &mut call) => ended,
            Some(Ok(())) = cancelled => {
                return guard.finish(Err(NotStarted::Cancelled { operation }.into()));
            }
        };
        if ended.is_err() {
            // `OVERTIME` is counted from now, not from the end of the budget. The process might
            // have been suspended until long after the budget ended. In that case the BMC client's
            // own timers have only just fired, and the client needs time to return its error.
            ended = timeout(OVERTIME, call).await;
        }
        match ended {
            Ok(result) => guard.finish(result.map_err(Failure::Bmc)),
            // Dropping the guard reports the call as lost.
            Err(_) => {
                tracing::error!(%node, operation, "cancelled a BMC call that exceeded its timeout; this host \
                may be overloaded")
            }
        }
    }

    async fn call(&self) -> Result<CallResponse, BmcError> {
        let (call, started) = (&self.job.call, Instant::now());
        let left = || self.budget.saturating_sub(started.elapsed());
        if planted("no-revocation") && matches!(call, Call::EndSession(_)) {
            return Ok(CallResponse::Done);
        }
        if *call == Call::LogIn {
            // Drop the cached BMC session, so that the read below has to log in. The session is
            // dropped even if it cannot be closed at the BMC.
            timeout(self.budget / 2, self.machines.forget(&self.target))
                .await
                .ok();
            return self.machines.call(&self.target, call, left()).await;
        }
        let mut result = self.machines.call(&self.target, call, self.budget).await;
        if let Ok(CallResponse::Power(read)) = &mut result
            && read.uuid_error.is_some()
            && self.job.needs_uuid
        {
            let again = self
                .machines
                .call(&self.target, &Call::ReadSystemUuid, left());
            match again.await {
                Ok(CallResponse::SystemUuid(uuid)) => (read.uuid, read.uuid_error) = (uuid, None),
                Ok(_) => {}
                Err(error) => read.uuid_error = Some(Box::new(error)),
            }
        }
        // Users and work act on "off". Power sync only records it, and must stay at one request.
        if let Ok(CallResponse::Power(read)) = &mut result
            && read.power == PowerReading::Off
            && matches!(self.job.priority, Priority::Emergency | Priority::User)
            && self.machines.may_have_power(&self.target, left()).await
        {
            read.power = PowerReading::PoweringOff;
        }
        if let Ok(CallResponse::Power(read)) = &result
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
