//! Tests in which an operator interrupts a cleaning, deployment or service, and tests of machines
//! that must never be powered off. The tests ask the simulator what happened to a machine. The
//! crate `chaos-tests` makes the same interruptions at random moments, with failing conductors.

mod fence_agent;
mod fleet;
mod openbmc;
mod slips;
mod without_majority;

use crate::hardware::firmware::update;
use crate::support::{Dev, eventually, exchange, get, reaches};
use serde_json::{Value, json};
use std::path::Path;

/// Durations of agent steps in milliseconds: a `SHORT` step ends during a test, and an `ENDLESS`
/// step does not.
const SHORT: &str = "100";
const ENDLESS: &str = "600000";

/// One conductor, with an IPMI machine and a Redfish machine.
fn start(data: &Path, step_ms: &str, fast_track: bool) -> Dev {
    let arguments = [
        "--conductors",
        "1",
        "--sync-interval",
        "1",
        "--step-delay",
        step_ms,
    ];
    let options = [("BATON__DEPLOY__FAST_TRACK", &*fast_track.to_string())];
    Dev::start_configured(2, data, &arguments, &options)
}

fn steps(interface: &str, step: &str) -> Value {
    json!([{"interface": interface, "step": step}])
}

/// A node and its machine.
struct Node<'a> {
    dev: &'a Dev,
    name: &'static str,
}

impl<'a> Node<'a> {
    /// The IPMI node and the Redfish node, available and with an image.
    fn both(dev: &'a Dev) -> [Self; 2] {
        ["sim-00000", "sim-00001"].map(|name| {
            let node = Self { dev, name };
            node.reaches("available");
            node.set_image();
            node
        })
    }

    fn send(&self, method: &str, below: &str, body: &Value) -> Option<Value> {
        let path = format!("/v1/nodes/{}{below}", self.name);
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        exchange(self.dev.api(1), method, &path, &body)
    }

    #[track_caller]
    fn must(&self, method: &str, below: &str, body: &Value) -> Value {
        let response = self.send(method, below, body);
        assert!(
            response.is_some(),
            "{method} {}{below} {body} was refused",
            self.name
        );
        response.unwrap_or_default()
    }

    fn record(&self) -> Value {
        self.must("GET", "", &Value::Null)
    }

    fn set(&self, path: &str, value: Value) {
        self.must(
            "PATCH",
            "",
            &json!([{"op": "add", "path": path, "value": value}]),
        );
    }

    fn set_image(&self) {
        let line = self.dev.line("image ");
        self.set(
            "/instance_info/image_source",
            json!(line.split_whitespace().last()),
        );
    }

    fn provision(&self, verb: &str) {
        self.must("PUT", "/states/provision", &json!({ "target": verb }));
    }

    /// Starts a cleaning or a service.
    fn run(&self, verb: &str, steps: Value) {
        let request = json!({"target": verb, format!("{verb}_steps"): steps});
        self.must("PUT", "/states/provision", &request);
    }

    fn reaches(&self, state: &str) -> Value {
        reaches(self.dev, 1, self.name, state)
    }

    fn go(&self, verb: &str, state: &str) -> Value {
        self.provision(verb);
        self.reaches(state)
    }

    /// Waits until the node is in this state and not locked. Unlike `reaches`, it tolerates failed
    /// states on the way.
    fn await_unlocked_in(&self, state: &str) {
        eventually(state, || {
            let node = self.record();
            (node["provision_state"] == state && node["reservation"].is_null()).then_some(())
        });
    }

    /// Sends a power request, and waits until the node's `power_state` is `state`.
    fn switch(&self, target: &str, state: &str) {
        self.must("PUT", "/states/power", &json!({ "target": target }));
        eventually(target, || {
            let node = self.record();
            (node["power_state"] == state && node["target_power_state"].is_null()).then_some(())
        });
    }

    fn break_lock(&self) {
        let path = format!("/admin/v1/nodes/{}/lock/break", self.name);
        exchange(
            self.dev.admin(1),
            "POST",
            &path,
            r#"{"reason": "too slow"}"#,
        )
        .expect("a lock");
    }

    /// Returns the entries that have the JSON key `key`, from one of the simulator's two event
    /// lists for the machine. `list` is `journal` or `activity`.
    fn entries(&self, list: &str, key: &str) -> Vec<Value> {
        let shown = get(
            self.dev.control(),
            &format!("/v1/machines/{}/{list}", self.name),
        );
        let entries = shown.expect("the simulator answers")["entries"].take();
        let entries = entries.as_array().expect("a list").iter();
        entries
            .filter(|entry| !entry[key].is_null())
            .cloned()
            .collect()
    }

    /// The newest event of this kind in the simulator's `activity` list for the machine.
    fn last(&self, event: &str) -> Option<Value> {
        let events = self.entries("activity", "event");
        events.into_iter().rfind(|entry| entry["event"] == event)
    }

    fn has_done(&self, event: &str, step: &str) -> bool {
        let steps = self.entries("activity", "step");
        steps
            .iter()
            .any(|entry| entry["event"] == event && entry["step"] == step)
    }

