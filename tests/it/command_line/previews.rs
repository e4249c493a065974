//! What a command shows above its question, and what happens while the question is open.

use crate::support::{BATON, Dev, Running, eventually, exchange, get, machine, reaches};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::process::{Command, Stdio};

const NODE: &str = "sim-00000";

/// Runs a command in a terminal, calls `at_question` with its output so far, and confirms. Returns
/// all its output.
#[expect(clippy::expect_used, reason = "a helper of tests")]
fn confirm(dev: &Dev, arguments: &[&str], at_question: impl FnOnce(&str)) -> String {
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
    at_question(&printed);
    let keyboard = running.0.stdin.as_mut().expect("a pipe");
    keyboard.write_all(b"y\n").expect("it reads");
    screen.read_to_string(&mut printed).expect("text");
    printed
}

/// Stops the machine while a command asks for confirmation.
fn assert_stop_wins(dev: &Dev, arguments: &[&str]) {
    let mut stopped = BTreeMap::new();
    let printed = confirm(dev, arguments, |printed| {
        assert!(printed.contains("[site conductor-1] "), "{printed}");
        let stop = dev.baton(1, &["power", "off", "--emergency", "--yes", NODE]);
        assert!(stop.status.success(), "{stop:?}");
        stopped = dev.nodes(1);
    });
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

#[test]
#[ignore = "needs programs"]
fn an_overwrite_warns_of_an_iso_file_above_its_question_and_then_writes_it() {
    let data = tempfile::tempdir().expect("a directory");
    let arguments = ["--conductors=1", "--redfish=1", "--step-delay=50"];
    let dev = Dev::start_with(1, data.path(), &arguments);
    machine(&dev, "redfish");
    dev.provision(NODE, "active");
    reaches(&dev, 1, NODE, "active");
    // Only its content shows what it is: boot code, an MBR, and the file system of a CD.
    let mut content = vec![0; 1 << 20];
    for (at, bytes) in [
        (0, &b"\xeb"[..]),
        (510, b"\x55\xaa"),
        (0x8000, b"\x01CD001"),
    ] {
        content[at..][..bytes.len()].copy_from_slice(bytes);
    }
    let [image, key] = ["images/live.raw", "key.pub"].map(|name| data.path().join(name));
    std::fs::write(&image, content).expect("it is written");
    let text = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIH8fdzXMIXm2CKsgpwcdHQoxTj1TpmKBNI8yQYsmyQkE";
    std::fs::write(&key, text).expect("it is written");

    let writes = || get(dev.control(), "/v1/machines/0/disk").expect("a disk")["writes"].take();
    let image = format!("--image=file://{}", image.display());
    let key = format!("--ssh-key={}", key.display());
    let arguments = ["deploy", NODE, &image, &key, "--overwrite", "--no-wait"];
    let printed = confirm(&dev, &arguments, |printed| {
        assert!(printed.contains("the image is an ISO file"), "{printed}");
        assert_eq!(dev.nodes(1)[NODE]["provision_state"], "active");
        assert_eq!(writes(), 1);
    });
    assert_eq!(writes(), 2, "{printed}");
    dev.stop();
}
