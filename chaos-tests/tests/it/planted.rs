//! Tests that the simulation detects bugs. Each `Plant` is a deliberate bug. With some seed, that
//! bug must violate the invariant that is meant to catch it.

use crate::seeds::CLEAN_SEEDS;
use baton_chaos_tests::invariants::Violation;
use baton_chaos_tests::plant::Plant;
use baton_chaos_tests::scenario::{Plan, run};
use baton_chaos_tests::world::nemesis::FaultMix;

/// The number of seeds to try. If this many seeds miss a bug, a normal test run with a few seeds
/// would miss the bug too.
const SEEDS_MAX: u64 = 60;

/// Asserts that the planted bug causes such a violation with some seed, and that the same run
/// without the bug has no violations.
fn assert_found(plant: Plant, plan: fn(u64) -> Plan, is_catch: impl Fn(&Violation) -> bool) {
    let violations = |seed, plant| {
        run(Plan {
            plant,
            ..plan(seed)
        })
        .violations
    };
    let seed = (1..=SEEDS_MAX).find(|seed| violations(*seed, plant).iter().any(&is_catch));
    let seed = seed.unwrap_or_else(|| panic!("no seed caught {plant}"));
    if !CLEAN_SEEDS.contains(&seed) || plan(seed) != Plan::of(seed) {
        assert_eq!(violations(seed, Plant::None), [], "seed {seed}");
    }
}

/// Asserts that one of the invariants named in `by` catches the planted bug.
fn assert_caught(plant: Plant, by: &[&str]) {
    assert_found(plant, Plan::of, |one| by.contains(&one.invariant));
}

#[test]
#[ignore = "slow"]
fn commands_that_nobody_asked_for_are_caught() {
    assert_caught(Plant::StrayCommand, &["asked_for"]);
}

#[test]
#[ignore = "slow"]
fn a_member_that_goes_its_own_way_is_caught() {
    assert_caught(Plant::Diverge, &["agreement"]);
}

#[test]
#[ignore = "slow"]
fn conductors_that_do_not_hear_of_a_takeover_are_caught() {
    assert_caught(Plant::DeafFeed, &["healed"]);
}

#[test]
#[ignore = "slow"]
fn machines_that_nobody_reads_are_caught() {
    assert_caught(Plant::NoSync, &["fresh"]);
}

#[test]
#[ignore = "slow"]
fn events_that_two_send_are_caught() {
    assert_caught(Plant::TwoNotifiers, &["notified"]);
}

/// Asserts that `invariant`, an invariant of provisioning flows, catches the planted bug.
fn assert_caught_in_flows(plant: Plant, invariant: &str) {
    // Use many machines in a short run, because the CPU time of a run depends mostly on its length.
    let plan = |seed| Plan {
        machines: 1,
        flow_machines: 24,
        faults_ms: 20_000,
        ..Plan::of(seed)
    };
    assert_found(plant, plan, |one| {
        one.invariant == "flows" && one.message.starts_with(invariant)
    });
}

mod nightly {
    use super::*;

    /// Quicker: `each_invariant_finds_its_planted_bug`.
    #[test]
    #[ignore = "slow"]
    fn flows_that_erase_no_disks_are_caught() {
        assert_caught_in_flows(Plant::SkipErase, "Cleaned");
    }

    /// Quicker: `each_invariant_finds_its_planted_bug`.
    #[test]
    #[ignore = "slow"]
    fn flows_that_leave_ports_behind_are_caught() {
        assert_caught_in_flows(Plant::SkipCleanUp, "NothingLeft");
    }

    /// Quicker: `events_that_two_send_are_caught`.
    #[test]
    #[ignore = "slow"]
    fn events_that_are_lost_are_caught() {
        assert_caught(Plant::LoseEvents, &["notified"]);
    }

    /// Quicker: `a_member_that_goes_its_own_way`.
    #[test]
    #[ignore = "slow"]
    fn disks_that_acknowledge_before_they_sync_are_caught() {
        assert_caught(Plant::AckBeforeSync, &["acknowledged", "agreement"]);
    }

    /// Quicker: `a_member_that_goes_its_own_way`.
    #[test]
    #[ignore = "slow"]
    fn reads_that_are_older_than_what_a_client_was_told_are_caught() {
        assert_caught(Plant::StaleReads, &["acknowledged"]);
    }

    /// Quicker: `commands_that_nobody_asked_for`.
    #[test]
    #[ignore = "slow"]
    fn conductors_that_act_without_a_lease_are_caught() {
        // A conductor has to be cut off while a command waits for the previous one of its machine.
        // With few machines and a long run, about every fourth seed has that.
        let plan = |seed| Plan {
            machines: 3,
            faults_ms: 100_000,
            fault_mix: FaultMix::Isolating,
            ..Plan::of(seed)
        };
        assert_found(Plant::SkipLeaseCheck, plan, |one| {
            one.invariant == "one_commander"
        });
    }
}
