//! Tests of what a firmware update concludes from the BMC's lists of tasks and from the versions.

use super::deployment::object;
use super::jobs::{machine, update};
use super::*;
use baton_model::machine::TaskState;
use serde_json::{Value, json};

const MINUTE: Duration = Duration::from_secs(60);
/// The fingerprint of the entry in which an HPE shows each update.
const UPDATE_SERVICE: u32 = 99;
const FLASH: &str = "update firmware";
const WITH_RESTART: [&str; 3] = [FLASH, "power off", "power on"];

impl World {
    /// Sets the BMC's list: the fingerprint and the state of each task.
    pub(super) fn lists(&mut self, tasks: &[(u32, TaskState)]) {
        let tasks = tasks.iter().map(|&(fingerprint, state)| ListedTask {
            fingerprint,
            is_paused: false,
            is_reused: fingerprint == UPDATE_SERVICE,
            path: format!("/Tasks/{fingerprint}").into(),
            task: Task::new(state, "its words"),
        });
        self.listed_tasks = Some(tasks.collect());
    }

    /// Begins the step, and lets the conductor send its job.
    fn begins(&mut self, step: &Value) {
        self.verb(Verb::Clean, json!({"clean_steps": [step]}))
            .expect("accepted");
        self.advance(Duration::from_secs(5));
    }
}

fn update_with(file: &Value) -> Value {
    let mut step = update();
    let settings = step["args"]["settings"][0].as_object_mut().expect("a file");
    settings.extend(file.as_object().expect("keys").clone());
    step
}

#[test]
fn the_update_of_somebody_else_delays_the_job_the_restart_and_the_end() {
    let mut world = machine();
    world.task_is(TaskState::Running, false);
    world.lists(&[(1, TaskState::Running)]);
    world.cleans_by(&update());
    assert!(world.operations().is_empty());
    world.lists(&[(1, TaskState::Done)]);
    world.advance(MINUTE);
    world.lists(&[(2, TaskState::Running)]);
    world.task_is(TaskState::Done, false);
    world.advance(MINUTE * 30);
    assert_eq!(world.operations(), [FLASH]);
    world.lists(&[]);
    world.advance(MINUTE);
    assert_eq!(world.operations(), WITH_RESTART);
    world.lists(&[(3, TaskState::Running)]);
    world.has_bios("2");
    world.advance(MINUTE * 30);
    assert_eq!(world.state(), ProvisionState::Cleaning);
    world.lists(&[]);
    world.advance(MINUTE);
    assert_eq!(world.state(), ProvisionState::Manageable);
}

#[test]
fn a_task_that_never_ends_is_named_and_nothing_is_sent() {
    let mut world = machine();
    world.lists(&[(1, TaskState::Running)]);
    world.cleans_by(&update());
    world.advance(MINUTE * 30);
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert!(
        world
            .last_error()
            .contains("not finished: /Tasks/1: its words")
    );
    assert!(world.operations().is_empty());
}

#[test]
fn a_job_that_has_not_arrived_ends_the_lock_within_a_minute() {
    let mut world = machine();
    world.lists(&[(1, TaskState::Done)]);
    world.command_results.push_back(dead().map(drop));
    world.cleans_by(&update());
    assert_eq!(world.state(), ProvisionState::CleanFailed);
    assert!(world.last_error().contains("probably not arrived"));
    assert!(world.record().unfinished.job, "the power stays protected");
    assert_eq!(world.operations(), [FLASH]);
}

#[test]
fn a_bmc_that_has_restarted_proves_nothing_by_its_empty_list() {
    let mut world = machine();
    world.lists(&[(1, TaskState::Done)]);
    world.command_results.push_back(dead().map(drop));
    world.begins(&update());
    world.lists(&[]);
    world.advance(MINUTE * 60);
    assert_eq!(world.state(), ProvisionState::Cleaning);
    assert_eq!(world.operations(), [FLASH]);
}

