//! Tests that `baton dry-run` changes nothing, and that the real steps then do what it has shown.

use crate::hardware::firmware::update;
use crate::support::{Dev, eventually, get, reaches};
use serde_json::{Value, json};

const NAMES: [&str; 2] = ["sim-00000", "sim-00001"];

fn set_target(dev: &Dev, name: &str, disks: &Value) {
    let path = format!("/v1/nodes/{name}/states/raid");
    dev.send(1, "PUT", &path, &json!({"logical_disks": disks}));
}

/// Requests a provision action that ends in `manageable`, and returns the volumes of the node.
fn provision(dev: &Dev, name: &str, body: &Value) -> Value {
    let path = format!("/v1/nodes/{name}/states/provision");
    dev.send(1, "PUT", &path, body);
    reaches(dev, 1, name, "manageable")["raid_config"]["logical_disks"].take()
}

/// Returns the power commands, power changes, BMC jobs and other events that the simulator has
/// logged. Boots are left out: it logs them up to 100 ms after the power change that causes them.
fn history(dev: &Dev) -> Vec<Value> {
    let paths = ["0/journal", "0/activity", "1/journal", "1/activity"];
    let read = |path| get(dev.control(), &format!("/v1/machines/{path}?after=0"));
    let entries = |path| read(path)?["entries"].as_array().cloned();
    let all = paths.into_iter().flat_map(|at| entries(at).expect("a log"));
    all.filter(|entry| entry["event"] != "boot").collect()
}

/// Runs a dry run on conductor 1. Checks its exit code, and that the BMCs got only reads.
fn dry_run(dev: &Dev, arguments: &[&str], code: i32) -> String {
    let before = history(dev);
    let output = dev.baton(1, &[&["dry-run"], arguments].concat());
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert_eq!(history(dev), before);
    String::from_utf8(output.stdout).expect("text")
}

/// Reduces volumes to what both a plan and `raid_config` have.
fn layout<'a>(volumes: impl IntoIterator<Item = &'a Value>) -> Vec<Value> {
    let keys = ["controller", "raid_level", "size_gb", "physical_disks"];
    let reduce = |one: &Value| json!([keys.map(|key| &one[key]), one["is_root_volume"] == true]);
    let mut layout = Vec::from_iter(volumes.into_iter().map(reduce));
    layout.sort_by_key(Value::to_string);
    layout
}

#[test]
#[ignore = "slow"]
fn the_real_steps_do_what_a_dry_run_has_shown() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(2, data.path(), &["--redfish=2", "--personality=ilo"]);
    let mirror = json!([{"raid_level": "1", "size_gb": 100, "is_root_volume": true}]);
    // The conductor that is asked manages only one of the machines.
    for (name, conductor) in NAMES.into_iter().zip(1..) {
        reaches(&dev, 1, name, "available");
        dev.pin(name, conductor);
        provision(&dev, name, &json!({"target": "manage"}));
        set_target(&dev, name, &mirror);
    }
    // An iLO finds its controllers only while the machine is on.
    let printed = dry_run(&dev, &["sim-*"], 1);
    assert_eq!(
        printed.matches("The machine is off").count(),
        2,
        "{printed}"
    );
    let power_on = || {
        assert!(dev.baton(1, &["power", "on", "sim-*"]).status.success());
        eventually("the controllers", || {
            let output = dev.baton(1, &["dry-run", "sim-*"]);
            let printed = String::from_utf8_lossy(&output.stdout);
            (!printed.contains("controllers are not ready")).then_some(())
        });
    };
    power_on();
    let expected = "\
2 machines: sim-00000, sim-00001
  raid.create_configuration: restarts the machine if the BMC asks for it
    create root volume: RAID 1, 100 GiB, on disks 1, 2 of controller 2