    /// Waits until the agent has started `step`, and the node is unlocked in the wait state
    /// `state`.
    fn waits_in(&self, state: &str, step: &str) {
        eventually(step, || self.has_done("step-started", step).then_some(()));
        self.await_unlocked_in(state);
    }

    fn is_on(&self) -> bool {
        self.dev.machine(self.name)["power"] == "on"
    }

    fn runs_from_its_disk(&self) {
        eventually("a boot from the disk", || {
            (self.last("boot")?["device"] == "disk" && self.is_on()).then_some(())
        });
    }

    fn press_the_button(&self) {
        let state = json!({"state": if self.is_on() { "off" } else { "on" }});
        let path = format!("/v1/machines/{}/power", self.name);
        exchange(self.dev.control(), "PUT", &path, &state.to_string()).expect("a button");
    }

    /// Presses this machine's power button twice, and each time waits until power sync has undone
    /// the change. By then, power sync has also read all other machines.
    fn await_power_sync(&self) {
        let was_on = self.is_on();
        for _ in 0..2 {
            self.press_the_button();
            eventually("power sync", || (self.is_on() == was_on).then_some(()));
            self.reaches("available");
        }
    }

    /// Whether baton accepts a heartbeat with the token of the agent that started most recently on
    /// the machine.
    fn has_valid_token(&self) -> bool {
        let agent = self.last("agent-started").expect("an agent");
        let heartbeat = json!({
            "callback_url": agent["url"], "agent_token": agent["token"], "agent_version": "13.0.0",
        });
        let path = format!(
            "/v1/heartbeat/{}",
            self.record()["uuid"].as_str().expect("a UUID")
        );
        exchange(self.dev.api(1) + 3, "POST", &path, &heartbeat.to_string()).is_some()
    }
}

#[test]
fn a_broken_lock_leaves_a_machine_alone_whose_firmware_is_written() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path(), SHORT, false);
    let [other, node] = Node::both(&dev);
    node.go("manage", "manageable");
    node.switch("power on", "power on");
    node.run(
        "clean",
        json!([update(&dev, &["bios"], &format!("takes_ms={ENDLESS}"))]),
    );
    eventually("the job", || node.last("job-running"));
    let commands = node.entries("journal", "command");
    node.break_lock();
    assert_eq!(node.reaches("clean failed")["maintenance"], true);
    node.press_the_button();
    other.await_power_sync();
    assert_eq!(node.entries("journal", "command"), commands);
    dev.stop();
}

#[test]
fn a_broken_lock_fails_a_deployment_that_waits_for_its_agent() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path(), ENDLESS, false);
    let [_, node] = Node::both(&dev);
    node.provision("active");
    node.waits_in("wait call-back", "write_image");
    assert!(node.has_valid_token());
    node.break_lock();
    let failed = node.record();
    assert_eq!(failed["provision_state"], "deploy failed");
    assert!(
        failed["last_error"].to_string().contains("too slow"),
        "{failed}"
    );
    assert!(!node.has_valid_token());
    let inserted = node.last("medium-inserted").expect("a medium")["seq"].as_u64();
    eventually("the medium to be ejected", || {
        (node.last("medium-ejected")?["seq"].as_u64() > inserted).then_some(())
    });
    dev.stop();
}

#[test]
fn fast_track_does_not_skip_automated_cleaning_after_a_manual_one() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path(), SHORT, true);
    for node in Node::both(&dev) {
        node.go("manage", "manageable");
        node.set("/automated_clean", true.into());
        node.run("clean", steps("deploy", "burnin_cpu"));
        node.reaches("manageable");
        node.go("provide", "available");
        assert!(
            node.has_done("step-finished", "erase_devices"),
            "{}",
            node.name
        );
        assert_eq!(
            node.entries("activity", "device").len(),
            1,
            "it boots only once"
        );
    }
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_machine_with_disable_power_off_goes_through_all_flows_and_is_never_off() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path(), SHORT, false);
    let [node, redfish] = Node::both(&dev);
    for node in [&node, &redfish] {
        node.switch("power on", "power on");
        // Otherwise this boot could use up the boot device that is set for the next one.
        eventually("the machine to boot", || node.last("boot"));
        node.set("/disable_power_off", true.into());
    }
    // baton waits 15 s after each reset of a Redfish machine. To save time, the Redfish node only
    // goes through a deployment.
    redfish.provision("active");

    node.go("manage", "manageable");
    node.set("/automated_clean", true.into());
    node.set("/inspect_interface", "agent".into());
    assert_eq!(
        node.go("inspect", "manageable")["properties"]["memory_mb"],
        16384
    );
    let off = json!({"target": "clean", "clean_steps": steps("power", "power_off")});
    assert_eq!(node.send("PUT", "/states/provision", &off), None);
    node.run("clean", steps("power", "reboot"));
    node.reaches("manageable");
    node.go("provide", "available");
    node.set_image();
    node.provision("active");
    for node in [&node, &redfish] {
        node.reaches("active");
        assert!(node.has_done("step-finished", "write_image"));
        assert!(node.last("lockdown").is_some());
        node.runs_from_its_disk();
    }
    node.run("service", steps("deploy", "burnin_cpu"));
    node.reaches("active");
    node.runs_from_its_disk();
    node.go("deleted", "available");
    assert_eq!(
        node.last("step-finished").expect("a step")["step"],
        "erase_devices"
    );
    for node in [&node, &redfish] {
        let edges = node.entries("journal", "edge");
        assert!(
            edges.iter().all(|entry| entry["edge"] != "off"),
            "{edges:?}"
        );
    }
    dev.stop();
}

