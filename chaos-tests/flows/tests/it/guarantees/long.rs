//! Seeded sequences of up to twelve events, each of which can arrive in the middle of work. A
//! violation is shrunk to the shortest sequence.

use super::DEPLOY;
use super::events::Event;
use super::search::{Defaults, Search};
use baton_fleet::kinds::Action;
use baton_model::node::power::PowerRequest;
use baton_model::node::protection::ProtectionKind;
use proptest::prelude::*;
use proptest::test_runner::{TestError, TestRunner};

/// A deployment, the longest work, makes about this many changes.
const CHANGES_MAX: usize = 30;

/// `times` multiplies the number of cases, which `PROPTEST_CASES` sets.
fn hold(defaults: Defaults, times: u32) {
    let search = Search::new(defaults, &[Event::Backup, DEPLOY]);
    // Most work makes only a few changes.
    let moment = prop_oneof![2 => Just(None), 2 => (1..5_usize).prop_map(Some), 1 => (5..CHANGES_MAX).prop_map(Some)];
    let steps = prop::collection::vec((prop::sample::select(Event::all()), moment), 1..=12);
    let config = ProptestConfig::default();
    let cases = config.cases * times;
    let result = TestRunner::new(ProptestConfig { cases, ..config }).run(&steps, |path| {
        prop_assert!(search.is_safe(&path));
        Ok(())
    });
    if let Err(TestError::Fail(_, path)) = &result {
        let (guarantee, trace) = search.trace(path).expect_err("it repeats");
        panic!("{trace}\n{guarantee:?} is violated by {path:?}");
    }
    result.expect("no case is rejected");
}

#[test]
#[ignore = "slow"]
fn a_few_long_sequences() {
    hold(Defaults::Plain, 1);
    hold(Defaults::Setup, 1);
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
    Search::new(Defaults::Plain, &[Event::Backup, DEPLOY]).is_safe(&path)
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
    assert!(Search::new(Defaults::Setup, &[Event::Backup, DEPLOY]).is_safe(&path));
}

#[test]
fn an_emergency_stop_does_not_wait_for_a_power_off_that_had_no_lasting_effect() {
    let path = [
        (Event::Power(PowerRequest::Off), Some(2)),
        (Event::PowerButton, Some(1)),
        (Event::Selected(Action::EmergencyOff), None),
    ];
    assert!(Search::new(Defaults::Plain, &[DEPLOY]).is_safe(&path));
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
        assert!(Search::new(Defaults::Plain, &[DEPLOY]).is_safe(&path));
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
    assert!(Search::new(Defaults::Setup, &[Event::Backup, DEPLOY]).is_safe(&path));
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
    assert!(Search::new(Defaults::Plain, &[DEPLOY]).is_safe(&path));
}

mod nightly {
    use super::*;

    /// Quicker: `a_few_long_sequences`.
    #[test]
    #[ignore = "slow"]
    fn many_long_sequences_with_plain_defaults() {
        hold(Defaults::Plain, 100);
    }

    /// Quicker: `a_few_long_sequences`.
    #[test]
    #[ignore = "slow"]
    fn many_long_sequences_with_the_defaults_of_setup() {
        hold(Defaults::Setup, 100);
    }
}
