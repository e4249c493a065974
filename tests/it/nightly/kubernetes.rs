//! Tests the manifests in `scripts/kubernetes` with a real control plane and real conductors.
//!
//! Quicker: `a_conductor_is_alive_from_its_start`.

use crate::support::BATON;
use std::path::Path;
use std::process::Command;

#[test]
#[ignore = "needs root"]
fn the_manifests_for_kubernetes_are_accepted_and_form_a_cluster() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let dir = tempfile::tempdir().unwrap();
    // In these namespaces, the addresses, mounts and processes of the test end with it.
    let ended = Command::new("unshare")
        .args(["--net", "--mount-proc", "--pid", "--kill-child"])
        .arg(root.join(".venv/bin/python3"))
        .arg(root.join("tests/it/scripts/kubernetes.py"))
        .arg(BATON)
        .arg(dir.path())
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&ended.stdout);
    let stderr = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{stdout}\n{stderr}");
}
