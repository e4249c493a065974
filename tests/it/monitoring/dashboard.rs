//! The dashboard in a browser, and the export of traces.

use crate::support::rack::{Conductor, Endpoint};
use crate::support::{Dev, Timers, eventually, exchange, get, on_path, reaches, rewrite, succeeds};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

#[test]
#[ignore = "needs programs"]
fn the_dashboard_works_in_a_browser() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_timed(Timers::Takeover, 10, data.path(), &[], &[]);
    let fault = r#"{"kind": "broken", "part": "fan"}"#;
    exchange(dev.control(), "PUT", "/v1/machines/5/faults", fault).expect("a fault");
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let tools = on_path(Path::new("keystone-manage")).expect("run scripts/setup");
    let mut browser = Command::new(tools.with_file_name("python3"))
        .arg(root.join("tests/it/scripts/dashboard.py"))
        .arg(format!("http://127.0.0.1:{}", dev.admin(1)))
        .arg(format!("http://127.0.0.1:{}", dev.control()))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("Python starts");
    let mut line = String::new();
    let mut stdout = BufReader::new(browser.stdout.take().expect("piped"));
    stdout.read_line(&mut line).expect("it speaks");
    if line == "kill\n" {
        dev.kill(1);
        let mut input = browser.stdin.take().expect("piped");
        writeln!(input).expect("it listens");
    }
    assert!(browser.wait().expect("it ends").success());
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn the_dashboard_has_the_headlines_of_the_status_for_every_cause() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(1, data.path(), &["--conductors=1", "--step-delay=50"]);
    // One problem of a conductor, and one of a machine with its error.
    rewrite(&dev.config(1), "[cluster]\n", "[cluster]\nquota_mib = 77\n");
    dev.signal(1, Signal::HUP);
    let image = data.path().join("images/blank.qcow2");
    std::fs::write(&image, b"QFI\xfb").expect("writable");
    let image = format!("file://{}", image.display());
    dev.set("sim-00000", "/instance_info/image_source", &image);
    dev.provision("sim-00000", "active");
    reaches(&dev, 1, "sim-00000", "deploy failed");
    let headlines = eventually("both problems", || {
        let status = dev.baton(1, &["status", "--json"]).stdout;
        let status: Value = serde_json::from_slice(&status).ok()?;
        let problems = status["attention"].as_array()?.iter();
        let all = Value::from_iter(problems.map(|one| one["headline"].clone())).to_string();
        (all.contains("quota_mib") && all.contains("1 machine")).then_some(all)
    });
    let tools = on_path(Path::new("keystone-manage")).expect("run scripts/setup");
    succeeds(
        Command::new(tools.with_file_name("python3"))
            .arg(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/tests/it/scripts/dashboard_headlines.py"
            ))
            .args([format!("http://127.0.0.1:{}", dev.admin(1)), headlines]),
    );
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn machines_are_added_and_deployed_in_a_browser_with_a_login() {
    run_with_a_login("dashboard_site.py", "10");
}

#[test]
#[ignore = "needs programs"]
fn each_role_works_on_machines_in_a_browser() {
    // With rare reads, a silent BMC does not become a fault.
    run_with_a_login("dashboard_users.py", "600");
}

#[test]
#[ignore = "needs programs"]
fn the_end_of_a_login_reaches_every_tab() {
    run_with_a_login("dashboard_logins.py", "10");
}

#[test]
#[ignore = "needs programs"]
fn the_dashboard_looks_old_without_its_conductor_or_a_majority() {
    run_with_a_login("dashboard_stale.py", "10");
}

#[test]
#[ignore = "needs programs"]
fn each_dialog_of_the_dashboard_does_what_it_has_said() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(8, data.path(), &["--conductors=1", "--step-delay=50"]);
    let tools = on_path(Path::new("keystone-manage")).expect("run scripts/setup");
    succeeds(
        Command::new(tools.with_file_name("python3"))
            .arg(concat!(
                env!("CARGO_MANIFEST_DIR"),
                "/tests/it/scripts/dashboard_dialogs.py"
            ))
            .args([dev.admin(1), dev.control()].map(|port| format!("http://127.0.0.1:{port}")))
            .arg(data.path().join("images")),
    );
    dev.stop();
}

