//! The searches with a second machine.

use super::{DEPLOY, DEPLOYED};
use baton_fleet::kinds::Action;
use baton_flows::judge::Guarantee;
use baton_flows::sequences::{Defaults, Event, Search};
use baton_flows::world::{Bug, Relation};
use baton_model::node::power::PowerRequest;

#[test]
#[ignore = "slow"]
fn three_events_beside_a_neighbour_or_a_child() {
    for (relation, start) in [
        (Relation::Unrelated, &[][..]),
        (Relation::Unrelated, &[DEPLOY]),
        (Relation::Child, &[DEPLOY]),
    ] {
        let mut search = Search::with_neighbour(Defaults::Setup, Some(relation), start);
        search.run([&Event::for_two_machines(); 3]);
        assert!(
            search.violations.is_empty(),
            "{relation:?} {}",
            search.report()
        );
    }
}

#[test]
fn routine_operations_begin_after_work_that_waits_after_a_takeover() {
    let mut search = Search::with_neighbour(Defaults::Plain, Some(Relation::Unrelated), DEPLOYED);
    search.use_basic_authentication();
    let delete = Event::Provision(baton_model::node::provision::Verb::Delete);
    let work = [(delete, Some(20)), (Event::OrderlyReboot, None)];
    assert!(!search.site_after(&work).node().is_locked());
    for event in [Event::FenceReboot, Event::PowerLoss] {
        let path = [&work[..], &[(event, None)]].concat();
        assert_eq!(search.check(&path).map(drop), Ok(()), "{event:?}");
    }
}

/// Each bug brings back a behaviour of version 0.5.0.
#[test]
#[ignore = "slow"]
fn the_search_finds_the_faults_of_the_last_release() {
    let (stop, start) = (
        Event::Selected(Action::EmergencyOff),
        Event::Selected(Action::Power(PowerRequest::On)),
    );
    let repair = Event::NewMainboard {
        in_maintenance: true,
    };
    let delete = Event::Provision(baton_model::node::provision::Verb::Delete);
    for (bug, events, guarantee) in [
        (
            Bug::SkipIdentity,
            &[Event::MovedAddress, Event::Named(Action::Fence)][..],
            Guarantee::OtherMachineIsLeftAlone,
        ),
        (
            Bug::RejectMainboard,
            &[repair, Event::PowerLoss],
            Guarantee::OrdinaryWorkSucceeds,
        ),
        (
            Bug::SkipLeaks,
            &[Event::SmallLeak, stop, start],
            Guarantee::LeakingStaysOff,
        ),
        (
            Bug::ForgetShutdown,
            &[delete, Event::OrderlyReboot],
            Guarantee::OrdinaryWorkSucceeds,
        ),
    ] {
        let mut search =
            Search::with_neighbour(Defaults::Setup, Some(Relation::Unrelated), &[DEPLOY]);
        search.plant(bug);
        search.run([events; 3]);
        assert!(search.violations.contains_key(&guarantee), "{bug:?}");
    }
}
