//! The driver of rollouts: carries out what `baton_model::rollout::decide` says. It runs in every
//! conductor, and acts in the one that the replicated state names. It can end at any point.

use crate::admin::bulk::Forwarder;
use crate::admin::error::AdminError;
use crate::admin::{Admin, baselines};
use crate::audit::AuditLog;
use crate::http::service::PublicApi;
use axum::http::{Method, StatusCode};
use baton_model::command::{Command, Reply};
use baton_model::ids::ConductorId;
use baton_model::node::edit::Refused;
use baton_model::port::node::NodeError;
use baton_model::rollout::decide::{self, Action};
use baton_model::rollout::{Machine, MachineId, RolloutCommand, Stage};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};

/// Interval for polling this conductor's copy of the records. A machine takes minutes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The pause before a failed request or proposal is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// How long a request is retried after conflicts and errors of the BMC. It covers the restart of a
/// BMC, and a power action that has the lock.
const RETRY_LIMIT: Duration = Duration::from_secs(600);

/// How long a request is retried while the cluster or the node's conductor is unavailable. That
/// says nothing about the machine, and a repair can take a night.
const OUTAGE_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// The time that the failed attempts of one action have taken.
#[derive(Default)]
struct Retries {
    in_errors: Duration,
    in_outage: Duration,
}

impl Retries {
    /// Counts an attempt that has failed after the time `took`, and returns whether to try again.
    fn allow(&mut self, status: StatusCode, took: Duration) -> bool {
        let (spent, limit) = match status.as_u16() {
            503 => (&mut self.in_outage, OUTAGE_LIMIT),
            409 | 500.. => (&mut self.in_errors, RETRY_LIMIT),
            _ => return false,
        };
        *spent += took + RETRY_INTERVAL;
        *spent < limit
    }
}

/// What the driver needs from its conductor.
#[derive(Clone)]
pub(in crate::admin) struct Driver {
    pub(in crate::admin) admin: Arc<Admin>,
    pub(in crate::admin) api: PublicApi,
    pub(in crate::admin) audit: Option<Arc<AuditLog>>,
}

