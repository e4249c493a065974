//! Tests of the specific results of interrupting a provisioning flow, such as a cleaning. The
//! general invariants do not cover these results.

use crate::faults::Fault as Interruption;
use crate::scenarios;
use crate::steps;
use baton_flows::machine::{Edge, Event, System};
use baton_flows::requests::{power, rescue, verb};
use baton_flows::world::{NODE, Scenario, World};
use baton_model::command::{Command, DeleteNode, Reply};
use baton_model::compat::texts::FENCED;
use baton_model::ids::WallMs;
use baton_model::machine::Flow;
use baton_model::node::edit::NodeEdit;
use baton_model::node::intent::Rewiring;
use baton_model::node::power::{Caller, PowerRequest};
use baton_model::node::protection::ProtectionKind;
use baton_model::node::provision::{ProvisionState as State, Verb};
use baton_model::node::ramdisk::Ramdisk;
use baton_model::node::record::Fault;
use baton_model::object::{Kind, Object, ObjectCommand};
use baton_model::port::node::{NodeError, NodeRequest};
use std::time::Duration;
use uuid::Uuid;

fn boots(world: &World) -> bool {
    Ramdisk::is_awaited(world.node())
}

fn runs_step(world: &World) -> bool {
    world.node().waits_with_lock() && !boots(world)
}

fn is_refused(result: Result<(), NodeError>, text: &str) -> bool {
    matches!(result, Err(NodeError::Refused(refused)) if refused.status == 409 && refused.text.contains(text))
}

#[test]
fn after_a_lock_is_broken_during_a_job_only_an_operator_switches_the_machine() {
    for (name, flow, fault) in [
        ("firmware.update", Flow::Service, Fault::Service),
        ("raid.apply_configuration", Flow::Deploy, Fault::Clean),
    ] {
        let scenario = steps::one(name, "redfish", flow).expect("a scenario");
        let mut world = World::until(&scenario, |world| world.machine.is_writing());
        world.break_lock();
        assert_eq!(world.node().fault, Some(fault));
        assert!(world.error().contains("may still be writing"), "{name}");
        for request in [
            verb(Verb::Delete),
            power(PowerRequest::Off, Caller::Compute),
            power(PowerRequest::Off, Caller::Program),
            power(PowerRequest::Off, Caller::Relative),
        ] {
            assert!(is_refused(
                world.try_request(request),
                "end the maintenance"
            ));
        }
        let mut emergency = world.clone();
        let stop = power(PowerRequest::Off, Caller::Operator);
        assert_eq!(emergency.try_request(stop), Ok(()));
        emergency.run_until(|world| !world.machine.is_on());

        assert_eq!(world.finish(), Ok(()));
        world.set_maintenance(false);
        assert_eq!(world.try_request(verb(Verb::Delete)), Ok(()));
        world.ends_in(State::Available);
    }
}

#[test]
fn a_command_that_breaks_a_safety_rule_is_refused_where_it_is_sent() {
    // `disable_power_off` is set only after the clean request was accepted. So baton can refuse
    // `power.power_off` only when it is about to send the command.
    let steps = ["deploy.burnin_cpu", "power.power_off"];
    let scenario = scenarios::clean("clean", &steps, State::CleanFailed);
    let mut world = World::until(&scenario, runs_step);
    world.set_maintenance(true);
    let reply = world.edit(vec![NodeEdit::DisablePowerOff(true)]);
    assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
    world.set_maintenance(false);
    world.ends_in(State::CleanFailed);
    assert!(world.error().contains("disable_power_off") && world.machine.is_on());
}

#[test]
fn an_agent_is_locked_down_before_its_running_machine_enters_the_network_of_a_tenant() {
    let scenario = scenarios::deploy().with_power_off_disabled();
    let world = World::until(&scenario, |world| {
        !world.machine.connections().networks.is_empty()
    });
    assert_eq!(world.machine.system(world.node()), System::Ramdisk);
    assert!(!world.machine.agent_serves());
}

#[test]
fn neutron_moves_no_running_machine_unless_the_operator_allows_it() {
    let mut scenario = scenarios::deploy().with_power_off_disabled();
    scenario.settings.provided.rewires_running = false;
    let world = World::until(&scenario, |world| world.refusal.is_some());
    let refusal = world.refusal.expect("a refusal").to_string();
    assert!(refusal.contains("allow_disabling_power_off"), "{refusal}");
}

#[test]
fn a_machine_that_is_switched_off_while_it_boots_stays_off_until_its_node_times_out() {
    let mut world = World::until(&scenarios::deploy(), boots);
    let stop = power(PowerRequest::Off, Caller::Operator);
    assert_eq!(world.try_request(stop), Ok(()));
    world.run_until(|world| !world.machine.is_on() && !world.node().is_locked());
    assert_eq!(world.node().provision_state, State::WaitCallBack);
    world.ends_in(State::DeployFailed);
    assert_eq!(world.edges(), [Edge::On, Edge::Off]);
}

