//! Fleet operations run while other users stop and claim their machines: first under the random
//! faults of the simulation, and then while the majority of the conductors is lost.

use super::script::Script;
use crate::invariants::unhealed;
use crate::operations::{self, Action, Attempt, IMAGE, Interference, Operation};
use crate::trace::short;
use crate::world::World;
use crate::world::nemesis::Nemesis;
use crate::world::net::Host;
use baton_flows::rng::Rng;
use baton_model::ids::NodeId;
use baton_model::node::provision::ProvisionState::{Active, Available, Manageable};
use baton_model::node::record::NodeRecord;

const ACTIONS: [Action; 5] = [
    Action::DetachedDeploy,
    Action::Baseline,
    Action::Deploy,
    Action::Reboot,
    Action::On,
];

/// The interval at which the users act. It is shorter than a commit and a call to a BMC together.
const POLL_MS: u64 = 20;

/// The pause before an interference is tried again.
const RETRY_MS: u64 = 1000;

/// The time limit for an operation in a healthy cluster: three machines that each run into a
/// callback timeout twice.
const END_LIMIT_MS: u64 = 240_000;

/// An operation, and what is planned against it.
struct Run {
    operation: Operation,
    starts_at: u64,
    users: Vec<User>,
}

/// Somebody who tries an interference until it succeeds.
struct User {
    node: NodeId,
    interference: Interference,
    at: u64,
    attempt: Option<Attempt>,
}

pub(super) fn run(script: &mut Script<'_>) -> Result<(), String> {
    let (plan, random) = (
        script.plan,
        &mut Rng::seeded(script.plan.seed).child("operations"),
    );
    operations::prepare(script.world)?;
    let first = add(script.world, random)?;
    let second = add(script.world, random)?;

    let now = script.world.now();
    script.world.nemesis.enable(now, plan.fault_mix);
    let mut all = under_faults(script.world, random, first, plan.faults_ms);
    Nemesis::heal(script.world);
    script.wait_until("the cluster has healed", |script| {
        unhealed(script.world).is_empty() && script.world.is_whole()
    })?;
    all.extend(without_majority(script, random, second)?);

    for operation in all.iter().filter(|one| one.is_confirmed()) {
        let has_ended = |world: &mut World| operation.results(world).is_some();
        if !script.world.wait(END_LIMIT_MS, 2000, has_ended) {
            return Err(format!("{:?} does not end", operation.action));
        }
        deployed_once(script.world, operation)?;
    }
    Ok(())
}

/// Adds three machines for each action.
fn add(world: &mut World, random: &mut Rng) -> Result<Vec<Operation>, String> {
    let operations = ACTIONS.into_iter().map(|action| {
        let mut any = || {
            *random
                .pick(&[Manageable, Available, Active])
                .unwrap_or(&Active)
        };
        Operation::new(world, action, &[any(), any(), Available])
    });
    operations.collect()
}

fn any_host(world: &World, random: &mut Rng) -> Host {
    let hosts: Vec<Host> = world.conductors().into_keys().collect();
    random.pick(&hosts).copied().unwrap_or(1)
}

/// Starts the operations in the first half of `span_ms`, and interferes with most machines.
fn under_faults(
    world: &mut World,
    random: &mut Rng,
    operations: Vec<Operation>,
    span_ms: u64,
) -> Vec<Operation> {
    let plan = |operation| {
        Run::new(
            operation,
            world.now() + random.between(0, span_ms / 2),
            random,
        )
    };
    let mut runs: Vec<Run> = operations.into_iter().map(plan).collect();
    world.wait(span_ms, POLL_MS, |world| {
        runs.iter_mut().for_each(|run| run.tick(world, random));
        false
    });
    runs.into_iter().map(|run| run.operation).collect()
}

impl Run {
    fn new(operation: Operation, starts_at: u64, random: &mut Rng) -> Self {
        // About the time until the last machine has its turn.
        let span_ms = match operation.action {
            Action::On | Action::Reboot => 5_000,
            _ => 25_000,
        };
        let user = |node: &NodeRecord| {
            let interference = match random.below(3) {
                0 => return None,
                1 if node.provision_state == Available => Interference::Instance,
                _ => Interference::Stop,
            };
            Some(User {
                node: node.id,
                interference,
                at: starts_at + random.below(span_ms),
                attempt: None,
            })
        };
        Self {
            users: operation.nodes.iter().filter_map(user).collect(),
            operation,
            starts_at,
        }
    }

