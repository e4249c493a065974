//! Tests of firmware updates, RAID configuration and resets, using the real `baremetal` client.
//! Conductors are killed during these operations.

mod flows;
mod foreign;
mod transfers;
mod vendors;

use crate::support::browser::Browser;
use crate::support::{Client, Dev, Timers, eventually, exchange, get, reaches};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// The content of each firmware file, and its SHA-1 (FIPS 180).
const CONTENT: &str = "abc";
const SHA1: &str = "a9993e364706816aba3e25717850c26c9cd0d89d";

fn curl(arguments: &[&str]) -> String {
    let output = Command::new("curl")
        .args(["-s", "--noproxy", "*"])
        .args(arguments)
        .output();
    String::from_utf8_lossy(&output.expect("curl is installed").stdout).into_owned()
}

/// Writes a file into a directory that the conductors are allowed to read, and returns the file's
/// URL.
fn file(dev: &Dev, name: &str, content: &str) -> String {
    let line = dev.line("image ");
    let (_, image) = line.trim().split_once("file://").expect("an image");
    let path = Path::new(image).with_file_name(name);
    std::fs::write(&path, content).expect("written");
    format!("file://{}", path.display())
}

/// Returns a firmware step that updates `components` to version 9.9, from files with this
/// `content`.
pub(crate) fn update(dev: &Dev, components: &[&str], content: &str) -> Value {
    let setting = |name: &&str| {
        let url = file(
            dev,
            &format!("{}-9.9.bin", name.trim_end_matches(":1")),
            content,
        );
        json!({"component": name, "url": url})
    };
    let settings: Vec<Value> = components.iter().map(setting).collect();
    json!({"interface": "firmware", "step": "update", "args": {"settings": settings}})
}

/// Whether a node's record refers to a Redfish task or job.
pub(crate) fn has_task(node: &Value) -> bool {
    let info = node["driver_internal_info"].to_string();
    info.contains("/Tasks/") || info.contains("/Jobs/")
}

/// How many firmware and RAID jobs the simulated BMC with this number has received.
fn jobs_received(dev: &Dev, number: usize) -> usize {
    let activity = get(dev.control(), &format!("/v1/machines/{number}/activity"));
    let activity = activity.expect("the simulator responds").to_string();
    activity.matches("job-received").count()
}

/// A node in the state `manageable`, and a client that is connected to a conductor other than the
/// node's, if there is one.
struct Machine {
    name: String,
    info: Value,
    owner: u8,
    other: u8,
    client: Client,
}

impl Machine {
    fn new(dev: &Dev) -> Self {
        let name = "sim-00000".to_owned();
        let node = reaches(dev, 1, &name, "available");
        let mut conductors = dev.conductors();
        let owner = conductors
            .find(|one| node["conductor"] == format!("conductor-{one}"))
            .expect("a conductor");
        let other = dev.conductors().find(|one| *one != owner).unwrap_or(owner);
        let mut client = Client::start(dev, other);
        client.run(&["node", "manage", &name]);
        reaches(dev, other, &name, "manageable");
        Self {
            name,
            info: node["driver_info"].clone(),
            owner,
            other,
            client,
        }
    }

    fn clean(&mut self, steps: &[Value]) {
        self.client.run(&[
            "node",
            "clean",
            &self.name,
            "--clean-steps",
            &json!(steps).to_string(),
        ]);
    }

    fn reaches(&self, dev: &Dev, state: &str) -> Value {
        reaches(dev, self.other, &self.name, state)
    }

    fn bmc(&self, path: &str) -> Value {
        let text = |key: &str| self.info[key].as_str().expect("it is set");
        let address = format!("{}/redfish/v1/{path}", text("redfish_address"));
        let body = curl(&[
            "-u",
            "admin:password",
            "--cacert",
            text("redfish_verify_ca"),
            &address,
        ]);
        serde_json::from_str(&body).expect("JSON")
    }

    /// Waits until the BMC has received this many jobs, and the node's `driver_internal_info`
    /// refers to a Redfish task or job.
    fn has_task(&self, dev: &Dev, number: usize) {
        eventually("the task", || {
            (jobs_received(dev, 0) >= number).then_some(())?;
            let node = get(dev.api(self.other), &format!("/v1/nodes/{}", self.name))?;
            assert_eq!(node["last_error"], Value::Null);
            has_task(&node).then_some(())
        });
    }

