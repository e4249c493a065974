//! Fixed seeds that must run without violations.

use baton_chaos_tests::flows::Kind;
use baton_chaos_tests::scenario::{Plan, Report, run};
use baton_chaos_tests::seeds::{self, Arguments};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// The seeds whose [`Plan::of`] has a test of its own.
pub(crate) const CLEAN_SEEDS: RangeInclusive<u64> = 1..=6;

pub(crate) fn assert_clean(plan: Plan) -> Report {
    let report = run(plan);
    let tail = report.trace.len().saturating_sub(40);
    let end = report.trace.get(tail..).unwrap_or_default().join("\n");
    assert!(
        report.violations.is_empty(),
        "seed {} broke {:#?}\nthe end of its trace:\n{end}",
        plan.seed,
        report.violations
    );
    report
}

#[test]
#[ignore = "slow"]
fn a_handful_of_seeds_breaks_nothing() {
    let mut done = 0;
    let mut commands = 0;
    let (mut digests, mut traces) = (BTreeSet::new(), BTreeSet::new());
    for seed in CLEAN_SEEDS {
        let report = assert_clean(Plan::of(seed));
        assert!(digests.insert(report.digest), "the digest of seed {seed}");
        // The first line names the seed.
        let is_new = traces.insert(Vec::from_iter(report.trace.into_iter().skip(1)));
        assert!(is_new, "seed {seed} repeats the trace of another seed");
        done += report.results.get("done").copied().unwrap_or(0);
        commands += report.commands;
    }
    assert!(
        done > 200 && commands > 60,
        "only {done} requests were done and {commands} commands sent: trouble leaves no room for work"
    );
}

#[test]
fn one_conductor_alone_loses_nothing_either() {
    assert_clean(Plan {
        conductors: 1,
        ..Plan::of(3)
    });
}

#[test]
#[ignore = "slow"]
fn flows_complete_in_a_cluster_with_faults() {
    assert!(!assert_clean(Plan::with_flows(1)).completed.is_empty());
}

fn assert_clean_seeds(arguments: &Arguments) {
    let tally = seeds::run(arguments);
    assert!(tally.seeds > 0 && tally.failures.is_empty(), "{tally}");
}

#[test]
#[ignore = "slow"]
fn seeds_that_choose_their_own_plans_break_nothing() {
    assert_clean_seeds(&Arguments {
        seed: Some(1),
        runs: Some(4),
        ..Arguments::default()
    });
}

/// A deployment ends while a stop without a majority has switched its machine off.
#[test]
#[ignore = "slow"]
fn a_stop_without_a_majority_can_overtake_the_last_commit_of_a_flow() {
    assert_clean(seeds::cluster::plan(1_799_163_861_988));
}

mod nightly {
    use super::*;

    /// Quicker: `seeds_that_choose_their_own_plans`.
    #[test]
    #[ignore = "slow"]
    fn new_seeds_break_nothing() {
        assert_clean_seeds(&Arguments {
            minutes: Some(10),
            ..Arguments::default()
        });
    }

    /// Quicker: `flows_complete_in_a_cluster_with_faults`.
    #[test]
    #[ignore = "slow"]
    fn flows_of_every_kind_complete_and_no_interruption_breaks_an_invariant() {
        // Any change of timing gives a seed another course. So a case that the first five seeds
        // miss is looked for in further ones.
        let mut further = (6..=12).map(Plan::with_flows).map(assert_clean);
        let mut reports: Vec<Report> = (1..=5).map(Plan::with_flows).map(assert_clean).collect();
        let mut find = |what: &str, has_it: &dyn Fn(&Report) -> bool| {
            while !reports.iter().any(has_it) {
                reports.push(
                    further
                        .next()
                        .unwrap_or_else(|| panic!("no seed had this: {what}")),
                );
            }
        };
        for name in Kind::ALL.map(Kind::name) {
            find(name, &|report| report.completed.contains_key(name));
        }
        for name in ["abort", "broken lock", "maintenance", "power"] {
            find(name, &|report| report.user_requests.contains_key(name));
        }
        find("a late request", &|report| report.late_requests > 0);
        for report in &reports {
            let seed = report.plan.seed;
            assert!(
                !report.completed.is_empty(),
                "seed {seed} completed no flow"
            );
        }
    }
}
