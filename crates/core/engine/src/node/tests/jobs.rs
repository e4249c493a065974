//! Tests of long-running BMC jobs, such as firmware updates. A job that the BMC may have received
//! is never sent again or interrupted. It is complete only when the BMC shows its result.

use super::deployment::object;
use super::*;
use crate::work::steps::catalog::raid::layout;
use baton_model::hardware::{Slot, Validation, validate};
use baton_model::machine::{Drive, Job, TaskState, Volume};
use serde_json::{Value, json};

const MINUTE: Duration = Duration::from_secs(60);
const FLASH: &str = "update firmware";

pub(super) fn machine() -> World {
    let mut world = World::deployable(|node| {
        node.provision_state = ProvisionState::Manageable;
        node.interfaces.firmware = "redfish".into();
        node.interfaces.raid = "redfish".into();
    });
    world.has_bios("1");
    world
}

pub(super) fn update() -> Value {
    let settings = json!([{"component": "bios", "url": "http://files.example/bios.exe"}]);
    json!({"interface": "firmware", "step": "update", "args": {"settings": settings}})
}

impl World {
    pub(super) fn has_bios(&mut self, version: &str) {
        self.findings.firmware = Some(object(json!({"bios": {"current_version": version}})));
    }

    pub(super) fn task_is(&mut self, state: TaskState, wants_restart: bool) {
        self.task = Some(Task {
            wants_restart,
            ..Task::new(state, "its words")
        });
    }

    pub(super) fn cleans_by(&mut self, step: &Value) {
        assert_eq!(
            self.verb(Verb::Clean, json!({"clean_steps": [step]})),
            Ok(NodeResponse::Accepted)
        );
        self.advance(MINUTE);
    }

    /// Advances the clock by six minutes, with a takeover at the start and one in the middle.
    fn take_over_twice(&mut self) {
        for _ in 0..2 {
            self.rebuild();
            self.advance(MINUTE * 3);
        }
    }
}

#[test]
fn nothing_cuts_the_power_while_firmware_is_written() {
    let mut world = machine();
    world.task_is(TaskState::Waiting, false);
    world.cleans_by(&update());
    world.task_is(TaskState::Running, true);
    world.refused(Verb::Abort, json!({}));
    world.refused(Verb::Delete, json!({}));
    world.power(99, PowerRequest::Off);
    world.advance(MINUTE * 60);
    world.take_over_twice();
    assert_eq!(world.operations(), [FLASH]);
    world.task_is(TaskState::Done, false);
    world.take_over_twice();
    assert_eq!(
        world.state(),
        ProvisionState::Cleaning,
        "the version is the old one"
    );
    world.has_bios("2");
    world.advance(MINUTE);
    assert_eq!(world.state(), ProvisionState::Manageable);
    assert_eq!(world.operations(), [FLASH, "power off", "power on"]);
    assert!(world.record().driver_internal_info.is_empty());
}

#[test]
fn a_bmc_that_refuses_to_talk_while_it_writes_does_not_end_the_lock() {
    let mut world = machine();
    world.task_is(TaskState::Running, false);
    world.cleans_by(&update());
    world.read_error = Some(CallError::Bmc(BmcError::Misconfigured {
        bmc: "bmc".into(),
        reason: "another certificate".into(),
    }));
    world.advance(MINUTE * 60);
    let waits = world.core.live(world.now).waiting_for.unwrap_or_default();
    assert!(waits.contains("another certificate"), "{waits}");
    assert_eq!(world.state(), ProvisionState::Cleaning);
}

#[test]
fn a_file_without_a_component_waits_as_long_as_a_bios() {
    let mut world = machine();
    world.task_is(TaskState::Done, false);
    let images = json!([{"url": "http://files.example/a.exe", "checksum": "0".repeat(64)}]);
    world.cleans_by(&json!({"interface": "management", "step": "update_firmware", "args": {"firmware_images": images}}));
    world.advance(MINUTE * 25);
    assert_eq!(world.state(), ProvisionState::Cleaning);
    world.advance(MINUTE * 10);
    assert_eq!(world.state(), ProvisionState::Manageable);
}

#[test]
fn a_task_that_waits_for_a_restart_gets_only_one() {
    let mut world = machine();
    world.task_is(TaskState::Waiting, true);
    world.cleans_by(&update());
    world.take_over_twice();
    world.task_is(TaskState::Failed, false);
    world.advance(MINUTE * 5);
    assert_eq!(world.operations(), [FLASH, "power off", "power on"]);
    assert!(world.last_error().ends_with("failed: its words"));
    assert!(world.record().maintenance);
}

