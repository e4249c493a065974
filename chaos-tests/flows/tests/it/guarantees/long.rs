//! The sequences of a few seeds, and those that other seeds have found.

use super::DEPLOY;
use baton_fleet::kinds::Action;
use baton_flows::sequences::seed::Plan;
use baton_flows::sequences::{Defaults, Event, Search};
use baton_model::node::power::PowerRequest;
use baton_model::node::protection::ProtectionKind;

#[test]
#[ignore = "slow"]
fn the_sequences_of_a_few_seeds() {
    for seed in 1..=40 {
        let plan = Plan::of(seed);
        if let Err(failure) = plan.run(15, None) {
            let (guarantee, path) = (failure.guarantee, failure.path);
            panic!("{}\n{plan:?}\n{guarantee}: {path:?}", failure.trace);
        }
    }
}

/// Whether the events keep all guarantees if they arrive while the undeployment of an erasure waits
/// for the lock of a deployment.
fn is_safe_during_erasure(actions: &[Action]) -> bool {
    let end_maintenance = Event::Selected(Action::EndMaintenance);
    let mut path = vec![
        (Event::Power(PowerRequest::Off), None),
        (Event::Named(Action::EndMaintenance), None),
        (Event::Overwrite, Some(2)),
        (end_maintenance, Some(26)),
        (end_maintenance, Some(3)),
        (end_maintenance, Some(2)),
        (Event::Selected(Action::Erase), Some(3)),
    ];
    path.extend(
        actions
            .iter()
            .map(|action| (Event::Selected(*action), None)),
    );
    Search::new(Defaults::Plain, &[Event::Backup, DEPLOY])
        .check(&path)
        .is_ok()
}

#[test]
fn a_lockout_overtakes_an_erasure_that_waits_for_the_lock() {
    assert!(is_safe_during_erasure(&[Action::Lockout]));
}

#[test]
fn an_interrupted_erasure_lets_no_older_deployment_finish() {
    assert!(is_safe_during_erasure(&[
        Action::SetMaintenance,
        Action::EndMaintenance
    ]));
}

#[test]
fn work_after_a_restore_takes_no_result_of_the_agent_for_its_own() {
    let path = [
        (Event::Selected(Action::Erase), Some(20)),
        (Event::Backup, None),
        (Event::Named(Action::Unfence), None),
        (Event::Restore, None),
        (Event::Selected(Action::Release), None),
    ];
    assert!(
        Search::new(Defaults::Setup, &[Event::Backup, DEPLOY])
            .check(&path)
            .is_ok()
    );
}

#[test]
fn an_emergency_stop_does_not_wait_for_a_power_off_that_had_no_lasting_effect() {
    let path = [
        (Event::Power(PowerRequest::Off), Some(2)),
        (Event::PowerButton, Some(1)),
        (Event::Selected(Action::EmergencyOff), None),
    ];
    assert!(Search::new(Defaults::Plain, &[DEPLOY]).check(&path).is_ok());
}

#[test]
fn a_refused_end_of_the_maintenance_promises_no_start() {
    for (protect, end) in [
        (Action::Fence, Event::Named(Action::EndMaintenance)),
        (Action::SetMaintenance, Event::Metal3),
    ] {
        let path = [
            Event::Named(protect),
            Event::Selected(Action::Lockout),
            end,
            end,
            Event::Lift(ProtectionKind::Lockout),
            Event::Selected(Action::Power(PowerRequest::On)),
        ];
        let path = path.map(|event| (event, None));
        assert!(Search::new(Defaults::Plain, &[DEPLOY]).check(&path).is_ok());
    }
}

#[test]
fn an_end_of_the_maintenance_before_the_first_read_of_a_restore_promises_no_start() {
    let path = [
        (Event::Power(PowerRequest::Off), None),
        (Event::Restore, Some(1)),
        (Event::Named(Action::EndMaintenance), None),
        (Event::Selected(Action::Adopt), None),
        (Event::Selected(Action::Power(PowerRequest::On)), None),
    ];
    assert!(
        Search::new(Defaults::Setup, &[Event::Backup, DEPLOY])
            .check(&path)
            .is_ok()
    );
}

#[test]
fn a_request_can_overtake_the_search_for_an_overruled_leak() {
    let path = [
        (Event::Leak, None),
        (Event::Power(PowerRequest::On), None),
        (Event::Lift(ProtectionKind::Leak), None),
        (Event::LostStop, Some(2)),
        (Event::Overwrite, None),
    ];
    assert!(Search::new(Defaults::Plain, &[DEPLOY]).check(&path).is_ok());
}
