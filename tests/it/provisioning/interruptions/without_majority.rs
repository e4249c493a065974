//! The emergency power-off through conductor 1 while the other two do not respond.

#![expect(clippy::expect_used, reason = "helpers of tests")]

use super::{ENDLESS, Node};
use crate::cluster::faults::{SMALL_MIB, SmallDisk};
use crate::support::{BATON, Dev, Running, Timers, eventually, exchange, get};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;

const NAMES: [&str; 6] = [
    "sim-00000",
    "sim-00001",
    "sim-00002",
    "sim-00003",
    "sim-00004",
    "sim-00005",
];

/// Three conductors, and the first two machines on. A queued start waits until its conductor is
/// restarted.
fn start(data: &Path) -> Dev {
    let arguments = ["--sync-interval", "1", "--step-delay", ENDLESS];
    let options = [
        ("BATON__CONDUCTOR__POWER_ON_INTERVAL_MS", "60000"),
        ("BATON__CONDUCTOR__POWER_STATE_CHANGE_TIMEOUT", "3600"),
    ];
    let dev = Dev::start_timed(Timers::Takeover, 6, data, &arguments, &options);
    eventually("the feature level", || {
        let cluster = get(dev.admin(1), "/admin/v1/members")?;
        (cluster["feature_level"].as_u64()? >= 4).then_some(())
    });
    for node in nodes(&dev) {
        node.reaches("available");
    }
    for node in &nodes(&dev)[..2] {
        node.switch("power on", "power on");
    }
    dev
}

fn nodes(dev: &Dev) -> [Node<'_>; 6] {
    NAMES.map(|name| Node { dev, name })
}

/// Starts a conductor whose host has kept running.
fn restart(dev: &mut Dev, conductor: u8) {
    let host = dev.config(conductor).with_file_name("");
    std::fs::write(host.join("started"), "").expect("the marker of a start");
    start_with_runtime_directory(dev, conductor, &host);
}

fn reboot(dev: &mut Dev, conductor: u8) {
    let empty = dev.config(conductor).with_file_name("run");
    std::fs::create_dir(&empty).expect("a new directory");
    start_with_runtime_directory(dev, conductor, &empty);
    eventually("the marker", || {
        empty.join("started").exists().then_some(())
    });
}

fn start_with_runtime_directory(dev: &mut Dev, conductor: u8, directory: &Path) {
    let config = dev.config(conductor);
    let audit = config.with_file_name("audit.log");
    let options = [
        ("BATON__LOG__AUDIT_FILE", &*audit),
        ("RUNTIME_DIRECTORY", directory),
    ];
    dev.restart_with(
        &format!("{BATON} run --config {}", config.display()),
        &options,
    );
    eventually("the admin API", || {
        get(dev.admin(conductor), "/admin/v1/locks")
    });
}

fn power(dev: &Dev, arguments: &str) -> Command {
    let mut command = Command::new(BATON);
    command.arg("power").args(arguments.split(' '));
    command.args(["--yes", "--config"]).arg(dev.config(1));
    command
}

fn off(dev: &Dev, select: &str) -> Command {
    power(dev, &format!("off --emergency --without-majority {select}"))
}

