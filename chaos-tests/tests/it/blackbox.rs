//! Black-box tests: the `baton-chaos` program injects faults into a cluster of real `baton`
//! processes. Each test plays one such run, called a round.
//!
//! Every run has one round that only powers machines on and off, and one short round with
//! provisioning flows, both with fixed seeds. The nightly tests add longer rounds and a random
//! seed. Rounds with grey failures inject each one once; some run a release that does not survive
//! them, to show that the checks fire.
//!
//! The tests use the `baton` binary in the directory of `baton-chaos`. `cargo test` for the whole
//! workspace builds that binary. To test this package alone, run `cargo build` first. Building the
//! binary here would take longer than the test.

use serde_json::{Value, json};
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::process::Command;

/// The options of a round without provisioning flows, which takes about a minute.
const POWER: &[&str] = &["--trouble-s", "30", "--flow-machines", "0"];
/// The options of a round in which each provisioning flow runs several times, which takes two to
/// four minutes.
const LONG: &[&str] = &["--trouble-s", "120"];

/// The options of a round that injects each of the following faults once. Its seed is 1,
/// which has three members.
const ONCE: &[&str] = &["--flow-machines", "0", "--once", "--only"];

const HARNESS: &str = env!("CARGO_BIN_EXE_baton-chaos");

/// Runs a round, which must have no violations. Returns its summary.
fn play(name: &str, seed: u64, options: &[&[&str]]) -> Value {
    let baton = Path::new(HARNESS).with_file_name("baton");
    // A retry must not replace the logs of the round that has failed.
    #[expect(clippy::disallowed_methods, reason = "nextest sets it")]
    let attempt = std::env::var("NEXTEST_ATTEMPT").unwrap_or_else(|_| "1".to_owned());
    let out = format!("{}/blackbox-{name}/{attempt}", env!("CARGO_TARGET_TMPDIR"));
    assert!(baton.exists(), "run `cargo build` first");
    let summary = format!("{out}/summary.json");
    drop(std::fs::remove_file(&summary));
    let output = Command::new(HARNESS)
        .args(["blackbox", "--minutes", "0"])
        .args(options.concat())
        .args(["--seed", &seed.to_string(), "--out", &out])
        .arg("--baton")
        .arg(baton)
        .output()
        .expect("the harness runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    eprintln!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    let summary = std::fs::read(summary).expect("the round comes to its end");
    let mut summary: Value = serde_json::from_slice(&summary).expect("JSON");
    let round = summary["rounds"][0].take();
    assert_eq!(output.status.success(), round["violations_found"] == 0);
    assert_eq!(round["violations"], json!([]), "seed {seed}");
    round
}

/// Like `play`, with each of `faults` once. None may be skipped.
fn play_once(name: &str, faults: &str, options: &[&str]) {
    let round = play(name, 1, &[ONCE, &[faults], options]);
    assert_eq!(round["incomplete_faults"], json!([]));
}

#[test]
#[ignore = "needs root"]
fn real_processes_three() {
    play("three", 1, &[POWER]);
}

#[test]
#[ignore = "needs root"]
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
    let round = play("short-flows", 7, &[&only, &options]);
    assert_ne!(
        round["by_fault"]["late network request"]
            .as_u64()
            .unwrap_or(0),
        0,
        "{round}"
    );
}

mod nightly {
    use super::*;

    /// Quicker: `real_processes_three`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_five() {
        play("five", 4, &[POWER, &["--members", "5"]]);
    }

    /// Quicker: `real_processes_three`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_fresh_seed() {
        let seed = RandomState::new().hash_one(0) % 1_000_000;
        play("fresh-seed", seed, &[&["--trouble-s", "60"]]);
    }

    /// Quicker: `real_processes_three`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_long_round_trips() {
        play("long-round-trips", 1, &[POWER, &["--round-trip-ms", "50"]]);
    }

    /// Quicker: `real_processes_short_flows`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_long_flows() {
        play("long-flows", 2, &[LONG, &["--fast-track", "false"]]);
    }

    /// Quicker: `real_processes_short_flows`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_long_flows_with_fast_track() {
        play("fast-track", 3, &[LONG, &["--fast-track", "true"]]);
    }

    /// Quicker: `real_processes_short_flows`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_long_flows_with_late_network_requests() {
        let options = ["--only", "late network request", "--members", "3"];
        let round = play("late-requests", 5, &[LONG, &options]);
        assert!(
            round["repair_ms"][0].is_u64(),
            "no request did harm: {round}"
        );
    }

    /// Quicker: `a_leader_whose_disk_hangs`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_more_grey_failures_of_one_member() {
        let faults = "hung leader disk,closed follower port,leader mtu,clock behind";
        play_once("grey-one", faults, &[]);
    }

    /// Quicker: `a_leader_whose_disk_hangs`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_more_grey_failures_of_all_members() {
        play_once("grey-all", "hung disks,closed ports,large values", &[]);
    }

    /// Quicker: `a_leader_whose_disk_hangs`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_more_grey_failures_with_a_memory_limit() {
        play_once(
            "memory",
            "memory limit,kill all",
            &["--default-snapshots", "--members", "1"],
        );
    }

    /// The harness builds both versions.
    /// Quicker: `a_rolling_upgrade_and_the_way_back`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_upgrade_to_the_next_version_under_faults() {
        let arguments = "blackbox --minutes 0 --only upgrade --seed 7".split(' ');
        assert!(
            Command::new(HARNESS)
                .args(arguments)
                .status()
                .unwrap()
                .success()
        );
    }

    /// Quicker: `a_leader_whose_disk_hangs`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_grey_failures() {
        let faults = "delay,hung follower disk,closed leader port,follower mtu,clock ahead";
        play_once("grey", faults, &[]);
    }

    /// Quicker: `a_damaged_config_drive_is_repaired`.
    #[test]
    #[ignore = "needs root"]
    fn real_processes_storage_faults() {
        play_once(
            "storage",
            "damaged values,hung directories,faulty join",
            &[],
        );
    }
}
