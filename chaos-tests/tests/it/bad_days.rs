//! Tests of events that hit a whole rack (`BadDay`), during which conductors are also killed.

use super::seeds::assert_clean;
use baton_chaos_tests::plant::Plant;
use baton_chaos_tests::scenario::{BadDay, Plan, run};

fn survives(day: BadDay) {
    let report = assert_clean(Plan::on(day, 1));
    assert!(report.injections["kill"] >= 2, "{:?}", report.injections);
}

#[test]
#[ignore = "slow"]
fn technicians_switch_a_rack_off() {
    survives(BadDay::SwitchedOff);
}

#[test]
#[ignore = "slow"]
fn a_hold_keeps_a_rack_off_for_planned_work() {
    survives(BadDay::PlannedWork);
}

#[test]
#[ignore = "slow"]
fn the_power_returns_at_once() {
    survives(BadDay::ShortOutage);
}

#[test]
#[ignore = "slow"]
fn the_power_returns_after_all_nodes_have_a_fault() {
    survives(BadDay::LongOutage);
}

#[test]
#[ignore = "slow"]
fn a_restore_gives_no_running_machine_away() {
    survives(BadDay::Restore);
}

/// Runs the event `day` with a dozen machines instead of forty. In the tests below, conductors
/// decide for each node separately, so forty machines would test nothing more.
fn a_dozen_survive(day: BadDay) {
    let report = assert_clean(Plan {
        machines: 12,
        ..Plan::on(day, 1)
    });
    assert!(report.injections["kill"] >= 2, "{:?}", report.injections);
}

#[test]
#[ignore = "slow"]
fn nodes_leave_a_conductor_without_a_route_and_return() {
    a_dozen_survive(BadDay::BrokenRoute);
}

#[test]
#[ignore = "slow"]
fn a_dead_rack_moves_no_node_and_gets_few_more_calls() {
    a_dozen_survive(BadDay::DeadRack);
}

#[test]
#[ignore = "slow"]
fn passwords_change_in_either_order_without_a_lockout() {
    a_dozen_survive(BadDay::Rotation);
}

#[test]
#[ignore = "slow"]
fn power_sync_without_its_brake_is_caught() {
    let report = run(Plan {
        plant: Plant::NoBrake,
        ..Plan::on(BadDay::SwitchedOff, 1)
    });
    for invariant in ["braked", "paced", "bad_day"] {
        let is_broken = report.violates(invariant);
        assert!(is_broken, "{invariant}: {:?}", report.violations);
    }
}

#[test]
#[ignore = "slow"]
fn fleet_operations_undo_no_stop_and_erase_no_new_instance() {
    assert_clean(Plan::with_operations(1));
}

mod nightly {
    use super::*;

    /// Quicker: `fleet_operations_undo_no_stop`.
    #[test]
    #[ignore = "slow"]
    fn fleet_operations_with_further_seeds() {
        for seed in 2..=3 {
            assert_clean(Plan::with_operations(seed));
        }
    }

    /// Quicker: `fleet_operations_undo_no_stop`.
    #[test]
    #[ignore = "slow"]
    fn fleet_operations_without_their_precondition_are_caught() {
        let mut missing = vec!["guarantees", "instance_kept"];
        // Not every seed has a new instance that a deployment reaches.
        let are_found = (1..=10).any(|seed| {
            let report = run(Plan {
                plant: Plant::NoPrecondition,
                ..Plan::with_operations(seed)
            });
            missing.retain(|name| !report.violates(name));
            missing.is_empty()
        });
        assert!(are_found, "{missing:?}");
    }
}
