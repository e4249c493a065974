//! Simulated machines are deployed with the real `baremetal` client. The machines fetch their boot
//! files from baton, and run a simulated deploy agent.

use crate::support::{Client, Dev, Timers, eventually, exchange, get, machine, reaches};
use serde_json::json;
use std::process::Command;

#[test]
#[ignore = "needs programs"]
fn machines_are_deployed_rebuilt_serviced_and_cleaned() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(2, data.path(), &["--conductors=1", "--step-delay", "200"]);
    let mut client = Client::start(&dev, 1);
    for driver in ["redfish", "ipmi"] {
        let name = machine(&dev, driver);
        let drive = r#"{"user_data": "hello"}"#;
        client.run(&["node", "deploy", &name, "--config-drive", drive]);
        let node = reaches(&dev, 1, &name, "active");
        assert_eq!(node["power_state"], "power on");
        assert_eq!(dev.machine(&name)["power"], "on");
        assert_eq!(node["driver_internal_info"].get("agent_url"), None);
        // The node's timeline, a list of recent events that its conductor keeps, shows what the
        // machine did.
        let live = get(dev.admin(1), &format!("/admin/v1/nodes/{name}")).expect("it answers");
        let timeline = live["live"]["timeline"].to_string();
        for seen in [
            "fetched the image: 100 %",
            "heartbeat of the deploy agent",
            "deploy.write_image",
        ] {
            assert!(timeline.contains(seen), "{seen}: {timeline}");
        }
        // The config drive has come in the agent's command.
        assert!(!timeline.contains("fetched the config drive"), "{timeline}");
        let disk = format!("/v1/machines/{}/disk", dev.machine(&name)["machine"]);
        assert!(get(dev.control(), &disk).expect("a disk")["config_drive"].is_object());
        // The node history has a summary of these events. Unlike the timeline, the history survives
        // a takeover by another conductor.
        let history = client
            .table(&["node", "history", "list", &name, "--long"])
            .to_string();
        assert!(
            history.contains("s: step in the deploy agent: deploy.write_image"),
            "{history}"
        );
        if driver == "ipmi" {
            // Skip the rest for IPMI, which is slow: an IPMI machine accepts only one command every
            // five seconds.
            continue;
        }
        client.run(&["node", "rebuild", &name]);
        reaches(&dev, 1, &name, "active");
        let steps = r#"[{"interface": "deploy", "step": "burnin_cpu"}]"#;
        client.run(&["node", "service", &name, "--service-steps", steps]);
        reaches(&dev, 1, &name, "active");
        client.run(&["node", "set", &name, "--automated-clean"]);
        client.run(&["node", "undeploy", &name]);
        let node = reaches(&dev, 1, &name, "available");
        assert_eq!(node["power_state"], "power off");
        assert_eq!(node["instance_info"], json!({}));
    }
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn machines_are_inspected_and_rescued_by_their_agent() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(2, data.path(), &["--conductors=1", "--step-delay", "200"]);
    let mut client = Client::start(&dev, 1);
    let name = machine(&dev, "redfish");
    let agent = [
        "--inspect-interface",
        "agent",
        "--rescue-interface",
        "agent",
    ];
    client.run(&[&["node", "set", &name][..], &agent].concat());
    client.run(&["node", "manage", &name]);
    reaches(&dev, 1, &name, "manageable");
    client.run(&["node", "inspect", &name]);
    let node = reaches(&dev, 1, &name, "manageable");
    assert_eq!(node["properties"]["memory_mb"], 16384);
    assert_eq!(node["power_state"], "power off");

    client.run(&["node", "provide", &name]);
    reaches(&dev, 1, &name, "available");
    client.run(&["node", "deploy", &name]);
    reaches(&dev, 1, &name, "active");
    client.run(&["node", "rescue", &name, "--rescue-password", "let me in"]);
    reaches(&dev, 1, &name, "rescue");
    client.run(&["node", "unrescue", &name]);
    let node = reaches(&dev, 1, &name, "active");
    assert_eq!(node["power_state"], "power on");
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_deployment_survives_its_conductor() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(
        Timers::Takeover,
        2,
        data.path(),
        &["--step-delay", "5000"],
        &[],
    );
    let mut client = Client::start(&dev, 1);
    let name = machine(&dev, "redfish");
    client.run(&["node", "deploy", &name]);
    let owner = eventually("the image to be written", || {
        let node = dev.nodes(1).remove(&name)?;
        let is_written = node["deploy_step"]["step"] == "write_image";
        let owner = node["conductor"].as_str()?.strip_prefix("conductor-")?;
        is_written.then(|| owner.parse::<u8>().expect("a number"))
    });
    dev.kill(owner);
    let other = dev
        .conductors()
        .find(|one| *one != owner)
        .expect("two are left");
    let node = reaches(&dev, other, &name, "active");
    assert_ne!(node["conductor"], format!("conductor-{owner}"));
    dev.stop();
}

