//! One run of the simulation: a cluster is started, machines are enrolled, faults are injected and
//! undone, everything heals, and the invariants are checked.

use crate::bad_days;
use crate::flows::FlowMachine;
use crate::invariants::{self, Violation, unhealed, unsettled};
pub use crate::plan::{BadDay, Plan};
use crate::protections::Protections;
use crate::workload::{Call, ClientRequest, ClientResult};
use crate::world::World;
use crate::world::nemesis::Nemesis;
use baton_flows::judge::Excuses;
use baton_model::node::provision::ProvisionState;
use std::collections::BTreeMap;

/// The time limit for the first leader election and for all conductors to open their sessions with
/// the cluster.
const FOUNDING_LIMIT_MS: u64 = 20_000;

/// How long the enrolment of all machines may take.
const ENROLMENT_LIMIT_MS: u64 = 30_000;

/// The time limit for healing after the faults have ended. It is enough for conductors to open new
/// sessions and take over nodes, for a node to recover from a power fault, and for one power change
/// after that recovery.
const HEALING_LIMIT_MS: u64 = 90_000;

/// The time limit for provisioning flows to reach a stable state after the cluster has healed. It
/// is enough for one callback timeout plus a clean-up that pauses for 120 s.
const SETTLING_LIMIT_MS: u64 = 240_000;

/// How long the cluster must stay healthy after the flows have settled: enough for power sync to
/// read every machine twice.
const STEADY_MS: u64 = 7_000;

/// The results of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// The parameters of the run.
    pub plan: Plan,
    /// The violated invariants; empty for a good run.
    pub violations: Vec<Violation>,
    /// The whole trace.
    pub trace: Vec<String>,
    /// The trace's hash.
    pub digest: u64,
    /// Simulated milliseconds.
    pub lasted_ms: u64,
    /// The number of committed Raft log entries.
    pub entries: u64,
    /// Commands that reached machines.
    pub commands: usize,
    /// The number of client requests, by kind of result.
    pub results: BTreeMap<&'static str, u64>,
    /// The number of injected faults, by kind.
    pub injections: BTreeMap<&'static str, u64>,
    /// The flows that have reached their target, by kind.
    pub completed: BTreeMap<&'static str, u64>,
    /// The flows that have ended early, by kind.
    pub ended_early: BTreeMap<&'static str, u64>,
    /// The number of successful requests, other than flows, by the users of the machines that run
    /// flows, by kind.
    pub user_requests: BTreeMap<&'static str, u64>,
    /// The number of requests for networks and volumes that arrived after the sending conductor had
    /// lost the node's lock.
    pub late_requests: usize,
    /// The excuses that the judge of the guarantees has used.
    pub excuses: Excuses,
}

impl Report {
    /// Whether the run has violated the invariant of this name.
    #[must_use]
    pub fn violates(&self, invariant: &str) -> bool {
        self.violations.iter().any(|one| one.invariant == invariant)
    }
}

/// Runs a plan.
#[must_use]
pub fn run(plan: Plan) -> Report {
    let mut world = World::new(plan);
    let mut violations = Vec::new();
    let mut protections = Protections::new(plan);
    if let Err(message) =
        prologue(&mut world).and_then(|()| protections.enroll(&mut world, plan.protected_machines))
    {
        violations.push(Violation {
            invariant: "healed",
            message,
        });
    } else {
        match plan.bad_day {
            Some(day) => {
                let result = bad_days::run(&mut world, plan, day);
                for host in world.hosts() {
                    world.start(host);
                }
                let invariant = "bad_day";
                violations =
                    result.unwrap_or_else(|message| vec![Violation { invariant, message }]);
            }
            None => run_with_faults(&mut world, plan, &mut protections),
        }
        settle(&mut world, &mut protections);
        violations.extend(invariants::check(&world));
    }
    for violation in &violations {
        world.trace().log(format_args!("VIOLATION of {violation}"));
    }
    report(&world, plan, violations)
}

