//! Searches for sequences of events that violate a guarantee of `docs/explanation/guarantees.md`.
//! It drives the real `model`, `engine` and `fleet`, and judges at the fake machine.

mod api;
mod backend;
mod events;
mod judge;
mod search;
mod site;
mod table;

use baton_fleet::kinds::Action;
use events::Event;
use search::{Defaults, Search};

const DEPLOY: Event = Event::Selected(Action::Deploy);

fn holds(defaults: Defaults, start: &[Event]) {
    let mut search = Search::new(defaults, start);
    search.run();
    assert!(search.violations.is_empty(), "{}", search.report());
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
    holds(Defaults::Plain, &[Event::Backup, DEPLOY]);
}

#[test]
#[ignore = "slow"]
fn three_events_on_a_deployed_machine_with_the_defaults_of_setup() {
    holds(Defaults::Setup, &[Event::Backup, DEPLOY]);
}

#[test]
#[ignore = "slow"]
fn three_events_after_a_restore_with_plain_defaults() {
    holds(Defaults::Plain, &[Event::Backup, DEPLOY, Event::Restore]);
}

#[test]
#[ignore = "slow"]
fn three_events_after_a_restore_with_the_defaults_of_setup() {
    holds(Defaults::Setup, &[Event::Backup, DEPLOY, Event::Restore]);
}
