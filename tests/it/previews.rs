//! An emergency power-off wins against a command that has shown its preview before.

use crate::support::{BATON, Dev, Running, eventually, exchange, get};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::process::{Command, Stdio};

const NODE: &str = "sim-00000";

/// Runs a command in a terminal, and stops the machine while it asks for confirmation.
#[expect(clippy::expect_used, reason = "a helper of tests")]
fn assert_stop_wins(dev: &Dev, arguments: &[&str]) {
    let mut command = Command::new("python3");
    command.args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])", BATON]);
    command.args(arguments).arg("--config").arg(dev.config(1));
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut running = Running(command.spawn().expect("Python starts"));
    let mut screen = running.0.stdout.take().expect("a pipe");
    let (mut printed, mut byte) = (String::new(), [0]);
    while !printed.ends_with("[y/N]") {
        screen.read_exact(&mut byte).expect(&printed);
        printed.push(byte[0].into());
    }
    assert!(printed.contains("[site conductor-1] "), "{printed}");
    let stop = dev.baton(1, &["power", "off", "--emergency", "--yes", NODE]);
    assert!(stop.status.success(), "{stop:?}");
    let stopped = dev.nodes(1);
    let keyboard = running.0.stdin.as_mut().expect("a pipe");
    keyboard.write_all(b"y\n").expect("it reads");
    screen.read_to_string(&mut printed).expect("text");
    assert!(printed.contains("switched the machine off"), "{printed}");
    for key in ["power_state", "provision_state", "provision_updated_at"] {
        assert_eq!(dev.nodes(1)[NODE][key], stopped[NODE][key], "{key}");
    }
}

#[test]
#[ignore = "needs programs"]
fn a_stop_after_the_preview_wins_against_a_baseline_and_an_enrollment() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(1, data.path(), &["--conductors=1", "--redfish=1"]);
    let send = |method, path: &str, body: Value| {
        eventually(path, || {
            exchange(dev.api(1), method, path, &body.to_string())
        });
    };
    let args = json!({"settings": [{"name": "BootRetry", "value": "Disabled"}]});
    let step =
        json!({"interface": "bios", "step": "apply_configuration", "order": 1, "args": args});
    let runbook = json!({"name": "CUSTOM_A", "steps": [step], "extra": {"baseline": true}});
    send("POST", "/v1/runbooks", runbook);
    let path = format!("/v1/nodes/{NODE}");
    send(
        "PUT",
        &format!("{path}/traits"),
        json!({"traits": ["CUSTOM_A"]}),
    );
    assert_stop_wins(&dev, &["baseline", "--apply=CUSTOM_A", NODE]);

    // An enrollment verifies and inspects a node that was only created.
    let mut info = get(dev.api(1), &path).expect("the node")["driver_info"].take();
    info["redfish_password"] = "password".into();
    assert!(dev.baton(1, &["remove", "--yes", NODE]).status.success());
    let node = json!({"name": NODE, "driver": "redfish", "driver_info": info});
    send("POST", "/v1/nodes", node);
    let (file, bmc) = (data.path().join("machines.csv"), &info["redfish_address"]);
    let rows = format!("name,bmc,user,password\n{NODE},{bmc},admin,password");
    std::fs::write(&file, rows).expect("it is written");
    assert_stop_wins(&dev, &["enroll", file.to_str().expect("UTF-8")]);
    dev.stop();
}