#[test]
fn the_outcome_of_an_earlier_update_is_not_taken_for_this_one() {
    for stale in [TaskState::Done, TaskState::Failed] {
        let mut world = machine();
        world.lists(&[(UPDATE_SERVICE, stale)]);
        world.cleans_by(&update());
        world.advance(MINUTE * 2);
        assert_eq!(
            (world.state(), world.operations()),
            (ProvisionState::Cleaning, vec![FLASH])
        );
        for state in [TaskState::Running, TaskState::Done] {
            world.lists(&[(UPDATE_SERVICE, state)]);
            world.advance(MINUTE);
        }
        assert_eq!(world.operations(), WITH_RESTART);
    }
}

#[test]
fn an_installed_version_is_not_written_again() {
    let mut world = machine();
    world.cleans_by(&update_with(&json!({"version": "1"})));
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert!(world.operations().is_empty());
}

#[test]
fn an_unchanged_version_is_a_success_only_with_evidence() {
    use ProvisionState::{CleanFailed, Manageable};
    use TaskState::{Done, Skipped};
    for (state, file, expected) in [
        (Skipped, json!({}), Manageable),
        (Skipped, json!({"version": "2.0"}), CleanFailed),
        (
            Done,
            json!({"url": "http://files.example/BIOS_1.4.exe"}),
            Manageable,
        ),
        (
            Done,
            json!({"url": "http://files.example/BIOS_1.4.1.exe"}),
            CleanFailed,
        ),
        (Done, json!({}), CleanFailed),
    ] {
        let mut world = machine();
        world.has_bios("1.4");
        world.task_is(state, false);
        world.cleans_by(&update_with(&file));
        world.advance(MINUTE * 35);
        assert_eq!(world.state(), expected, "{state:?} {file}");
    }
}

#[test]
fn a_component_without_a_version_is_verified_by_the_inventory() {
    for (version, expected) in [
        ("2", ProvisionState::Manageable),
        ("1", ProvisionState::CleanFailed),
        // A second part of this name has appeared.
        ("1, 7", ProvisionState::CleanFailed),
    ] {
        let mut world = machine();
        world.findings.firmware = None;
        world.firmware_inventory.parts = [("UEFI".into(), "1".into())].into();
        world.task_is(TaskState::Done, false);
        world.cleans_by(&update());
        world.firmware_inventory.parts = [("UEFI".into(), version.into())].into();
        world.advance(MINUTE * 35);
        assert_eq!(world.state(), expected);
    }
}

#[test]
fn a_bmc_that_does_not_restart_by_itself_is_restarted_at_most_twice() {
    for (wants_restart, after_a_minute) in [(true, 2), (false, 1)] {
        let mut world = machine();
        world.findings.firmware = Some(object(json!({"bmc": {"current_version": "1"}})));
        world.task_is(TaskState::Done, wants_restart);
        world.cleans_by(&update_with(&json!({"component": "bmc"})));
        assert_eq!(world.operations().len(), after_a_minute);
        world.advance(MINUTE * 60);
        assert_eq!(world.operations(), [FLASH, "restart BMC", "restart BMC"]);
        assert!(world.last_error().contains("bmc still has version 1"));
    }
}

#[test]
fn a_bios_with_its_own_target_is_written_while_the_machine_is_off() {
    let mut world = machine();
    world.firmware_inventory.bios_target = Some("/bios_active".into());
    world.task_is(TaskState::Skipped, false);
    world.cleans_by(&update());
    assert_eq!(world.operations(), ["power off", FLASH, "power on"]);
    assert!(format!("{:?}", world.commands).contains("/bios_active"));
}

#[test]
fn a_login_that_is_refused_during_an_update_is_retried_after_a_pause() {
    let mut world = machine();
    world.task_is(TaskState::Running, false);
    world.begins(&update());
    let last = BmcError::Refused {
        bmc: "bmc".into(),
        username: "admin".into(),
        reason: "starting".into(),
    };
    world.read_error = Some(CallError::Bmc(last.clone()));
    world.advance(Duration::from_secs(1));
    world.read_error = Some(CallError::Blocked {
        last,
        message: "refused".into(),
    });
    world.advance(MINUTE);
    assert_eq!(world.breaker_resets, 0);
    world.advance(MINUTE / 2);
    assert!(world.breaker_resets > 0);
    world.read_error = None;
    world.task_is(TaskState::Done, false);
    world.advance(MINUTE);
    assert_eq!(world.operations(), WITH_RESTART);
    assert!(world.record().login_refused.is_none());
}

