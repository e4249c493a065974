//! The same seed gives the same trace. tokio seeds its own random source anew for every runtime, so
//! a run that depended on that source would differ from its repetition.

use baton_chaos_tests::scenario::{Plan, run};
use baton_chaos_tests::trace::first_difference;

fn assert_repeats(plan: Plan) {
    let (one, other) = (run(plan), run(plan));
    assert_eq!(first_difference(&one.trace, &other.trace), None);
    assert_eq!(one.digest, other.digest);
    assert!(
        one.trace.len() > 100,
        "a trace of {} lines shows nothing",
        one.trace.len()
    );
}

#[test]
fn an_election_and_some_proposals_are_the_same_twice() {
    assert_repeats(Plan {
        faults_ms: 0,
        ..Plan::of(1)
    });
}

#[test]
#[ignore = "slow"]
fn a_run_with_flows_is_the_same_twice() {
    assert_repeats(Plan {
        faults_ms: 20_000,
        ..Plan::with_flows(2)
    });
}

mod nightly {
    use super::*;

    /// Quicker: `a_run_with_flows_is_the_same_twice`.
    #[test]
    #[ignore = "slow"]
    fn a_run_full_of_trouble_is_the_same_twice() {
        assert_repeats(Plan::of(5));
    }

    /// Quicker: `a_run_with_flows_is_the_same_twice`.
    #[test]
    #[ignore = "slow"]
    fn a_run_with_fleet_operations_is_the_same_twice() {
        assert_repeats(Plan {
            faults_ms: 10_000,
            ..Plan::with_operations(2)
        });
    }
}