#[test]
fn a_renamed_machine_keeps_its_node_when_dev_starts_again() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(1, data.path(), &["--conductors=1"]);
    dev.set("sim-00000", "/name", "web");
    dev.stop();
    let dev = Dev::start_with(1, data.path(), &["--conductors=1"]);
    assert_eq!(Vec::from_iter(dev.nodes(1).into_keys()), ["web"]);
    dev.stop();
}

/// Runs a script against a cluster whose second conductor needs a login and has no Nova.
fn run_with_a_login(script: &str, sync_interval_s: &str) {
    let data = tempfile::tempdir().expect("a directory");
    let mut dev = Dev::start_configured(
        4,
        data.path(),
        &["--step-delay", "300", "--sync-interval", sync_interval_s],
        &[("BATON__ADMIN__ON_API_PORT", "true")],
    );
    let users = data.path().join("users");
    // The password is `sesame`.
    let user = "me:$2b$04$p8Lv1mQ7IpaejVgD7OsuZ.Up4z.0OvsrQ41IV7Tz3CKkgbLoorwDi";
    std::fs::write(&users, user).expect("writable");
    let command = dev.terminate(2);
    let config = data.path().join("conductor-2/baton.toml");
    let text = std::fs::read_to_string(&config).expect("readable");
    let (without_nova, _) = text.split_once("[nova]").expect("the last section");
    std::fs::write(&config, without_nova).expect("writable");
    let login = [
        ("BATON__DEFAULT__AUTH_STRATEGY", Path::new("http_basic")),
        ("BATON__DEFAULT__HTTP_BASIC_AUTH_USER_FILE", &users),
        ("BATON__ADMIN__ON_API_PORT", Path::new("true")),
    ];
    dev.restart_with(&command, &login);
    eventually("the conductor with a login", || {
        let members = get(dev.admin(2), "/admin/v1/members")?;
        let mut members = members["members"].as_array()?.iter();
        members.all(|one| one["status"] == "up").then_some(())
    });
    let tools = on_path(Path::new("keystone-manage")).expect("run scripts/setup");
    let browser = Command::new(tools.with_file_name("python3"))
        .arg(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("tests/it/scripts")
                .join(script),
        )
        .args([2, 1].map(|one| format!("http://127.0.0.1:{}", dev.admin(one))))
        .arg(format!("file://{}/images/disk.raw", data.path().display()))
        .args([dev.control(), dev.api(2)].map(|port| format!("http://127.0.0.1:{port}")))
        .args([1, 3].map(|conductor| dev.pid(conductor).to_string()))
        .status();
    assert!(browser.expect("Python starts").success());
    dev.stop();
}

#[test]
#[ignore = "needs programs"]
fn a_collector_reads_the_traces() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let tools = on_path(Path::new("keystone-manage")).expect("run scripts/setup");
    let mut collector = Command::new(tools.with_file_name("python3"))
        .arg(root.join("tests/it/scripts/otlp.py"))
        .stdout(Stdio::piped())
        .spawn()
        .expect("Python starts");
    let mut lines = BufReader::new(collector.stdout.take().expect("piped")).lines();
    let mut next = || lines.next().expect("it speaks").expect("text");
    let endpoint = format!("otlp_endpoint = \"http://127.0.0.1:{}\"\n", next());
    let mut one = Conductor::new("c1", Endpoint::loopback(), dir.path(), "");
    let config = std::fs::read_to_string(one.config()).expect("readable");
    std::fs::write(one.config(), config + &endpoint).expect("writable");
    one.cluster_ok(&["init"]);
    one.start();
    eventually("the node", || one.enroll("n1").then_some(()));
    let manage = json!({"target": "manage"});
    eventually("the work to begin", || {
        let (status, _) = one.api("PUT", "/v1/nodes/n1/states/provision", &manage)?;
        (status == 202).then_some(())
    });
    assert_eq!(next(), "whole|well|provision action manage");
    assert!(next().starts_with("part|well|"));
    collector.kill().expect("it runs");
    collector.wait().expect("it ends");
    one.stop();
}
