//! Tests of what starts a machine after a reboot without a majority.

use super::corrections::{SECOND, running};
use super::*;
use baton_model::corrections::CorrectionsCommand;
use baton_model::node::held::HoldReason;

fn rebooted() -> World {
    let mut world = running();
    world.commit(world.state.reboot_command());
    world
}

#[test]
fn a_machine_that_is_first_read_days_later_stays_off_until_an_operator_resumes() {
    let mut world = rebooted();
    world.now = world.now + SECOND * 200_000;
    world.rebuild();
    world.is_switched_off();
    world.interval();
    assert_eq!(world.held_for(), Some(HoldReason::Outage));
    assert_eq!(world.commands, []);
    world.decide(CorrectionsCommand::Resume(vec![NODE]));
    world.interval();
    assert_eq!(world.bmc, Ok(PowerReading::On));
}

#[test]
fn the_next_conductor_corrects_a_machine_that_was_seen_running() {
    let mut world = rebooted();
    world.interval();
    let revision = world.record().revision;
    world.interval();
    assert_eq!(world.record().revision, revision);
    world.rebuild();
    world.is_switched_off();
    world.interval();
    assert_eq!(world.bmc, Ok(PowerReading::On));
}

#[test]
fn an_older_request_fails_with_the_reason_and_a_newer_one_starts_the_machine() {
    let mut world = rebooted();
    world.power(1, PowerRequest::Off);
    world.interval();
    world.lease_until = Mono(0);
    world.power(2, PowerRequest::On);
    world.advance(SECOND * 2);
    world.commit(world.state.reboot_command());
    world.lease_until = Mono(u64::MAX);
    world.advance(SECOND * 20);
    assert_eq!(world.bmc, Ok(PowerReading::Off));
    assert!(world.error().unwrap().contains("stopped in an emergency"));
    world.power(3, PowerRequest::On);
    world.interval();
    assert_eq!(world.bmc, Ok(PowerReading::On));
}

#[test]
fn a_request_restarts_a_machine_with_disable_power_off() {
    let mut world = World::new(|node| node.disable_power_off = true);
    world.commit(world.state.reboot_command());
    assert!(world.state.possible_stop(world.record()).is_some());
    world.power(1, PowerRequest::Reboot);
    world.interval();
    assert_eq!(world.commands, [RESET]);
    assert_eq!(world.state.possible_stop(world.record()), None);
}