/// Starts the cluster and enrolls every machine, without any faults.
///
/// # Errors
/// The step that has timed out.
pub fn prologue(world: &mut World) -> Result<(), String> {
    for host in world.hosts() {
        world.start(host);
    }
    let founded = world.wait(FOUNDING_LIMIT_MS, 50, |world| {
        let conductors = world.conductors();
        let live = conductors.values().filter(|conductor| {
            let session = conductor.actors.lease().session();
            conductor.state.read().is_live(session)
        });
        live.count() == world.hosts().len()
    });
    if !founded {
        return Err(format!(
            "the cluster was not founded within {FOUNDING_LIMIT_MS} ms"
        ));
    }
    let enrolled = world.wait(ENROLMENT_LIMIT_MS, 250, |world| {
        let nodes = world.workload.nodes().to_vec();
        let mut done = !world
            .fleet()
            .each(FlowMachine::is_enrolled)
            .contains(&false);
        for (node, _) in nodes {
            let record = world.oracle().newest(node);
            let request = match record.as_deref() {
                None => ClientRequest::Create,
                Some(record) if record.provision_state == ProvisionState::Enroll => {
                    ClientRequest::Manage
                }
                Some(record) if record.intent.is_none() && record.power_state.is_some() => continue,
                Some(_) => {
                    done = false;
                    continue;
                }
            };
            done = false;
            let now = world.now();
            world.send_request(now, node, request);
        }
        done
    });
    if !enrolled {
        return Err(format!(
            "the machines were not enrolled within {ENROLMENT_LIMIT_MS} ms: {}",
            unhealed(world).join("; ")
        ));
    }
    Ok(())
}

/// Runs the clients while the nemesis injects faults, and then undoes the faults.
fn run_with_faults(world: &mut World, plan: Plan, protections: &mut Protections) {
    let trouble_ms = plan.faults_ms;
    world.clients_work = true;
    if trouble_ms > 0 {
        let now = world.now();
        world.nemesis.enable(now, plan.fault_mix);
    }
    world.wait(trouble_ms.max(5_000), 20, |world| {
        protections.tick(world);
        false
    });
    Nemesis::heal(world);
    world.clients_work = false;
}

/// Waits until everything has healed, and stays so.
fn settle(world: &mut World, protections: &mut Protections) {
    let healed = world.wait(HEALING_LIMIT_MS, 100, |world| {
        protections.tick(world);
        unhealed(world).is_empty()
    });
    let mut is_quiet = |world: &mut World| {
        protections.tick(world);
        let is_judged =
            |one: &FlowMachine| one.violated_at.is_some() || one.final_judge().verdict().is_ok();
        unhealed(world).is_empty()
            && world.users.are_idle()
            && protections.are_idle()
            && !world.fleet().each(is_judged).contains(&false)
            && unsettled(world).is_empty()
    };
    if healed {
        world.trace().log("everything has healed");
        world.wait(SETTLING_LIMIT_MS, 100, &mut is_quiet);
        // Keep running, because the next round of power sync may still find a machine that differs
        // from its record.
        world.wait(STEADY_MS, 1000, |_| false);
        world.wait(STEADY_MS, 100, is_quiet);
    }
}

fn report(world: &World, plan: Plan, violations: Vec<Violation>) -> Report {
    let mut answers = BTreeMap::new();
    for call in world.workload.history().all().values() {
        *answers.entry(kind_of(call)).or_default() += 1;
    }
    let (mut completed, mut ended_early) = (BTreeMap::new(), BTreeMap::new());
    for outcome in world.fleet().each(|one| one.outcomes.clone()).concat() {
        let counts = if outcome.is_complete {
            &mut completed
        } else {
            &mut ended_early
        };
        *counts.entry(outcome.kind.name()).or_default() += 1;
    }
    let machines = world.farm().machines();
    let mut excuses = Excuses::default();
    world
        .fleet()
        .each(|one| excuses.extend(one.final_judge().take_excuses()));
    Report {
        plan,
        violations,
        trace: world.trace().lines(),
        digest: world.trace().digest(),
        lasted_ms: world.now(),
        entries: world.oracle().last_index(),
        commands: machines.iter().map(|machine| machine.ledger.len()).sum(),
        results: answers,
        injections: world.nemesis.made.clone(),
        completed,
        ended_early,
        user_requests: world.users.done.clone(),
        late_requests: world.fleet().each(FlowMachine::late_requests).iter().sum(),
        excuses,
    }
}

const fn kind_of(call: &Call) -> &'static str {
    match &call.result {
        None => "unanswered",
        Some((_, ClientResult::Done(_))) => "done",
        Some((_, ClientResult::Value(_))) => "read",
        Some((_, ClientResult::Refused(_))) => "refused",
        Some((_, ClientResult::Unknown(_))) => "unknown",
    }
}
