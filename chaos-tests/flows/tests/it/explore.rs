//! Runs a provisioning scenario once without faults, and then again for each pair of a point and a
//! fault. A point is a place where the scenario can be interrupted: a wait, a call to the machine
//! or a service, or a proposal for the Raft log.

use crate::faults::{Fault, Promise};
use crate::scenarios;
use crate::steps;
use baton_engine::interface::Effect;
use baton_flows::invariants::{Invariant, Violation};
use baton_flows::world::{Bug, Point, Scenario, World};
use baton_model::machine::Flow;
use baton_model::node::provision::ProvisionState as State;
use std::collections::BTreeSet;

/// A run in which an invariant did not hold.
pub(crate) struct Finding {
    pub(crate) violation: Violation,
    /// The scenario, the point and the fault.
    location: String,
    trace: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Report {
    flows: usize,
    points: usize,
    runs: usize,
    recovered: Recovered,
    pub(crate) findings: Vec<Finding>,
}

/// Fingerprints of the end states from which an earlier run has already brought the node back to
/// `available`. Later runs need not repeat that recovery.
type Recovered = BTreeSet<String>;

/// Runs the scenario to its end after a fault, and checks the outcome that the manual promises
/// (`promise`). If the node has not reached the state `goal`, ordinary requests must be able to
/// bring it back to `available`.
fn conclude(
    world: &mut World,
    goal: State,
    promise: Promise,
    recovered: &mut Recovered,
) -> Result<(), Violation> {
    world.finish()?;
    let node = world.node();
    let state = node.provision_state;
    let is_complete = state == goal && world.operator.is_done() && world.has_rotated();
    Invariant::AtRest.ensure(
        is_complete || promise == Promise::MayFail,
        format_args!(
            "'{state}', not '{goal}': {:?}, {:?}",
            node.last_error, world.refusal
        ),
    )?;
    if is_complete && !state.is_failed() {
        return Ok(());
    }
    let start = world.fingerprint();
    if recovered.contains(&start) {
        return Ok(());
    }
    world.recover();
    world.finish()?;
    let node = world.node();
    let state = node.provision_state;
    Invariant::AtRest.ensure(
        state == State::Available,
        format_args!(
            "it stays '{state}': {:?}, {:?}",
            node.last_error, world.refusal
        ),
    )?;
    recovered.insert(start);
    Ok(())
}

/// Returns a key that is the same for equivalent points, such as repeated polls. Faults are
/// injected only at the first point with each key.
fn signature(world: &World, point: &Point) -> (String, u64, usize) {
    let what = match point {
        Point::Effect(Effect::Call { call, .. }) => format!("{call:?}"),
        other => format!("{other:?}"),
    };
    (what, world.node().revision.0, world.machine.journal().len())
}

impl Report {
    pub(crate) fn explore(&mut self, scenario: &Scenario, bug: Option<Bug>) {
        self.flows += 1;
        self.recovered.clear();
        let mut world = World::new(scenario);
        world.bug = bug;
        if !self.run(scenario, &world, None) {
            return;
        }
        let mut seen = Vec::new();
        // If the test has inserted a deliberate `bug`, stop at the first finding: it proves that
        // the bug is detected.
        while let Some(point) = world
            .next_point()
            .filter(|_| bug.is_none() || self.findings.is_empty())
        {
            let node = world.node();
            let is_in_flow = node.is_locked()
                || node.provision_state.is_waiting()
                || matches!(point, Point::Effect(Effect::Propose { .. }));
            let signature = signature(&world, &point);
            if is_in_flow && scenario.is_interrupted_at(node) && !seen.contains(&signature) {
                seen.push(signature);
                for fault in Fault::ALL {
                    if fault.applies(world.node(), &point) {
                        self.run(scenario, &world, Some((fault, &point)));
                    }
                }
            }
            world.pass(point);
        }
        self.points += seen.len();
    }

