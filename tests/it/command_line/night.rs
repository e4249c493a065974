//! What an operator needs at night: to find a machine, to know the site, and commands that work
//! although somebody has made a mistake.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::support::rack::{Conductor, Endpoint, TOKEN};
use crate::support::{
    BATON, DEADLINE, Dev, Running, eventually, outcome, reaches, request, rewrite, send_signal,
    succeeds,
};
use rustix::process::Signal;
use serde_json::json;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Command, Stdio};

fn command(dev: &Dev, line: &str) -> Command {
    let mut command = Command::new(BATON);
    command
        .args(line.split(' '))
        .arg("--config")
        .arg(dev.config(1));
    command
}

#[track_caller]
fn expect(mut command: Command, succeeds: bool, wanted: &str) -> String {
    let (is_success, printed) = outcome(&mut command);
    assert!(
        is_success == succeeds && printed.contains(wanted),
        "{printed}"
    );
    printed
}

#[test]
fn machines_are_found_and_mistakes_do_not_get_in_the_way() {
    let data = tempfile::tempdir().unwrap();
    let site = [("BATON__CLUSTER__SITE_NAME", "Zürich")];
    let arguments = ["--conductors=1", "--step-delay=100", "--redfish=2"];
    let dev = Dev::start_configured(4, data.path(), &arguments, &site);
    for number in 0..4 {
        reaches(&dev, 1, &format!("sim-{number:05}"), "available");
    }
    expect(command(&dev, "status"), true, "site        Zürich\n");
    search(&dev);
    slurm(&dev);
    configuration(&dev);

    let mut full = command(&dev, "nodes --format csv");
    full.stdout(File::create("/dev/full").unwrap());
    expect(full, false, "cannot write to standard output");
    let address = ([127, 0, 0, 1], dev.admin(1)).into();
    let refused = request(
        address,
        "GET /admin/v1/fleet?limit=x",
        "host: 127.0.0.1",
        "",
        DEADLINE,
    );
    assert!(matches!(refused, Some((400, body)) if body["error"].is_string()));

    expect(command(&dev, "remove sim-00001 --yes"), true, "1 of 1");
    expect(
        command(&dev, "history sim-00001"),
        true,
        " deleted the node ",
    );
    expect(
        command(&dev, "history sim-00009"),
        false,
        "could not be found",
    );
    dev.stop();
}

fn search(dev: &Dev) {
    dev.provision("sim-00003", "manage");
    reaches(dev, 1, "sim-00003", "manageable");
    dev.provision("sim-00003", "inspect");
    let field = |name: &str| {
        eventually(name, || {
            let (_, shown) = outcome(&mut command(dev, "node sim-00003"));
            let value = shown
                .lines()
                .find_map(|line| line.trim().strip_prefix(name))?;
            Some(value.trim().replace(' ', "-"))
        })
    };
    let (serial, model) = (field("serial "), field("model "));
    let fixed = json!([{"op": "add", "path": "/extra/static_address", "value": {"address": "192.0.2.17/24"}}]);
    dev.send(1, "PATCH", "/v1/nodes/sim-00003", &fixed);
    let bmc = dev.machine("sim-00003")["redfish"].take();
    let bmc = bmc.as_str().unwrap().split(['/', ':']).nth(3).unwrap();
    for text in [
        "M-00003",
        &serial,
        &model,
        bmc,
        "192.0.2.17",
        "025a.0000.0301",
        "00:03:01",
    ] {
        let found = expect(
            command(dev, &format!("nodes find={text}")),
            true,
            "sim-00003",
        );
        assert!(!found.contains("sim-00001"), "{text}: {found}");
    }
    assert!(!expect(command(dev, "nodes find=192.0.2.1"), true, "").contains("sim-"));
    expect(command(dev, "power on sim-0000"), false, "`find=sim-0000`");
}

fn slurm(dev: &Dev) {
    let resume = |list: &str| command(dev, &format!("power on {list} --yes --skip-protected"));
    let printed = expect(resume("sim-[00000-00001],gpu7"), true, "2 of 2");
    assert!(printed.contains("'gpu7'"), "{printed}");
    expect(
        command(dev, "power on sim-00000,gpu7 --yes"),
        false,
        "no node 'gpu7'",
    );
    let even = Vec::from_iter((1..=20_000).map(|number| format!("{:05}", 2 * number)));
    expect(resume(&format!("sim-[{}]", even.join(","))), true, "1 of 1");
    let names = Vec::from_iter((0..20_000).map(|number| format!("n{number:x}")));
    expect(
        resume(&format!("sim-00002,{}", names.join(","))),
        true,
        "1 of 1",
    );
}

