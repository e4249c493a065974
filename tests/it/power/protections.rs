//! Protections with a real conductor: what the APIs and the command line add to the search in
//! `chaos-tests/flows`.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::{BATON, Dev, Running, eventually, exchange, get, reaches};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

const NAME: &str = "sim-00000";

fn start(machines: u32, data: &Path) -> Dev {
    let arguments = ["--conductors=1", "--redfish=1", "--sync-interval=1"];
    let dev = Dev::start_with(machines, data, &arguments);
    reaches(&dev, 1, NAME, "available");
    dev
}

/// Runs a command, checks whether it succeeds, and returns what it has printed.
#[track_caller]
fn baton(dev: &Dev, line: &str, succeeds: bool) -> String {
    let output = dev.baton(1, &Vec::from_iter(line.split(' ')));
    assert_eq!(output.status.success(), succeeds, "{line}: {output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// Runs an action of the fence agent at a conductor, and returns whether it has succeeded.
fn fence(dev: &Dev, conductor: u8, name: &str, action: &str) -> bool {
    let mut agent = Command::new(BATON);
    agent.arg0("fence_baton").args(["-n", name, "-o", action]);
    let status = agent.arg("--config").arg(dev.config(conductor)).status();
    status.unwrap().success()
}

fn protections(dev: &Dev) -> Vec<String> {
    protections_of(dev, NAME)
}

fn protections_of(dev: &Dev, name: &str) -> Vec<String> {
    let node = get(dev.admin(1), &format!("/admin/v1/nodes/{name}")).unwrap();
    let all = node["protections"].as_array().unwrap().iter();
    Vec::from_iter(all.map(|one| one["kind"].as_str().unwrap().to_owned()))
}

/// Ends the maintenance as the client with this user agent, and returns the response.
fn end_maintenance(dev: &Dev, agent: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", dev.api(1))).unwrap();
    write!(
        stream,
        "DELETE /v1/nodes/{NAME}/maintenance HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\
         user-agent: {agent}\r\nx-openstack-ironic-api-version: 1.109\r\n\r\n"
    )
    .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
#[ignore = "slow"]
fn a_lockout_and_a_fence_outlast_each_other_and_the_maintenance() {
    let data = tempfile::tempdir().unwrap();
    let dev = start(1, data.path());
    assert!(fence(&dev, 1, NAME, "off"));
    baton(&dev, "power off --emergency --lockout --yes sim-*", true);
    baton(&dev, "maintenance on sim-* --reason switch --yes", true);
    assert_eq!(protections(&dev), ["maintenance", "lockout", "fence"]);
    assert!(baton(&dev, "maintenance off sim-* --yes", false).contains("baton lift lockout"));
    assert!(baton(&dev, "power on sim-00000", false).contains("is locked out"));
    assert!(end_maintenance(&dev, "python-ironicclient").contains("is locked out"));
    let status = baton(&dev, "status", true);
    for remedy in ["lift lockout", "fence_baton -o on", "1 in maintenance"] {
        assert!(status.contains(remedy), "{status}");
    }
    assert!(baton(&dev, "nodes protection=fence", true).contains(NAME));
    let shown = baton(&dev, "node sim-00000", true);
    assert!(
        shown.contains("cannot start") && shown.contains("cannot deploy"),
        "{shown}"
    );
    assert!(baton(&dev, "power on sim-00000 --dry-run", false).contains("is locked out"));

    let button = r#"{"state": "on"}"#;
    exchange(dev.control(), "PUT", "/v1/machines/0/power", button).unwrap();
    eventually("power sync to switch the machine off", || {
        (dev.machine(NAME)["power"] == "off").then_some(())
    });
    reaches(&dev, 1, NAME, "available");

    baton(&dev, "lift lockout sim-* --yes", true);
    assert!(end_maintenance(&dev, "gophercloud/v2.8.0").contains("is fenced"));
    assert_eq!(protections(&dev), ["fence"]);
    assert!(end_maintenance(&dev, "python-ironicclient").starts_with("HTTP/1.1 202"));

    baton(&dev, "maintenance on sim-00000", true);
    baton(&dev, "power on sim-00000 --skip-protected", false);
    assert_eq!(dev.machine(NAME)["power"], "off");
    assert!(baton(&dev, "power on sim-00000", true).contains("it is in maintenance"));
    assert_eq!(dev.machine(NAME)["power"], "on");
}

#[test]
#[ignore = "slow"]
fn an_erasure_outlasts_a_restart_of_the_conductor() {
    let data = tempfile::tempdir().unwrap();
    let mut dev = start(1, data.path());
    let mut release = Command::new(BATON);
    release.args(["release", "--erase", "--yes", NAME, "--config"]);
    let _release = Running(release.arg(dev.config(1)).spawn().unwrap());
    eventually("the erasure", || {
        (protections(&dev) == ["erasure"]).then_some(())
    });
    let command = dev.kill(1);
    dev.restart(&command);
    let erasures = |dev: &Dev| {
        let activity = get(dev.control(), "/v1/machines/0/activity").unwrap();
        activity.to_string().matches("erase_devices\"").count()
    };
    eventually("the conductor", || dev.nodes(1).remove(NAME));
    eventually("the problem or the erasure", || {
        let status = String::from_utf8(dev.baton(1, &["status"]).stdout).unwrap();
        (status.contains("not erased yet") || erasures(&dev) > 0).then_some(())
    });
    baton(&dev, "release sim-00000 --yes", true);
    assert!(erasures(&dev) > 0 && protections(&dev).is_empty());
    reaches(&dev, 1, NAME, "available");
}

#[test]
#[ignore = "slow"]
fn a_dry_run_refuses_what_the_command_would_refuse_and_changes_nothing() {
    let data = tempfile::tempdir().unwrap();
    let dev = start(2, data.path());
    reaches(&dev, 1, "sim-00001", "available");
    dev.set(
        "sim-00001",
        "/instance_uuid",
        &uuid::Uuid::from_u128(7).to_string(),
    );
    let before = (dev.nodes(1), dev.machine(NAME)["commands"].take());
    for (line, cause) in [
        ("remove sim-00001", "it has an instance"),
        ("rescue sim-00000", "no system to rescue"),
        ("edit sim-00000 --name sim-00001", "already exists"),
        ("edit sim-00000 --set colour=red", "Cannot patch /colour"),
    ] {
        let printed = baton(&dev, &format!("{line} --dry-run"), false);
        assert!(printed.contains(cause), "{line}: {printed}");
    }
    for line in [
        "power on",
        "maintenance on",
        "release --erase",
        "retire",
        "remove",
        "edit --name other",
    ] {
        baton(&dev, &format!("{line} {NAME} --dry-run"), true);
    }
    assert!(protections(&dev).is_empty());
    for key in ["provision_state", "power_state", "maintenance", "retired"] {
        assert_eq!(dev.nodes(1)[NAME][key], before.0[NAME][key], "{key}");
    }
    assert_eq!(dev.machine(NAME)["commands"], before.1);
}

#[test]
#[ignore = "slow"]
fn only_its_name_removes_a_node_that_owes_an_erasure() {
    let data = tempfile::tempdir().unwrap();
    let dev = start(3, data.path());
    reaches(&dev, 1, "sim-00001", "available");
    reaches(&dev, 1, "sim-00002", "available");
    let patch = r#"[{"op": "add", "path": "/driver_info/deploy_kernel", "value": "file:///missing"},
        {"op": "add", "path": "/driver_info/deploy_ramdisk", "value": "file:///missing"}]"#;
    exchange(dev.api(1), "PATCH", &format!("/v1/nodes/{NAME}"), patch).unwrap();
    // Without a kernel, the erasure waits until it is aborted.
    let mut release = Command::new(BATON);
    release.args(["release", "--erase", "--yes", NAME, "--config"]);
    let mut release = Running(release.arg(dev.config(1)).spawn().unwrap());
    reaches(&dev, 1, NAME, "clean wait");
    dev.provision(NAME, "abort");
    reaches(&dev, 1, NAME, "clean failed");
    assert!(!release.0.wait().unwrap().success());
    baton(&dev, "release sim-00001 --erase --yes", true);
    assert_eq!(protections(&dev), ["erasure"]);

    let preview = get(dev.admin(1), "/admin/v1/bulk/remove?select=sim-*").unwrap();
    for (list, name, text) in [
        ("refusals", NAME, "its erasure is still owed"),
        ("effects", NAME, "its erasure is still owed"),
        ("effects", "sim-00001", "it was erased since"),
        ("effects", "sim-00002", "it was not erased since"),
    ] {
        let mut groups = preview[list].as_array().unwrap().iter();
        let group = groups.find(|group| group["nodes"] == serde_json::json!([name]));
        let cause = group.and_then(|group| group["cause"].as_str());
        assert!(cause.unwrap_or_default().starts_with(text), "{preview}");
    }
    for select in ["sim-*", "sim-0000[0-0]", "protection=erasure"] {
        let printed = baton(&dev, &format!("remove {select} --yes"), false);
        assert!(printed.contains("its erasure is still owed"), "{printed}");
        assert_eq!(Vec::from_iter(dev.nodes(1).into_keys()), [NAME]);
    }
    let printed = baton(&dev, "remove sim-00000 --yes", true);
    assert!(printed.contains("drops the protection"), "{printed}");
    assert!(dev.nodes(1).is_empty());
}
