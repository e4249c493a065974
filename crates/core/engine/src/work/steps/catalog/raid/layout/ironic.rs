//! Compares baton's choice of disks with that of the real Ironic, which `scripts/setup` installs.
//! `scripts/oracle/raid.py` generates the hardware and the configurations, and runs Ironic on them.

use super::tests::{controller, jobs};
use baton_model::machine::{Controller, Drive, Job};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::process::Command;

#[derive(Debug, Deserialize)]
struct Case {
    controllers: Vec<Vec<Disk>>,
    args: Value,
    /// The disks of each volume that Ironic would create, by the name of the volume.
    volumes: BTreeMap<Box<str>, Vec<Box<str>>>,
    /// Why baton has to choose differently, if it has to.
    difference: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Disk {
    id: Box<str>,
    bytes: u64,
    media: Box<str>,
    protocol: Box<str>,
    is_spare: bool,
}

impl Case {
    fn hardware(&self) -> Vec<Controller> {
        let drive = |disk: &Disk| Drive {
            id: disk.id.clone(),
            path: disk.id.clone(),
            bytes: disk.bytes,
            media: disk.media.clone(),
            protocol: disk.protocol.clone(),
            unfit: disk.is_spare.then(|| "is a hot spare".into()),
            is_jbod: false,
        };
        let all = self.controllers.iter().enumerate();
        all.map(|(n, disks)| controller(n, disks.iter().map(drive).collect()))
            .collect()
    }
}

#[test]
#[ignore = "needs programs"]
fn baton_chooses_the_disks_that_ironic_chooses() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../..");
    let output = Command::new(format!("{root}/.venv/bin/python"))
        .arg(format!("{root}/scripts/oracle/raid.py"))
        .output()
        .expect("scripts/setup has installed Ironic");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let cases: Vec<Case> = serde_json::from_slice(&output.stdout).unwrap();
    let mut counts = BTreeMap::<&str, usize>::new();
    for case in &cases {
        let planned = jobs("apply_configuration", case.args.clone(), &case.hardware());
        let volumes = planned.map(|jobs| {
            BTreeMap::from_iter(jobs.into_iter().map(|job| match job {
                Job::CreateVolume(new) => (new.name.unwrap(), new.drives),
                other => panic!("{other:?}"),
            }))
        });
        let is_same = volumes.as_ref() == Ok(&case.volumes);
        assert_eq!(
            is_same,
            case.difference.is_none(),
            "{volumes:?}\n{case:?}\n{}",
            case.args
        );
        *counts
            .entry(case.difference.as_deref().unwrap_or("none"))
            .or_default() += 1;
    }
    // Each of the deliberate differences occurs, and they do not hide the comparison.
    assert!(
        counts.len() == 6 && counts["none"] > cases.len() / 2,
        "{counts:?}"
    );
}
