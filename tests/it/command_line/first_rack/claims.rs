//! Pipelines claim machines with `baton deploy --claim`.

use super::{CONFIG, Rehearsal};
use crate::support::eventually;
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::{Output, Stdio};

fn deploy(site: &Rehearsal, claim: &str) -> String {
    format!(
        "{} --claim {claim} --yes --json",
        site.shown("baton deploy")
    )
}

/// Runs a command without a terminal.
fn output(site: &Rehearsal, line: &str) -> Output {
    site.shell(line).stdin(Stdio::null()).output().unwrap()
}

fn allocations(site: &Rehearsal) -> usize {
    let listed = output(site, &format!("baton api allocations {CONFIG}"));
    let listed: Value = serde_json::from_slice(&listed.stdout).unwrap();
    listed["allocations"].as_array().unwrap().len()
}

fn pool(machines: usize) -> Rehearsal {
    let site = Rehearsal::enroll(&format!(
        "--ipmi 0 --redfish {machines} --personality idrac --step-ms 100"
    ));
    site.succeeds(&format!("baton release rack=r1 {CONFIG}"));
    site
}

#[test]
#[ignore = "needs programs"]
fn twenty_pipelines_share_ten_machines_although_the_conductor_is_killed() {
    let mut site = pool(10);
    let line = |job: usize| deploy(&site, &format!("job-{job}"));
    let lines = Vec::from_iter((0..20).map(line));
    let mut first = Vec::from_iter(lines.iter().map(|line| site.spawn(line)));
    eventually("a claim", || (allocations(&site) > 0).then_some(()));
    site.conductor = None;
    for job in &mut first {
        eventually("the end of a job", || job.0.try_wait().unwrap());
    }
    site.start_conductor();

    let start = |line: &String| {
        site.shell(line)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap()
    };
    let second = Vec::from_iter(lines.iter().map(start));
    let mut machines = BTreeSet::new();
    for job in second {
        let ended = job.wait_with_output().unwrap();
        if ended.status.code() != Some(75) {
            assert!(ended.status.success(), "{ended:?}");
            let result: Value = serde_json::from_slice(&ended.stdout).unwrap();
            assert!(result["address"].is_string(), "{result}");
            assert!(machines.insert(result["name"].to_string()), "{result}");
        }
    }
    assert_eq!((machines.len(), allocations(&site)), (10, 10));
    assert!((0..10).all(|number| site.machine(number, "/disk")["writes"] == 1));
}

#[test]
#[ignore = "needs programs"]
fn a_release_ends_only_its_own_claim() {
    let site = pool(2);
    let code = |line: &str| output(&site, line).status.code();
    let baton = |line: &str| code(&format!("baton {line} {CONFIG}"));
    assert_eq!(baton("edit sim-00001 --set lessee=physics"), Some(0));
    assert_eq!(code(&format!("{} --dry-run", deploy(&site, "a"))), Some(0));
    assert_eq!(allocations(&site), 0);

    // The deployment of this claim does not begin.
    assert_eq!(
        code(&deploy(&site, "a").replace("/images/", "/gone/")),
        Some(1)
    );
    assert_eq!(code(&deploy(&site, "b")), Some(75));
    assert_eq!(baton("release --claim a --yes"), Some(0));
    assert_eq!(code(&deploy(&site, "b")), Some(0));
    assert_eq!(baton("release --claim a --yes"), Some(0));
    assert_eq!(site.nodes()[0]["provision_state"], "active");
    assert_eq!(
        code(&deploy(&site, "b").replace("rack=r1", "sim-00001")),
        Some(1)
    );

    assert_eq!(
        baton("api allocations -f name=other -f resource_class=none"),
        Some(0)
    );
    for refused in [
        "release --claim other --yes",
        "release --claim '' --yes",
        "release claim= --yes",
    ] {
        assert_ne!(baton(refused), Some(0), "{refused}");
    }
    assert_eq!(baton("release --claim b --yes"), Some(0));
    assert_eq!(site.nodes()[0]["provision_state"], "available");
    assert_eq!(allocations(&site), 1);
}