    /// Waits until the node's timeline (its recent events in the admin API) contains this text.
    fn sees(&self, dev: &Dev, expected: &str) {
        eventually(expected, || {
            let node = get(
                dev.admin(self.other),
                &format!("/admin/v1/nodes/{}", self.name),
            )?;
            node["live"]["timeline"]
                .to_string()
                .contains(expected)
                .then_some(())
        });
    }

    /// How many components have the new version.
    fn updated(&mut self) -> usize {
        let table = self.client.table(&["node", "firmware", "list", &self.name]);
        let rows = table.as_array().expect("a table").iter();
        rows.filter(|row| {
            row["current_version"] == "9.9"
                && row["last_version_flashed"] == "9.9"
                && row["initial_version"] != "9.9"
        })
        .count()
    }
}

#[test]
#[ignore = "needs programs"]
fn a_bios_is_updated_once_although_its_conductor_dies() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(
        Timers::Takeover,
        1,
        data.path(),
        &["--redfish", "1", "--personality", "ilo"],
        &[],
    );
    let mut machine = Machine::new(&dev);
    let mut step = update(&dev, &["bios"], CONTENT);
    step["args"]["settings"][0]["checksum"] = SHA1.into();
    // `wait` prolongs the step, so the firmware file's URL stays valid until the test has fetched
    // the file.
    step["args"]["settings"][0]["wait"] = 2.into();
    machine.clean(&[step]);
    machine.has_task(&dev, 1);
    let task = machine.bmc("TaskService/Tasks/1");
    let sent: Value =
        serde_json::from_str(task["Payload"]["JsonBody"].as_str().expect("text")).expect("JSON");
    let address = sent["ImageURI"].as_str().expect("an address");
    let token = address.rsplit('/').nth(2).expect("a token");
    assert_eq!(curl(&[address]), CONTENT);
    assert!(curl(&[&address.replace(token, "other")]).starts_with("no such file"));
    assert!(!json!(dev.nodes(machine.other)).to_string().contains(token));
    dev.kill(machine.owner);
    machine.reaches(&dev, "manageable");
    assert_eq!(machine.updated(), 1);
    assert_eq!(machine.bmc("TaskService/Tasks/1")["TaskState"], "Completed");
    assert!(!dev.logs().contains(token));
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_wrong_or_forbidden_file_never_reaches_the_bmc_and_media_are_listed() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(1, data.path(), &["--conductors=1", "--redfish", "1"]);
    let mut machine = Machine::new(&dev);
    let name = machine.name.clone();
    let outside = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&outside, CONTENT).expect("written");
    let good = file(&dev, "bios-9.9.bin", CONTENT);
    for (url, checksum, expected) in [
        (
            file(&dev, "bios-9.8.bin", CONTENT),
            "0".repeat(64),
            "does not have the checksum",
        ),
        (
            format!("file://{}", outside.path().display()),
            SHA1.to_owned(),
            "file_url_allowed_paths",
        ),
    ] {
        let images = json!([{"url": good, "checksum": SHA1}, {"url": url, "checksum": checksum}]);
        machine.clean(&[json!({"interface": "management", "step": "update_firmware", "args": {"firmware_images": images}})]);
        let error = machine.reaches(&dev, "clean failed")["last_error"].to_string();
        assert!(error.contains(expected), "{error}");
        machine.client.run(&["node", "maintenance", "unset", &name]);
        machine.client.run(&["node", "manage", &name]);
    }
    assert_eq!(machine.bmc("TaskService/Tasks")["Members"], json!([]));

    let id = machine.reaches(&dev, "manageable")["uuid"]
        .as_str()
        .expect("a UUID")
        .to_owned();
    let (api, path) = (dev.api(machine.other), format!("/v1/nodes/{name}/vmedia"));
    let image = |secret| format!("http://{secret}@127.0.0.1:{api}/{id}/{secret}/boot.iso");
    let medium = json!({"device_type": "cdrom", "image_url": image("secret") + "?signature"});
    exchange(api, "POST", &path, &medium.to_string());
    let drives = get(api, &path).expect("the drives");
    let full = drives
        .as_array()
        .expect("a list")
        .iter()
        .find(|drive| drive["inserted"] == true);
    assert_eq!(full.expect("a medium")["image"], image("******"));
    dev.stop();
}