fn configuration(dev: &Dev) {
    let file = dev.config(1);
    let original = std::fs::read(&file).unwrap();
    let reload = |succeeds, wanted| {
        dev.signal(1, Signal::HUP);
        let mut check = Command::new(BATON);
        check.args(["config", "check", "--running"]).arg(&file);
        expect(check, succeeds, wanted);
    };
    rewrite(&file, "level = \"info\"", "level = \"info,hyper=warn\"");
    reload(true, "in effect");
    rewrite(&file, "[cluster]\n", "[cluster]\nquota_mib = 77\n");
    reload(false, "until a restart: cluster.quota_mib");
    expect(
        command(dev, "doctor"),
        true,
        "until a restart: cluster.quota_mib",
    );
    eventually("the option in the status", || {
        let (_, status) = outcome(&mut command(dev, "status"));
        status
            .contains("1 conductor: changed options not in effect: cluster.quota_mib")
            .then_some(())
    });
    rewrite(&file, "quota_mib = 77", "quota_mib = 7 7");
    expect(
        command(dev, "power off --emergency sim-00000"),
        true,
        "has an error, and only its valid options",
    );
    assert_eq!(dev.machine("sim-00000")["power"], "off");
    std::fs::write(&file, original).unwrap();
}

#[test]
fn ctrl_c_during_a_release_names_the_machines_that_go_on() {
    let data = tempfile::tempdir().unwrap();
    let dev = Dev::start_with(2, data.path(), &["--conductors=1", "--step-delay=600000"]);
    reaches(&dev, 1, "sim-00000", "available");
    reaches(&dev, 1, "sim-00001", "available");
    let mut release = command(&dev, "release * --erase --yes --at-once 1");
    let mut release = Running(
        release
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    let mut lines = BufReader::new(release.0.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().starts_with("sim-00000: "));
    send_signal(release.0.id(), Signal::INT).unwrap();
    let printed = std::io::read_to_string(release.0.stderr.take().unwrap()).unwrap();
    assert!(printed.ends_with("baton abort sim-00000\n"), "{printed}");
    assert_eq!(
        release.0.wait().unwrap().signal(),
        Some(Signal::INT.as_raw())
    );
}

/// Returns a conductor that forms a cluster at its first start, as after `baton setup`.
fn single_conductor(dir: &Path) -> Conductor {
    let endpoint = Endpoint::loopback();
    let cluster = format!("conductor_id = 1\npeers = [\"1@{}\"]", endpoint.peer());
    Conductor::new("c1", endpoint, dir, &cluster)
}

#[test]
fn a_removed_configuration_or_a_conductor_that_cannot_be_asked_fails_no_check() {
    let dir = tempfile::tempdir().unwrap();
    let (mut one, copy) = (single_conductor(dir.path()), dir.path().join("copy.toml"));
    let check = |succeeds, wanted| {
        let mut check = Command::new(BATON);
        check.args(["config", "check", "--running"]).arg(&copy);
        expect(check, succeeds, wanted)
    };
    one.start();
    eventually("a write", || one.enroll("one").then_some(()));
    std::fs::rename(one.config(), &copy).unwrap();
    check(true, ": in effect");

    rewrite(&copy, TOKEN, "another-token");
    let printed = check(true, "could not ask the running conductor");
    assert!(!printed.contains("in effect"), "{printed}");
    one.stop();
    check(false, "");
}

#[test]
#[ignore = "needs root"]
fn root_runs_a_conductor_in_the_directory_of_another_user_and_leaves_it_to_that_user() {
    const USER: u32 = 65534;
    // The package makes an empty directory. In a container, only root can read the configuration.
    for (has_data, is_container) in [(false, false), (true, false), (true, true)] {
        let dir = tempfile::tempdir().unwrap();
        let mut one = single_conductor(dir.path());
        let run = |one: &mut Conductor, command: &mut Command, node: &str| {
            one.start_command(command);
            eventually("a write", || one.enroll(node).then_some(()));
        };
        std::fs::create_dir(one.data()).unwrap();
        if has_data {
            run(&mut one, &mut Command::new(BATON), "old");
            one.stop();
        }
        let (owner, mode) = (
            format!("{USER}:{USER}"),
            if is_container { "600" } else { "644" },
        );
        succeeds(Command::new("chown").args(["-R", &owner]).arg(one.data()));
        succeeds(Command::new("chmod").arg(mode).arg(one.config()));
        succeeds(Command::new("chmod").arg("755").arg(dir.path()));

        run(&mut one, &mut Command::new(BATON), "of-root");
        let report = succeeds(
            Command::new(BATON)
                .args(["doctor", "--config"])
                .arg(one.config()),
        );
        assert_eq!(
            report.contains("only root can run baton"),
            is_container,
            "{report}"
        );
        assert!(!report.contains("chown"), "{report}");
        one.stop();
        assert_eq!(
            succeeds(Command::new("find").arg(one.data()).args(["-user", "root"])),
            ""
        );
        if !is_container {
            // That user may be unable to reach the directory of the build.
            let program = dir.path().join("baton");
            std::fs::hard_link(BATON, &program)
                .or_else(|_| std::fs::copy(BATON, &program).map(drop))
                .unwrap();
            run(
                &mut one,
                Command::new(program).uid(USER).gid(USER),
                "of-user",
            );
            assert!(one.nodes().unwrap().contains("of-root"));
            one.stop();
        }
    }
}
