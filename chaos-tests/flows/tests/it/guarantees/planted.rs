//! Tests that the search finds a deliberate bug for each guarantee. It gets a few events, and has
//! to find their order and their moments.

use super::{DEPLOY, DEPLOYED, RESTORED};
use baton_fleet::kinds::Action;
use baton_flows::judge::Guarantee;
use baton_flows::sequences::Event::{self, Named, Selected};
use baton_flows::sequences::{Defaults, Search};
use baton_flows::world::{Bug, Relation};
use baton_model::node::power::PowerRequest;
use baton_model::node::protection::ProtectionKind as Kind;
use baton_model::node::provision::Verb;

const FENCE: Event = Named(Action::Fence);
const MAINTENANCE: Event = Selected(Action::SetMaintenance);
const START: Event = Event::NovaPower(PowerRequest::On);

/// Returns the bug, the start and the events. A new guarantee does not compile without them.
fn case(guarantee: Guarantee) -> (Bug, &'static [Event], Vec<Event>) {
    use Bug::RequestLifts;
    use Event::Provision;
    match guarantee {
        Guarantee::FencedStaysOff => (RequestLifts(Kind::Fence), DEPLOYED, vec![FENCE, START]),
        Guarantee::LockedOutStaysOff => {
            let events = vec![Selected(Action::Lockout), START];
            (RequestLifts(Kind::Lockout), DEPLOYED, events)
        }
        Guarantee::LeakingStaysOff => {
            let events = vec![Event::Leak, Selected(Action::EmergencyOff), START];
            (RequestLifts(Kind::Leak), DEPLOYED, events)
        }
        Guarantee::StoppedStaysOff => (
            Bug::HideStop,
            DEPLOYED,
            vec![Selected(Action::EmergencyOff)],
        ),
        Guarantee::MaintenanceStopsBaton => (
            Bug::HideMaintenance,
            DEPLOYED,
            vec![Event::PowerLoss, MAINTENANCE],
        ),
        Guarantee::SystemIsKept => {
            let events = vec![Provision(Verb::Manage), Provision(Verb::Clean)];
            (RequestLifts(Kind::Restore), RESTORED, events)
        }
        Guarantee::ErasureIsDone => {
            let events = vec![Selected(Action::Erase), Event::Takeover, Event::NovaSpawn];
            (RequestLifts(Kind::Erasure), &[], events)
        }
        Guarantee::ProtectionsAreIndependent => {
            let events = vec![FENCE, MAINTENANCE, Selected(Action::EndMaintenance)];
            (Bug::LiftEndsAll, DEPLOYED, events)
        }
        Guarantee::StopIsEnforced => (
            Bug::SkipReadInMaintenance,
            DEPLOYED,
            vec![FENCE, Event::PowerButton],
        ),
        Guarantee::StopIsImmediate => (Bug::DropStop, DEPLOYED, vec![FENCE]),
        Guarantee::CancelledStops => (
            Bug::IgnoreCancel,
            DEPLOYED,
            vec![Event::Overwrite, Event::Revoke],
        ),
        Guarantee::LostStopStaysOff => (Bug::ForgetReboot, &[], vec![DEPLOY, Event::LostStop]),
        Guarantee::OtherMachineIsLeftAlone => {
            (Bug::SkipIdentity, &[], vec![Event::MovedAddress, DEPLOY])
        }
        Guarantee::OrdinaryWorkSucceeds => {
            (Bug::ForgetShutdown, &[], vec![DEPLOY, Event::OrderlyReboot])
        }
        Guarantee::HealthyObeys => (
            Bug::DropStart,
            DEPLOYED,
            vec![Event::NovaPower(PowerRequest::Off), START],
        ),
    }
}

#[test]
#[ignore = "slow"]
fn each_guarantee_finds_its_planted_bug() {
    let is_missed = |guarantee: &Guarantee| {
        let (bug, start, events) = case(*guarantee);
        let relation =
            (*guarantee >= Guarantee::OtherMachineIsLeftAlone).then_some(Relation::Unrelated);
        let mut search = Search::with_neighbour(Defaults::Setup, relation, start);
        search.plant(bug);
        search.run([&events; 3]);
        !search.violations.contains_key(guarantee)
    };
    assert_eq!(
        Vec::from_iter(Guarantee::ALL.into_iter().filter(is_missed)),
        []
    );
}
