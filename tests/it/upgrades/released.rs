//! Checks that the current version can read all data that released versions have stored, and gives
//! the same API responses for that data. The data is opened both by a cluster of three conductors
//! and by restoring a backup.

use crate::support::rack::{Conductor, Endpoint, TOKEN};
use crate::support::{eventually, rewrite};
use serde_json::Value;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Each file of expected API responses, with the script that prints the actual responses, the
/// offset of its port from that of the API, and how many releases are older than the file.
const SCRIPTS: [(&str, &str, u16, usize); 7] = [
    ("expected.json", "records.py", 0, 0),
    ("machines.json", "machines.py", 0, 1),
    ("fleet.json", "admin.py", 1, 2),
    ("people.json", "people.py", 1, 3),
    ("protections.json", "protections.py", 1, 4),
    ("erasures.json", "erasures.py", 0, 7),
    ("holders.json", "former_projects.py", 1, 8),
];

/// The releases that lack some of these files, the oldest first.
const OLDER: [&str; 8] = [
    "c7da276", "011b929", "fcc05a3", "ba382df", "619059d", "7ddc0e4", "bfc30a2", "0c3b08f",
];

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released")
}

/// One folder for each version.
pub(crate) fn versions() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder()).expect("a folder");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let is_version = |path: &PathBuf| path.is_dir() && !path.ends_with("__pycache__");
    let found: Vec<PathBuf> = paths.filter(is_version).collect();
    assert!(!found.is_empty());
    found
}

/// Configures a conductor with power sync off, so that it manages the stored nodes without changing
/// them.
fn conductor(host: &str, place: Endpoint, dir: &Path, cluster_options: &str) -> Conductor {
    let conductor = Conductor::new(host, place, dir, cluster_options);
    rewrite(
        &conductor.config(),
        r#"["fake-hardware"]"#,
        r#"["fake-hardware", "ipmi", "redfish"]"#,
    );
    rewrite(
        &conductor.config(),
        "sync_power_state_interval = 60",
        "sync_power_state_interval = 0\npower_failure_recovery_interval = 0",
    );
    // The scripts send no token.
    rewrite(&conductor.config(), &format!("token = \"{TOKEN}\""), "");
    conductor
}

fn run_script(script: &str, port: u16) -> Value {
    let shown = Command::new("python3")
        .arg("-B")
        .arg(folder().join(script))
        .arg(format!("http://127.0.0.1:{port}"))
        .output()
        .expect("python3 is missing: run scripts/setup");
    let error = String::from_utf8_lossy(&shown.stderr);
    assert!(shown.status.success(), "{script}: {error}");
    serde_json::from_slice(&shown.stdout).expect("JSON")
}

/// Removes the fields of rollouts that 0.9.0 has added.
fn remove_newer_fields(shown: &mut Value) {
    let rollouts = shown.get_mut("rollouts").and_then(Value::as_array_mut);
    for rollout in rollouts.into_iter().flatten() {
        let fields = rollout.as_object_mut().expect("an object");
        fields.retain(|key, _| !["deployment", "skipped"].contains(&key.as_str()));
    }
}

/// Compares all records. Those of the kinds in `cleared` must be absent.
fn check(version: &Path, conductor: &Conductor, cleared: &[&str]) {
    eventually("the conductor to respond", || conductor.nodes());
    for (file, script, offset, older) in SCRIPTS {
        if OLDER[..older].iter().any(|name| version.ends_with(name)) {
            continue;
        }
        let expected = std::fs::read(version.join(file)).expect("readable");
        let expected: Value = serde_json::from_slice(&expected).expect("JSON");
        let mut shown = run_script(script, conductor.endpoint.port + offset);
        if OLDER.iter().any(|name| version.ends_with(name)) {
            remove_newer_fields(&mut shown);
        }
        for (kind, records) in expected.as_object().expect("an object") {
            let records = if cleared.contains(&kind.as_str()) {
                &Value::Null
            } else {
                records
            };
            assert_eq!(shown[kind], *records, "{kind} of {}", version.display());
        }
    }
}

#[test]
#[ignore = "needs programs"]
fn a_cluster_of_three_opens_what_released_versions_have_stored() {
    // The Raft membership in the stored data has these addresses, so the ports are fixed.
    let places = [17_385, 17_395, 17_405].map(|port| Endpoint {
        ip: Ipv4Addr::LOCALHOST.into(),
        port,
        namespace: None,
    });
    let peers: Vec<String> = (1..)
        .zip(&places)
        .map(|(id, place)| format!("{id}@{}", place.peer()))
        .collect();
    for version in versions() {
        let data = tempfile::tempdir().expect("a directory");
        let unpacked = Command::new("tar")
            .args(["--strip-components=1", "-xzf"])
            .arg(version.join("data.tar.gz"))
            .arg("-C")
            .arg(data.path())
            .status();
        assert!(unpacked.expect("tar runs").success());
        let mut conductors = Vec::new();
        for (id, place) in (1..).zip(&places) {
            let host = format!("conductor-{id}");
            let member = format!("conductor_id = {id}\npeers = {peers:?}");
            let mut one = conductor(&host, place.clone(), &data.path().join(&host), &member);
            one.start();
            conductors.push(one);
        }
        for one in &conductors {
            check(&version, one, &[]);
        }
        conductors.iter_mut().for_each(Conductor::stop);
    }
}

#[test]
#[ignore = "needs programs"]
fn a_backup_of_a_released_version_is_restored_whole() {
    for version in versions() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut restored = conductor("c1", Endpoint::loopback(), dir.path(), "");
        let backup = version.join("backup.baton");
        restored.cluster_ok(&["restore", &backup.display().to_string()]);
        restored.start();
        // A restore clears the expected power states, because the backup may be out of date.
        check(&version, &restored, &["held"]);
        restored.stop();
    }
}
