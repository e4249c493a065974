//! Tests rollouts, which run a baseline on many machines, with clients and conductors that are
//! killed.

#![expect(clippy::expect_used, reason = "helpers of tests")]

use crate::support::browser::Browser;
use crate::support::namespace::Namespace;
use crate::support::{BATON, Dev, Running, Timers, eventually, exchange, get, reaches};
use serde_json::{Value, json};
use std::process::Command;

fn name(number: usize) -> String {
    format!("sim-{number:05}")
}

fn send(dev: &Dev, method: &str, path: &str, body: &Value) {
    eventually(path, || {
        exchange(dev.api(3), method, path, &body.to_string())
    });
}

/// Creates the baseline `CUSTOM_WEB` for all nodes. Each run of it waits at a `hold` step until the
/// test lets it go on, and then changes a BIOS setting.
pub(crate) fn define_baseline(dev: &Dev) {
    let hold = json!({"interface": "power", "step": "hold", "order": 1});
    let settings = json!([{"name": "BootRetry", "value": "Disabled"}]);
    let step = json!({"interface": "bios", "step": "apply_configuration", "order": 2, "args": {"settings": settings}});
    let runbook = json!({"name": "CUSTOM_WEB", "steps": [hold, step], "extra": {"baseline": true}});
    send(dev, "POST", "/v1/runbooks", &runbook);
    for name in dev.nodes(3).keys() {
        reaches(dev, 3, name, "available");
        let path = format!("/v1/nodes/{name}/traits");
        send(dev, "PUT", &path, &json!({"traits": ["CUSTOM_WEB"]}));
        // Power sync finds each vendor at another time. Until then, that machine would count as
        // another model.
        let patch = json!([{"op": "add", "path": "/properties/vendor", "value": "Baton"}]);
        send(dev, "PATCH", &format!("/v1/nodes/{name}"), &patch);
    }
}

fn command(dev: &Dev, conductor: u8, line: &str) -> Command {
    let mut command = Command::new(BATON);
    command.args(line.split(' '));
    command.arg(format!("--admin=127.0.0.1:{}", dev.admin(conductor)));
    command
}

#[track_caller]
fn expect(mut command: Command, code: i32, wanted: &str) {
    let out = command.output().expect("baton starts");
    let printed = String::from_utf8([out.stdout, out.stderr].concat()).expect("text");
    let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(out.status.code(), Some(code), "{printed}");
    assert!(printed.contains(wanted), "{printed}");
}

#[test]
#[ignore = "needs root"]
fn a_baseline_cleans_the_host_of_a_conductor_only_by_its_name() {
    const MAC: &str = "02:00:5e:00:53:01";
    let (data, namespace) = (
        tempfile::tempdir().expect("a directory"),
        Namespace::enter_new(),
    );
    namespace.ip(&[
        &format!("link add lan address {MAC} up type veth peer name switch"),
        "address add 192.0.2.1/24 dev lan",
    ]);
    let dev = Dev::start_with(2, data.path(), &["--redfish=2"]);
    define_baseline(&dev);
    let port = json!({"node_ident": name(0), "address": MAC});
    send(&dev, "POST", "/v1/ports", &port);
    eventually("the conductors to report their cards", || {
        let preview = get(dev.admin(3), "/admin/v1/bulk/release?select=sim-*")?;
        (preview["skipped"] == 1).then_some(())
    });
    for (select, machines) in [("sim-*", "sim-00001"), ("sim-00000", "sim-00000")] {
        let line = format!("baseline --apply CUSTOM_WEB {select} --dry-run");
        let wanted = format!("machines: {machines} available nodes");
        expect(command(&dev, 3, &line), 0, &wanted);
    }
}

#[test]
#[ignore = "needs programs"]
fn a_rollout_outlasts_its_client_and_its_driver() {
    let data = tempfile::tempdir().expect("a directory");
    let audit = data.path().join("audit.log");
    let variables = [("BATON__LOG__AUDIT_FILE", audit.to_str().expect("a text"))];
    let mut dev = Dev::start_timed(
        Timers::Takeover,
        5,
        data.path(),
        &["--redfish=5"],
        &variables,
    );
    define_baseline(&dev);
    let baton = |dev: &Dev, line: &str, code, wanted: &str| {
        expect(command(dev, 3, line), code, wanted);
    };
    baton(&dev, "rack set r2 sim-00003 sim-00004", 0, "2 nodes");
    // Waits until exactly these machines are in progress, and at the `hold` step.
    let holds = |dev: &Dev, numbers: &[usize]| {
        let names: Vec<String> = numbers.iter().copied().map(name).collect();
        for name in &names {
            reaches(dev, 3, name, "clean hold");
        }
        eventually("no other machine in progress", || {
            let rollout = get(dev.admin(3), "/admin/v1/rollouts/1")?;
            let machines = rollout["machines"].as_array()?.iter();
            machines.map(|one| &one["name"]).eq(&names).then_some(())
        });
    };
    let release = |dev: &Dev, number: usize| {
        let path = format!("/v1/nodes/{}/states/provision", name(number));
        send(dev, "PUT", &path, &json!({"target": "unhold"}));
    };
    let driver = |dev: &Dev| Some(get(dev.admin(3), "/admin/v1/rollouts")?["conductor"].take());

    // All machines are of one model, so one goes first.
    let mut apply = command(&dev, 1, "baseline --apply CUSTOM_WEB * --per-rack 1 --yes");
    let client = Running(apply.spawn().expect("baton starts"));
    holds(&dev, &[0]);
    drop(client);
    let again = "baseline --apply CUSTOM_WEB sim-00004 --yes";
    baton(&dev, again, 1, "sim-00004 is part of rollout 1");

    // Conductor 1 has created the cluster, so it is the first one.
    assert_eq!(driver(&dev), Some("conductor-1".into()));
    let restart = dev.kill(1);
    release(&dev, 0);
    holds(&dev, &[1, 3]);
    reaches(&dev, 3, &name(0), "available");

    baton(
        &dev,
        "rollout pause 1",
        0,
        "is paused: 2 waiting, 2 running",
    );
    release(&dev, 1);
    release(&dev, 3);
    holds(&dev, &[]);
    baton(&dev, "rollout", 0, "1 CUSTOM_WEB paused 5 2 0 3 0");
    let mut browser = Browser::start(dev.admin(3));
    browser.shows("operations/1", "paused3 of 5 done.*CUSTOM_WEB.*Resume");
    let log = std::fs::read_to_string(&audit).expect("the audit log");
    for wanted in ["/admin/v1/rollouts/1/pause", "req-rollout-1-3-starting"] {
        assert!(log.contains(wanted), "{log}");
    }

    dev.restart(&restart);
    eventually("the first conductor to drive again", || {
        driver(&dev).filter(|driver| driver == "conductor-1")
    });
    baton(&dev, "rollout resume 1", 0, "is running");
    holds(&dev, &[2, 4]);
    release(&dev, 2);
    release(&dev, 4);
    baton(&dev, "rollout follow 1", 0, "5 of 5 machines succeeded");
    baton(&dev, "rollout show 1 --all", 0, "sim-00004 succeeded");
    baton(&dev, "rollout cancel 1", 1, "has finished");
    baton(&dev, "baseline --read", 0, "5 matching");
    for number in 0..5 {
        reaches(&dev, 3, &name(number), "available");
    }
    dev.stop();
}