impl Driver {
    /// Drives the rollouts whenever it is this conductor's turn, until the future is dropped.
    pub(in crate::admin) async fn run(self) {
        let me = self.admin.ports.cluster.report().me;
        let mut tasks = JoinSet::new();
        // Each machine's task, and its flag that says whether the machine's BMC is failing.
        let mut followed = BTreeMap::<MachineId, (AbortHandle, Arc<AtomicBool>)>::new();
        loop {
            while tasks.try_join_next().is_some() {}
            // A task that has panicked is started again too.
            followed.retain(|_, (task, _)| !task.is_finished());
            let Some((starts, in_progress)) = self.pending(me) else {
                tasks.abort_all();
                sleep(POLL_INTERVAL).await;
                continue;
            };
            for id in in_progress {
                followed.entry(id).or_insert_with(|| {
                    let is_failing = Arc::<AtomicBool>::default();
                    (
                        tasks.spawn(self.clone().follow(id, Arc::clone(&is_failing))),
                        is_failing,
                    )
                });
            }
            // If the runbook has broken a BMC, no other machine may get it while that is retried.
            let failing = followed
                .iter()
                .filter(|(_, (_, is_failing))| is_failing.load(Relaxed));
            let failing: Vec<u32> = failing.map(|(id, _)| id.rollout).collect();
            for command in starts {
                if !matches!(&command, RolloutCommand::Start { rollout, .. } if failing.contains(rollout))
                {
                    self.propose(command).await;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the commands that start machines, and the machines in progress; `None` if another
    /// conductor is the driver.
    fn pending(&self, me: ConductorId) -> Option<(Vec<RolloutCommand>, Vec<MachineId>)> {
        let state = self.admin.ports.state.read();
        decide::driver(&state).filter(|driver| *driver == me)?;
        let rollouts = state.rollouts();
        let start = |rollout| decide::start(rollouts, rollout);
        let busy = rollouts.iter();
        let busy = busy.filter(|rollout| rollouts.counts(rollout.id).running > 0);
        let machines = busy.flat_map(|rollout| rollouts.machines(rollout.id));
        let in_progress = machines.filter(|machine| machine.stage.is_in_progress());
        Some((
            rollouts.iter().filter_map(start).collect(),
            in_progress.map(|machine| machine.id).collect(),
        ))
    }

    /// Returns whether the command was applied. If not, the driver decides again from the records.
    async fn propose(&self, command: RolloutCommand) -> bool {
        let proposer = &self.admin.ports.proposer;
        let reply = proposer.propose(Command::Rollout(command)).await;
        matches!(reply, Ok(Reply::Done { .. }))
    }

    /// Acts for one machine until it has finished.
    async fn follow(self, id: MachineId, is_failing: Arc<AtomicBool>) {
        let ports = &self.admin.ports;
        let next = || decide::next(&ports.state.read(), id, ports.env.clock.wall());
        let mut retries = Retries::default();
        while let Some((machine, action)) = next() {
            let began = Instant::now();
            let result = Box::pin(self.perform(&machine, action)).await;
            is_failing.store(result.is_err() && machine.stage == Stage::Running, Relaxed);
            let command = match result {
                Ok(command) => command,
                Err(error) if retries.allow(error.status, began.elapsed()) => {
                    sleep(RETRY_INTERVAL).await;
                    continue;
                }
                Err(error) => Some(decide::failed(&machine, &error.text)),
            };
            retries = Retries::default();
            match command {
                Some(command) if self.propose(command.clone()).await => log(&machine, &command),
                Some(_) => sleep(RETRY_INTERVAL).await,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Performs an action, and returns the command that records its result, if it needs one.
    async fn perform(
        &self,
        machine: &Machine,
        action: Action,
    ) -> Result<Option<RolloutCommand>, AdminError> {
        let id = machine.selected.node;
        let found = {
            let state = self.admin.ports.state.read();
            let rollout = state.rollouts().get(machine.id.rollout);
            rollout.map(|one| (one.settings.clone(), state.node(id).cloned()))
        };
        let Some((settings, node)) = found else {
            return Ok(None);
        };
        match action {
            Action::Wait => Ok(None),
            Action::Propose(command) => Ok(Some(command)),
            Action::Compare { read } => {
                let node = node.ok_or_else(|| NodeError::from(Refused::no_such_node(id)))?;
                if read {
                    baselines::read::record(&self.admin, &node).await?;
                }
                let comparison = baselines::compare_node(&self.admin, &settings.runbook, node);
                Ok(Some(decide::compared(machine, comparison?)))
            }
            Action::Request(request, body) => {
                let audit = self.audit.clone();
                let api = Forwarder::of_rollout(&self.api, settings.user, request, audit);
                match api.send(Method::PUT, id, "states/provision", body).await {
                    Ok(_) => Ok(None),
                    Err(refusal) => Err(AdminError::new(refusal.status, refusal.text)),
                }
            }
        }
    }
}

fn log(machine: &Machine, command: &RolloutCommand) {
    if let RolloutCommand::Advance {
        error: Some(error), ..
    } = command
    {
        let (rollout, node) = (machine.id.rollout, machine.selected.node);
        tracing::warn!(rollout, %node, %error, "a machine of a rollout has failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_does_not_use_up_the_retries_for_errors() {
        let (mut retries, minute) = (Retries::default(), Duration::from_secs(60));
        assert!(retries.allow(StatusCode::SERVICE_UNAVAILABLE, minute * 600));
        assert!(retries.allow(StatusCode::CONFLICT, minute * 6));
        assert!(!retries.allow(StatusCode::BAD_REQUEST, Duration::ZERO));
        assert!(!retries.allow(StatusCode::INTERNAL_SERVER_ERROR, minute * 6));
        assert!(!retries.allow(StatusCode::SERVICE_UNAVAILABLE, OUTAGE_LIMIT));
    }
}
