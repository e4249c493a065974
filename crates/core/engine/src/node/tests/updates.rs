//! Tests of power changes while the BMC runs another tool's update.

use super::corrections::{SECOND, running_with_redfish};
use super::*;
use baton_model::machine::TaskState::{self, Done, Running, Waiting};

const HOUR: Duration = Duration::from_secs(3600);

fn with_task(state: TaskState) -> World {
    let mut world = running_with_redfish();
    world.lists(&[(7, state)]);
    world
}

/// Requests a power change, and returns whether the machine gets a command within its timeout.
fn obeys(world: &mut World, request: PowerRequest) -> bool {
    world.commands.clear();
    world.power(1, request);
    world.advance(SECOND * 70);
    assert!(!world.record().is_locked());
    !world.commands.is_empty()
}

#[test]
fn a_correction_follows_the_end_of_an_update_and_causes_no_fault_meanwhile() {
    let mut world = with_task(Running);
    world.advance(HOUR);
    assert_eq!(world.task_reads, 0, "nothing differs");
    world.is_switched_off();
    world.rebuild();
    world.interval();
    let index = world.index;
    world.advance(HOUR);
    assert_eq!((world.index, &world.commands), (index, &Vec::new()));
    assert!(!world.record().is_locked() && world.core.problem().is_some());
    assert!(
        world
            .core
            .waiting_for(world.now)
            .unwrap()
            .contains("/Tasks/7")
    );
    world.lists(&[(7, Done)]);
    world.advance(SECOND * 160);
    assert_eq!((&world.commands, world.core.problem()), (&vec![ON], None));
    let reads = world.task_reads;
    world.advance(HOUR);
    assert_eq!(world.task_reads, reads);
}

#[test]
fn a_request_waits_for_its_timeout_and_then_names_the_task() {
    let mut world = with_task(Running);
    for request in [
        PowerRequest::Off,
        PowerRequest::SoftOff,
        PowerRequest::Reboot,
    ] {
        assert!(!obeys(&mut world, request));
        assert!(world.error().unwrap().contains("/Tasks/7"));
    }
    world.power(1, PowerRequest::Off);
    world.advance(SECOND * 40);
    world.lists(&[]);
    world.advance(SECOND * 10);
    assert_eq!((&world.commands, world.error()), (&vec![OFF], None));
}

#[test]
fn a_staged_job_and_a_missing_or_broken_list_block_nothing() {
    assert!(obeys(&mut with_task(Waiting), PowerRequest::Off));
    let mut paused = with_task(Running);
    paused.listed_tasks.as_mut().unwrap()[0].is_paused = true;
    assert!(obeys(&mut paused, PowerRequest::Off));
    for error in [None, Some(declined()), dead().err()] {
        let (mut world, has_failed) = (running_with_redfish(), error.is_some());
        world.read_error = error;
        assert!(obeys(&mut world, PowerRequest::Off));
        let history = format!("{:?}", world.history());
        assert_eq!(history.contains("Could not check"), has_failed, "{history}");
        let timeline = format!("{:?}", world.core.timeline.entries());
        assert_eq!(
            timeline.contains("could not check for updates"),
            has_failed,
            "{timeline}"
        );
    }
}

#[test]
fn a_known_task_blocks_while_the_list_is_broken() {
    let mut world = with_task(Running);
    assert!(!obeys(&mut world, PowerRequest::Off));
    world.read_error = dead().err();
    assert!(!obeys(&mut world, PowerRequest::Off));
}

#[test]
fn the_timeout_and_an_override_end_the_wait_for_one_task_but_not_for_the_next() {
    let ends: [fn(&mut World); 2] = [
        |world| world.advance(HOUR * 2),
        |world| assert_eq!(world.status_of(NodeRequest::IgnoreUpdate), 202),
    ];
    for end in ends {
        let mut world = with_task(Running);
        assert_eq!(world.status_of(NodeRequest::IgnoreUpdate), 409);
        assert!(!obeys(&mut world, PowerRequest::Off));
        end(&mut world);
        assert!(obeys(&mut world, PowerRequest::Off));
        world.lists(&[(7, Running), (8, Running)]);
        assert!(!obeys(&mut world, PowerRequest::On));
    }
}

