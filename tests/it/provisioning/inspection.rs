//! Simulated machines are inspected with the real `baremetal` client.

#![expect(clippy::unwrap_used, reason = "a test of real processes")]

mod hooks;

use crate::support::{Client, Dev, Timers, eventually, exchange, get, machine, reaches};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::sync::mpsc::{Receiver, channel};

/// Starts a web server that responds with these statuses. Returns its URL and the requests that it
/// receives.
fn webhook(statuses: [u16; 2]) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, requests) = channel();
    std::thread::spawn(move || {
        for status in statuses {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            sender
                .send(lines.take_while(|line| !line.is_empty()).collect())
                .unwrap();
            write!(stream, "HTTP/1.1 {status} -\r\ncontent-length: 0\r\n\r\n").unwrap();
        }
    });
    (url, requests)
}

/// Prepares a node in `manageable` for inspection by the agent, and returns its name.
fn inspectable(dev: &Dev, client: &mut Client, boot: &str) -> String {
    let name = machine(dev, "redfish");
    client.run(&[
        "node",
        "set",
        &name,
        "--inspect-interface",
        "agent",
        "--boot-interface",
        boot,
    ]);
    client.run(&["node", "manage", &name]);
    reaches(dev, 1, &name, "manageable");
    name
}

fn ports(dev: &Dev, conductor: u8, name: &str) -> Vec<Value> {
    let all = get(
        dev.api(conductor),
        &format!("/v1/nodes/{name}/ports/detail"),
    );
    all.unwrap()["ports"].as_array().unwrap().clone()
}

