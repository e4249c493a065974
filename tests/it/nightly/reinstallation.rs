//! `baton deploy --keep-data` with the real ironic-python-agent, on a virtual machine whose disks
//! change their order. The test reads the files that are the machine's disks.
//!
//! Quicker: `each_recipe_works_as_it_is_written`.

#![expect(clippy::unwrap_used, reason = "a test of real processes")]

use super::real_machine::{BootMethod, Lab, enroll};
use crate::support::{BATON, exchange, succeeds};
use serde_json::json;
use std::fs::{self, File};
use std::process::Command;

/// The first disk has no serial number, and stays empty. The other two are `vdb` and `vdc`.
const MACHINE: &[(&str, &str)] = &[("DISKS", "SYSTEM DATA"), ("DISK_SIZE", "256M")];

/// Whether the file of a disk has this text, such as a key in a config drive.
fn has(lab: &Lab, disk: &str, text: &str) -> bool {
    let mut grep = Command::new("grep");
    grep.args(["-qaF", text]).arg(lab.dir.path().join(disk));
    grep.status().unwrap().success()
}

#[test]
#[ignore = "needs root"]
fn a_reinstallation_keeps_the_data_disk_although_it_has_the_former_name_of_the_system_disk() {
    let lab = Lab::start_with(BootMethod::Media, MACHINE);
    enroll(&lab);
    let patch = json!([
        {"op": "add", "path": "/properties/root_device", "value": {"name": "/dev/vdb"}},
        {"op": "add", "path": "/automated_clean", "value": false},
    ]);
    exchange(lab.port, "PATCH", "/v1/nodes/vm", &patch.to_string()).unwrap();
    lab.run_script("store-file", MACHINE);
    let deploy = |comment: &str, options: &[&str]| {
        let key = lab.dir.path().join("key.pub");
        let digits = "A".repeat(43);
        fs::write(
            &key,
            format!("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{digits} {comment}\n"),
        )
        .unwrap();
        let mut baton = Command::new(BATON);
        baton
            .args(["deploy", "vm", "--yes", "--image"])
            .arg(lab.tools.join("disk.raw"));
        baton.arg("--ssh-key").arg(key).args(options);
        succeeds(baton.arg("--config").arg(lab.dir.path().join("baton.toml")));
    };
    deploy("first-system", &[]);
    assert!(has(&lab, "SYSTEM", "first-system"));

    File::create(lab.dir.path().join("reversed")).unwrap();
    deploy("second-system", &["--keep-data"]);
    assert!(has(&lab, "SYSTEM", "second-system"));
    assert!(!has(&lab, "DATA", "second-system") && !has(&lab, "disk", "second-system"));
    let mut tar = Command::new("tar");
    let file = succeeds(
        tar.arg("-xOf")
            .arg(lab.dir.path().join("DATA"))
            .arg("results"),
    );
    assert_eq!(file.trim(), "results of a year");
    // The order has really changed.
    let order = fs::read_to_string(lab.dir.path().join("order")).unwrap();
    assert_eq!(order.trim(), "DATA SYSTEM");
}