    /// Runs a copy of the world to its end and returns whether all invariants hold. A failed run is
    /// repeated with a trace.
    fn run(&mut self, scenario: &Scenario, world: &World, fault: Option<(Fault, &Point)>) -> bool {
        self.runs += 1;
        let mut run = |world: &mut World| {
            let promise = match fault {
                Some((fault, point)) => fault.inject(world, point.clone())?,
                None => Promise::Completes,
            };
            conclude(world, scenario.goal, promise, &mut self.recovered)
        };
        let Err(violation) = run(&mut world.clone()) else {
            return true;
        };
        let mut traced = world.clone();
        traced.trace = self.findings.is_empty().then(Vec::new);
        let again = run(&mut traced);
        assert_eq!(again.as_ref(), Err(&violation), "runs are deterministic");
        self.findings.push(Finding {
            violation,
            location: format!("{}: {:.200}", scenario.name, format!("{fault:?}")),
            trace: traced.trace.unwrap_or_default(),
        });
        false
    }
}

#[expect(clippy::print_stdout, reason = "the figures of a run")]
fn all_hold(scenarios: impl IntoIterator<Item = Scenario>) {
    let mut report = Report::default();
    for scenario in scenarios {
        report.explore(&scenario, None);
    }
    let (flows, points, runs) = (report.flows, report.points, report.runs);
    println!("{flows} flows, {points} points, {runs} runs");
    assert!(points > flows, "the flows have points");
    if let Some(first) = report.findings.first() {
        let all = report.findings.iter();
        let all: Vec<_> = all
            .map(|one| format!("{}\n    {}", one.location, one.violation))
            .collect();
        let (trace, count) = (first.trace.join("\n"), all.len());
        panic!(
            "{count} runs have failed. The first:\n{trace}\n\nAll:\n{}",
            all.join("\n")
        );
    }
}

/// Generates four tests for each group of scenarios: one for each combination of fast track and
/// `disable_power_off`.
macro_rules! survive_every_interruption {
    ($($group:ident: $scenarios:expr;)*) => {$(
        mod $group {
            use super::*;

            fn always_on() -> impl Iterator<Item = Scenario> {
                let possible = $scenarios.into_iter().filter(|one| !one.switches_off);
                possible.map(|one| one.with_power_off_disabled())
            }

            #[test]
            #[ignore = "slow"]
            fn survive_every_interruption() {
                all_hold($scenarios);
            }

            #[test]
            #[ignore = "slow"]
            fn with_both() {
                all_hold(always_on().map(|one| one.with_fast_track()));
            }

            mod nightly {
                use super::*;

                /// Quicker: `with_both`.
                #[test]
                #[ignore = "slow"]
                fn with_fast_track() {
                    all_hold($scenarios.iter().map(Scenario::with_fast_track));
                }

                /// Quicker: `with_both`.
                #[test]
                #[ignore = "slow"]
                fn with_disable_power_off() {
                    all_hold(always_on());
                }
            }
        }
    )*};
}

#[test]
fn password_changes_survive_every_interruption() {
    all_hold(crate::passwords::scenarios());
}

#[test]
fn kexec_survives_every_interruption() {
    for scenario in scenarios::kexec() {
        let mut world = World::new(&scenario);
        assert_eq!(world.finish(), Ok(()));
        assert_eq!(world.machine.count(&baton_flows::machine::Event::Kexec), 1);
    }
    all_hold(scenarios::kexec());
}

#[test]
#[ignore = "slow"]
fn early_boots_survive_every_interruption() {
    all_hold(crate::early_boots::scenarios());
}

#[test]
#[ignore = "slow"]
fn verify_steps_and_power_offs_after_failures_survive_every_interruption() {
    all_hold(crate::options::scenarios());
}

survive_every_interruption! {
    deployments: scenarios::deployments();
    cleaning_and_inspection: scenarios::free_machines();
    work_on_instances: scenarios::instances();
    early_ends: scenarios::early_ends();
    clean_steps: steps::scenarios(Flow::Clean);
    deploy_steps: steps::scenarios(Flow::Deploy);
    service_steps: steps::scenarios(Flow::Service);
}
