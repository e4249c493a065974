//! Searches for sequences of events that violate a guarantee of `docs/explanation/guarantees.md`.
//! It drives the real `model`, `engine` and `fleet`, and judges at the fake machine.

mod long;
mod planted;
mod reboot;
mod table;
mod two_machines;

use baton_fleet::kinds::Action;
use baton_flows::sequences::{Defaults, Event, Search};
use baton_model::node::provision::Verb;

const DEPLOY: Event = Event::DEPLOY;
const DEPLOYED: &[Event] = &[Event::Backup, DEPLOY];
const RESTORED: &[Event] = &[Event::Backup, DEPLOY, Event::Restore];

fn holds(defaults: Defaults, start: &[Event]) {
    holds_after(defaults, start, &Event::all());
}

fn holds_after(defaults: Defaults, start: &[Event], first: &[Event]) {
    let (mut search, all) = (Search::new(defaults, start), Event::all());
    // These act only on later events.
    let mut last = all.clone();
    last.retain(|event| !matches!(event, Event::Backup | Event::FailingStep));
    search.run([first, &all, &last]);
    assert!(search.violations.is_empty(), "{}", search.report());
}

#[test]
#[ignore = "slow"]
fn a_stop_in_the_middle_of_any_event_with_basic_authentication() {
    let stops = [
        Event::Selected(Action::EmergencyOff),
        Event::Selected(Action::Lockout),
        Event::Named(Action::Fence),
    ];
    for start in [&[][..], &[DEPLOY]] {
        let mut search = Search::new(Defaults::Setup, start);
        search.use_basic_authentication();
        search.run([&Event::all(), &stops, &[Event::PowerButton]]);
        assert!(search.violations.is_empty(), "{}", search.report());
    }
}

/// A qualification needs a `manageable` node, so in the other searches it is never the first event.
#[test]
#[ignore = "slow"]
fn three_events_that_begin_with_a_qualification() {
    holds_after(
        Defaults::Setup,
        &[Event::Provision(Verb::Manage)],
        &[Event::Qualify],
    );
}

#[test]
#[ignore = "slow"]
fn three_events_on_a_free_machine_with_plain_defaults() {
    holds(Defaults::Plain, &[]);
}

#[test]
#[ignore = "slow"]
fn three_events_on_a_free_machine_with_the_defaults_of_setup() {
    holds(Defaults::Setup, &[]);
}

#[test]
#[ignore = "slow"]
fn three_events_on_a_deployed_machine_with_plain_defaults() {
    holds(Defaults::Plain, DEPLOYED);
}

#[test]
#[ignore = "slow"]
fn three_events_on_a_deployed_machine_with_the_defaults_of_setup() {
    holds(Defaults::Setup, DEPLOYED);
}

#[test]
#[ignore = "slow"]
fn three_events_after_a_restore_with_plain_defaults() {
    holds(Defaults::Plain, RESTORED);
}

#[test]
#[ignore = "slow"]
fn three_events_after_a_restore_with_the_defaults_of_setup() {
    holds(Defaults::Setup, RESTORED);
}