#[test]
fn an_update_that_ends_between_two_polls_of_the_update_service_is_noticed() {
    let mut world = machine();
    world.lists(&[(UPDATE_SERVICE, TaskState::Done)]);
    world.begins(&update());
    world.lists(&[(UPDATE_SERVICE, TaskState::Failed)]);
    world.advance(MINUTE * 5);
    assert!(world.last_error().ends_with("failed: its words"));
}

#[test]
fn a_task_that_hands_its_work_to_itself_is_not_followed_for_ever() {
    let mut world = machine();
    world.task = Some(Task {
        handed_to: Some("/task".into()),
        ..Task::new(TaskState::Done, "")
    });
    world.cleans_by(&update());
    assert!(world.record().revision.0 < 30);
    assert_eq!(world.operations(), [FLASH]);
}

#[test]
fn staged_firmware_of_the_bmc_gets_a_restart_of_the_bmc() {
    let mut world = machine();
    world.findings.firmware = Some(object(json!({"bmc": {"current_version": "1"}})));
    world.task_is(TaskState::Waiting, true);
    world.cleans_by(&update_with(&json!({"component": "bmc"})));
    world.advance(MINUTE * 25);
    assert_eq!(world.operations(), [FLASH, "restart BMC"]);
}

/// Aborts the service of an instance after the update of a BIOS with a target of its own has
/// failed, and returns the commands to the BMC. `tasks` are those that the BMC lists.
fn abort_after_a_failed_update(tasks: &[(u32, TaskState)]) -> Vec<&'static str> {
    let mut world = World::deployable(|node| {
        node.provision_state = ProvisionState::Active;
        node.interfaces.firmware = "redfish".into();
    });
    world.has_bios("1");
    world.firmware_inventory.bios_target = Some("/bios_active".into());
    world.task_is(TaskState::Failed, false);
    world.lists(tasks);
    world
        .verb(Verb::Service, json!({"service_steps": [update()]}))
        .expect("accepted");
    world.advance(MINUTE * 30);
    assert_eq!(world.state(), ProvisionState::ServiceFailed);
    let (on, reason) = (false, None);
    world.act(vec![NodeChange::Edit(
        baton_model::node::edit::NodeEdit::Maintenance { on, reason },
    )]);
    world.verb(Verb::Abort, json!({})).expect("accepted");
    world.advance(MINUTE);
    assert_eq!(world.state(), ProvisionState::Active);
    world.operations()
}

#[test]
fn an_instance_that_was_switched_off_for_a_failed_update_is_started_by_the_abort() {
    assert_eq!(abort_after_a_failed_update(&[]).last(), Some(&"power on"));
}

#[test]
fn an_instance_whose_update_only_waited_is_not_restarted_by_the_abort() {
    assert!(abort_after_a_failed_update(&[(1, TaskState::Running)]).is_empty());
}

#[test]
fn only_status_500_proves_that_an_unlisted_job_has_failed() {
    for (status, is_in_doubt) in [(500, false), (502, true)] {
        let mut world = machine();
        world.lists(&[]);
        world.job_error = Some(Task {
            http_status: Some(status),
            ..Task::new(TaskState::Failed, "its words")
        });
        world.cleans_by(&update());
        assert!(world.last_error().contains("refused the job: its words"));
        assert_eq!(world.record().unfinished.job, is_in_doubt);
    }
}

#[test]
fn power_sync_leaves_a_machine_alone_during_its_update() {
    let mut world = machine();
    world.task_is(TaskState::Running, false);
    world.begins(&update());
    let before = world.record().clone();
    for reading in [Ok(PowerReading::Off), Ok(PowerReading::On), dead()] {
        world.bmc = reading;
        world.advance(MINUTE * 15);
    }
    assert_eq!((world.record(), world.operations()), (&before, vec![FLASH]));
}