fn output(mut command: Command, exit_code: i32) -> String {
    let output = command.output().expect("baton starts");
    assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn file(dev: &Dev) -> PathBuf {
    dev.config(1).with_file_name("data/emergency-off.json")
}

/// Returns the power changes of the first machines.
fn edges(dev: &Dev, count: usize) -> Vec<Vec<Value>> {
    let first = nodes(dev).into_iter().take(count);
    first.map(|node| node.entries("journal", "edge")).collect()
}

/// Waits until the first nodes are recorded as off, and power sync has run since.
fn await_recovery(dev: &Dev, count: usize) {
    await_records(dev, count);
    nodes(dev)[5].await_power_sync();
}

fn await_records(dev: &Dev, count: usize) {
    for node in &nodes(dev)[..count] {
        eventually("a record that says off", || {
            let node = node.send("GET", "", &Value::Null)?;
            (node["power_state"] == "power off" && node["target_power_state"].is_null())
                .then_some(())
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_restarted_survivor_switches_machines_off_and_the_returning_cluster_starts_none() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = start(data.path());
    let [_, _, deployed, queued, protected, _] = nodes(&dev);
    deployed.set_image();
    deployed.provision("active");
    protected.switch("power on", "power on");
    deployed.waits_in("wait call-back", "write_image");
    let _start = Running(power(&dev, "on sim-00003").spawn().expect("baton starts"));
    eventually("a queued start", || {
        (queued.record()["target_power_state"] == "power on").then_some(())
    });
    // After its restart, the conductor does not know that this last entry is committed.
    protected.set("/disable_power_off", json!(true));
    for conductor in 1..=3 {
        dev.kill(conductor);
    }
    restart(&mut dev, 1);

    let (plain, forced) = (
        power(&dev, "off --emergency sim-00005"),
        off(&dev, "sim-0000[0-4]"),
    );
    let refused = std::thread::spawn(|| output(plain, 1));
    let printed = output(forced, 1);
    assert!(
        refused
            .join()
            .expect("it fails")
            .contains("--without-majority")
    );
    assert!(
        printed.contains("sim-00004: disable_power_off is set"),
        "{printed}"
    );
    assert!(
        printed.contains("4 of 5 machines succeeded") && !printed.contains(", but"),
        "{printed}"
    );
    assert_eq!(
        nodes(&dev).map(|node| node.is_on()),
        [false, false, false, false, true, false]
    );
    let audit = std::fs::read_to_string(dev.config(1).with_file_name("audit.log")).expect("a log");
    let of_nodes = audit.lines().filter(|line| line.contains(r#""node":"#));
    assert_eq!(
        of_nodes
            .filter(|line| line.contains(r#""status":200"#))
            .count(),
        4,
        "{audit}"
    );

    let before = edges(&dev, 5);
    dev.signal_restarted(Signal::KILL);
    restart(&mut dev, 2);
    restart(&mut dev, 1);
    await_recovery(&dev, 4);
    nodes(&dev)[2].await_unlocked_in("deploy failed");
    assert_eq!(edges(&dev, 5), before);
    eventually("the removal of the file", || {
        (!file(&dev).exists()).then_some(())
    });
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn a_power_off_whose_conductor_was_killed_is_completed_unless_a_request_is_newer() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = start(data.path());
    dev.kill(2);
    dev.kill(3);
    let faults = "/v1/machines/sim-00000/faults";
    exchange(dev.control(), "PUT", faults, r#"{"kind": "silent"}"#).expect("a fault");
    let _off = Running(off(&dev, "sim-0000[0-1]").spawn().expect("baton starts"));
    eventually("the first power-off", || {
        (!nodes(&dev)[1].is_on()).then_some(())
    });
    dev.kill(1);
    exchange(dev.control(), "DELETE", faults, "").expect("no fault");

    // The others form a majority that knows nothing of the power-off.
    restart(&mut dev, 2);
    restart(&mut dev, 3);
    eventually("a newer request", || {
        let path = "/v1/nodes/sim-00001/states/power";
        exchange(dev.api(2), "PUT", path, r#"{"target": "power on"}"#)
    });
    eventually("the start", || nodes(&dev)[1].is_on().then_some(()));
    assert!(nodes(&dev)[0].is_on());
    let before = edges(&dev, 2);

    restart(&mut dev, 1);
    await_recovery(&dev, 1);
    assert!(!nodes(&dev)[0].is_on());
    assert_eq!(edges(&dev, 2)[1], before[1]);
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn machines_go_off_and_stay_off_although_the_file_cannot_be_written() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path());
    // Opening a named pipe blocks, like a disk that hangs.
    let mut mkfifo = Command::new("mkfifo");
    mkfifo.arg(file(&dev).with_extension("json.new"));
    output(mkfifo, 0);
    dev.signal(2, Signal::STOP);
    dev.signal(3, Signal::STOP);
    let printed = output(off(&dev, "sim-0000[0-1]"), 0);
    assert!(
        printed.contains("could not store this on its disk"),
        "{printed}"
    );
    assert!(nodes(&dev).iter().all(|node| !node.is_on()));
    let before = edges(&dev, 2);
    dev.signal(2, Signal::CONT);
    dev.signal(3, Signal::CONT);
    await_recovery(&dev, 2);
    assert_eq!(edges(&dev, 2), before);
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn machines_stay_off_after_a_restart_or_a_reboot_although_the_disk_took_nothing() {
    for start_again in [restart, reboot] {
        let data = tempfile::tempdir().expect("a directory");
        let mut dev = start(data.path());
        let _start = Running(power(&dev, "on sim-00002").spawn().expect("baton starts"));
        eventually("a queued start", || {
            (nodes(&dev)[2].record()["target_power_state"] == "power on").then_some(())
        });
        for conductor in 1..=3 {
            dev.kill(conductor);
        }
        restart(&mut dev, 1);
        let draft = file(&dev).with_extension("json.new");
        crate::support::succeeds(Command::new("mkfifo").arg(&draft));
        assert!(output(off(&dev, "sim-0000[0-2]"), 0).contains("could not store"));
        let before = edges(&dev, 3);
        dev.signal_restarted(Signal::KILL);
        dev.await_restarted_exit();
        std::fs::remove_file(draft).expect("the pipe");
        restart(&mut dev, 2);
        start_again(&mut dev, 1);
        await_recovery(&dev, 3);
        assert_eq!(edges(&dev, 3), before);

        output(power(&dev, "on sim-0000[1-2]"), 0);
        let [first, second, third, ..] = nodes(&dev).map(|node| node.is_on());
        assert_eq!([first, second, third], [false, true, true]);
        dev.stop();
    }
}

#[test]
#[ignore = "slow"]
fn a_reboot_of_the_only_conductor_cancels_a_start_only_after_a_crash() {
    for is_orderly in [true, false] {
        let data = tempfile::tempdir().expect("a directory");
        let options = [
            ("BATON__CONDUCTOR__POWER_ON_INTERVAL_MS", "60000"),
            ("BATON__CONDUCTOR__PACE_API_POWER_ON", "true"),
        ];
        let mut dev = Dev::start_configured(2, data.path(), &["--conductors", "1"], &options);
        Node::both(&dev)[0].must("PUT", "/states/power", &json!({"target": "power on"}));
        if is_orderly {
            dev.terminate(1);
        } else {
            dev.kill(1);
        }
        reboot(&mut dev, 1);
        let node = &nodes(&dev)[0];
        eventually("the end of the start", || {
            node.send("GET", "", &Value::Null)?["target_power_state"]
                .is_null()
                .then_some(())
        });
        assert_eq!(node.is_on(), is_orderly);
    }
}

#[test]
#[ignore = "slow"]
fn a_reboot_beside_a_majority_cancels_no_start() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = start(data.path());
    dev.pin(NAMES[2], 1);
    let _start = Running(power(&dev, "on sim-00002").spawn().expect("baton starts"));
    eventually("a queued start", || {
        (nodes(&dev)[2].record()["target_power_state"] == "power on").then_some(())
    });
    dev.kill(1);
    eventually("a leader among the others", || {
        exchange(dev.api(2), "POST", "/v1/chassis", "{}")
    });
    reboot(&mut dev, 1);
    eventually("the start", || nodes(&dev)[2].is_on().then_some(()));
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn neither_a_silent_child_nor_a_refused_login_keeps_a_machine_on() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = start(data.path());
    let [parent, refusing, child, ..] = nodes(&dev);
    child.set("/parent_node", parent.record()["uuid"].clone());
    let control = |method, path: &str, body: &str| {
        let path = format!("/v1/machines/{path}");
        exchange(dev.control(), method, &path, body).expect("the simulator accepts it");
    };
    control("PUT", "sim-00002/faults", r#"{"kind": "silent"}"#);
    let login = |password: &str| json!({"username": "admin", "password": password}).to_string();
    control("PUT", "sim-00001/credentials", &login("another"));
    control("DELETE", "sim-00001/sessions", "");
    eventually("a refused login", || {
        let listed = dev.baton(1, &["nodes", "login=refused"]).stdout;
        String::from_utf8_lossy(&listed)
            .contains(refusing.name)
            .then_some(())
    });
    control("PUT", "sim-00001/credentials", &login("password"));
    dev.signal(2, Signal::STOP);
    dev.signal(3, Signal::STOP);
    // The calls to the child would go on for an hour, which is longer than a test may run.
    output(off(&dev, "sim-0000[0-1]"), 0);
    assert!(nodes(&dev).iter().all(|node| !node.is_on()));
    dev.signal(2, Signal::CONT);
    dev.signal(3, Signal::CONT);
    await_recovery(&dev, 2);
    dev.stop();
}

#[test]
#[ignore = "needs root"]
fn a_conductor_that_cannot_write_switches_machines_off_and_keeps_them_off_when_it_can_again() {
    let data = tempfile::tempdir().expect("a directory");
    let disk = SmallDisk::mount(data.path().join("conductor-1/data"), SMALL_MIB);
    let arguments = ["--sync-interval=1", "--conductors=1"];
    let mut dev = Dev::start_timed(Timers::Takeover, 6, data.path(), &arguments, &[]);
    for node in nodes(&dev) {
        node.reaches("available");
    }
    for node in &nodes(&dev)[..3] {
        node.switch("power on", "power on");
    }
    dev.kill(1);
    let is_full_in_round = [true, true, false];
    for (round, is_full) in is_full_in_round.into_iter().enumerate() {
        if round > 0 {
            dev.signal_restarted(Signal::KILL);
            dev.await_restarted_exit();
        }
        let cause = if is_full {
            disk.fill_with_reserve();
            "No space left"
        } else {
            disk.remount("ro");
            "Read-only file system"
        };
        restart(&mut dev, 1);
        let status = String::from_utf8(dev.baton(1, &["status"]).stdout).expect("text");
        assert!(
            status.contains("conductor is read-only") && status.contains(cause),
            "{status}"
        );
        // As the only voter it could elect itself, and would then lose what it acknowledges.
        assert_eq!(exchange(dev.api(1), "POST", "/v1/chassis", "{}"), None);
        let backup = dev.baton(1, &["cluster", "backup", "--stale", "/dev/stdout"]);
        assert!(backup.status.success(), "{backup:?}");
        assert!(nodes(&dev)[round].is_on());
        let result = output(off(&dev, NAMES[round]), 0);
        assert_eq!(result.contains("could not store"), !is_full, "{result}");
        assert!(!nodes(&dev)[round].is_on());
        if round > 0 {
            dev.signal_restarted(Signal::KILL);
            dev.await_restarted_exit();
            restart(&mut dev, 1);
        }

        let before = edges(&dev, 3);
        if is_full {
            disk.make_room();
        } else {
            disk.remount("rw");
        }
        dev.await_restarted_exit();
        restart(&mut dev, 1);
        await_recovery(&dev, round + 1);
        assert_eq!(edges(&dev, 3), before);
    }
    dev.stop();
}

#[test]
#[ignore = "needs root"]
fn a_read_only_conductor_acts_alone_only_if_the_others_have_no_majority() {
    let data = tempfile::tempdir().expect("a directory");
    let disk = SmallDisk::mount(data.path().join("conductor-1/data"), SMALL_MIB);
    let mut dev = start(data.path());
    dev.kill(1);
    disk.remount("ro");
    eventually("a leader among the others", || {
        exchange(dev.api(2), "POST", "/v1/chassis", "{}")
    });
    restart(&mut dev, 1);
    let refusal = output(off(&dev, NAMES[0]), 1);
    assert!(refusal.contains("Run the same command on"), "{refusal}");
    assert!(nodes(&dev)[0].is_on());
    dev.kill(2);
    output(off(&dev, NAMES[0]), 0);
    assert!(!nodes(&dev)[0].is_on());
}

#[test]
#[ignore = "slow"]
fn a_call_that_a_hung_audit_log_does_not_take_is_in_the_log_after_a_crash() {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_timed(Timers::Takeover, 1, data.path(), &["--conductors=1"], &[]);
    dev.kill(1);
    let audit = dev.config(1).with_file_name("audit.log");
    crate::support::succeeds(Command::new("mkfifo").arg(audit));
    restart(&mut dev, 1);
    let texts = ["first-chassis", "second-chassis"];
    for text in texts {
        let body = json!({"description": text, "extra": {"password": "s3cret"}}).to_string();
        eventually("a chassis", || {
            exchange(dev.api(1), "POST", "/v1/chassis", &body)
        });
    }
    dev.signal_restarted(Signal::KILL);
    dev.await_restarted_exit();
    let log = std::fs::read_to_string(data.path().join("again-0.log")).expect("the log");
    assert!(texts.iter().all(|text| log.contains(text)), "{log}");
    assert!(!log.contains("s3cret"), "{log}");
}
