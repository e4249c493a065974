//! Tests of the options that add verify steps, power machines off after a failure, and disallow
//! boot modes.

use crate::faults::Fault;
use crate::scenarios::{clean, deploy, flow, service};
use crate::steps;
use baton_flows::machine::{Event, System};
use baton_flows::requests::{object, verb};
use baton_flows::world::{Scenario, World};
use baton_model::hardware::Slot;
use baton_model::machine::{BmcCommand, Flow};
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::record::Imported;
use serde_json::json;

const BURN_IN: &str = "deploy.burnin_cpu";

fn verify(management: &str, priorities: &[(&str, u32)]) -> Scenario {
    let mut scenario = flow(
        "verify",
        State::Enroll,
        verb(Verb::Manage),
        State::Manageable,
    )
    .node(|node| Slot::Management.set(&mut node.interfaces, management.into()));
    let entry = |(step, priority): &(&str, u32)| (format!("management.{step}").into(), *priority);
    scenario.settings.verify_priorities = priorities.iter().map(entry).collect();
    scenario.settings.verifies_clock = true;
    scenario
}

fn powering_off(mut scenario: Scenario) -> Scenario {
    scenario.settings.off_after_failed_cleaning = scenario.node.provision_state != State::Active;
    scenario.settings.off_after_failed_service = scenario.node.provision_state == State::Active;
    scenario
}

fn failures() -> [Scenario; 2] {
    [
        clean("cleaning fails", &[BURN_IN], State::CleanFailed),
        service("service fails", &[BURN_IN], State::ServiceFailed),
    ]
    .map(|scenario| scenario.prepared(|machine| machine.fail_at(BURN_IN)))
}

fn step(name: &str, flow: Flow) -> Scenario {
    steps::one(name, "redfish", flow).expect("a scenario")
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    let mut all = vec![
        verify("idrac-redfish", &[("clear_job_queue", 90)]),
        verify(
            "idrac-redfish",
            &[("known_good_state", 1), ("verify_bmc_clock", 2)],
        ),
        powering_off(step("firmware.update", Flow::Service)),
    ];
    all.extend(failures().map(powering_off));
    all
}

fn finished(scenario: &Scenario) -> World {
    let mut world = World::new(scenario);
    world.ends_in(scenario.goal);
    world
}

#[test]
fn verify_steps_run_by_priority_on_the_interfaces_that_have_them() {
    let both = [("clear_job_queue", 5), ("reset_idrac", 9)];
    let mut by_default = verify("idrac-redfish", &[]);
    by_default.settings.verifies_clock = false;
    let imported = verify("idrac-redfish", &both).node(|node| {
        node.imported = Some(Box::new(Imported {
            is_verified: true,
            secrets: [0; 32],
        }));
    });
    for (scenario, jobs, sets_clock) in [
        (imported, &[][..], false),
        (
            verify("idrac-redfish", &both),
            &["RestartBmc", "ClearJobQueue"],
            true,
        ),
        (
            verify("idrac-redfish", &both[..1]),
            &["ClearJobQueue"],
            true,
        ),
        (by_default, &[], false),
        (verify("redfish", &both), &[], true),
        (verify("redfish", &both).over_ipmi(), &[], false),
        (verify("redfish", &[("verify_bmc_clock", 0)]), &[], false),
    ] {
        let machine = finished(&scenario).machine;
        let events = machine.journal().iter().map(|(_, event)| event.clone());
        let events = Vec::from_iter(events.filter(|event| *event != Event::DryReported));
        let jobs = Vec::from_iter(jobs.iter().map(|job| Event::Job((*job).to_owned())));
        assert_eq!((events, machine.is_clock_set), (jobs, sets_clock));
    }
}

#[test]
fn a_refused_clock_fails_the_verification_but_a_refused_job_does_not() {
    let scenario = verify("idrac-redfish", &[("clear_job_queue", 90)]);
    let mut world =
        Fault::Refused.at_command(&scenario, |command| matches!(command, BmcCommand::Job(_)));
    world.ends_in(State::Manageable);
    assert!(world.machine.is_clock_set);
    let mut world = Fault::Refused.at_command(&scenario, |command| {
        matches!(command, BmcCommand::SetClock(_))
    });
    world.ends_in(State::Enroll);
    assert!(world.error().contains("verify step `set BMC clock`"));
}

#[test]
fn the_clean_step_sets_the_clock() {
    let scenario = step("management.set_bmc_clock", Flow::Clean);
    assert!(finished(&scenario).machine.is_clock_set);
}

#[test]
fn a_machine_is_powered_off_after_a_failure_only_with_the_option() {
    for scenario in failures() {
        assert!(finished(&scenario).machine.is_on());
        let scenario = powering_off(scenario);
        assert!(!finished(&scenario).machine.is_on());
        assert!(
            finished(&scenario.with_power_off_disabled())
                .machine
                .is_on()
        );
    }
}

#[test]
fn an_abort_starts_the_instance_that_a_failed_service_has_powered_off() {
    let scenario = powering_off(step("bios.factory_reset", Flow::Service));
    let mut world =
        Fault::Refused.at_command(&scenario, |command| *command == BmcCommand::ResetBios);
    world.ends_in(State::ServiceFailed);
    assert!(!world.machine.is_on());
    world.set_maintenance(false);
    assert_eq!(world.try_request(verb(Verb::Abort)), Ok(()));
    world.ends_in(State::Active);
    assert_eq!(world.machine.system(world.node()), System::Disk);
}

#[test]
fn a_deployment_in_a_disallowed_boot_mode_is_refused() {
    let mut allowed = deploy();
    allowed.settings.provided.disallows_bios = true;
    finished(&allowed);
    for (properties, reported) in [
        (json!({"boot_mode": " BIOS"}), "uefi"),
        (json!({"capabilities": "boot_mode:bios"}), "uefi"),
        (json!({}), "bios"),
    ] {
        let scenario = allowed.clone().node(|node| {
            (node.properties, node.boot_mode) = (object(&properties), Some(reported.into()));
        });
        let error = World::new(&scenario)
            .try_request(verb(Verb::Deploy))
            .unwrap_err();
        assert!(
            error
                .to_string()
                .contains("'bios' boot mode is not allowed")
        );
    }
}