#[test]
fn an_emergency_and_a_timeout_of_zero_do_not_ask_the_bmc() {
    let mut world = with_task(Running);
    let (request, timeout_s, caller) = (PowerRequest::Off, None, Caller::Emergency);
    world.status_of(NodeRequest::Power {
        request,
        timeout_s,
        caller,
    });
    assert_eq!(world.commands, [OFF]);
    world.settings.safeguards.update_timeout = Duration::ZERO;
    assert!(obeys(&mut world, PowerRequest::On));
    assert_eq!(world.task_reads, 0);
}

#[test]
fn a_flow_outlasts_an_update_and_the_maintenance_that_began_during_it() {
    let mut world = jobs::machine();
    world.lists(&[(7, Running)]);
    let steps =
        serde_json::json!({"clean_steps": [{"interface": "deploy", "step": "erase_devices"}]});
    world.verb(Verb::Clean, steps).unwrap();
    let was_switched =
        |world: &World| world.commands.contains(&ON) || world.commands.contains(&OFF);
    world.advance(HOUR);
    for on in [true, false] {
        assert!(!was_switched(&world));
        world.edit(NodeEdit::Maintenance { on, reason: None });
        world.lists(&[]);
        world.advance(SECOND * 30);
    }
    assert_eq!((was_switched(&world), world.error()), (true, None));
}

#[test]
fn an_emergency_extends_to_the_children() {
    for (caller, passed) in [
        (Caller::Emergency, Caller::Emergency),
        (Caller::Operator, Caller::Relative),
    ] {
        let mut world = running_with_redfish();
        (world.has_children, world.relatives) = (true, None);
        let (request, timeout_s) = (PowerRequest::Off, None);
        world.status_of(NodeRequest::Power {
            request,
            timeout_s,
            caller,
        });
        assert_eq!(
            crate::relatives::caller_for_relatives(world.record()),
            passed
        );
    }
}

#[test]
fn a_list_that_is_busy_for_a_while_does_not_count_as_missing() {
    let mut world = with_task(Running);
    let (bmc, reason, retry_after) = ("".into(), "HTTP 503".into(), None);
    world.read_error = Some(
        BmcError::Busy {
            bmc,
            reason,
            retry_after,
        }
        .into(),
    );
    world.power(1, PowerRequest::Off);
    world.advance(SECOND * 8);
    world.read_error = None;
    world.advance(SECOND * 70);
    assert_eq!(world.commands, []);
}

#[test]
fn nova_is_refused_while_a_known_task_would_make_its_request_fail() {
    let mut world = with_task(Running);
    assert!(!obeys(&mut world, PowerRequest::Reboot));
    assert_eq!(world.nova_requests(PowerRequest::Reboot), 409);
    world.lists(&[(7, Done)]);
    world.advance(SECOND * 40);
    assert_eq!(world.nova_requests(PowerRequest::Reboot), 202);
}

#[test]
fn power_sync_does_not_cut_the_boot_that_executes_a_scheduled_job() {
    for goes_off in [false, true] {
        let mut world = with_task(Waiting);
        world.listed_tasks.as_mut().unwrap()[0].task.wants_restart = true;
        assert!(obeys(&mut world, PowerRequest::Off));
        world.commands.clear();
        world.bmc = Ok(PowerReading::On);
        world.advance(SECOND * 600);
        assert_eq!(world.commands, []);
        if goes_off {
            // The job is still scheduled, and needs another boot.
            world.bmc = Ok(PowerReading::Off);
            world.advance(SECOND * 160);
            assert_eq!(world.nova_requests(PowerRequest::On), 202);
        } else {
            world.lists(&[(7, Done)]);
        }
        world.advance(SECOND * 160);
        assert_eq!(world.commands, [if goes_off { ON } else { OFF }]);
    }
}
