//! Firmware and RAID steps beyond plain cleaning: with parent and child nodes, on disks with a
//! foreign RAID configuration, in deployment and service, and in baselines (runbooks that describe
//! the wanted firmware).

use super::{Machine, update};
use crate::support::{BATON, Client, Dev, exchange, reaches};
use serde_json::{Value, json};
use std::process::Command;

fn raid(level: &str) -> Value {
    let disks = json!([{"raid_level": level, "size_gb": 100, "is_root_volume": true}]);
    json!({"interface": "raid", "step": "apply_configuration", "args": {"raid_config": {"logical_disks": disks}, "delete_existing": true}})
}

#[test]
#[ignore = "needs programs"]
fn a_parent_is_not_switched_while_its_child_is_updated() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(2, data.path(), &["--redfish", "2"]);
    let mut machine = Machine::new(&dev);
    machine
        .client
        .run(&["node", "set", &machine.name, "--parent-node", "sim-00001"]);
    machine.clean(&[update(&dev, &["bios"], "takes_ms=600000")]);
    let error = machine
        .client
        .refused(&["--max-retries", "0", "node", "reboot", "sim-00001"]);
    assert!(error.contains("has a firmware update"), "{error}");
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn foreign_disks_are_used_only_after_the_step_that_clears_them() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(
        1,
        data.path(),
        &["--conductors=1", "--redfish", "1", "--personality", "idrac"],
    );
    let mut machine = Machine::new(&dev);
    exchange(
        dev.control(),
        "PUT",
        "/v1/machines/0/faults",
        r#"{"kind": "foreign-disks"}"#,
    )
    .expect("a fault");
    let target = raid("1")["args"]["raid_config"].to_string();
    machine.client.run(&[
        "node",
        "set",
        &machine.name,
        "--target-raid-config",
        &target,
    ]);
    let create = json!({"interface": "raid", "step": "create_configuration", "args": {"delete_existing": true}});
    let clear = |id| json!({"interface": "raid", "step": "clear_foreign_configuration", "args": {"controller": id}});
    for (step, expected) in [
        (create.clone(), "has a foreign configuration"),
        (clear("7"), "RAID controllers: 2"),
    ] {
        machine.clean(&[step]);
        let error = machine.reaches(&dev, "clean failed")["last_error"].to_string();
        assert!(error.contains(expected), "{error}");
        machine
            .client
            .run(&["node", "maintenance", "unset", &machine.name]);
        machine.client.run(&["node", "manage", &machine.name]);
    }
    machine.clean(&[clear("2"), create]);
    assert_eq!(
        machine.reaches(&dev, "manageable")["properties"]["local_gb"],
        100
    );
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_baseline_brings_its_firmware() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(1, data.path(), &["--conductors=1", "--redfish", "1"]);
    let mut client = Client::start(&dev, 1);
    reaches(&dev, 1, "sim-00000", "available");
    let mut step = update(&dev, &["bmc", "nic:1"], "takes_ms=1");
    step["order"] = 1.into();
    let (steps, versions) = (
        json!([step]).to_string(),
        r#"baseline={"bmc":"9.9","nic:1":"9.9"}"#,
    );
    client.run(&[
        "runbook",
        "create",
        "--name",
        "CUSTOM_NEW",
        "--steps",
        &steps,
        "--extra",
        versions,
    ]);
    client.run(&["node", "add", "trait", "sim-00000", "CUSTOM_NEW"]);
    for (line, expected) in [
        ("--apply CUSTOM_NEW *", "1 of 1 machines"),
        ("--read", "1 matching"),
    ] {
        let mut baton = Command::new(BATON);
        baton.args([
            "baseline",
            "--admin",
            &format!("127.0.0.1:{}", dev.admin(1)),
        ]);
        let out = baton.args(line.split(' ')).output().expect("baton starts");
        let printed = String::from_utf8([out.stdout, out.stderr].concat()).expect("text");
        assert!(
            out.status.success() && printed.contains(expected),
            "{printed}"
        );
        reaches(&dev, 1, "sim-00000", "available");
    }
    dev.stop();
}

mod nightly {
    use super::*;

    /// Quicker: `foreign_disks_are_used_only`.
    #[test]
    #[ignore = "needs programs"]
    fn raid_is_made_in_deployment_and_in_service_with_firmware() {
        let data = tempfile::tempdir().expect("a directory");
        let dev = Dev::start_with(
            1,
            data.path(),
            &[
                "--conductors=1",
                "--redfish",
                "1",
                "--personality",
                "idrac",
                "--step-delay",
                "100",
            ],
        );
        let mut machine = Machine::new(&dev);
        let name = crate::support::machine(&dev, "redfish");
        machine.client.run(&["node", "provide", &name]);
        machine.reaches(&dev, "available");
        // With priority 90, the RAID step runs after the agent has booted and before the agent
        // writes the image. On a Dell, this step restarts the machine.
        let mut early = raid("1");
        early["priority"] = 90.into();
        let later = json!([update(&dev, &["bios"], "takes_ms=1"), raid("5")]);
        for (verb, steps, level) in [("deploy", json!([early]), "1"), ("service", later, "5")] {
            machine.client.run(&[
                "node",
                verb,
                &name,
                &format!("--{verb}-steps"),
                &steps.to_string(),
            ]);
            let node = machine.reaches(&dev, "active");
            assert_eq!(node["raid_config"]["logical_disks"][0]["raid_level"], level);
            assert_eq!(node["power_state"], "power on");
            assert_eq!(dev.machine(&name)["power"], "on");
        }
        assert_eq!(machine.updated(), 1);
        dev.stop();
    }
}
