//! Operators of Ironic find the events of node locks with one `grep` on the log. Checks that the
//! same works on baton's log.

use crate::support::{Dev, eventually, rewrite};
use rustix::process::Signal;
use serde_json::json;
use std::process::Command;

/// Returns the `grep` pattern from `docs/how-to/stop-work.md`.
fn recipe() -> &'static str {
    let page = include_str!("../../../docs/how-to/stop-work.md");
    let from = page.find("grep -E '").expect("the page has it") + "grep -E '".len();
    let rest = &page[from..];
    &rest[..rest.find('\'').expect("it ends")]
}

#[test]
fn the_recipe_for_locks_finds_them() {
    let data = tempfile::tempdir().expect("a directory");
    let dev = Dev::start_with(1, data.path(), &["--conductors", "1"]);
    let file = data.path().join("conductor-1/baton.toml");
    rewrite(&file, "level = \"info\"", "level = \"debug\"");
    dev.signal(1, Signal::HUP);
    let log = data.path().join("conductor-1/baton.log");
    eventually("the new level to be taken over", || {
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        text.contains("an option changed").then_some(())
    });

    let name = dev.nodes(1).into_keys().next().expect("a node");
    let power = format!("/v1/nodes/{name}/states/power");
    dev.send(1, "PUT", &power, &json!({"target": "power on"}));
    let new = json!({"driver": "fake-hardware", "name": "new"});
    dev.send(1, "POST", "/v1/nodes", &new);
    dev.provision("new", "manage");
    let wanted = [
        "waiting for the lock",
        "locked the node",
        "released the lock",
        "purpose=\"changing node power state\"",
        "event=\"manage\"",
        "event=\"done\"",
    ];
    eventually("the recipe to find what was done", || {
        let found = Command::new("grep")
            .args(["-E", recipe()])
            .arg(&log)
            .output()
            .expect("grep runs");
        let found = String::from_utf8_lossy(&found.stdout).into_owned();
        wanted.iter().all(|text| found.contains(text)).then_some(())
    });
    dev.stop();
}
