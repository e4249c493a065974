//! Takes the site's trust away from a host and from a certificate authority.

use super::{Lab, fails, outcome, succeeds};
use crate::support::{BATON, Running, eventually};
use std::fs;
use std::process::Stdio;

fn three_conductors() -> (Lab, [Running; 3]) {
    let lab = Lab::new();
    succeeds(&mut lab.first("c1"));
    let all = [lab.run("c1", 1), lab.add("c1", 2), lab.add("c1", 3)];
    lab.wait_for_three_voters();
    (lab, all)
}

#[test]
#[ignore = "needs programs"]
fn an_invitation_replaces_a_lost_disk_and_ends_when_its_host_leaves() {
    let (lab, [_first, _second, third]) = three_conductors();
    drop(third);
    fs::remove_dir_all(lab.path("c3")).unwrap();
    succeeds(&mut lab.setup("c3 --join c3.invitation"));
    let third = lab.run("c3", 3);
    lab.wait_for_three_voters();

    succeeds(&mut lab.baton("cluster leave --config c3/baton.toml"));
    drop(third);
    // The leader stores the departure in its next round.
    eventually("the refusal", || {
        fs::remove_dir_all(lab.path("c3")).unwrap();
        let (is_accepted, printed) = outcome(&mut lab.setup("c3 --join c3.invitation"));
        (!is_accepted && printed.contains("c3 has left")).then_some(())
    });
    assert!(lab.files("c3").is_empty());

    let _third = lab.add("c2", 3);
    eventually("three audited joins", || {
        let audit = lab.read("c1/data/audit.log");
        let joins = audit
            .lines()
            .filter(|line| line.contains("JOIN") && line.contains("/c3"));
        (joins.count() == 3).then_some(())
    });
}

#[test]
#[ignore = "needs programs"]
fn the_authority_is_replaced_while_the_cluster_serves_and_older_backups_restore() {
    let (lab, [first, second, mut third]) = three_conductors();
    succeeds(&mut lab.baton("user add ann --role admin --config c1/baton.toml"));
    fs::copy(lab.back_up("c1"), lab.path("saved")).unwrap();
    let (former, password) = (lab.read("c1/ca.pem"), lab.password("c1"));
    let rotation = |condition: &str| {
        let mut command = lab.setup("c2 --rotate-ca --via");
        command
            .arg(format!("{condition} && '{BATON}' setup --dir {{name}}"))
            .stdin(Stdio::null());
        command
    };
    let all_serve = || {
        for host in 1..=3 {
            let response = lab.api("c2", host, &password, "nodes", "");
            assert!(response.ends_with("200"), "c{host}: {response}");
        }
    };
    // The last conductor is unreachable for each of the four steps in turn, and then restarts.
    for step in 1..=4 {
        let condition = format!(
            "echo >>calls{step} && test $(wc -l <calls{step}) -lt {}",
            2 * step
        );
        fails(&mut rotation(&condition), "stopped at c3");
        all_serve();
        drop(third);
        third = lab.run("c3", 3);
    }
    let mut running = Running(rotation("true").spawn().unwrap());
    let status = eventually("the end", || {
        all_serve();
        running.0.try_wait().unwrap()
    });
    assert!(status.success());
    let new = lab.read("c2/authority/ca.pem");
    assert_ne!(new, former);
    for name in ["c1", "c2", "c3"] {
        assert_eq!(lab.read(&format!("{name}/ca.pem")).trim(), new.trim());
    }
    fails(
        &mut lab.setup("c3 --join c3.invitation"),
        "another conductor or cluster",
    );

    drop((lab.add("c1", 4), first, second, third));
    fs::remove_dir_all(lab.path("c4/data")).unwrap();
    assert!(succeeds(&mut lab.setup("c4 --restore saved")).contains("backup: ann."));
    let _restored = lab.run("c4", 4);
    assert!(!lab.read("c4/ca.pem").contains(&former));
}
