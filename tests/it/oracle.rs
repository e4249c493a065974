//! Runs a real Ironic beside baton. Checks that both give the same responses, and that nodes can be
//! moved between them. See `scripts/oracle`.

use crate::support::BATON;
use std::path::Path;
use std::process::Command;

fn run(arguments: &[&str]) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let ended = Command::new(root.join("scripts/oracle/run"))
        .arg(BATON)
        .args(arguments)
        .output()
        .expect("it starts");
    let stdout = String::from_utf8_lossy(&ended.stdout);
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{stdout}\n{stderr}");
}

#[test]
#[ignore = "needs programs"]
fn answers_are_those_of_ironic() {
    run(&[]);
}

#[test]
#[ignore = "needs programs"]
fn nodes_move_from_ironic_and_back() {
    run(&["move"]);
}

#[test]
#[ignore = "needs programs"]
fn a_fleet_moves_from_ironic_is_interrupted_and_goes_back() {
    run(&["fleet"]);
}