/// Reboots a machine that boots its ramdisk, and runs until the work has the lock again.
fn suspend_for_a_reboot(world: &mut World) {
    let reboot = power(PowerRequest::Reboot, Caller::Operator);
    assert_eq!(world.try_request(reboot), Ok(()));
    world.run_until(|world| world.node().provision_state.is_working());
}

#[test]
fn suspended_work_starts_no_machine_in_a_newer_maintenance() {
    for (state, request, goal) in [
        (State::Manageable, verb(Verb::Inspect), State::Manageable),
        (State::Available, verb(Verb::Deploy), State::Active),
        (State::Active, rescue(), State::Rescue),
    ] {
        let mut world = World::until(&scenarios::flow("work", state, request, goal), boots);
        world.set_maintenance(true);
        suspend_for_a_reboot(&mut world);
        let (edges, end) = (world.edges(), world.now + Duration::from_secs(60));
        world.run_until(|world| world.now >= end);
        assert_eq!(world.edges(), edges, "{goal}");
        world.set_maintenance(false);
        world.ends_in(goal);
    }
}

#[test]
fn a_suspended_inspection_continues_in_an_older_maintenance() {
    let state = State::Manageable;
    let scenario = scenarios::flow("inspect", state, verb(Verb::Inspect), state);
    let mut world = World::new(&scenario);
    // The time 0 would mean that the maintenance has no time yet.
    world.outage(Duration::from_secs(1));
    world.set_maintenance(true);
    world.run_until(boots);
    suspend_for_a_reboot(&mut world);
    world.ends_in(state);
}

#[test]
fn a_new_reason_of_an_older_maintenance_pauses_an_inspection() {
    let state = State::Manageable;
    let scenario = scenarios::flow("inspect", state, verb(Verb::Inspect), state);
    let mut world = World::new(&scenario);
    world.outage(Duration::from_secs(1));
    world.set_maintenance(true);
    world.run_until(boots);
    let reason = Some("hands in the chassis".into());
    world.edit(vec![NodeEdit::Maintenance { on: true, reason }]);
    suspend_for_a_reboot(&mut world);
    let (edges, end) = (world.edges(), world.now + Duration::from_secs(60));
    world.run_until(|world| world.now >= end);
    assert_eq!(world.edges(), edges);
    world.set_maintenance(false);
    world.ends_in(state);
}

#[test]
fn a_reboot_during_a_step_of_the_agent_fails_the_flow_at_once() {
    let mut world = World::until(&scenarios::deploy(), runs_step);
    let reboot = power(PowerRequest::Reboot, Caller::Operator);
    assert_eq!(world.try_request(reboot), Ok(()));
    world.ends_in(State::DeployFailed);
    assert!(world.error().starts_with("A power request has stopped"));
}

#[test]
fn neither_nova_nor_metal3_interrupts_a_step_that_cannot_be_aborted() {
    let scenario = scenarios::service("service", &["deploy.flash_controller"], State::Active);
    let mut world = World::until(&scenario, runs_step);
    for caller in [Caller::Compute, Caller::Program] {
        let stop = power(PowerRequest::Off, caller);
        assert!(is_refused(
            world.try_request(stop),
            "must not be interrupted"
        ));
    }
    world.ends_in(State::Active);
}

#[test]
fn a_vif_is_detached_from_a_waiting_node_whose_flow_continues() {
    for is_reached in [boots, runs_step] {
        let mut world = World::until(&scenarios::deploy(), is_reached);
        let port = Object {
            node: Some(NODE),
            ..Object::new(Kind::Port, Uuid::from_u128(7), WallMs(0))
        };
        let reply = world.commit(Command::Object(ObjectCommand::Create(Box::new(port))));
        assert!(matches!(reply, Reply::Done { .. }), "{reply:?}");
        let detach = NodeRequest::Connect(Rewiring::Detach("vif".into()));
        assert_eq!(world.try_request(detach), Ok(()));
        world.ends_in(State::Active);
        assert_eq!(world.refusal, None);
        assert_eq!(world.edges(), [Edge::On, Edge::Off, Edge::On]);
    }
}

#[test]
fn a_waiting_node_is_deleted_in_maintenance() {
    let scenario = scenarios::deploy();
    let mut world = World::until(&scenario, boots);
    world.set_maintenance(true);
    let reply = world.commit(Command::NodeDelete(DeleteNode {
        node: NODE,
        available_too: false,
        precondition: None,
    }));
    assert!(world.state.node(NODE).is_none(), "{reply:?}");
}

#[test]
fn an_abort_ends_the_ramdisk_and_a_failure_leaves_it_for_diagnosis() {
    for (name, system, maintenance) in [
        ("abort a cleaning", System::Nothing, false),
        ("abort an inspection", System::Nothing, false),
        ("abort a deployment", System::Nothing, false),
        ("abort a service", System::Disk, false),
        ("mistyped step", System::Ramdisk, false),
        ("deployment fails", System::Ramdisk, false),
        ("service fails", System::Ramdisk, true),
    ] {
        let mut all = scenarios::early_ends().into_iter();
        let scenario = all.find(|one| one.name == name).expect("a scenario");
        let mut world = World::new(&scenario);
        world.ends_in(scenario.goal);
        let node = world.node();
        let found = (world.machine.system(node), node.maintenance);
        assert_eq!(found, (system, maintenance), "{name}");
        assert_eq!(
            node.last_error.is_some(),
            scenario.goal.is_failed(),
            "{name}"
        );
    }
}

