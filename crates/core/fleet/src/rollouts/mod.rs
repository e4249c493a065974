//! The driver of rollouts. It runs in every conductor, and acts in the one that [`driver`] names.
//!
//! It remembers nothing. Each of its commands and requests names the stage or revision that it is
//! based on, and `apply` refuses it in any other. So it can be lost, repeated or delayed for any
//! time, and a former driver can do no harm.

mod pace;
#[cfg(test)]
mod tests;

use crate::backend::Backend;
use crate::kind::{Failure, Kind as _};
use crate::kinds::baseline::Baseline;
use crate::kinds::deploy::{Deploy, early_boots};
use crate::kinds::release::{self, Release};
use crate::retry;
use crate::runner::{Origin, Runner};
use baton_model::command::{Command, Reply};
use baton_model::ids::ConductorId;
use baton_model::node::provision::ProvisionState::Available;
use baton_model::port::cluster::Proposer;
use baton_model::rollout::{Machine, MachineId, Rollout, RolloutCommand, Stage};
use baton_model::state::{ClusterState, ConductorStatus, StateView};
use baton_model::text::one_line;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

/// Interval for polling this conductor's copy of the records. A machine takes minutes.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The length of a stored error. With it, the errors of the largest rollout fit into a response of
/// 16 MiB. The node's `last_error` has the whole text.
const ERROR_CHARS_MAX: usize = 600;

/// Returns the conductor that drives all rollouts: the first one that has a session.
#[must_use]
pub fn driver(state: &ClusterState) -> Option<ConductorId> {
    let mut conductors = state.conductors().iter();
    let live = conductors.find(|(_, record)| record.status != ConductorStatus::Down);
    live.map(|(id, _)| *id)
}

/// Returns the backend that acts in the name of a user.
pub type BackendOf = dyn Fn(Option<Box<str>>) -> Arc<dyn Backend> + Send + Sync;

/// What the driver needs from its conductor.
#[derive(Clone)]
pub struct Driver {
    /// The id of the conductor.
    pub me: ConductorId,
    /// Its copy of the records.
    pub state: StateView,
    /// Proposes the changes of rollouts.
    pub proposer: Arc<dyn Proposer>,
    /// A rollout outlasts the credentials of its user, who was authorized when starting it.
    pub backend_of: Arc<BackendOf>,
}

