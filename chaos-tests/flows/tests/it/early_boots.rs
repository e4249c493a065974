//! An early boot saves a deployment its boot, and leaves nothing behind without one (ADR 81).

use crate::faults::Fault;
use crate::scenarios::flow;
use baton_flows::machine::{Edge, System};
use baton_flows::requests::{power, verb};
use baton_flows::world::{Scenario, World};
use baton_model::json::Json;
use baton_model::node::early_boot::WAIT_MAX;
use baton_model::node::edit::NodeEdit;
use baton_model::node::intent::EarlyBoot::{End, Start};
use baton_model::node::power::{Caller, PowerRequest, PowerState};
use baton_model::node::provision::ProvisionState::{Active, Available, Manageable};
use baton_model::node::provision::Verb;
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::NodeRecord;
use baton_model::port::node::NodeRequest::EarlyBoot;
use std::time::Duration;

fn waiting() -> Scenario {
    flow("early boot", Available, EarlyBoot(Start), Available)
        .node(|node| (node.interfaces.network, node.instance_uuid) = ("noop".into(), None))
}

fn deployed() -> Scenario {
    let mut scenario = waiting().when(Available, verb(Verb::Deploy));
    (scenario.name, scenario.goal) = ("early boot, deploy".to_owned(), Active);
    scenario
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    let all = [
        waiting(),
        waiting().when(Available, EarlyBoot(End)),
        deployed(),
    ];
    Vec::from_iter(all.into_iter().flat_map(|one| [one.over_ipmi(), one]))
}

fn boots(world: &World) -> bool {
    Ramdisk::is_awaited(world.node())
}

fn has_agent(world: &World) -> bool {
    Ramdisk::of(world.node()).is_some_and(|ramdisk| ramdisk.url.is_some())
}

/// Returns how often the machine has booted, which includes the start of a system.
fn starts(world: &World) -> usize {
    world
        .edges()
        .iter()
        .filter(|one| **one != Edge::Off)
        .count()
}

#[test]
fn a_deployment_goes_on_with_the_early_boot() {
    let mut booting = World::new(&deployed());
    booting.ends_in(Active);
    assert_eq!(starts(&booting), 2);

    let mut ready = World::new(&waiting().during_step(Available, verb(Verb::Deploy)));
    ready.ends_in(Active);
    assert_eq!(starts(&ready), 2);
}

