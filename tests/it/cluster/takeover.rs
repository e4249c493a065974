//! What a takeover costs at the BMC, and what must not cause one.

use crate::support::rack::{Endpoint, Rack};
use crate::support::{BATON, Dev, Timers, eventually, exchange, get};
use serde_json::json;
use std::io::Read as _;
use std::os::unix::net::UnixDatagram;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

#[test]
#[ignore = "slow"]
fn the_next_conductor_does_not_search_the_bmc_again() {
    let (data, name) = (tempfile::tempdir().unwrap(), "sim-00000");
    let options = [
        ("BATON__CONDUCTOR__SYNC_POWER_STATE_INTERVAL", "86400"),
        ("BATON__REDFISH__EVENT_STREAMS", "false"),
    ];
    let arguments = ["--redfish=1", "--personality=xcc"];
    let dev = Dev::start_timed(Timers::Default, 1, data.path(), &arguments, &options);
    eventually("the feature level", || {
        let cluster = get(dev.admin(1), "/admin/v1/members")?;
        (cluster["feature_level"].as_u64()? >= 5).then_some(())
    });
    let path = format!("/v1/nodes/{name}");
    let without_id = json!([
        {"op": "remove", "path": "/driver_info/redfish_system_id"},
        {"op": "add", "path": "/driver_info/redfish_password", "value": "password"},
    ]);
    dev.send(1, "PATCH", &path, &without_id);
    dev.pin(name, 2);
    let requests_of = |action: &dyn Fn()| {
        exchange(dev.control(), "DELETE", "/v1/counters", "").unwrap();
        action();
        get(dev.control(), "/v1/machines/0").unwrap()["counters"]["requests"]
            .as_u64()
            .unwrap()
    };
    let switch = |power: &str| {
        dev.send(
            1,
            "PUT",
            &format!("{path}/states/power"),
            &json!({"target": power}),
        );
        eventually(power, || {
            let node = get(dev.api(1), &path)?;
            (node["power_state"] == power && node["reservation"].is_null()).then_some(())
        });
    };
    switch("power off");
    let confirmed_at = || {
        let node = get(dev.admin(1), &format!("/admin/v1/nodes/{name}"))?;
        Some(node["live"]["confirmed_at"].clone()).filter(|at| !at.is_null())
    };
    // Power sync reads the UUID of the machine once, unless a request cancels its read.
    let before = confirmed_at();
    let sync = format!("/admin/v1/nodes/{name}/sync");
    eventually("power sync", || {
        exchange(dev.admin(1), "POST", &sync, "")?;
        confirmed_at().filter(|at| Some(at) != before.as_ref())
    });
    switch("power on");
    switch("power off");
    switch("power on");

    let takeover = requests_of(&|| {
        dev.kill(2);
        eventually("the first read", confirmed_at);
    });
    assert_eq!(takeover, 3, "the service root, a login and the system");
    let power_off = requests_of(&|| switch("power off"));
    assert!(
        power_off <= 6,
        "{power_off}: more than two reads, the manager, two lists and the reset"
    );
    assert_eq!(dev.machine(name)["power"], "off");
    dev.stop();
}

/// The threads continue when the returned process is waited for, or dropped.
fn stop_http_threads(pid: u32) -> Child {
    let mut stopper = Command::new("python3")
        .args(["-c", include_str!("../scripts/stop_threads.py")])
        .args([&pid.to_string(), "baton-io"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("Python starts");
    let output = stopper.stdout.as_mut().expect("a pipe");
    output.read_exact(&mut [0]).expect("the threads stop");
    stopper
}

/// Stopped threads stand for threads that serve hundreds of downloads.
#[test]
#[ignore = "needs root"]
fn a_conductor_keeps_its_nodes_while_its_http_threads_are_busy() {
    let (data, name) = (tempfile::tempdir().unwrap(), "sim-00000");
    let dev = Dev::start_timed(Timers::Default, 1, data.path(), &[], &[]);
    dev.pin(name, 2);
    let mut stopper = stop_http_threads(dev.pid(2));
    for power in ["off", "on", "off"] {
        let target = json!({"target": format!("power {power}")});
        dev.send(1, "PUT", &format!("/v1/nodes/{name}/states/power"), &target);
        eventually("conductor 2 to switch the machine", || {
            let node = get(dev.api(1), &format!("/v1/nodes/{name}"))?;
            let is_done = node["reservation"].is_null() && dev.machine(name)["power"] == power;
            (is_done && node["conductor"] == "conductor-2").then_some(())
        });
    }
    assert!(stopper.wait().unwrap().success());
    dev.stop();
}

/// The protocol is that of `sd_notify(3)` and `sd_watchdog_enabled(3)`.
#[test]
#[ignore = "needs root"]
fn the_watchdog_of_systemd_notices_http_threads_that_hang() {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::configure(dir.path(), &[Endpoint::loopback()], None);
    let path = dir.path().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    let timeout = Duration::from_secs(2);
    systemd.set_read_timeout(Some(timeout)).unwrap();
    let run = r#"WATCHDOG_USEC=200000 WATCHDOG_PID=$$ exec "$0" "$@""#;
    let mut command = Command::new("sh");
    command.args(["-c", run, BATON]).env("NOTIFY_SOCKET", path);
    rack.at_mut(1).start_command(&mut command);
    let receive = || {
        let mut message = [0; "WATCHDOG=1".len()];
        systemd.recv(&mut message).ok().map(|_| message)
    };
    let ping = || receive().filter(|message| message == b"WATCHDOG=1");
    eventually("a notification", ping);
    let mut stopper = stop_http_threads(rack.at(1).pid());
    eventually("no more notifications", || {
        receive().is_none().then_some(())
    });
    assert!(stopper.wait().unwrap().success());
    eventually("a further notification", ping);
}