#[test]
fn an_aborted_service_returns_the_machine_to_its_instance() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path(), ENDLESS, false);
    for node in Node::both(&dev) {
        node.go("manage", "manageable");
        node.switch("power on", "power on");
        node.go("adopt", "active");
        node.run("service", steps("deploy", "burnin_cpu"));
        node.waits_in("service wait", "burnin_cpu");
        node.provision("abort");
        // The node stays in `service failed` until the machine has been started with its instance
        // again.
        node.await_unlocked_in("active");
        node.runs_from_its_disk();
        assert!(!node.has_valid_token());
    }
    dev.stop();
}

#[test]
fn a_node_that_waits_for_its_agent_obeys_its_operator() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path(), ENDLESS, false);
    let [node, other] = Node::both(&dev);
    // With a wrong MAC address in its port, the machine finds nothing to boot.
    let port = node.must("GET", "/ports", &Value::Null)["ports"][0]["uuid"].take();
    let port = format!("/v1/ports/{}", port.as_str().expect("a port"));
    let patch = json!([{"op": "replace", "path": "/address", "value": "02:00:00:00:00:99"}]);
    exchange(dev.api(1), "PATCH", &port, &patch.to_string()).expect("another address");
    node.set("/network_interface", "flat".into());
    let vif = "0b5a6f0e-5c1d-4c55-9d0b-2f6f3c1e7a11";
    node.must("POST", "/vifs", &json!({ "id": vif }));
    node.provision("active");
    node.await_unlocked_in("wait call-back");

    node.must("DELETE", &format!("/vifs/{vif}"), &Value::Null);
    assert_eq!(node.must("GET", "/vifs", &Value::Null)["vifs"], json!([]));

    let boot = eventually("a boot", || node.last("boot"));
    node.switch("rebooting", "power on");
    eventually("another boot from the network", || {
        node.last("boot")
            .filter(|last| *last != boot && last["device"] == "network")
    });

    node.await_unlocked_in("wait call-back");
    node.switch("power off", "power off");
    let edges = node.entries("journal", "edge");
    other.await_power_sync();
    assert!(!node.is_on());
    assert_eq!(node.entries("journal", "edge"), edges, "it stays off");

    node.await_unlocked_in("wait call-back");
    assert_eq!(
        node.send("DELETE", "", &Value::Null),
        None,
        "only in maintenance"
    );
    node.must("PUT", "/maintenance", &json!({"reason": "broken"}));
    node.must("DELETE", "", &Value::Null);
    assert!(!dev.nodes(1).contains_key(node.name));

    // A power-off kills the agent's running step, which fails the deployment.
    other.provision("active");
    other.waits_in("wait call-back", "write_image");
    other.switch("power off", "power off");
    other.reaches("deploy failed");
    assert!(!other.is_on());
    dev.stop();
}

#[test]
fn an_emergency_power_off_ends_a_deployment_and_a_cleaning_for_good() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path(), ENDLESS, false);
    let [cleaned, deployed] = Node::both(&dev);
    cleaned.go("manage", "manageable");
    cleaned.run("clean", steps("deploy", "erase_devices"));
    deployed.provision("active");
    // An erasure begins with the deletion of software RAID.
    for (node, step) in [
        (&cleaned, "delete_configuration"),
        (&deployed, "write_image"),
    ] {
        eventually(step, || node.has_done("step-started", step).then_some(()));
    }
    let output = dev.baton(1, &["power", "off", "--emergency", "*"]);
    assert!(output.status.success(), "{output:?}");
    assert!(!cleaned.is_on() && !deployed.is_on());
    cleaned.await_unlocked_in("clean failed");
    deployed.await_unlocked_in("deploy failed");
    // Power sync now enforces the power-off.
    deployed.press_the_button();
    eventually("power sync", || (!deployed.is_on()).then_some(()));
    assert!(!cleaned.is_on());
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_password_rotation_waits_for_deployments() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path(), "2000", false);
    let nodes = Node::both(&dev);
    nodes.iter().for_each(|node| node.provision("active"));
    let file = data.path().join("passwords.csv").display().to_string();
    let rotated = dev.baton(1, &["password", "rotate", "*", "--yes", "--save", &file]);
    assert!(rotated.status.success(), "{rotated:?}");
    // Storing a password waits too.
    nodes[0].set("/driver_info/ipmi_password", json!("mistyped"));
    nodes[0].provision("rebuild");
    let stored = dev.baton(1, &["password", "set", &file]);
    assert!(stored.status.success(), "{stored:?}");
    for node in nodes {
        assert_eq!(node.record()["provision_state"], "active");
        node.switch("power off", "power off");
        assert!(!node.is_on());
    }
}