#[test]
fn a_deployment_boots_again_if_the_early_boot_is_of_no_use() {
    let mut hanging = World::new(&deployed().prepared(|machine| machine.hang_boots(1)));
    hanging.ends_in(Active);
    assert_eq!(starts(&hanging), 3);

    let mut other_mode = World::until(&waiting(), has_agent);
    let properties = Json::parse(r#"{"capabilities": "boot_mode:bios"}"#).unwrap();
    other_mode.edit(vec![NodeEdit::Properties(properties)]);
    let token = |world: &World| Ramdisk::of(world.node()).map(|one| one.token().to_owned());
    let former = token(&other_mode);
    assert_eq!(other_mode.try_request(verb(Verb::Deploy)), Ok(()));
    other_mode.run_until(|world| world.node().is_locked());
    assert_ne!(token(&other_mode), former);
}

#[test]
fn an_early_boot_that_hangs_leaves_the_deployment_its_retry() {
    let mut world = World::new(&deployed().prepared(|machine| machine.hang_boots(2)));
    world.ends_in(Active);
    assert_eq!(starts(&world), 4);
}

#[test]
fn a_deployment_boots_at_once_if_the_waiting_agent_is_gone() {
    for is_restarted in [false, true] {
        let mut world = World::until(&waiting(), has_agent);
        world.checker = None;
        world.machine.switch_off_by_hand();
        if is_restarted {
            world.machine.switch_on_by_hand();
        }
        let requested = world.now;
        assert_eq!(world.try_request(verb(Verb::Deploy)), Ok(()));
        world.run_until(|world| world.node().provision_state == Active);
        assert!(
            world.now.since(requested) < Duration::from_secs(180),
            "{is_restarted}"
        );
    }
}

#[test]
fn a_deployment_outlasts_a_restart_of_the_bmc_after_an_early_boot() {
    for is_reached in [boots, has_agent] {
        let mut world = World::until(&waiting(), is_reached);
        world.run_until(|world| !world.node().is_locked());
        let back = world.now + Duration::from_secs(150);
        world.machine.silence_until(back);
        assert_eq!(world.try_request(verb(Verb::Deploy)), Ok(()));
        world.ends_in(Active);
    }
}

#[test]
fn a_machine_that_has_only_waited_is_off_again_whenever_its_conductor_dies() {
    for scenario in [waiting(), waiting().over_ipmi()] {
        let (mut world, mut deaths) = (World::new(&scenario), 0);
        while let Some(point) = world.next_point().filter(|_| !has_agent(&world)) {
            for fault in [Fault::KillBefore, Fault::KillAfter] {
                if fault.applies(world.node(), &point) {
                    let mut copy = world.clone();
                    fault.inject(&mut copy, point.clone()).unwrap();
                    copy.ends_in(Available);
                    assert!(!copy.machine.is_on(), "{point:?}");
                    assert_eq!(copy.node().power_state, Some(PowerState::Off));
                    assert_eq!(copy.error(), "");
                    deaths += 1;
                }
            }
            world.pass(point);
        }
        assert!(deaths > 10, "{deaths}");
    }
}

#[test]
fn the_end_of_the_wait_switches_the_machine_off_at_once() {
    for is_reached in [boots, has_agent] {
        let mut world = World::until(&waiting(), is_reached);
        assert_eq!(world.try_request(EarlyBoot(End)), Ok(()));
        world.ends_in(Available);
        assert_eq!(world.edges(), [Edge::On, Edge::Off]);
        assert!(world.now.0 < WAIT_MAX.as_secs() * 1000 / 2);
    }
}

#[test]
fn a_newer_request_or_a_maintenance_keeps_the_machine_on() {
    let mut started = World::until(&waiting(), has_agent);
    let start = power(PowerRequest::On, Caller::Operator);
    assert_eq!(started.try_request(start), Ok(()));
    started.ends_in(Available);
    assert_eq!(started.try_request(EarlyBoot(End)), Ok(()));
    started.ends_in(Available);
    assert_eq!(started.edges(), [Edge::On]);

    let mut repaired = World::until(&waiting(), has_agent);
    repaired.set_maintenance(true);
    assert_eq!(repaired.try_request(EarlyBoot(End)), Ok(()));
    repaired.ends_in(Available);
    assert!(repaired.machine.is_on());
    repaired.set_maintenance(false);
    repaired.ends_in(Available);
    assert!(!repaired.machine.is_on());
}

#[test]
fn a_takeover_in_a_maintenance_switches_nothing_off() {
    let mut world = World::until(&waiting(), |world| world.machine.is_on());
    world.set_maintenance(true);
    world.take_over();
    world.run_until(|world| !world.node().is_locked());
    assert!(!world.node().unfinished.needs_bmc() && world.machine.is_on());
    world.set_maintenance(false);
    world.ends_in(Available);
    assert!(!world.machine.is_on());
}

#[test]
fn a_soft_power_off_that_is_ignored_leaves_no_machine_running() {
    let mut world = World::until(&waiting(), boots);
    let stop = power(PowerRequest::SoftOff, Caller::Operator);
    assert_eq!(world.try_request(stop), Ok(()));
    world.run_until(|world| world.node().is_locked());
    assert!(world.node().unfinished.power.is_some());
    world.ends_in(Available);
    assert!(!world.machine.is_on());
}

#[test]
fn a_machine_is_off_again_although_its_node_has_become_manageable() {
    let mut world = World::until(&waiting(), has_agent);
    assert_eq!(world.try_request(verb(Verb::Manage)), Ok(()));
    world.ends_in(Manageable);
    assert!(!world.machine.is_on());
}

#[test]
fn a_restore_of_the_wait_stops_no_system_that_was_deployed_since() {
    let mut world = World::until(
        &waiting().during_step(Available, verb(Verb::Deploy)),
        has_agent,
    );
    let backup = world.state.clone();
    world.ends_in(Active);
    let (before, end) = (world.edges(), world.now + WAIT_MAX * 2);
    assert_eq!(world.machine.system(world.node()), System::Disk);
    world.checker = None;
    world.restore(&backup);
    assert!(Ramdisk::of(world.node()).is_none());
    world.deadline = end + WAIT_MAX;
    world.keep_busy(WAIT_MAX * 2);
    world.run_until(|world| world.now >= end);
    assert_eq!(world.edges(), before);
}

#[test]
fn only_a_machine_that_a_power_off_puts_back_boots_early() {
    let others: [fn(&mut NodeRecord); 4] = [
        |node| node.interfaces.network = "neutron".into(),
        |node| node.disable_power_off = true,
        |node| node.power_state = Some(PowerState::On),
        |node| node.maintenance = true,
    ];
    for (number, edit) in others.into_iter().enumerate() {
        let scenario = waiting().node(edit);
        let world = World::until(&scenario, |world| world.refusal.is_some());
        assert_eq!(world.edges(), [], "{number}");
    }
    // The record can be a minute old.
    let mut running = World::new(&waiting().prepared(|machine| machine.switch_on_by_hand()));
    running.run_until(|world| world.node().is_locked());
    running.run_until(|world| !world.node().is_locked());
    assert!(Ramdisk::of(running.node()).is_none() && running.machine.is_on());
}
