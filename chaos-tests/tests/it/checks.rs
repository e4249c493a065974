//! Searches for a check that costs its command (`docs/develop/chaos.md`). Each power action runs
//! once on a sound BMC, and then again for each flaw of each further request that it has sent. So a
//! new check needs no new test.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

mod bmc;
mod run;

use baton_bmc_sim::journal::Edge;
use baton_model::node::power::Caller::{
    Compute, Emergency, Fence, Fleet, Operator, Program, Relative,
};
use baton_model::node::power::PowerRequest::{Off, On, Reboot};
use bmc::{Flaw, Model};
use run::{Action, Case, Outcome, Variant};
use std::time::Duration;

/// The BMC for which the budgets are stated.
const LATENCY: Duration = Duration::from_millis(200);
const BUDGET: Duration = Duration::from_secs(10);
const EMERGENCY_BUDGET: Duration = Duration::from_secs(2);

fn actions() -> Vec<Action> {
    let mut all = vec![
        Action::Request(Emergency, Off),
        Action::Request(Fence, Off),
        Action::Restart(None),
        Action::Restart(Some(Compute)),
        Action::Restart(Some(Program)),
        Action::RebootStep,
    ];
    for caller in [Operator, Compute, Program, Fleet, Relative] {
        all.extend([On, Off, Reboot].map(|request| Action::Request(caller, request)));
    }
    all
}

fn cases(model: Model, latency: Duration) -> impl Iterator<Item = Case> {
    let conditions = [(false, false), (true, false), (false, true), (true, true)];
    let all = actions().into_iter().flat_map(move |action| {
        conditions.map(|(follows_takeover, has_failed_fan)| Case {
            model,
            action,
            latency,
            follows_takeover,
            has_failed_fan,
            has_bug: false,
        })
    });
    all.filter(|case| match case.action {
        // Power sync leaves a machine with a failed fan off.
        Action::Restart(None) => !case.has_failed_fan,
        // To save CPU time, these get both conditions or neither.
        Action::Request(Operator | Program | Fleet | Relative, _)
        | Action::Request(Compute, Off) => case.follows_takeover == case.has_failed_fan,
        _ => true,
    })
}

/// Whether a request serves the check for running firmware updates, which has no budget before the
/// first command.
fn looks_for_updates(request: &str) -> bool {
    ["/Managers", "/TaskService", "/JobService", "/UpdateService"]
        .iter()
        .any(|part| request.contains(part))
}

/// Returns what is wrong at the machine. `control` is the same action without checks.
fn judge(case: Case, variant: &Variant, outcome: &Outcome, control: &Outcome) -> Option<String> {
    let (request, flaw) = match variant {
        Variant::Flawed(request, flaw) => (request.as_str(), Some(*flaw)),
        Variant::Control | Variant::Sound => ("", None),
    };
    let wanted: &[Edge] = match case.action {
        Action::Request(_, Off) => &[Edge::Off],
        Action::Request(_, On) | Action::Restart(_) => &[Edge::On],
        Action::Request(..) | Action::RebootStep => &[Edge::Off, Edge::On],
    };
    let edges = Vec::from_iter(outcome.edges.iter().map(|(edge, _)| *edge));
    if wanted == [Edge::On] && request.contains("/LeakDetectors/") {
        // A detector that is gone is looked for, and the other one is found.
        let may_start = flaw == Some(Flaw::Missing);
        return (!edges.is_empty() && !may_start)
            .then(|| "it was started although a known detector is unreadable".to_owned());
    }
    // Get System GUID has responded before, so the identity is in doubt now.
    let is_unproven = request == "IPMI 06 37" && !case.follows_takeover;
    if case.action == Action::Request(Fence, Off) && is_unproven && edges.is_empty() {
        return None;
    }
    if edges != wanted {
        let error = outcome.error.as_deref().unwrap_or("no error");
        return Some(format!("its power changes are {edges:?}: {error}"));
    }
    let took = |one: &Outcome| one.edges.last().map(|(_, at)| *at).unwrap_or_default();
    let off = |one: &Outcome| took(one) - one.edges.first().map(|(_, at)| *at).unwrap_or_default();
    if off(outcome) > off(control) + BUDGET {
        return Some(format!("it was off for {:?}", off(outcome)));
    }
    let budget = match case.action {
        _ if case.latency > LATENCY => return None,
        Action::Request(Emergency | Fence, _) => EMERGENCY_BUDGET,
        Action::Restart(None) => return None,
        _ if looks_for_updates(request) => return None,
        _ => BUDGET,
    };
    let added = took(outcome).saturating_sub(took(control));
    (added > budget).then(|| format!("the checks took {added:?}"))
}

/// Returns the violations.
fn search(cases: impl Iterator<Item = Case>, flaws: &[Flaw]) -> Vec<String> {
    let (mut violations, mut runs) = (Vec::new(), 0);
    for case in cases {
        let (control, sound) = (case.run(Variant::Control), case.run(Variant::Sound));
        let mut check = |variant: Variant, outcome: &Outcome| {
            let wrong = judge(case, &variant, outcome, &control);
            violations.extend(wrong.map(|wrong| format!("{wrong}; {variant:?}, {case:?}")));
            runs += 1;
        };
        check(Variant::Sound, &sound);
        // All Redfish models have the same lists of tasks.
        let is_repeated = |one: &str| case.model != Model::AirCooled && looks_for_updates(one);
        for request in sound.further.iter().filter(|one| !is_repeated(one)) {
            for flaw in flaws {
                let variant = Variant::Flawed(request.clone(), *flaw);
                check(variant.clone(), &case.run(variant));
            }
        }
    }
    assert!(runs > 0);
    violations
}

fn assert_no_violation(cases: impl Iterator<Item = Case>, flaws: &[Flaw]) {
    let violations = search(cases, flaws);
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

const FLAWS: [Flaw; 4] = [Flaw::Hangs, Flaw::Refused, Flaw::Missing, Flaw::Nonsense];

#[test]
#[ignore = "slow"]
fn no_check_costs_a_command_over_ipmi() {
    assert_no_violation(cases(Model::Ipmi, LATENCY), &FLAWS);
}

#[test]
#[ignore = "slow"]
fn no_check_costs_a_command_of_an_air_cooled_machine() {
    assert_no_violation(cases(Model::AirCooled, LATENCY), &FLAWS);
}

#[test]
#[ignore = "slow"]
fn no_check_costs_a_command_of_a_liquid_cooled_machine() {
    assert_no_violation(cases(Model::LiquidCooled, LATENCY), &FLAWS);
}

#[test]
#[ignore = "slow"]
fn no_check_costs_a_command_of_a_machine_with_many_chassis() {
    let slow = cases(Model::Gb200, Duration::from_secs(1));
    assert_no_violation(cases(Model::Gb200, LATENCY).chain(slow), &[]);
}

#[test]
fn the_search_finds_a_planted_check_that_fails_its_command() {
    let stops = cases(Model::AirCooled, LATENCY).take(1);
    let planted = stops.map(|case| Case {
        has_bug: true,
        ..case
    });
    let violations = search(planted, &[Flaw::Hangs]);
    assert!(
        matches!(&*violations, [one] if one.contains("Board1") && one.contains("power changes are []")),
        "{violations:?}"
    );
}
