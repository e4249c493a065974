//! Tests `fence_baton` from the command line, and with Pacemaker's fencer.

#![expect(clippy::expect_used, clippy::unwrap_used, reason = "helpers of tests")]

use super::{ENDLESS, Node, start};
use crate::hardware::rollouts::define_baseline;
use crate::support::namespace::Namespace;
use crate::support::{BATON, Dev, Running, eventually, exchange, get};
use serde_json::{Value, json};
use std::io::Read as _;
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

pub(super) const KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAABAgMEBQYHCAkKCwwNDg8QERITFBUWFxgZGhscHR4f";

/// Runs the command, checks its exit code, and returns its output.
#[track_caller]
fn exits(command: &mut Command, code: i32) -> String {
    let output = command.output().expect("it starts");
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {printed}");
    printed
}

impl Node<'_> {
    #[track_caller]
    pub(super) fn fence(&self, action: &str, code: i32) -> String {
        exits(&mut self.fence_command(action), code)
    }

    fn fence_command(&self, action: &str) -> Command {
        let mut agent = Command::new(BATON);
        agent
            .arg0("fence_baton")
            .args(["-o", action, "-n", self.name, "--config"]);
        agent.arg(self.dev.config(1));
        agent
    }
}

#[test]
#[ignore = "slow"]
fn the_agent_reports_only_what_the_bmc_confirms() {
    let data = tempfile::tempdir().unwrap();
    let dev = &start(data.path(), ENDLESS, false);
    let [ipmi, redfish] = Node::both(dev);
    for node in [&ipmi, &redfish] {
        node.fence("off", 0);
        node.fence("status", 2);
        // Power sync switches a fenced machine off again, and can be quicker than the agent.
        let output = eventually("the status of the running machine", || {
            node.press_the_button();
            eventually("the start", || node.is_on().then_some(()));
            assert_eq!(node.record()["power_state"], "power off");
            let output = node.fence_command("status").output().unwrap();
            node.is_on().then_some(output)
        });
        assert!(output.status.success(), "{output:?}");
        node.fence("off", 0);
        assert!(!node.is_on());
        assert!(
            node.send("PUT", "/states/power", &json!({"target": "power on"}))
                .is_none()
        );
        node.fence("on", 0);
        assert!(node.is_on() && node.record()["maintenance"] == false);
    }
    // A correction that was held back does not outlast the fencing.
    assert!(
        dev.baton(1, &["corrections", "hold", "--reason=test"])
            .status
            .success()
    );
    ipmi.press_the_button();
    let held = || get(dev.admin(1), "/admin/v1/nodes/sim-00000").unwrap()["held"].take();
    eventually("the hold", || held().is_object().then_some(()));
    ipmi.fence("off", 0);
    assert_eq!(held(), Value::Null);

    ipmi.fence("stats", 1);
    Node { dev, name: "sim-*" }.fence("off", 1);
    Node { dev, name: "other" }.fence("status", 1);

    ipmi.must("PUT", "/maintenance", &json!({"reason": "new fan"}));
    assert!(ipmi.fence("reboot", 0).contains("only an operator"));
    assert!(!ipmi.is_on() && ipmi.record()["maintenance_reason"] == "new fan");

    redfish.set("/disable_power_off", json!(true));
    assert!(redfish.fence("reboot", 1).contains("disable_power_off"));
    assert!(redfish.is_on() && redfish.record()["maintenance"] == false);

    let fake = r#"{"driver": "fake-hardware", "name": "fake"}"#;
    exchange(dev.api(1), "POST", "/v1/nodes", fake).unwrap();
    let fake = Node { dev, name: "fake" };
    fake.fence("off", 1);
    fake.fence("status", 1);
}