    fn tick(&mut self, world: &World, random: &mut Rng) {
        // The request is never repeated: a lost one could be confirmed after an interference.
        if self.operation.response.is_none() && world.now() >= self.starts_at {
            self.operation.start(world, any_host(world, random));
        }
        if self.operation.is_confirmed() {
            self.users.retain_mut(|user| !user.tick(world, random));
        }
    }
}

impl User {
    /// Returns whether the interference has succeeded.
    fn tick(&mut self, world: &World, random: &mut Rng) -> bool {
        if self.attempt.is_none() && world.now() >= self.at {
            let state = world
                .fleet()
                .with(self.node, |one| one.node().provision_state);
            if self.interference == Interference::Stop || state == Available {
                let host = any_host(world, random);
                self.attempt = Some(self.interference.attempt(world, host, self.node));
            }
        }
        let result = self.attempt.as_mut().and_then(|one| one.poll(world));
        if result == Some(false) {
            (self.attempt, self.at) = (None, world.now() + RETRY_MS);
        }
        result == Some(true)
    }
}

/// Starts the operations, kills all conductors but one, and has that one stop half of the machines.
/// There are no other faults, because a majority that cannot reach it may start the machines.
fn without_majority(
    script: &mut Script<'_>,
    random: &mut Rng,
    mut operations: Vec<Operation>,
) -> Result<Vec<Operation>, String> {
    let mut others = script.world.hosts();
    let survivor = any_host(script.world, random);
    others.retain(|host| *host != survivor);
    for operation in &mut operations {
        // A rollout must outlast the conductor of its client. The others could not.
        let doomed = others.first().filter(|_| operation.action.is_rollout());
        operation.start(script.world, *doomed.unwrap_or(&survivor));
        script.wait_until("an operation is confirmed", |_| operation.is_confirmed())?;
        script.pass(random.between(200, 3000));
    }
    let world = &mut *script.world;
    world
        .trace()
        .log(format_args!("NEMESIS kills conductors {others:?}"));
    others.iter().for_each(|host| world.kill(*host));
    let nodes = operations.iter().flat_map(|one| &one.nodes);
    let stop =
        |node: &NodeRecord| Interference::StopWithoutMajority.attempt(world, survivor, node.id);
    let mut stops: Vec<Attempt> = nodes.filter(|_| random.chance(50)).map(stop).collect();
    let are_stopped = world.wait(END_LIMIT_MS, POLL_MS, |world| {
        stops.retain_mut(|stop| stop.poll(world) != Some(true));
        stops.is_empty()
    });
    others.iter().for_each(|host| world.start(*host));
    let failed = || format!("{} stops without a majority have failed", stops.len());
    are_stopped.then_some(operations).ok_or_else(failed)
}

/// Checks that no machine has got the image twice, and that a detached deployment has left none out
/// without a reason.
fn deployed_once(world: &mut World, operation: &Operation) -> Result<(), String> {
    if !matches!(operation.action, Action::Deploy | Action::DetachedDeploy) {
        return Ok(());
    }
    let (results, history) = (operation.results(world), world.oracle().nodes());
    for (node, result) in operation.nodes.iter().zip(results.unwrap_or_default()) {
        let (writes, is_interfered) = world.fleet().with(node.id, |one| {
            (one.writes_of(IMAGE).count(), one.is_interfered)
        });
        // Faults can make a flow fail, and a silent BMC causes maintenance.
        let mut records = history[&node.id]
            .iter()
            .filter_map(|one| one.record.as_ref());
        let has_failed = records.any(|one| one.maintenance || one.provision_state.is_failed());
        let must_succeed = operation.rollout().is_some() && !has_failed;
        let is_success = result == Some(true);
        if writes > 1
            || !is_interfered && (must_succeed || is_success) && !(writes == 1 && is_success)
        {
            let name = short(node.id);
            return Err(format!(
                "machine {name} was deployed {writes} times; reported as a success: {result:?}"
            ));
        }
    }
    Ok(())
}