#[test]
#[ignore = "needs programs"]
fn an_inspection_with_hooks_and_rules_survives_its_conductor() {
    let data = tempfile::tempdir().unwrap();
    let options = [
        ("BATON__INSPECTOR__HOOKS", "ramdisk-error,accelerators"),
        ("BATON__INSPECTOR__KEEP_PORTS", "present"),
        (
            "BATON__INSPECTOR__EXTRA_KERNEL_PARAMS",
            "ipa-inspection-collectors=default,pci-devices",
        ),
    ];
    let dev = Dev::start_timed(Timers::Takeover, 2, data.path(), &[], &options);
    let mut client = Client::start(&dev, 1);
    let name = inspectable(&dev, &mut client, "ipxe");
    let port = ports(&dev, 1, &name).remove(0);
    let gone = "52:54:00:00:00:99";
    client.run(&[
        "port",
        "create",
        gone,
        "--node",
        port["node_uuid"].as_str().unwrap(),
    ]);
    let (url, requests) = webhook([204, 503]);
    let actions = json!([
        {"op": "set-port-attribute", "args": {"port_id": port["uuid"], "path": "/physical_network", "value": "front"}},
        {"op": "api-call", "args": {"url": url + "/s3cret/{node.name}", "headers": {"X-Token": "t"}, "timeout": 30}},
    ]);
    client.run(&[
        "inspection",
        "rule",
        "create",
        "--actions",
        &actions.to_string(),
    ]);

    // With a slow BMC, the inspection continues for a while after the agent has contacted baton.
    let faults = format!("/v1/machines/{}/faults", dev.machine(&name)["machine"]);
    let slow = r#"{"kind": "slow", "min_ms": 400, "max_ms": 400}"#;
    exchange(dev.control(), "PUT", &faults, slow).unwrap();
    client.run(&["node", "inspect", &name]);
    let owner: u8 = eventually("the agent to call", || {
        let node = dev.nodes(1).remove(&name)?;
        node["driver_internal_info"].get("agent_url")?;
        node["conductor"]
            .as_str()?
            .strip_prefix("conductor-")?
            .parse()
            .ok()
    });
    dev.kill(owner);
    assert!(requests.try_recv().is_err(), "it was killed too late");
    exchange(dev.control(), "DELETE", &format!("{faults}?kind=slow"), "").unwrap();
    let other = dev.conductors().find(|one| *one != owner).unwrap();
    let mut client = Client::start(&dev, other);
    let node = reaches(&dev, other, &name, "manageable");
    assert_eq!(node["properties"]["accelerators"][0]["type"], "GPU");
    let ports = ports(&dev, other, &name);
    assert_eq!(ports[0]["physical_network"], "front");
    assert!(ports.iter().all(|port| port["address"] != gone));
    for conductor in dev.conductors().filter(|one| *one != owner) {
        let kept = get(dev.api(conductor), &format!("/v1/nodes/{name}/inventory")).unwrap();
        assert_eq!(
            kept["plugin_data"]["valid_interfaces"]["eth0"]["mac_address"],
            port["address"]
        );
    }
    let sent: Vec<_> = requests.try_iter().collect();
    let line = format!("GET /s3cret/{name} ");
    assert!(
        matches!(&sent[..], [one] if one.starts_with(&line) && one.contains("x-token: t")),
        "{sent:?}"
    );

    client.run(&["node", "set", &name, "--inspect-interface", "redfish"]);
    client.run(&["node", "inspect", &name]);
    let error = reaches(&dev, other, &name, "inspect failed")["last_error"].to_string();
    assert!(error.contains("answers HTTP 503"), "{error}");
    assert!(!(error + &dev.logs()).contains("s3cret"));
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn only_awaited_machines_boot_the_ramdisk_and_one_without_ports_is_known_by_its_bmc() {
    let data = tempfile::tempdir().unwrap();
    let options = [
        ("BATON__INSPECTOR__REQUIRE_MANAGED_BOOT", "false"),
        // The simulated machine must not boot baton's ramdisk, because the test is its agent.
        ("BATON__CONDUCTOR__DEPLOY_KERNEL", "file:///missing"),
        ("BATON__AUTO_DISCOVERY__ENABLED", "false"),
    ];
    let dev = Dev::start_configured(2, data.path(), &["--conductors", "1"], &options);
    let mut client = Client::start(&dev, 1);
    let name = inspectable(&dev, &mut client, "ipxe");
    let known = ports(&dev, 1, &name);
    let (mac, files) = (known[0]["address"].as_str().unwrap(), dev.api(1) + 3);
    let boots_nothing = || {
        let url = format!(
            "http://127.0.0.1:{files}/machine.ipxe?mac={}",
            mac.replace(':', "-")
        );
        let script = Command::new("curl")
            .args(["-s", "--noproxy", "*", &url])
            .output()
            .unwrap();
        String::from_utf8_lossy(&script.stdout).contains("Nothing to boot")
    };
    assert!(boots_nothing(), "its node does not wait for it");
    for port in &known {
        client.run(&["port", "delete", port["uuid"].as_str().unwrap()]);
    }
    assert!(boots_nothing(), "it has no node");

    // The test acts as an agent that was booted without baton.
    let report = |bmc: &str| {
        let inventory = json!({"interfaces": [{"mac_address": mac}], "bmc_address": bmc});
        let body = json!({"inventory": inventory, "data": "too large".repeat(200_000)});
        exchange(files, "POST", "/v1/continue_inspection", &body.to_string())
    };
    let machine = dev.nodes(1).remove(&name).unwrap();
    let bmc: hyper::Uri = machine["driver_info"]["redfish_address"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    let bmc = bmc.host().unwrap();
    assert_eq!(report(bmc), None);
    client.run(&["node", "inspect", &name]);
    eventually("the boot", || {
        (dev.nodes(1)[&name]["provision_state"] == "inspect wait").then_some(())
    });
    assert_eq!(report("192.0.2.1"), None);
    let uuid = known[0]["node_uuid"].as_str().unwrap();
    assert_eq!(report(bmc), Some(json!({ "uuid": uuid })));
    let found = get(files, &format!("/v1/lookup?node_uuid={uuid}")).unwrap();
    assert_eq!(
        found["config"]["agent_token"].as_str().map(str::len),
        Some(64)
    );
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_node_without_ports_gets_them_from_an_inspection_and_can_be_deployed() {
    let data = tempfile::tempdir().unwrap();
    let options = [
        ("BATON__AUTO_DISCOVERY__ENABLED", "false"),
        ("BATON__INSPECTOR__UPDATE_PXE_ENABLED", "true"),
    ];
    let dev = Dev::start_configured(2, data.path(), &["--step-delay", "200"], &options);
    let mut client = Client::start(&dev, 1);
    let name = machine(&dev, "ipmi");
    // Simulated machines ask conductor 1 for their scripts.
    dev.pin(&name, 2);
    let port = ports(&dev, 1, &name).remove(0);
    client.run(&["port", "delete", port["uuid"].as_str().unwrap()]);
    client.run(&["node", "manage", &name]);
    reaches(&dev, 1, &name, "manageable");
    client.run(&["node", "inspect", &name]);
    reaches(&dev, 1, &name, "manageable");
    let found = ports(&dev, 1, &name);
    let boots = found.iter().filter(|port| port["pxe_enabled"] == true);
    let boots: Vec<_> = boots.map(|port| &port["address"]).collect();
    assert_eq!((found.len(), boots), (2, vec![&port["address"]]));

    // Unknown machines get the ramdisk no longer.
    let files = dev.api(1) + 3;
    let kernel = "/00000000-0000-0000-0000-000000000000/discovery/kernel";
    assert_eq!(get(files, kernel), None);
    client.run(&["node", "provide", &name]);
    reaches(&dev, 1, &name, "available");
    client.run(&["node", "deploy", &name]);
    reaches(&dev, 1, &name, "active");
    assert_eq!(dev.nodes(1).len(), 2);
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn only_the_uuid_of_a_node_without_ports_gets_the_ramdisk() {
    let data = tempfile::tempdir().unwrap();
    let options = [
        ("BATON__AUTO_DISCOVERY__ENABLED", "false"),
        // The simulated agent is refused, so the node keeps waiting.
        ("BATON__DEPLOY__AGENT_NETWORKS", "192.0.2.0/24"),
    ];
    let dev = Dev::start_configured(2, data.path(), &["--conductors", "1"], &options);
    let mut client = Client::start(&dev, 1);
    let name = inspectable(&dev, &mut client, "ipxe");
    for port in ports(&dev, 1, &name) {
        client.run(&["port", "delete", port["uuid"].as_str().unwrap()]);
    }
    client.run(&["node", "inspect", &name]);
    reaches(&dev, 1, &name, "inspect wait");
    let number = dev.machine(&name)["machine"].as_u64().unwrap();
    for (uuid, is_served) in [
        (format!("6261746f-6e2d-4073-696d-8000{number:08x}"), true),
        (format!("6f746162-2d6e-7340-696d-8000{number:08x}"), true),
        ("4c4c4544-0042-3510-8052-b4c04f564433".to_owned(), false),
        (String::new(), false),
    ] {
        let files = dev.api(1) + 3;
        let url =
            format!("http://127.0.0.1:{files}/machine.ipxe?mac=52-54-00-00-00-99&uuid={uuid}");
        let mut curl = Command::new("curl");
        let script = curl.args(["-s", "--noproxy", "*", &url]).output().unwrap();
        let script = String::from_utf8_lossy(&script.stdout);
        assert_eq!(script.contains("\nkernel "), is_served, "{uuid}: {script}");
    }
    dev.stop();
}
