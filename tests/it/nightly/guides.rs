//! Runs the scripts in `tests/guides`, which follow pages of the manual on a throwaway host.
//!
//! Quicker: `every_field_of_every_record_is_imported`.

use crate::support::{BATON, succeeds};
use std::path::Path;
use std::process::Command;

fn follow(script: &str, arguments: &[&str]) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut python = Command::new(root.join(".venv/bin/python"));
    python.arg("-B").arg(root.join("tests/guides").join(script));
    succeeds(python.arg(BATON).args(arguments));
}

#[test]
#[ignore = "needs root"]
fn a_rack_moves_from_bifrost_and_back() {
    follow("installers.py", &["bifrost"]);
}

#[test]
#[ignore = "needs root"]
fn a_rack_moves_from_kolla_and_back() {
    follow("installers.py", &["kolla"]);
}

#[test]
#[ignore = "needs root"]
fn a_rack_moves_from_metal3_and_back() {
    follow("installers.py", &["metal3"]);
}

#[test]
#[ignore = "needs root"]
fn the_container_image_deploys_a_machine() {
    follow("container.py", &[]);
}

#[test]
#[ignore = "needs root"]
fn an_arm64_machine_boots_its_own_agent() {
    follow("arm64.py", &[]);
}

#[test]
#[ignore = "needs root"]
fn a_real_agent_deploys_over_ipv6() {
    follow("ipv6.py", &[]);
}
