//! Rolling upgrades and rollbacks in which a deployment and a firmware update are running each time
//! a conductor is restarted with another version.

use super::last_release;
use crate::hardware::firmware::update;
use crate::support::{BATON, Dev, Timers, eventually, exchange, get, reaches, rewrite};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// How long the BMC takes to write firmware, and how long the agent takes to write an image. Both
/// must still be running when a stopping conductor hands its nodes over, which it does after 1 s.
/// The remaining time is a margin for a busy test host.
const WORK_MS: u32 = 20_000;

fn node(dev: &Dev, via: u8, name: &str) -> Value {
    eventually("the node", || {
        get(dev.api(via), &format!("/v1/nodes/{name}"))
    })
}

fn request(dev: &Dev, via: u8, method: &str, path: &str, body: &Value) {
    let path = format!("/v1/nodes/{path}");
    let response = exchange(dev.api(via), method, &path, &body.to_string());
    assert!(response.is_some(), "{method} {path} was refused");
}

/// Fetches a Redfish resource from the node's simulated BMC. Returns `Null` if the resource does
/// not exist.
fn redfish(node: &Value, path: &str) -> Value {
    let info = |key: &str| node["driver_info"][key].as_str().expect("it is set");
    let output = Command::new("curl")
        .args(["-sf", "--noproxy", "*", "-u", "admin:password"])
        .args(["--cacert", info("redfish_verify_ca")])
        .arg(format!("{}/redfish/v1/{path}", info("redfish_address")))
        .output();
    serde_json::from_slice(&output.expect("curl is installed").stdout).unwrap_or_default()
}

/// Whether the BMC has received the firmware file for its first Redfish task, and is writing the
/// firmware.
fn is_writing(node: &Value) -> bool {
    let task = redfish(node, "TaskService/Tasks/1");
    task["TaskState"] == "Running" && task["Messages"][0]["Message"] == "The task has started."
}

/// The names of a node that is deployed, and of one whose BIOS is updated.
struct Work {
    deployed: String,
    updated: String,
}

impl Work {
    /// Assigns (pins) two nodes to the conductor `owner`, and starts a deployment on one and a BIOS
    /// update on the other. Waits until the image and the firmware are being written.
    fn start(dev: &Dev, owner: u8, pair: usize, step: &Value) -> Self {
        let [deployed, updated] = [0, 1].map(|n| format!("sim-{:05}", 2 * pair + n));
        for name in [&deployed, &updated] {
            dev.pin(name, owner);
        }
        let provision = |name: &str, body: Value| {
            let path = format!("{name}/states/provision");
            request(dev, owner, "PUT", &path, &body);
        };
        provision(&updated, json!({"target": "manage"}));
        reaches(dev, owner, &updated, "manageable");
        let line = dev.line("image ");
        let image = line.split_whitespace().last().expect("an address");
        let patch = json!([{"op": "add", "path": "/instance_info/image_source", "value": image}]);
        request(dev, owner, "PATCH", &deployed, &patch);

        provision(&deployed, json!({"target": "active"}));
        provision(&updated, json!({"target": "clean", "clean_steps": [step]}));
        eventually("the image and the firmware to be written", || {
            let (deployed, updated) = (node(dev, owner, &deployed), node(dev, owner, &updated));
            for node in [&deployed, &updated] {
                assert_eq!(node["last_error"], Value::Null);
            }
            (deployed["deploy_step"]["step"] == "write_image" && is_writing(&updated)).then_some(())
        });
        Self { deployed, updated }
    }

    /// Waits until conductors other than `previous` manage both nodes. Asserts that the deployment
    /// and the update are still running at that time.
    fn expect_takeover(&self, dev: &Dev, previous: u8) {
        let [deployed, updated] = [&self.deployed, &self.updated].map(|name| {
            eventually("another conductor to manage the node", || {
                let node = node(dev, previous % 3 + 1, name);
                (node["conductor"].as_str()? != format!("conductor-{previous}")).then_some(node)
            })
        });
        assert_eq!(deployed["target_provision_state"], "active", "{deployed}");
        assert!(is_writing(&updated), "{updated}");
    }

    fn expect_success(&self, dev: &Dev) {
        let deployed = reaches(dev, 1, &self.deployed, "active");
        assert_eq!(deployed["last_error"], Value::Null);
        assert_eq!(dev.machine(&self.deployed)["power"], "on");

        let updated = reaches(dev, 1, &self.updated, "manageable");
        assert_eq!(updated["last_error"], Value::Null);
        assert_eq!(updated["maintenance"], false);
        // The simulated BMC fails a task if the machine is powered on, powered off or reset
        // meanwhile, so `Completed` shows that none of these happened.
        let tasks = redfish(&updated, "TaskService/Tasks");
        assert_eq!(tasks["Members@odata.count"], 1, "{tasks}");
        let task = redfish(&updated, "TaskService/Tasks/1");
        assert_eq!(task["TaskState"], "Completed", "{task}");
        let firmware = node(dev, 1, &format!("{}/firmware", self.updated));
        let components = firmware["firmware"].as_array().expect("a list");
        let bios = components.iter().find(|one| one["component"] == "bios");
        assert_eq!(bios.expect("a BIOS")["current_version"], "9.9");
    }
}

#[test]
#[ignore = "needs history"]
fn deployments_and_firmware_updates_survive_a_rollback_and_an_upgrade() {
    let (old, new) = (last_release(), Path::new(BATON));
    // In the second restart, the old version takes over operations that the new version began. In
    // the last restart, the new version takes over from the old one. All conductors then run the
    // new version, so the cluster enables the new features (raises its feature level) while the
    // operations continue.
    let steps = [(1, new), (1, &*old), (1, new), (2, new), (3, new)];
    let machines = 2 * u32::try_from(steps.len()).expect("few");
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_timed(
        Timers::Default,
        machines,
        data.path(),
        &[
            "--program",
            &old.display().to_string(),
            "--redfish",
            &machines.to_string(),
            "--step-delay",
            &WORK_MS.to_string(),
        ],
        &[],
    );
    // With the default timeout, a stopping conductor would wait for the end of this short firmware
    // update instead of handing it over.
    for conductor in dev.conductors() {
        let option = "[conductor]\ngraceful_shutdown_timeout = 1\n";
        rewrite(&dev.config(conductor), "[conductor]\n", option);
        dev.signal(conductor, Signal::HUP);
    }
    let step = update(&dev, &["bios"], &format!("takes_ms={WORK_MS}"));
    let raises = |dev: &Dev| dev.logs().matches("feature_level_raised").count();
    eventually("the feature level of the old version", || {
        (raises(&dev) > 0).then_some(())
    });
    let raises_of_old = raises(&dev);

    let mut all = Vec::new();
    for (pair, (conductor, program)) in steps.into_iter().enumerate() {
        let work = Work::start(&dev, conductor, pair, &step);
        dev.stop_one(conductor);
        work.expect_takeover(&dev, conductor);
        assert_eq!(raises(&dev), raises_of_old, "there is no way back");
        dev.start_one(conductor, program);
        eventually("the conductor to be alive again", || {
            let path = format!("/v1/conductors/conductor-{conductor}");
            (get(dev.api(conductor), &path)?["alive"] == true).then_some(())
        });
        all.push(work);
    }
    eventually("the feature level of the new version", || {
        (raises(&dev) > raises_of_old).then_some(())
    });
    for work in &all {
        work.expect_success(&dev);
    }
    dev.stop();
}
