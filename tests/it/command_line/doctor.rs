//! The command line's reports on single nodes, and on the current state of the whole fleet.

use crate::support::{BATON, Client, Dev, Running, eventually};
use serde_json::Value;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

#[test]
#[ignore = "slow"]
fn a_node_that_cannot_be_deployed_is_told_with_every_reason() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(2, data.path(), &["--conductors=1"]);
    let config = data.path().join("conductor-1/baton.toml");
    let run = |arguments: &[&str]| {
        let mut command = Command::new(BATON);
        command.args(arguments).arg("--config").arg(&config);
        let ended = command.output().expect("it runs");
        let printed = String::from_utf8_lossy(&ended.stdout).into_owned();
        (ended.status.success(), printed)
    };
    for name in ["sim-00000", "sim-00001"] {
        let (is_well, printed) = run(&["doctor", name]);
        assert!(is_well, "{printed}");
        for good in ["accepts the login", "ports: 1", "deploy_ramdisk"] {
            assert!(printed.contains(good), "{good}: {printed}");
        }
    }

    let image = "http://127.0.0.1:9/debian.raw";
    dev.set("sim-00000", "/instance_info/image_source", image);
    dev.set("sim-00000", "/driver_info/ipmi_password", "wrong");
    let (is_well, printed) = run(&["doctor", "sim-00000", "sim-00001"]);
    assert!(!is_well, "{printed}");
    for wrong in [
        "WRONG  sim-00000: BMC 127.",
        "WRONG  sim-00000: image_source http://127.0.0.1:9/debian.raw: ",
        "ok     sim-00001: BMC https://127.",
    ] {
        assert!(printed.contains(wrong), "{wrong}: {printed}");
    }
    let (_, printed) = run(&["status", "--json"]);
    let status: Value = serde_json::from_str(&printed).expect("JSON");
    assert_eq!(status["summary"]["nodes"], 2);
    let (is_well, printed) = run(&["top"]);
    assert!(
        is_well && printed.contains("running operations"),
        "{printed}"
    );
    dev.stop();
}

/// Inspects a node over Redfish, and returns its `properties`.
fn inspected(dev: &Dev, client: &mut Client, node: &str) -> Value {
    client.run(&["node", "inspect", node]);
    eventually("the inspection", || {
        let found = dev.nodes(1).remove(node)?;
        let is_done =
            found["provision_state"] == "manageable" && !found["inspection_finished_at"].is_null();
        is_done.then_some(found["properties"].clone())
    })
}

#[test]
#[ignore = "needs programs"]
fn a_recorded_machine_can_be_served_again_and_looks_the_same() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(
        2,
        data.path(),
        &["--conductors=1", "--personality", "dell-idrac10"],
    );
    let config = data.path().join("conductor-1/baton.toml");
    let folder = data.path().join("recorded");
    let record = || {
        let mut command = Command::new(BATON);
        command
            .args(["doctor", "sim-00001", "--record"])
            .arg(&folder);
        command
            .arg("--config")
            .arg(&config)
            .output()
            .expect("it runs")
    };
    let ended = record();
    let printed = String::from_utf8_lossy(&ended.stdout);
    assert!(
        ended.status.success() && printed.contains("resources in"),
        "{printed}"
    );
    assert!(
        !record().status.success(),
        "a folder is not written to twice"
    );
    let system = folder.join("redfish/v1/Systems/System.Embedded.1/index.json");
    let system = std::fs::read_to_string(system).expect("it is recorded");
    assert!(
        system.contains("PowerEdge") && !system.contains("SIM0000001"),
        "{system}"
    );

    let served = Command::new(BATON)
        .args([
            "bmc-sim",
            "--no-tls",
            "--address",
            "127.0.0.1",
            "--redfish-port",
            "0",
            "--control-port",
            "0",
            "--tree",
        ])
        .arg(&folder)
        .stdout(Stdio::piped())
        .spawn()
        .expect("it starts");
    let mut served = Running(served);
    let lines = BufReader::new(served.0.stdout.take().expect("piped")).lines();
    let mut lines = lines.map_while(Result::ok);
    let line = lines
        .find(|line| line.contains("Redfish"))
        .expect("it is told");
    let address = line.split_whitespace().nth(1).expect("an address");

    let mut client = Client::start(&dev, 1);
    client.run(&["node", "manage", "sim-00001"]);
    let original = inspected(&dev, &mut client, "sim-00001");
    let address = format!("redfish_address={address}");
    client.run(&[
        "node",
        "create",
        "--name",
        "again",
        "--driver",
        "redfish",
        "--driver-info",
        &address,
        "--driver-info",
        "redfish_username=admin",
        "--driver-info",
        "redfish_password=password",
    ]);
    client.run(&["node", "manage", "again", "--wait", "60"]);
    assert_eq!(inspected(&dev, &mut client, "again"), original);
    client.run(&["node", "power", "on", "again", "--power-timeout", "60"]);
    client.run(&["node", "boot", "device", "set", "again", "cdrom"]);
    let shown = client.table(&["node", "boot", "device", "show", "again"]);
    assert_eq!(shown["boot_device"], "cdrom");
    let bios = client.table(&["node", "bios", "setting", "list", "again"]);
    assert_eq!(bios.as_array().map(Vec::len), Some(5), "{bios}");
    dev.stop();
}