";
    let printed = dry_run(&dev, &["sim-*"], 0);
    assert!(printed.starts_with(expected), "{printed}");

    let name = NAMES[1];
    let step = |step| json!({"interface": "raid", "step": step});
    let clean = |steps| {
        provision(
            &dev,
            name,
            &json!({"target": "clean", "clean_steps": steps}),
        )
    };
    let old = clean(json!([step("create_configuration")]));
    // A cleaning that has booted the ramdisk ends with the machine off.
    power_on();
    // The volumes need all six disks, so they fit only after the deletion.
    let target = json!([
        {"raid_level": "5", "size_gb": 2000, "number_of_physical_disks": 4},
        {"raid_level": "1", "size_gb": 200, "is_root_volume": true},
    ]);
    set_target(&dev, name, &target);
    let steps = json!([step("create_configuration")]).to_string();
    let printed = dry_run(&dev, &["sim-*", "--clean-steps", &steps], 1);
    for part in ["sim-00001\n  error: Step", "1 of 2 machines have a valid"] {
        assert!(printed.contains(part), "{printed}");
    }

    let firmware = update(&dev, &["bios"], "takes_ms=1");
    let steps = json!([
        step("delete_configuration"),
        step("create_configuration"),
        firmware,
    ]);
    let file = data.path().join("steps.json");
    std::fs::write(&file, format!("{steps:#}\n")).expect("written");
    let arguments = [name, "--clean-steps", file.to_str().expect("text")];
    let printed = dry_run(&dev, &arguments, 0);
    for part in [
        "RAID 1, 100 GiB, on disks 1, 2 of controller 2\n  raid.create_configuration",
        "firmware.update: restarts the machine\n    update bios from ",
    ] {
        assert!(printed.contains(part), "{printed}");
    }
    let printed = dry_run(&dev, &[&arguments[..], &["--json"]].concat(), 0);
    let plans: Value = serde_json::from_str(&printed).expect("JSON");
    let changes = |at: usize| &plans[0]["steps"][at]["preview"]["changes"];
    let list = |volumes: &Value| layout(volumes.as_array().expect("a list"));
    assert_eq!(list(changes(0)), list(&old));
    assert_eq!(changes(0)[0]["id"], old[0]["id"]);
    assert_eq!(list(changes(1)).len(), 2);

    let before = history(&dev);
    assert_eq!(list(changes(1)), list(&clean(steps)));
    assert_ne!(history(&dev), before, "the logs show real changes");
    let installed = get(dev.api(1), &format!("/v1/nodes/{name}/firmware")).expect("the versions");
    let mut components = installed["firmware"].as_array().expect("a list").iter();
    let bios = components.find(|one| one["component"] == "bios");
    let bios = bios.expect("a BIOS");
    assert_eq!(bios["initial_version"], changes(2)[0]["current_version"]);
    assert_eq!(bios["current_version"], "9.9");
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_baseline_skips_the_files_that_its_dry_run_skips() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(2, data.path(), &["--conductors=1", "--redfish=2"]);
    let mut step = update(&dev, &["bios"], "takes_ms=1");
    step["order"] = 1.into();
    let extra = json!({"baseline": {"bios": "9.9"}});
    let runbook = json!({"name": "CUSTOM_NEW", "steps": [step], "extra": extra});
    for name in NAMES {
        reaches(&dev, 1, name, "available");
        provision(&dev, name, &json!({"target": "manage"}));
        let path = format!("/v1/nodes/{name}/traits");
        dev.send(1, "PUT", &path, &json!({"traits": ["CUSTOM_NEW"]}));
    }
    dev.send(1, "POST", "/v1/runbooks", &runbook);
    let clean = json!({"target": "clean", "runbook": "CUSTOM_NEW"});
    provision(&dev, NAMES[0], &clean);
    let printed = dry_run(&dev, &["sim-*", "--runbook=CUSTOM_NEW"], 0);
    for part in [
        "sim-00000\n  firmware.update: no restart\n    skip bios: it has 9.9 already",
        "sim-00001\n  firmware.update: restarts the machine\n    update bios from 1.0.0 to 9.9",
    ] {
        assert!(printed.contains(part), "{printed}");
    }
    let before = history(&dev);
    provision(&dev, NAMES[0], &clean);
    assert_eq!(history(&dev), before);
    dev.stop();
}