#[test]
fn a_job_whose_answer_is_lost_is_not_sent_again() {
    let keys = json!({"interface": "management", "step": "clear_secure_boot_keys"});
    for (step, version, fails) in [
        (update(), "2", false),
        (update(), "1", true),
        (keys, "1", true),
    ] {
        let mut world = machine();
        world.command_results.push_back(dead().map(drop));
        world.cleans_by(&step);
        world.has_bios(version);
        world.advance(MINUTE * 125);
        assert_eq!(world.commands.len(), 1);
        assert_eq!(world.state() == ProvisionState::Manageable, !fails);
        assert_eq!(world.last_error().contains("does not send it twice"), fails);
    }
}

#[test]
fn the_next_conductor_does_not_send_what_the_lock_has_announced() {
    let mut world = machine();
    let busy = BmcError::Busy {
        bmc: "bmc".into(),
        reason: "later".into(),
        retry_after: None,
    };
    world.command_results = vec![Err(CallError::Bmc(busy)); 100].into();
    world.cleans_by(&update());
    world.commands.clear();
    world.take_over_twice();
    assert_eq!(
        (world.state(), world.commands),
        (ProvisionState::Cleaning, Vec::new())
    );
}

#[test]
fn a_file_that_does_not_reach_the_bmc_is_offered_four_times() {
    let mut world = machine();
    world.task_is(TaskState::NotReceived, false);
    world.cleans_by(&update());
    assert_eq!(world.operations(), [FLASH; 4]);
    assert!(world.last_error().contains("nothing of it was installed"));
}

#[test]
fn an_upload_whose_end_is_in_doubt_is_not_begun_anew() {
    let mut world = machine();
    world.task_is(TaskState::Running, false);
    world.cleans_by(&update());
    world.command_results.push_back(dead().map(drop));
    world.task_is(TaskState::Uploaded, false);
    world.advance(MINUTE);
    world.task_is(TaskState::NotReceived, false);
    world.take_over_twice();
    world.advance(MINUTE * 125);
    assert_eq!(world.operations(), [FLASH, "finish firmware upload"]);
    assert!(world.last_error().contains("does not send it twice"));
}

#[test]
fn a_card_keeps_its_history_while_the_bmc_hides_it() {
    let (mut world, kind) = (machine(), Kind::Firmware);
    let card = |version| json!({"nic:1": {"initial_version": version, "current_version": version}});
    for body in [card("1"), card("2"), json!({"bios": {}}), card("2")].map(object) {
        world.act(vec![NodeChange::Findings { kind, body }]);
    }
    let kept = world.state.objects().get(kind, NODE.0).expect("recorded");
    let expected =
        json!({"initial_version": "1", "current_version": "2", "last_version_flashed": "2"});
    assert_eq!(kept.fields()["nic:1"], expected);
}

#[test]
fn no_file_is_sent_twice_or_for_a_card_that_the_machine_does_not_have() {
    let (mut world, mut step) = (machine(), update());
    world.findings.firmware = Some(object(json!({"nic:A": {"current_version": "1"}})));
    let card = |name| json!({"component": name, "url": "http://files.example/card.exe"});
    step["args"]["settings"] = json!([card("nic:A"), card("nic:B")]);
    let refused = world.refused(Verb::Clean, json!({"clean_steps": [step]}));
    assert!(refused.text.contains("twice"));
    step["args"]["settings"] = json!([card("nic:B")]);
    world.cleans_by(&step);
    assert!(world.last_error().contains("no nic:B, but nic:A"));
    assert!(world.operations().is_empty());
}

#[test]
fn a_mistyped_argument_clears_no_foreign_disks() {
    let step = json!({"interface": "raid", "step": "clear_foreign_configuration", "args": {"controler": "c"}});
    let refused = machine().refused(Verb::Clean, json!({"clean_steps": [step]}));
    assert!(refused.text.contains("only args.controller"));
}

#[test]
fn wrong_arguments_are_refused_at_once() {
    for (key, value, message) in [
        ("url", json!("ftp://files.example/a"), "begins with"),
        ("component", json!("fan"), "components"),
        ("checksum", json!("abc"), "SHA-256"),
        ("checksun", json!("abc"), "'checksun'"),
        ("wait", json!(u64::MAX), "3600"),
    ] {
        let mut step = update();
        step["args"]["settings"][0][key] = value;
        let text = machine()
            .refused(Verb::Clean, json!({"clean_steps": [step]}))
            .text;
        assert!(text.contains(message), "{text}");
    }
}

/// Returns a RAID controller with disks of 100 GiB. Disks 0 and 1 are in a volume, disk 2 has a
/// foreign RAID configuration, and disks 3 to 6 are free.
fn controller() -> Controller {
    let drive = |number: u8| Drive {
        id: number.to_string().into(),
        path: number.to_string().into(),
        bytes: 100 << 30,
        unfit: (number == 2).then(|| "is foreign".into()),
        ..Drive::default()
    };
    Controller {
        id: "c".into(),
        types: ["None", "RAID1", "RAID5"].map(Into::into).into(),
        drives: (0..7).map(drive).collect(),
        volumes: vec![Volume {
            raid_type: "RAID1".into(),
            drives: vec!["0".into(), "1".into()],
            ..Volume::default()
        }],
        ..Controller::default()
    }
}