#[test]
fn no_command_follows_a_reset_before_the_bmc_can_have_carried_it_out() {
    let scenario = scenarios::undeploy().over_ipmi().with_power_off_disabled();
    let mut world = World::new(&scenario);
    world.ends_in(State::Available);
    let journal = world.machine.journal().iter();
    let resets = journal.filter(|(_, event)| matches!(event, Event::Power { .. }));
    let times: Vec<_> = resets.map(|(at, _)| *at).collect();
    assert!(times[1].since(times[0]).as_secs() >= 3, "{times:?}");
}

#[test]
fn a_held_service_that_was_switched_off_still_starts_its_instance() {
    let steps = ["deploy.burnin_cpu", "deploy.hold"];
    let scenario = scenarios::service("service", &steps, State::Active)
        .when(
            State::ServiceHold,
            power(PowerRequest::Off, Caller::Operator),
        )
        .when(State::ServiceHold, verb(Verb::Unhold));
    let mut world = World::new(&scenario);
    world.ends_in(State::Active);
    assert_eq!(world.machine.system(world.node()), System::Disk);
}

#[test]
fn a_service_whose_lock_was_broken_is_aborted() {
    let scenario = scenarios::service("service", &["deploy.burnin_cpu"], State::Active);
    let mut world = World::until(&scenario, |world| Ramdisk::of(world.node()).is_some());
    world.break_lock();
    assert_eq!(world.node().provision_state, State::ServiceFailed);
    assert_eq!(world.try_request(verb(Verb::Abort)), Ok(()));
    world.ends_in(State::Active);
}

#[test]
fn no_request_starts_a_fenced_machine() {
    let mut world = World::new(&Scenario::new("fence", State::Active, State::Active));
    let (on, reason) = (true, Some(FENCED.into()));
    world.edit(vec![NodeEdit::Maintenance { on, reason }]);
    let off = power(PowerRequest::Off, Caller::Operator);
    assert_eq!(world.try_request(off), Ok(()));
    world.ends_in(State::Active);
    for request in [
        power(PowerRequest::On, Caller::Compute),
        power(PowerRequest::Reboot, Caller::Relative),
        NodeRequest::PacedPower((PowerRequest::On, None)),
        verb(Verb::Rescue),
    ] {
        let error = world.try_request(request).unwrap_err();
        assert!(error.to_string().contains("is fenced"), "{error}");
    }
    assert_eq!(world.try_request(verb(Verb::Delete)), Ok(()));
    let later = world.now + Duration::from_secs(120);
    world.run_until(|world| world.now > later);
    assert_eq!(world.edges(), [Edge::Off]);
}

#[test]
fn a_deployment_that_fails_for_an_erasure_keeps_the_result_of_its_step() {
    let scenario = steps::one("raid.apply_configuration", "redfish", Flow::Deploy).unwrap();
    let mut world = World::until(&scenario, |world| world.machine.is_writing());
    let mut undisturbed = world.clone();
    assert_eq!(undisturbed.finish(), Ok(()));
    world.edit(vec![NodeEdit::Protect((ProtectionKind::Erasure, None))]);
    world.run_until(|world| !world.error().is_empty());
    assert!(world.error().contains("the erasure"), "{}", world.error());
    assert!(!world.node().maintenance && !world.machine.is_writing());
    assert_eq!(world.node().raid_config, undisturbed.node().raid_config);
}

#[test]
fn no_interruption_continues_a_deployment_after_an_erasure_was_requested() {
    let scenario = steps::one("raid.apply_configuration", "redfish", Flow::Deploy).unwrap();
    let mut world = World::until(&scenario, |world| world.machine.is_writing());
    let written = Event::Step("deploy.write_image".into());
    let has_image = |world: &World| world.machine.count(&written) > 0;
    let mut undisturbed = world.clone();
    undisturbed.ends_in(State::Active);
    assert!(has_image(&undisturbed));
    world.edit(vec![NodeEdit::Protect((ProtectionKind::Erasure, None))]);
    while world.error().is_empty() {
        let point = world.next_point().expect("the deployment fails");
        let faults = Interruption::ALL.into_iter();
        for fault in faults.filter(|fault| fault.applies(world.node(), &point)) {
            let mut world = world.clone();
            fault.inject(&mut world, point.clone()).unwrap();
            assert_eq!(world.finish(), Ok(()), "{fault:?} at {point:?}");
            let is_active = world.node().provision_state == State::Active;
            assert!(!has_image(&world) && !is_active, "{fault:?} at {point:?}");
        }
        world.pass(point);
    }
}
