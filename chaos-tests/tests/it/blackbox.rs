//! Black-box tests: the `baton-chaos` program injects faults into a cluster of real `baton`
//! processes. Each test plays one such run, called a round.
//!
//! The normal test suite has rounds that only power machines on and off, and one short round with
//! provisioning flows, all with fixed seeds. The nightly suite adds longer rounds and a random
//! seed.
//!
//! The tests use the `baton` binary in the directory of `baton-chaos`. `cargo test` for the whole
//! workspace builds that binary. To test this package alone, run `cargo build` first. Building the
//! binary here would take longer than the test.

use baton_chaos_tests::blackbox::SKIPPED;
use serde_json::Value;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::process::Command;

/// The options of a round without provisioning flows, which takes about a minute.
const POWER: &[&str] = &["--trouble-s", "30", "--flow-machines", "0"];
/// The options of a round in which each provisioning flow runs several times, which takes two to
/// four minutes.
const LONG: &[&str] = &["--trouble-s", "120"];

/// Runs a round, which must have no violations. Returns its summary, or `None` if the test cannot
/// use namespaces and nftables on this host.
fn play(name: &str, seed: u64, options: &[&[&str]]) -> Option<Value> {
    let out = format!("{}/blackbox-{name}", env!("CARGO_TARGET_TMPDIR"));
    let harness = Path::new(env!("CARGO_BIN_EXE_baton-chaos"));
    let baton = harness.with_file_name("baton");
    assert!(baton.exists(), "run `cargo build` first");
    let output = Command::new(harness)
        .args(["blackbox", "--minutes", "0"])
        .args(options.concat())
        .args(["--seed", &seed.to_string(), "--out", &out])
        .arg("--baton")
        .arg(baton)
        .output()
        .expect("the harness runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    eprintln!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    // The test is skipped for a user who is not allowed to use namespaces and nftables. In CI, a
    // skip is a failure.
    let is_skipped = output.status.code() == Some(SKIPPED.into());
    let may_skip = std::env::vars_os().all(|(name, _)| name != "CI");
    assert!(
        output.status.success() || is_skipped && may_skip,
        "seed {seed}: {stdout}"
    );
    (!is_skipped).then(|| {
        let summary = std::fs::read(format!("{out}/summary.json")).expect("a summary");
        let mut summary: Value = serde_json::from_slice(&summary).expect("JSON");
        summary["rounds"][0].take()
    })
}

#[test]
fn real_processes_three() {
    play("three", 1, &[POWER]);
}

#[test]
fn real_processes_five() {
    play("five", 4, &[POWER, &["--members", "5"]]);
}

#[test]
fn real_processes_short_flows() {
    let only = ["--only", "kill,pause,late network request"];
    let options = [
        "--trouble-s",
        "30",
        "--members",
        "3",
        "--fast-track",
        "false",
    ];
    if let Some(round) = play("short-flows", 7, &[&only, &options]) {
        assert_ne!(
            round["by_fault"]["late network request"]
                .as_u64()
                .unwrap_or(0),
            0,
            "{round}"
        );
    }
}

#[test]
fn real_processes_long_flows() {
    play("long-flows", 2, &[LONG, &["--fast-track", "false"]]);
}

#[test]
fn real_processes_long_flows_with_fast_track() {
    play("fast-track", 3, &[LONG, &["--fast-track", "true"]]);
}

#[test]
fn real_processes_long_flows_with_late_network_requests() {
    let options = ["--only", "late network request", "--members", "3"];
    if let Some(round) = play("late-requests", 5, &[LONG, &options]) {
        assert!(
            round["repair_ms"][0].is_u64(),
            "no request did harm: {round}"
        );
    }
}

#[test]
fn real_processes_fresh_seed() {
    let seed = RandomState::new().hash_one(0) % 1_000_000;
    play("fresh-seed", seed, &[&["--trouble-s", "60"]]);
}
