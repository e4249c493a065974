//! The keys by which other tools name the disk of the system.

use super::{machines, warnings};
use serde_json::{Value, json};

/// Returns the hints of the only machine; null if they are unclear, and `None` without such a key.
fn hints(file: &str) -> Option<Value> {
    let disk = machines(file).remove(0).disk?;
    Some(json!(disk.hints))
}

fn ansible(variables: &str) -> String {
    format!("[worker]\nn1 bmc_address=192.0.2.7 {variables}\n")
}

#[test]
fn each_format_can_name_the_disk() {
    let node = "driver: ipmi, driver_info: {ipmi_address: 192.0.2.7}";
    for file in [
        ansible("install_disk=/dev/sdb"),
        ansible("install_disk=sdb data_disk=/dev/sdc disk=/dev/sdd"),
        "Name,BMC address,OS disk\nn1,192.0.2.7,/dev/sdb\n".to_owned(),
        format!("nodes:\n- {{{node}, boot_disk: /dev/sdb}}\n"),
        format!("nodes:\n- {{{node}, root_device_hints: {{name: /dev/sdb}}}}\n"),
        format!("n1: {{{node}, instance_info: {{root_device: {{name: /dev/sdb}}}}}}\n"),
        "platform:\n  baremetal:\n    hosts:\n    - {name: n1, installationDisk: /dev/sdb}\n"
            .to_owned(),
    ] {
        assert_eq!(hints(&file), Some(json!({"name": "/dev/sdb"})), "{file}");
    }
    let path = "/dev/disk/by-path/pci-0000:18:00.0-scsi-0:2:0:0";
    let file = ansible(&format!("install_disk={path} install_disk_serial=S1"));
    assert_eq!(hints(&file), Some(json!({"by_path": path, "serial": "S1"})));
    assert!(!warnings(file).concat().contains("install_disk"));
}

#[test]
fn an_unclear_disk_is_neither_a_hint_nor_an_error() {
    for variables in [
        "install_disk='{{ disk }}'",
        "install_disk=/dev/sda1",
        "install_disk=/dev/sda,/dev/sdb",
        "install_disk=/dev/disk/by-id/ata-X",
        "install_disk=nvme",
        "install_disk=480",
        "install_disk=/dev/sda os_disk=/dev/sdb",
        "worker_install_disk=/dev/sda",
        "disk=/dev/sda",
        "boot_device=/dev/sda",
    ] {
        assert_eq!(hints(&ansible(variables)), Some(Value::Null), "{variables}");
    }
}

#[test]
fn other_disks_stay_ignored() {
    for variables in [
        "data_disk=/dev/sdb",
        "etcd_disk=/dev/nvme0n1",
        "boot_device=pxe",
        "os_disk_size=120",
        "disk=480",
    ] {
        let file = ansible(variables);
        assert_eq!(hints(&file), None, "{variables}");
        assert!(warnings(file).concat().contains("ignored"), "{variables}");
    }
    assert_eq!(hints("Name,BMC address,OS disk\nn1,192.0.2.7,\n"), None);
}
