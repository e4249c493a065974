//! Tests that `baton cluster leave` and `remove` keep the majority, and report the true outcome.

use crate::support::rack::{Conductor, Endpoint, Rack};
use crate::support::{eventually, rewrite};
use crate::upgrades::rolling::last_release;
use rustix::process::Signal;
use serde_json::json;
use std::path::Path;

fn three(dir: &Path) -> Rack {
    Rack::configure(dir, &[(); 3].map(|()| Endpoint::loopback()), None)
}

/// Counts the Raft members. A former one is still listed for a moment, without a role.
fn members(conductor: &Conductor) -> Option<usize> {
    let list = conductor.admin("/admin/v1/members")?;
    let all = list["members"].as_array()?.iter();
    Some(all.filter(|one| one["role"].is_string()).count())
}

fn assert_refused(conductor: &Conductor, arguments: &[&str], reason: &str) {
    let error = conductor.cluster_error(arguments);
    assert!(
        error.contains("no majority") && error.contains(reason),
        "{error}"
    );
    assert_eq!(members(conductor), Some(3));
}

#[test]
#[ignore = "slow"]
fn a_conductor_leaves_only_if_the_others_keep_the_majority_and_then_stays_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut rack = three(dir.path());
    rack.start_all();
    rack.at(1).cluster_ok(&["transfer-leader", "c1"]);
    rack.at_mut(3).kill();
    assert_refused(rack.at(2), &["leave"], "behind: c3");
    assert_refused(rack.at(1), &["remove", "--force", "c2"], "behind: c3");
    assert!(!rack.at(2).log().contains("leaving the cluster"));
    rack.write(2);

    rack.at_mut(3).start();
    rack.settle();
    rack.at(1).cluster_ok(&["leave"]);
    assert_eq!([2, 3].map(|other| members(rack.at(other))), [Some(2); 2]);
    let left = rack.at_mut(1);
    assert_eq!(left.exit_code(), Some(0));
    // It stays out although `peers` names the others, and its old data is deleted.
    for entry in std::fs::read_dir(left.data())
        .expect("a directory")
        .flatten()
    {
        if entry.path().is_dir() {
            std::fs::remove_dir_all(entry.path()).expect("removed");
        }
    }
    for _ in 0..2 {
        left.start();
        assert_eq!(left.exit_code(), Some(78));
    }
    left.logged("it has left");
    left.cluster_ok(&["join"]);
    left.start();
    rack.settle();
}

#[test]
#[ignore = "slow"]
fn a_removal_without_a_majority_fails_before_the_command_times_out() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut rack = three(dir.path());
    rack.start_all();
    rack.at(1).cluster_ok(&["transfer-leader", "c1"]);
    rack.at_mut(2).kill();
    rack.at_mut(3).kill();
    assert_refused(rack.at(1), &["remove", "--force", "c3"], "c2, c3");
    // The removal does not happen later either.
    rack.at_mut(3).start();
    rack.write(3);
    assert_eq!(members(rack.at(1)), Some(3));
}

#[test]
#[ignore = "slow"]
fn a_conductor_keeps_its_vote_if_another_fails_while_it_hands_over() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut rack = three(dir.path());
    rewrite(
        &rack.at(2).config(),
        "[log]",
        "[fake]\npower_delay = \"8\"\n[log]",
    );
    rack.start_all();
    rack.at(1).cluster_ok(&["transfer-leader", "c1"]);
    rack.write(2);
    let leaver = rack.at(2);
    // A slow power action on c2 prolongs its handover.
    for other in ["c1", "c3"] {
        leaver.cluster_ok(&["drain", other]);
    }
    let sent = leaver.api(
        "PUT",
        "/v1/nodes/n1/states/power",
        &json!({"target": "power on"}),
    );
    assert_eq!(sent.expect("a response").0, 202);
    leaver.cluster_ok(&["undrain", "c1"]);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_refused(leaver, &["leave"], "keeps its vote"));
        leaver.logged("leaving the cluster");
        rack.at(3).signal(Signal::STOP);
    });
    rack.write(1);
    rack.at(3).signal(Signal::CONT);
    rack.write(3);
    rack.at(2).cluster_ok(&["leave"]);
    assert_eq!(members(rack.at(1)), Some(2));
}

#[test]
#[ignore = "needs history"]
fn the_majority_is_also_checked_if_the_leader_runs_the_last_release() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut rack = three(dir.path());
    let old = last_release().display().to_string();
    rack.at_mut(1).start_program(&old);
    rack.at_mut(2).start();
    rack.at_mut(3).start_program(&old);
    rack.settle();
    rack.at(2).cluster_ok(&["transfer-leader", "c1"]);
    rack.at_mut(3).kill();
    assert_refused(rack.at(2), &["leave"], "behind: c3");
    rack.write(1);

    rack.at_mut(3).start_program(&old);
    rack.settle();
    for number in [2, 3] {
        rack.at(number).cluster_ok(&["leave"]);
        assert_eq!(rack.at_mut(number).exit_code(), Some(0));
    }
    eventually("one member", || (members(rack.at(1))? == 1).then_some(()));
    rack.write(1);
}