#[test]
fn strangers_get_nothing() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(1, data.path(), &["--conductors", "1"]);
    let name = dev.nodes(1).into_keys().next().expect("a node");
    let uuid = dev.nodes(1)[&name]["uuid"]
        .as_str()
        .expect("a uuid")
        .to_owned();
    let files = dev.api(1) + 3;
    // This port serves only boot files and the agent API, and refuses callers without a token.
    assert_eq!(get(files, "/v1/nodes"), None);
    assert_eq!(get(files, &format!("/{uuid}/guessed/boot.iso")), None);
    assert_eq!(get(files, &format!("/v1/lookup?node_uuid={uuid}")), None);
    let heartbeat =
        json!({"callback_url": "http://127.0.0.1:1", "agent_token": "x", "agent_version": "1.0.0"});
    let path = format!("/v1/heartbeat/{uuid}");
    assert_eq!(exchange(files, "POST", &path, &heartbeat.to_string()), None);
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_machine_that_nobody_has_enrolled_gets_a_node_when_it_boots() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(2, data.path(), &["--conductors=1"]);
    let mut client = Client::start(&dev, 1);
    let name = machine(&dev, "ipmi");
    let machine = dev.machine(&name);
    let (host, port) = machine["ipmi"]
        .as_str()
        .and_then(|at| at.rsplit_once(':'))
        .expect("it speaks IPMI");
    client.run(&["node", "delete", &name]);
    let actions = json!([{"op": "set-attribute", "args": {"path": "/name", "value": "found"}}]);
    let actions = actions.to_string();
    client.run(&["inspection", "rule", "create", "--actions", &actions]);

    let status = Command::new("ipmitool")
        .args(["-I", "lanplus", "-C", "3", "-H", host, "-p", port])
        .args(["-U", "admin", "-P", "password", "chassis", "bootdev", "pxe"])
        .status()
        .expect("ipmitool is missing: run scripts/setup");
    assert!(status.success());
    // Press the machine's power button.
    let number = &machine["machine"];
    let button = format!("/v1/machines/{number}/power");
    exchange(dev.control(), "PUT", &button, r#"{"state": "on"}"#).expect("pressed");
    let node = eventually("a new node", || dev.nodes(1).remove("found"));
    assert_eq!(node["provision_state"], "enroll");
    assert_eq!(node["driver_info"], json!({ "ipmi_address": host }));
    assert_eq!(node["properties"]["memory_mb"], 16384);
    let ports = client.table(&["port", "list", "--node", "found"]);
    assert_eq!(ports.as_array().map(Vec::len), Some(2), "{ports}");
    client.run(&["node", "inventory", "save", "found"]);

    let port = format!("ipmi_port={port}");
    let info = [&port, "ipmi_username=admin", "ipmi_password=password"];
    let info: Vec<&str> = info.iter().flat_map(|one| ["--driver-info", one]).collect();
    client.run(&[&["node", "set", "found"][..], &info].concat());
    client.run(&["node", "manage", "found"]);
    reaches(&dev, 1, "found", "manageable");
    dev.stop();
}
