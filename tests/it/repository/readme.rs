//! Checks the command that the README gives to a new user.

use serde_json::Value;
use std::process::Command;

/// The workspace has several binaries. So a plain `cargo run` works only if exactly one of the
/// workspace's default members sets `default-run`.
#[test]
fn cargo_run_in_the_root_means_baton() {
    let text = include_str!("../../../README.md");
    assert!(
        text.contains("$ cargo run -- dev\n"),
        "the README says something else"
    );
    let output = Command::new(env!("CARGO"))
        .args([
            "metadata",
            "--no-deps",
            "--offline",
            "--format-version",
            "1",
        ])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("cargo's answer");
    let members = metadata["workspace_default_members"]
        .as_array()
        .expect("members");
    let packages = metadata["packages"].as_array().expect("packages");
    let named: Vec<_> = packages
        .iter()
        .filter(|package| members.contains(&package["id"]))
        .filter_map(|package| package["default_run"].as_str())
        .collect();
    assert_eq!(named, ["baton"]);
}

/// Cargo unifies features across the workspace's default members, so any of those members could
/// enable a feature by accident.
#[test]
fn only_their_features_build_the_ssh_library_and_openssl() {
    let builds = |library: &str, edges: &str, features: &str| {
        // Not `--offline`: a plain `cargo test` has not downloaded the optional libraries.
        let output = Command::new(env!("CARGO"))
            .args(["tree", "--locked", "--edges", edges, "--features", features])
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output()
            .expect("cargo runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).contains(&format!(" {library} v"))
    };
    assert!(!builds("russh", "normal", ""));
    assert!(builds("russh", "normal", "ssh"));
    // `cargo test` must not need its headers either.
    assert!(!builds("openssl-sys", "normal,build,dev", ""));
}