#[test]
fn only_manual_cleaning_deletes_hardware_raid() {
    let step = json!({"interface": "raid", "step": "delete_configuration", "priority": 50});
    let mut world = machine();
    world.storage = vec![controller()];
    assert_eq!(
        validate(world.record(), Slot::Raid, world.settings.provided),
        Validation::Good
    );
    assert!(
        layout::is_software(world.record(), &step),
        "nobody has asked for hardware RAID"
    );
    world.act(vec![NodeChange::RaidConfig(object(
        json!({"logical_disks": [{"raid_level": "1", "size_gb": 100}]}),
    ))]);
    world.agent.offers = vec![step.clone()];
    world.settings.automated_clean = true;
    world.verb(Verb::Provide, json!({})).expect("accepted");
    world.advance(Duration::from_secs(5));
    world.send_heartbeat();
    world.advance(MINUTE * 60);
    assert_eq!(world.state(), ProvisionState::Available);
    assert!(!world.operations().contains(&"delete volume"));
    assert!(
        world
            .agent
            .done
            .iter()
            .any(|done| done == "raid.delete_configuration")
    );
    world.verb(Verb::Manage, json!({})).expect("accepted");
    world.cleans_by(&step);
    world.send_heartbeat();
    world.advance(MINUTE);
    assert!(world.operations().contains(&"delete volume"));
}

#[test]
fn a_raid_step_starts_the_machine_only_into_the_ramdisk_unless_that_is_disabled() {
    let step = json!({"interface": "raid", "step": "delete_configuration"});
    for is_disabled in [false, true] {
        let mut world = machine();
        let config = object(json!({"logical_disks": [{"raid_level": "1", "size_gb": 100}]}));
        world.act(vec![NodeChange::RaidConfig(config)]);
        world.storage = vec![controller()];
        world.task_is(TaskState::Waiting, true);
        let arguments = json!({"clean_steps": [step], "disable_ramdisk": is_disabled});
        world.verb(Verb::Clean, arguments).expect("accepted");
        (0..300).for_each(|_| world.pass_second());
        // An abort or power sync could interrupt the job in `clean wait`.
        assert_eq!(world.state(), ProvisionState::Cleaning);
        world.take_over_twice();
        let operations = world.operations();
        let count = |wanted| operations.iter().filter(|one| **one == wanted).count();
        let is_boot_device = |one: &&BmcCommand| matches!(one, BmcCommand::SetBootDevice(_));
        let boots = world.commands.iter().filter(is_boot_device).count();
        let expected = (2, if is_disabled { 0 } else { 2 });
        assert_eq!((count("power on"), boots), expected, "{operations:?}");
    }
}

#[test]
fn volumes_are_made_of_free_disks_only() {
    let disk = |level: &str, size: Value| json!({"raid_level": level, "size_gb": size});
    let shared =
        |size: Value| json!({"raid_level": "1", "size_gb": size, "share_physical_disks": true});
    let named = |ids: [&str; 2]| json!({"raid_level": "1", "size_gb": 1, "controller": "c", "physical_disks": ids});
    let world = machine();
    for (disks, deletes, expected) in [
        (
            vec![disk("1", 50.into()), disk("JBOD", "MAX".into())],
            false,
            "[34 5]",
        ),
        (vec![disk("5", 250.into())], false, "[3456]"),
        (vec![disk("5", "MAX".into())], true, "[delete volume 013]"),
        (
            vec![shared("MAX".into()), shared(60.into())],
            false,
            "[34 34]",
        ),
        (vec![shared(60.into()), shared(60.into())], false, "[34 56]"),
        (
            vec![disk("1", 1.into()), named(["3", "6"])],
            false,
            "[36 45]",
        ),
        (vec![named(["1", "3"])], false, "is in a volume"),
        (vec![named(["2", "3"])], true, "is foreign"),
        (vec![named(["3", "3"])], true, "no disks fit"),
        (vec![disk("6", 1.into())], true, "no disks fit"),
        (vec![disk("1", 101.into())], true, "no disks fit"),
        (vec![disk("1", u64::MAX.into())], true, "size_gb is"),
        (vec![], true, "needs 1 to"),
    ] {
        let args = json!({"raid_config": {"logical_disks": disks}, "create_nonroot_volumes": true, "delete_existing": deletes});
        let wanted = layout::parse_args(
            world.record(),
            &json!({"step": "apply_configuration", "args": args}),
        );
        let short = |job: &Job| match job {
            Job::CreateVolume(new) => new.drives.concat(),
            other => other.operation().to_owned(),
        };
        let actual = match wanted.and_then(|wanted| wanted.jobs(&[controller()])) {
            Ok(jobs) => format!("[{}]", jobs.iter().map(short).collect::<Vec<_>>().join(" ")),
            Err(reason) => reason,
        };
        assert!(actual.contains(expected), "{args}: {actual}");
    }
}
