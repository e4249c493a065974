//! Tests of slow clusters. Only its seed determines the fault of a run.

use super::seeds::assert_clean;
use baton_chaos_tests::plant::Plant;
use baton_chaos_tests::scenario::{Plan, run};

/// A seed, and the fault that it has with three conductors.
type Case = (u64, &'static str);

const STALL: Case = (49, "Disk, scope: All, delay_ms: 19920, is_lasting: false");
const SLOW_DISKS: Case = (84, "Disk, scope: All, delay_ms: 1541, is_lasting: true");
const SLOW_LINKS: Case = (287, "Link, scope: All, delay_ms: 276, is_lasting: true");
const OUTAGE: Case = (167, "Link, scope: All, delay_ms: 1569, is_lasting: false");
const ELECTION: Case = (345, "delay_ms: 1784, is_lasting: true, election_ms: Some");

fn survives(cases: &[Case]) {
    for (seed, fault) in cases {
        let trace = assert_clean(Plan::with_slowness(*seed, 3)).trace;
        assert!(
            trace.iter().any(|line| line.contains(fault)),
            "seed {seed} has another fault"
        );
    }
}

fn is_caught(plant: Plant, (seed, _): Case, invariant: &str) {
    let report = run(Plan {
        plant,
        ..Plan::with_slowness(seed, 3)
    });
    assert!(
        report.violates(invariant),
        "{plant}: {:?}",
        report.violations
    );
}

#[test]
#[ignore = "slow"]
fn slow_disks_repeat_nothing_and_prevent_no_election_or_stop() {
    survives(&[STALL, SLOW_DISKS, ELECTION]);
    assert_clean(Plan::with_slowness(STALL.0, 1));
}

#[test]
#[ignore = "slow"]
fn disks_beyond_the_limit_undo_no_stop_and_cause_no_false_refusal() {
    survives(&[
        (395, "Disk, scope: All, delay_ms: 7097, is_lasting: true"),
        (738, "Disk, scope: All, delay_ms: 6882, is_lasting: true"),
        (745, "Disk, scope: All, delay_ms: 16211, is_lasting: true"),
    ]);
}

#[test]
#[ignore = "slow"]
fn slow_links_move_no_node() {
    survives(&[SLOW_LINKS, OUTAGE]);
}

#[test]
#[ignore = "slow"]
fn the_others_replace_one_slow_conductor() {
    survives(&[
        (
            924,
            "Link, scope: Follower, delay_ms: 353, is_lasting: true",
        ),
        (854, "Link, scope: Leader, delay_ms: 530, is_lasting: true"),
        (15, "Cpu, scope: Leader, delay_ms: 2554, is_lasting: false"),
    ]);
}

#[test]
#[ignore = "slow"]
fn work_that_is_done_twice_is_caught() {
    is_caught(Plant::GiveUpEarly, STALL, "once");
}

mod nightly {
    use super::*;

    /// Quicker: `work_that_is_done_twice_is_caught`.
    #[test]
    #[ignore = "slow"]
    fn each_check_of_a_slow_cluster_finds_its_planted_bug() {
        is_caught(Plant::DropLateRenewals, SLOW_LINKS, "progress");
        is_caught(Plant::GiveUpSessions, OUTAGE, "nodes_stay");
        is_caught(Plant::NeverAlone, ELECTION, "stopped_in_time");
    }

    /// Quicker: `the_others_replace_one_slow_conductor`.
    #[test]
    #[ignore = "slow"]
    fn clusters_of_each_size_survive_further_seeds_of_slowness() {
        for (seed, conductors) in (1..=60).zip([1, 3, 5].into_iter().cycle()) {
            assert_clean(Plan::with_slowness(seed, conductors));
        }
    }
}