/// Runs all firmware and RAID steps on one machine. The node's conductor is killed while the BMC
/// runs the Redfish task with the number `task`.
fn walk(vendor: &str, task: usize) {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(
        Timers::Takeover,
        1,
        data.path(),
        &["--redfish", "1", "--personality", vendor],
        &[],
    );
    let mut machine = Machine::new(&dev);
    let step = |interface, step| json!({"interface": interface, "step": step});
    let target = json!({"logical_disks": [
        {"raid_level": "5", "size_gb": "MAX"}, {"raid_level": "1", "size_gb": 100, "is_root_volume": true},
    ]});
    machine.client.run(&[
        "node",
        "set",
        &machine.name,
        "--target-raid-config",
        &target.to_string(),
    ]);
    let mut browser = Browser::start(dev.admin(machine.other));
    let view = format!("node/{}", machine.name);
    browser.shows(&view, "nic:11.01.0Baton");
    machine.clean(&[
        update(&dev, &["bmc", "bios"], "takes_ms=12000"),
        update(&dev, &["nic:1"], CONTENT),
        step("raid", "create_configuration"),
        step("management", "clear_secure_boot_keys"),
    ]);
    browser.shows(&view, r"Updating bmc Running, [1-9]\d? %.*Nextbios");
    machine.has_task(&dev, task);
    if task == 2 {
        // Wait until the download has ended, so that the takeover does not restart it.
        browser.shows(&view, r"Updating bios Running, [1-9]");
    }
    dev.kill(machine.owner);
    if task == 1 {
        browser.shows(&view, r"Updating bios Running, \d+ %");
    }
    browser.shows(
        &view,
        r"bios9\.9.*bmc9\.9.*nic:19\.9.*\(root\)RAID 1100 GiB.*RAID 51920 GiB",
    );
    drop(browser);
    let node = machine.reaches(&dev, "manageable");
    assert_eq!(machine.updated(), 3);
    assert_eq!(jobs_received(&dev, 0), 5);
    let disks = &node["raid_config"]["logical_disks"];
    assert_eq!(disks[0]["is_root_volume"], true, "{disks}");
    assert_eq!(disks[1]["size_gb"], 1920, "{disks}");
    assert_eq!(node["properties"]["local_gb"], 100);
    assert!(node["properties"]["root_device"]["wwn_with_extension"].is_string());
    let systems = machine.bmc("Systems");
    let system = systems["Members"][0]["@odata.id"]
        .as_str()
        .and_then(|path| path.split_once("/v1/"));
    let keys = format!(
        "{}/SecureBoot",
        system.expect("a system").1.trim_end_matches('/')
    );
    assert_eq!(machine.bmc(&keys)["SecureBootMode"], "SetupMode");

    machine.clean(&[
        step("raid", "delete_configuration"),
        step("management", "reset_idrac"),
        step("management", "reset_secure_boot_keys_to_default"),
    ]);
    let node = machine.reaches(&dev, "manageable");
    assert_eq!(node["raid_config"]["logical_disks"], json!([]));
    assert_eq!(node["properties"].get("root_device"), None);
    assert_eq!(machine.bmc(&keys)["SecureBootMode"], "UserMode");
    let history = machine
        .client
        .table(&["node", "history", "list", &machine.name, "--long"])
        .to_string();
    assert!(
        history.contains("task of the BMC: Completed") && history.contains("restart BMC"),
        "{history}"
    );
    dev.stop();
}

mod nightly {
    use super::*;

    /// Quicker: `a_bios_is_updated_once`.
    #[test]
    #[ignore = "needs programs"]
    fn firmware_and_raid_of_four_vendors() {
        std::thread::scope(|scope| {
            for (vendor, task) in [("xcc", 1), ("idrac", 2), ("ilo", 4), ("supermicro", 5)] {
                scope.spawn(move || walk(vendor, task));
            }
        });
    }
}
