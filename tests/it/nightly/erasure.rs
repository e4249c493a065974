//! `baton release --erase` with the real ironic-python-agent, on a virtual machine with a real
//! software RAID and LVM. The test reads the files that are the machine's disks.
//!
//! Quicker: `the_real_agent_erases_as_configured`.

#![expect(clippy::unwrap_used, reason = "a test of real processes")]

use super::real_machine::{BootMethod, Lab, enroll};
use crate::support::{BATON, exchange, get, succeeds};
use serde_json::{Value, json};
use std::process::Command;

/// The serial number and the file of the second disk. The first disk has no serial number.
const SECOND: &str = "SECOND";
const MACHINE: &[(&str, &str)] = &[("DISKS", SECOND), ("DISK_SIZE", "64M")];

/// What `tests/machine/fill-disks` writes.
const PATTERN: &str = "data of the former user\n";

/// The magic number and the major version that start a superblock of Linux's software RAID.
const SUPERBLOCK: &[u8] = &[0xfc, 0x4e, 0x2b, 0xa9, 1, 0, 0, 0];

/// What the file of a disk contains.
#[derive(Debug)]
struct Disk {
    bytes_of_pattern: usize,
    /// The name in each RAID superblock.
    arrays: Vec<String>,
}

fn read_disk(lab: &Lab, file: &str) -> Disk {
    let bytes = std::fs::read(lab.dir.path().join(file)).unwrap();
    let copies = String::from_utf8_lossy(&bytes).matches(PATTERN).count();
    let sectors = bytes.chunks(512);
    let superblocks = sectors.filter(|sector| sector.starts_with(SUPERBLOCK));
    let arrays = superblocks.map(|superblock| {
        // The field is `HOST:NAME` or `NAME`, padded with zeros.
        let field = String::from_utf8_lossy(&superblock[32..64]);
        let name = field.rsplit(':').next().unwrap();
        name.trim_end_matches('\0').to_owned()
    });
    Disk {
        bytes_of_pattern: copies * PATTERN.len(),
        arrays: arrays.collect(),
    }
}

#[test]
#[ignore = "needs root"]
fn an_erasure_leaves_no_data_in_or_beside_a_software_raid() {
    let lab = Lab::start_with(BootMethod::Media, MACHINE);
    enroll(&lab);
    let send = |method: &str, path: &str, body: Value| {
        exchange(lab.port, method, path, &body.to_string()).unwrap();
    };
    let disks = || ["disk", SECOND].map(|file| read_disk(&lab, file));

    // The operator has the agent make a RAID. Automated cleaning would only add a boot.
    let patch = json!([
        {"op": "add", "path": "/raid_interface", "value": "agent"},
        {"op": "add", "path": "/automated_clean", "value": false},
    ]);
    send("PATCH", "/v1/nodes/vm", patch);
    let raid = json!({"logical_disks": [
        {"controller": "software", "raid_level": "1", "size_gb": "MAX", "volume_name": "planned"},
    ]});
    send("PUT", "/v1/nodes/vm/states/raid", raid);
    let steps = json!([{"interface": "raid", "step": "create_configuration"}]);
    let clean = json!({"target": "clean", "clean_steps": steps});
    lab.provision(&clean, "manageable");

    // The user replaces it with a layout of their own.
    lab.run_script("fill-disks", MACHINE);
    for disk in disks() {
        assert!(disk.bytes_of_pattern > 60 * 1024 * 1024, "{disk:?}");
        assert_eq!(disk.arrays, ["former"]);
    }

    let erase = || {
        succeeds(
            Command::new(BATON)
                .args(["release", "vm", "--erase", "--yes", "--config"])
                .arg(lab.dir.path().join("baton.toml")),
        )
    };
    // Only the real `lsblk` shows that the array is on the skipped disk.
    let (path, filled) = (
        "/properties/skip_block_devices",
        disks()[1].bytes_of_pattern,
    );
    let skip = json!([{"op": "add", "path": path, "value": [{"serial": SECOND}]}]);
    send("PATCH", "/v1/nodes/vm", skip);
    let printed = erase();
    assert_eq!(disks()[1].bytes_of_pattern, filled, "{printed}");
    send(
        "PATCH",
        "/v1/nodes/vm",
        json!([{"op": "remove", "path": path}]),
    );

    let printed = erase();
    for disk in disks() {
        assert_eq!(disk.bytes_of_pattern, 0, "{printed}");
        assert_eq!(disk.arrays, ["planned"], "{printed}");
    }
    assert!(printed.contains(SECOND), "{printed}");
    let node = get(lab.port, "/v1/nodes/vm").unwrap();
    assert_eq!(node["provision_state"], "available");
}
