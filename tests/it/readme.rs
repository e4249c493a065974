//! Checks the command that the README gives to a new user.

use serde_json::Value;
use std::process::Command;

/// The workspace has several binaries. So a plain `cargo run` works only if exactly one of the
/// workspace's default members sets `default-run`.
#[test]
fn cargo_run_in_the_root_means_baton() {
    let text = include_str!("../../README.md");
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
/// enable the feature `ssh` by accident.
#[test]
fn only_the_feature_ssh_builds_the_ssh_library() {
    let builds_russh = |features: &str| {
        let output = Command::new(env!("CARGO"))
            .args([
                "tree",
                "--offline",
                "--edges",
                "normal",
                "--features",
                features,
            ])
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output()
            .expect("cargo runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).contains(" russh v")
    };
    assert!(!builds_russh(""));
    assert!(builds_russh("ssh"));
}
