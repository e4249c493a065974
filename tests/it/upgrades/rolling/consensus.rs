//! Raft works between this version and the last release, which can have another openraft.

use super::last_release;
use crate::support::rack::{Endpoint, Rack};
use crate::support::{BATON, rewrite};

#[test]
#[ignore = "needs history"]
fn an_upgraded_member_works_with_a_majority_of_the_last_release() {
    mixed_cluster(&last_release().display().to_string(), BATON);
}

#[test]
#[ignore = "needs history"]
fn a_member_of_the_last_release_works_with_an_upgraded_majority() {
    mixed_cluster(BATON, &last_release().display().to_string());
}

/// Makes a snapshot, an election and leadership transfers cross the versions. c1 and c2 run the
/// program `majority`, and c3 runs `minority`.
fn mixed_cluster(majority: &str, minority: &str) {
    let dir = tempfile::tempdir().unwrap();
    let mut rack = Rack::configure(dir.path(), &[(); 3].map(|()| Endpoint::loopback()), None);
    for (one, program) in rack
        .conductors
        .iter_mut()
        .zip([majority, majority, minority])
    {
        let short_log = "[cluster]\nsnapshot_logs = 100\nsnapshot_logs_kept = 0";
        rewrite(&one.config(), "[cluster]", short_log);
        one.start_program(program);
    }
    rack.settle();

    // If c3 returns before the leader has purged its log, c3 needs no snapshot.
    let has_installed = (0..5).any(|_| {
        rack.at_mut(3).kill();
        for _ in 0..150 {
            rack.write(1);
        }
        rack.at_mut(3).start_program(minority);
        rack.settle();
        rack.at(3).log().contains("installed a snapshot")
    });
    assert!(has_installed, "c3 has never installed a snapshot");

    // Without c1, each vote and each commit needs both versions.
    rack.at(2).cluster_ok(&["transfer-leader", "c1"]);
    rack.at_mut(1).kill();
    rack.write(3);
    for number in [2, 3, 2, 3] {
        rack.settle();
        rack.at(2)
            .cluster_ok(&["transfer-leader", &format!("c{number}")]);
        assert_eq!(rack.leader(), number);
        rack.write(number);
    }

    // c3 has to search for the end of c1's log.
    rack.at_mut(1).start_program(majority);
    rack.settle();
    rack.stop_all();
}