impl Driver {
    /// Drives the rollouts whenever it is this conductor's turn, until the future is dropped.
    pub async fn run(self) {
        let mut tasks = JoinSet::new();
        let mut followed = BTreeMap::<MachineId, (AbortHandle, Arc<AtomicBool>)>::new();
        let mut booting = BTreeMap::<u32, AbortHandle>::new();
        loop {
            while tasks.try_join_next().is_some() {}
            // A task that has panicked is started again too.
            followed.retain(|_, (task, _)| !task.is_finished());
            let Some((mut starts, in_progress)) = self.pending() else {
                tasks.abort_all();
                sleep(POLL_INTERVAL).await;
                continue;
            };
            for (id, stage) in in_progress {
                let (_, is_retrying) = followed.entry(id).or_insert_with(|| {
                    let flag = Arc::<AtomicBool>::default();
                    (
                        tasks.spawn(self.clone().follow(id, Arc::clone(&flag))),
                        flag,
                    )
                });
                // If a runbook has broken a BMC, no other machine may get it while that is retried.
                if stage == Stage::Running && is_retrying.load(Relaxed) {
                    starts.remove(&id.rollout);
                }
            }
            booting.retain(|_, task| !task.is_finished());
            for rollout in self.widening() {
                let boot = || tasks.spawn(self.clone().boot_early(rollout.clone()));
                booting.entry(rollout.id).or_insert_with(boot);
            }
            for command in starts.into_values() {
                self.propose(command).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns what there is to do; `None` if another conductor is the driver.
    fn pending(&self) -> Option<Pending> {
        let state = self.state.read();
        driver(&state).filter(|driver| *driver == self.me)?;
        let rollouts = state.rollouts();
        let of_site = crate::places::deployments_of_site(&state);
        let start = |one: &Rollout| Some((one.id, pace::start(rollouts, one, of_site)?));
        let busy = rollouts.iter();
        let busy = busy.filter(|rollout| rollouts.counts(rollout.id).running > 0);
        let machines = busy.flat_map(|rollout| rollouts.machines(rollout.id));
        let in_progress = machines.filter(|machine| machine.stage.is_in_progress());
        Some((
            rollouts.iter().filter_map(start).collect(),
            in_progress.map(|one| (one.id, one.stage)).collect(),
        ))
    }

    /// Returns the deployments that widen, and whose first machines have begun while others wait.
    fn widening(&self) -> Vec<Rollout> {
        let state = self.state.read();
        let rollouts = state.rollouts();
        let has_begun = |one: &&Rollout| {
            one.settings.widened > 0
                && pace::has_turns(rollouts, one.id)
                && rollouts.counts(one.id).running > 0
        };
        rollouts.iter().filter(has_begun).cloned().collect()
    }

    async fn boot_early(self, rollout: Rollout) {
        let settings = &rollout.settings;
        let backend = (self.backend_of)(settings.user.clone());
        if let Some(wanted) = &settings.deployment {
            let kind = Deploy::new(Arc::clone(wanted), backend.provided(), false);
            let pace = pace::OfRollout::new(self.state, &rollout);
            early_boots::run(backend, settings.confirmation, &kind, &pace).await;
        }
    }

    /// Returns whether the command was applied. If not, the driver decides again from the records.
    async fn propose(&self, command: RolloutCommand) -> bool {
        let reply = self.proposer.propose(Command::Rollout(command)).await;
        matches!(reply, Ok(Reply::Done { .. }))
    }

    fn in_progress(&self, id: MachineId) -> Option<(Rollout, Machine)> {
        let state = self.state.read();
        let machine = state
            .rollouts()
            .machine(id)
            .filter(|one| one.stage.is_in_progress())?;
        Some((state.rollouts().get(id.rollout)?.clone(), machine.clone()))
    }

    /// Runs one machine until it has finished, and stores each stage.
    async fn follow(self, id: MachineId, is_retrying: Arc<AtomicBool>) {
        while let Some((rollout, machine)) = self.in_progress(id) {
            let (settings, node) = (&rollout.settings, machine.selected.node);
            is_retrying.store(false, Relaxed);
            let runner = Runner {
                backend: (self.backend_of)(settings.user.clone()),
                confirmed: settings.confirmation,
                origin: Origin::Rollout {
                    machine: machine.clone(),
                    is_retrying: Arc::clone(&is_retrying),
                },
            };
            let result = if let Some(wanted) = &settings.deployment {
                let is_canary =
                    wanted.canary && !pace::is_proven(self.state.copy().rollouts(), &machine);
                let kind = Deploy::new(Arc::clone(wanted), runner.backend.provided(), false);
                let kind = kind.with_canary(is_canary);
                runner.run_stage(node, &kind, machine.stage).await
            } else if settings.erases {
                erase(&runner, &rollout, &machine).await
            } else {
                let kind = Baseline {
                    rollout: &rollout,
                    machine: &machine,
                };
                runner.run_stage(node, &kind, machine.stage).await
            };
            // The log entry that accepts a provision request stores the next stage too.
            if self.in_progress(id).is_none_or(|(_, now)| now != machine) {
                continue;
            }
            if !self.propose(advance(&machine, &result)).await {
                sleep(retry::INTERVAL).await;
            } else if let Err(Failure { text: error, .. }) = result {
                tracing::warn!(rollout = id.rollout, %node, %error, "a machine of a rollout has failed");
            }
        }
    }
}

/// Runs one stage of a machine in a rollout that erases.
async fn erase(
    runner: &Runner,
    rollout: &Rollout,
    machine: &Machine,
) -> Result<Option<Stage>, Failure> {
    let node = machine.selected.node;
    let kind = Release::of_rollout(&*runner.record(node)?, rollout.created_at);
    let next = runner.run_stage(node, &kind, release::Stage::of(machine.stage));
    Ok(next.await?.as_ref().and_then(Release::stored))
}

/// The commands that start machines, by rollout, and the machines in progress.
type Pending = (BTreeMap<u32, RolloutCommand>, Vec<(MachineId, Stage)>);

/// Returns the command that stores the result of a stage.
fn advance(machine: &Machine, result: &Result<Option<Stage>, Failure>) -> RolloutCommand {
    let to = match result {
        Ok(Some(stage)) => *stage,
        Ok(None) if machine.error.is_none() => Stage::Succeeded,
        // The runbook has not begun, so the node is provided again. After that, nobody would know
        // what the machine is like.
        Err(_) if machine.stage == Stage::Starting && machine.selected.state == Available => {
            Stage::Returning
        }
        Err(failure) if !failure.is_counted => Stage::Skipped,
        Ok(None) | Err(_) => Stage::Failed,
    };
    let error = result.as_ref().err();
    RolloutCommand::Advance {
        machine: machine.id,
        from: machine.stage,
        to,
        error: error.map(|failure| one_line(&failure.text, ERROR_CHARS_MAX).into()),
    }
}
