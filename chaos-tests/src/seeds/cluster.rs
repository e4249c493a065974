//! The run of the cluster that a seed chooses, and how its failure is shrunk.

use crate::plan::{BadDay, FaultMix, Plan, Subset};
use crate::protections;
use crate::scenario::{self, Report};
use crate::world::nemesis::Injection;
use baton_flows::rng::Rng;
use tokio::time::Instant;

/// Returns the choices of a seed. Most runs are small, because two short ones find more than one
/// long one.
#[must_use]
pub fn plan(seed: u64) -> Plan {
    let random = &mut Rng::seeded(seed).child("plan");
    let tick_ms = if random.chance(2) {
        1
    } else {
        random.one_of([5, 10, 10])
    };
    let faults = subset(random, Injection::NAMES.len(), 0);
    let base = match random.below(100) {
        0..2 => Plan::with_operations(seed),
        2..4 => Plan::with_nova(seed),
        4..5 => Plan::on(
            random.one_of([BadDay::SwitchedOff, BadDay::ShortOutage, BadDay::Restore]),
            seed,
        ),
        _ => Plan {
            conductors: random.one_of([1, 1, 2, 3, 3, 3, 3, 3, 3, 5]),
            machines: random.one_of([1, 1, 3, 6]),
            flow_machines: random.one_of([0, 0, 0, 0, 2, 2, 2, 4, 6, 6, 12, 24]),
            protected_machines: random.one_of([0, 2, 4, 8]),
            events: subset(random, protections::names().len(), 3),
            faults_ms: 1000 * random.one_of([5, 10, 10, 10, 15, 15, 20, 20, 30, 60]),
            fault_mix: random.one_of([FaultMix::Mixed, FaultMix::Mixed, FaultMix::Isolating]),
            ..Plan::of(seed)
        },
    };
    Plan {
        tick_ms,
        faults,
        ..base
    }
}

fn subset(random: &mut Rng, of: usize, min: u64) -> Subset {
    Subset::of(random.subset(Vec::from_iter(0..of), min))
}

/// Leaves out each fault and each event without which the same invariant is still violated, until
/// the deadline.
pub(super) fn shrink(mut report: Report, deadline: Instant) -> Report {
    let Some(invariant) = report.violations.first().map(|one| one.invariant) else {
        return report;
    };
    let faults: fn(&mut Plan) -> &mut Subset = |plan| &mut plan.faults;
    let events = protections::names().len() * usize::from(report.plan.protected_machines > 0);
    for (subset, count) in [
        (faults, Injection::NAMES.len()),
        (|plan| &mut plan.events, events),
    ] {
        for at in 0..count {
            let mut plan = report.plan;
            if subset(&mut plan).has(at) && Instant::now() < deadline {
                subset(&mut plan).leave_out(at);
                let smaller = scenario::run(plan);
                if smaller.violates(invariant) {
                    report = smaller;
                }
            }
        }
    }
    report
}

/// Describes the sizes and the subsets of a plan.
pub(super) fn describe(plan: &Plan) -> String {
    let members = |subset: Subset, names: &[&'static str]| {
        let members = names.iter().enumerate().filter(|(at, _)| subset.has(*at));
        Vec::from_iter(members.map(|(_, name)| *name))
    };
    let mut text = format!(
        "{} conductors, {} machines, {} with flows, {} s of {} faults in ticks of {} ms: {:?}",
        plan.conductors,
        plan.machines,
        plan.flow_machines,
        plan.faults_ms / 1000,
        plan.fault_mix,
        plan.tick_ms,
        members(plan.faults, &Injection::NAMES),
    );
    if plan.protected_machines > 0 {
        let events = members(plan.events, &protections::names());
        text += &format!("; {} machines with {events:?}", plan.protected_machines);
    }
    text + &plan
        .bad_day
        .map(|day| format!("; {day:?}"))
        .unwrap_or_default()
}
