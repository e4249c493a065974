//! Runs in which nova-compute compares its servers and serves tenants.

use super::seeds::assert_clean;
use baton_chaos_tests::plant::Plant;
use baton_chaos_tests::scenario::{Plan, run};

#[test]
#[ignore = "slow"]
fn novas_comparison_stops_no_machine_that_should_run() {
    // The even seed has `read_back_after`.
    for seed in 1..=2 {
        let trace = assert_clean(Plan::with_nova(seed)).trace;
        for author in ["for the comparison", "for the tenant"] {
            assert!(trace.iter().any(|line| line.contains(author)), "{author}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn obeying_novas_comparison_is_caught() {
    let report = run(Plan {
        plant: Plant::ObeyComparison,
        ..Plan::with_nova(1)
    });
    assert!(report.violates("kept_on"), "{:?}", report.violations);
}

mod nightly {
    use super::*;

    /// Quicker: `novas_comparison_stops_no_machine_that_should_run`.
    #[test]
    #[ignore = "slow"]
    fn nova_with_further_seeds() {
        for seed in 3..=30 {
            assert_clean(Plan::with_nova(seed));
        }
    }

    /// Quicker: `a_run_with_flows_is_the_same_twice`.
    #[test]
    #[ignore = "slow"]
    fn a_run_with_nova_is_the_same_twice() {
        let plan = Plan::with_nova(2);
        assert_eq!(run(plan).digest, run(plan).digest);
    }
}