#[test]
#[ignore = "slow"]
fn a_reboot_leaves_no_stop_behind_and_a_deletion_names_a_fence() {
    let data = tempfile::tempdir().unwrap();
    let dev = &start(data.path(), ENDLESS, false);
    let [server, dpu] = Node::both(dev);
    dpu.set("/parent_node", server.record()["uuid"].take());
    dpu.switch("power on", "power on");
    let assert_untouched = || {
        for node in [&server, &dpu] {
            eventually("the start", || node.is_on().then_some(()));
            let shown = get(dev.admin(1), &format!("/admin/v1/nodes/{}", node.name)).unwrap();
            assert_eq!(shown["protections"][0], Value::Null);
        }
    };
    server.fence("reboot", 0);
    assert_untouched();
    dpu.set("/disable_power_off", json!(true));
    server.fence("reboot", 1);
    assert_untouched();

    dpu.set("/disable_power_off", json!(false));
    server.fence("off", 0);
    eventually("the child's stop", || (!dpu.is_on()).then_some(()));
    for option in ["--dry-run", "--yes"] {
        let output = dev.baton(1, &["remove", server.name, option]);
        assert!(
            String::from_utf8_lossy(&output.stdout).contains("drops the protection `fence`"),
            "{output:?}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_running_deploy_command_starts_no_fenced_machine() {
    let data = tempfile::tempdir().unwrap();
    let dev = start(data.path(), ENDLESS, false);
    let [running, next] = Node::both(&dev);
    let (key, image) = (data.path().join("key.pub"), dev.line("image "));
    std::fs::write(&key, KEY).unwrap();
    let mut deploy = Command::new(BATON);
    deploy.args(["deploy", "*", "--yes", "--at-once=1", "--image"]);
    deploy.args(image.split_whitespace().last());
    deploy
        .arg("--ssh-key")
        .arg(key)
        .arg("--config")
        .arg(dev.config(1));
    let mut deploy = Running(deploy.spawn().unwrap());
    running.waits_in("wait call-back", "write_image");
    next.fence("off", 0);
    running.fence("off", 0);
    assert!(!eventually("the end", || deploy.0.try_wait().unwrap()).success());
    running.await_unlocked_in("deploy failed");
    next.await_unlocked_in("available");
    assert!(!running.is_on() && !next.is_on());
    dev.stop();
}

#[test]
#[ignore = "slow"]
fn neither_a_rollout_nor_a_queued_start_starts_a_fenced_machine() {
    let data = tempfile::tempdir().unwrap();
    let pacing = [("BATON__CONDUCTOR__POWER_ON_INTERVAL_MS", "60000")];
    let dev = &Dev::start_configured(2, data.path(), &["--redfish=2"], &pacing);
    define_baseline(dev);
    let [first, next] = ["sim-00000", "sim-00001"].map(|name| Node { dev, name });
    let spawn = |line: &str| {
        let mut command = Command::new(BATON);
        command
            .args(line.split(' '))
            .arg("--config")
            .arg(dev.config(1));
        Running(command.spawn().unwrap())
    };
    let _rollout = spawn("baseline --apply CUSTOM_WEB * --at-once 1 --yes");
    first.reaches("clean hold");
    let _start = spawn("power reboot sim-00001");
    let queued = || get(dev.admin(1), "/admin/v1/nodes/sim-00001").unwrap()["queued"].take();
    eventually("the queue", || queued().is_string().then_some(()));
    next.fence("off", 0);
    assert_eq!(queued(), Value::Null);
    first.provision("unhold");
    eventually("the skipped machine", || {
        let rollout = get(dev.admin(1), "/admin/v1/rollouts/1")?.to_string();
        rollout.contains("its state has changed").then_some(())
    });
    assert!(!next.is_on());
}

/// Runs the fencer without Corosync. Its files and the agent exist only in its mount namespace.
const FENCER: &str = r#"set -e
cp /usr/sbin/stonith_admin "$1"
ln -s "$0" "$1/fence_baton"
for directory in /dev/shm /run /var/log /var/lib/pacemaker; do mount -t tmpfs none $directory; done
mkdir /var/lib/pacemaker/cores
mount --bind "$1" /usr/sbin
echo
exec /usr/lib/pacemaker/pacemaker-fenced --stand-alone >&2"#;

#[test]
#[ignore = "needs root"]
fn pacemaker_fences_a_machine_while_one_conductor_hangs() {
    let _network = Namespace::enter_new();
    let [data, programs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let token = [("BATON__ADMIN__TOKEN", "open-sesame")];
    let dev = Dev::start_configured(
        2,
        data.path(),
        &["--conductors", "1", "--redfish=2"],
        &token,
    );
    let [other, node] = Node::both(&dev);
    for node in [&other, &node] {
        node.switch("power on", "power on");
    }

    let mut fencer = Command::new("unshare");
    fencer
        .args(["--mount", "sh", "-c", FENCER, BATON])
        .arg(programs.path());
    let mut fencer = Running(fencer.stdout(Stdio::piped()).spawn().unwrap());
    fencer
        .0
        .stdout
        .as_mut()
        .unwrap()
        .read_exact(&mut [0])
        .unwrap();
    let stonith_admin = |line: &str| {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--target", &fencer.0.id().to_string()]);
        command.arg("/usr/sbin/stonith_admin").args(line.split(' '));
        command
    };
    let run = |line: &str| exits(&mut stonith_admin(line), 0);
    eventually("the fencer", || {
        stonith_admin("-L")
            .status()
            .unwrap()
            .success()
            .then_some(())
    });

    let config = data.path().join("fence.toml");
    std::fs::write(&config, "[admin]\ntoken = \"open-sesame\"\n").unwrap();
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    let device = format!(
        "--agent fence_baton -o config={} -o admin={},127.0.0.1:{}",
        config.display(),
        hanging.local_addr().unwrap(),
        dev.admin(1)
    );
    assert!(run("--list-installed").contains("fence_baton"));
    assert!(run("--metadata --agent fence_baton").contains(r#"name="plug""#));
    run(&format!("--validate {device}"));
    run(&format!(
        "--register mapped {device} -o pcmk_host_map=db1:sim-00001"
    ));
    run("--query mapped");
    run("--fence db1");
    assert!(!node.is_on() && other.is_on());
    run("--unfence db1");
    assert!(node.is_on());

    // Without a map, Pacemaker asks the agent for its machines.
    run(&format!("--register listed {device}"));
    let changes = || node.entries("journal", "edge").len();
    let before = changes();
    run("--reboot sim-00001");
    eventually("the start", || node.is_on().then_some(()));
    assert_eq!(changes(), before + 2);

    std::fs::write(&config, "[admin]\ntoken = \"wrong\"\n").unwrap();
    for line in ["--query mapped", "--fence db1"] {
        assert!(!stonith_admin(line).status().unwrap().success(), "{line}");
    }
    assert!(node.is_on());
    dev.stop();
}
