//! Tests of what baton says about disks.

use super::*;
use crate::hardware::Provided;
use crate::json::Json;
use crate::node::record::NodeRecord;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Returns the disks of an inventory that an erasure has to find.
pub(super) fn counted(node: &NodeRecord, inventory: &DiskInventory) -> Box<[Disk]> {
    MachineDisks::of(node, inventory).counted_disks()
}

fn disk(letter: char, serial: &str) -> Value {
    json!({"name": format!("/dev/sd{letter}"), "serial": serial, "model": "M", "size": 480_000_000_000_u64})
}

fn with(mut disk: Value, key: &str, value: &str) -> Value {
    disk[key] = value.into();
    disk
}

fn object(value: &Value) -> Json {
    Json::from_map(value.as_object().unwrap())
}

fn node_with(disks: &[Value]) -> NodeRecord {
    let mut node = NodeRecord::default();
    let known = counted(&node, &DiskInventory::of_list(&json!(disks)));
    node.edit_disks(|disks| disks.known = known);
    node
}

/// The report of an agent that has handled all its disks but `left`.
fn report(disks: &[Value], left: &str) -> AgentErasure {
    let names = disks.iter().map(|disk| disk["name"].as_str().unwrap());
    AgentErasure {
        handled: Some(names.filter(|name| *name != left).map(Into::into).collect()),
        inventory: DiskInventory::of(
            &json!({"disks": disks, "system_vendor": {"serial_number": "X1"}}),
        ),
        ..AgentErasure::default()
    }
}

/// Whether a missed disk is certain; `None` if none is missed.
fn verdict(node: &NodeRecord, found: &[Value]) -> Option<bool> {
    Some(
        ErasureRecord::of(node, &report(found, ""), true)
            .1?
            .is_certain,
    )
}

#[test]
fn only_a_disk_that_is_gone_without_an_explanation_fails_an_erasure() {
    let (a, b) = (disk('a', "A"), disk('b', "B"));
    let volume = with(disk('a', "V"), "model", "PERC H755");
    let nameless = |letter| disk(letter, "");
    for (what, known, found, expected) in [
        (
            "the same",
            vec![a.clone(), b.clone()],
            vec![a.clone(), b.clone()],
            None,
        ),
        (
            "other names",
            vec![a.clone(), b.clone()],
            vec![disk('a', "B"), disk('b', "A")],
            None,
        ),
        (
            "replaced",
            vec![a.clone(), b.clone()],
            vec![a.clone(), disk('b', "C")],
            None,
        ),
        ("added", vec![a.clone()], vec![a.clone(), b.clone()], None),
        (
            "a second path",
            vec![a.clone(), disk('b', "A")],
            vec![a.clone()],
            None,
        ),
        (
            "USB",
            vec![a.clone(), with(b.clone(), "tran", "usb")],
            vec![a.clone()],
            None,
        ),
        (
            "a LUN",
            vec![a.clone(), with(b.clone(), "tran", "fc")],
            vec![a.clone()],
            None,
        ),
        (
            "an array",
            vec![a.clone(), with(b.clone(), "name", "/dev/md0")],
            vec![a.clone()],
            None,
        ),
        ("no disks", vec![], vec![], None),
        (
            "a volume",
            vec![a.clone(), b.clone()],
            vec![volume],
            Some(false),
        ),
        (
            "gone",
            vec![a.clone(), b.clone()],
            vec![a.clone()],
            Some(true),
        ),
        ("all gone", vec![a.clone()], vec![], Some(true)),
        (
            "a volume of the same model",
            vec![a.clone(), b.clone()],
            vec![disk('a', "C")],
            Some(false),
        ),
        (
            "gone, and a path",
            vec![a.clone(), b.clone()],
            vec![a.clone(), disk('b', "A")],
            Some(true),
        ),
        (
            "gone, and USB",
            vec![a.clone(), b],
            vec![a, with(disk('b', "U"), "tran", "usb")],
            Some(true),
        ),
        (
            "no serial numbers",
            vec![nameless('a'), nameless('b')],
            vec![nameless('a')],
            Some(true),
        ),
    ] {
        assert_eq!(verdict(&node_with(&known), &found), expected, "{what}");
    }
}

#[test]
fn merged_volumes_with_one_serial_number_are_not_certainly_missing() {
    let volume = |letter: char| with(disk(letter, "V"), "wwn", &letter.to_string());
    let node = node_with(&[volume('a'), volume('b'), volume('c')]);
    let mut large = volume('d');
    large["size"] = 960_000_000_000_u64.into();
    assert_eq!(verdict(&node, &[large]), Some(false));
    assert_eq!(verdict(&node, &[volume('d')]), Some(false));
    assert_eq!(verdict(&node, &[]), Some(true));
}

#[test]
fn a_disk_that_turns_out_to_be_remote_is_not_missing() {
    let node = node_with(&[disk('a', "A"), disk('b', "B")]);
    let lun = with(disk('b', "B"), "tran", "fc");
    assert_eq!(verdict(&node, &[disk('a', "A"), lun]), None);
}

#[test]
fn a_storage_server_misses_a_disk_or_is_warned_of_the_limit() {
    for (count, expected) in [(170, "169 of 170 disks"), (1100, "first 1024 of 1099")] {
        let shelf = |at| {
            with(
                disk('a', &format!("S{at}")),
                "name",
                &format!("/dev/sd{at}"),
            )
        };
        let all = Vec::from_iter((0..count).map(shelf));
        let (record, _) = ErasureRecord::of(&node_with(&all), &report(&all[1..], ""), true);
        assert!(record.warnings.iter().any(|one| one.contains(expected)));
    }
}

#[test]
fn only_a_result_with_devices_shows_which_disks_were_left_out() {
    let both = [disk('a', "A"), disk('b', "B")];
    let node = node_with(&both);
    for (keys, is_left) in [
        (&["erased"][..], false),
        (&["/dev/sda", "total"], false),
        (&[], false),
        (&["/dev/sda"], true),
    ] {
        let mut found = report(&both, "");
        found.handled = Some(keys.iter().map(|key| (*key).into()).collect());
        let (record, missed) = ErasureRecord::of(&node, &found, true);
        let left = (missed.is_some(), found.left_out(&node).is_some());
        assert_eq!((left, record.disks.len()), ((is_left, is_left), 2));
    }
}

#[test]
fn the_path_shows_the_attachment_if_the_agent_reports_no_transport() {
    use inventory::Attachment::{Array, Local, Remote, Removable};
    for (name, transport, link, expected) in [
        ("sda", "", "pci-0000:00:17.0-ata-1", Local),
        ("sda", "", "pci-0000:3b:00.0-sas-phy0-lun-0", Local),
        ("vda", "", "", Local),
        ("sda", "usb", "", Removable),
        ("sda", "", "pci-0000:00:14.0-usb-0:1:1.0-scsi-0", Removable),
        ("sda", "", "pci-0000:00:14.0-usbv3-0:1:1.0", Removable),
        ("sda", "fc", "", Remote),
        ("sda", "", "pci-0000:5e:00.0-fc-0x5006-lun-1", Remote),
        ("sda", "", "ip-192.0.2.1:3260-iscsi-iqn.a-usb-lun-0", Remote),
        ("dm-0", "", "", Remote),
        ("md127", "", "", Array),
    ] {
        let entry = json!({"name": format!("/dev/{name}"), "tran": transport, "by_path": format!("/dev/disk/by-path/{link}")});
        assert_eq!(Device::of(entry.clone()).attachment, expected, "{entry}");
    }
}

#[test]
fn a_machine_that_has_run_a_system_has_a_disk() {
    let mut node = NodeRecord::default();
    node.edit_disks(|disks| disks.has_run_system = true);
    assert_eq!(verdict(&node, &[]), Some(true));
    assert_eq!(
        verdict(&node, &[with(disk('a', "A"), "tran", "fc")]),
        Some(false)
    );
    assert_eq!(verdict(&node, &[disk('a', "A")]), None);
}

#[test]
fn an_inventory_of_a_former_version_only_warns() {
    let both = [disk('a', "A"), disk('b', "B")];
    let node = NodeRecord::default();
    let found = AgentErasure {
        inspected: counted(&node, &DiskInventory::of_list(&json!(both))),
        ..report(&both[..1], "")
    };
    let (record, missed) = ErasureRecord::of(&node, &found, true);
    assert_eq!(missed.map(|one| one.is_certain), Some(false));
    assert!(
        record
            .to_string()
            .contains("but not /dev/sdb (M, serial number B, 480 GB)"),
        "{record}"
    );
}

#[test]
fn a_record_claims_only_what_the_agent_has_shown() {
    let (a, b) = (disk('a', "A"), disk('b', "B"));
    let mut node = node_with(&[a.clone(), b.clone()]);
    let fates = |node: &NodeRecord, found: &AgentErasure| {
        let (record, missed) = ErasureRecord::of(node, found, true);
        (
            Vec::from_iter(record.disks.iter().map(|one| one.1)),
            missed.is_some(),
        )
    };
    let both = [a.clone(), b.clone()];
    let late = report(&both, "/dev/sdb");
    assert_eq!(fates(&node, &late), (vec![Fate::Erased, Fate::Kept], true));
    let array = report(&[a, b, json!({"name": "/dev/md127"})], "");
    assert_eq!(
        fates(&node, &array).0,
        [Fate::Unknown, Fate::Unknown, Fate::Erased]
    );
    let unlisted = AgentErasure {
        handled: None,
        ..report(&both, "")
    };
    assert_eq!(fates(&node, &unlisted), (vec![Fate::Unknown; 2], false));
    let no_inventory = AgentErasure {
        inventory: DiskInventory::default(),
        ..report(&both, "")
    };
    assert_eq!(fates(&node, &no_inventory), (vec![Fate::Erased; 2], false));

    node.properties = object(&json!({"skip_block_devices": [{"serial": "B"}]}));
    assert_eq!(fates(&node, &late), (vec![Fate::Erased, Fate::Kept], false));
    assert_eq!(verdict(&node, &both[..1]), Some(false));
    assert_eq!(verdict(&node, &both[1..]), Some(true));
    node.properties = object(&json!({"skip_block_devices": [{"serial": "X9"}]}));
    assert_eq!(verdict(&node, &both[1..]), Some(true));
}

#[test]
fn a_preview_says_nothing_or_all_only_if_that_is_so() {
    let text = |priorities: &[(&str, u32)], node: &NodeRecord| {
        let priorities =
            BTreeMap::from_iter(priorities.iter().map(|(step, n)| ((*step).into(), *n)));
        let cleaning = CleaningSteps::of(&priorities, true);
        Effect::of_cleaning(
            node,
            Provided {
                cleaning,
                ..Provided::default()
            },
        )
        .to_string()
    };
    let mut node = NodeRecord::default();
    let (erase, metadata) = ((ERASE_STEP, 0), ("deploy.erase_devices_metadata", 0));
    for (priorities, part) in [
        (&[][..], "software RAID may keep"),
        (&[erase], "the data is not overwritten"),
        (&[erase, metadata], "other steps may erase"),
        (
            &[erase, metadata, ("deploy.erase_devices_express", 95)],
            "NVMe disks are formatted",
        ),
        (&[erase, ("deploy.burnin_disk", 5)], "may erase more"),
    ] {
        let text = text(priorities, &node);
        assert!(text.contains(part) && !text.contains("nothing"), "{text}");
    }
    let with_raid = text(&[("raid.delete_configuration", 100)], &node);
    assert_eq!(with_raid, "all disks are overwritten, which can take hours");
    node.properties = object(&json!({"skip_block_devices": [{"serial": "B"}]}));
    assert!(text(&[], &node).starts_with("skip_block_devices keeps serial=B; all other disks"));
    node.automated_clean = Some(false);
    assert!(text(&[], &node).starts_with("nothing is erased"));
}

#[test]
fn a_volume_is_certainly_missing_if_the_others_have_their_wwns() {
    let volume = |letter, wwn| with(disk(letter, "CONTROLLER"), "wwn", wwn);
    let before = [volume('a', "0x1"), volume('b', "0x2")];
    let mut node = node_with(&before);
    assert_eq!(verdict(&node, &[volume('a', "0x2")]), Some(true));
    assert_eq!(verdict(&node, &[volume('a', "0x3")]), Some(false));

    let all = [volume('a', "0x1"), volume('b', "0x2"), volume('c', "0x9")];
    node.properties = object(&json!({"skip_block_devices": [{"name": "/dev/sdc"}]}));
    assert_eq!(verdict(&node, &all), None);
    assert_eq!(verdict(&node, &all[1..]), Some(true));
}

#[test]
fn a_wwn_in_another_form_is_no_new_disk() {
    let node = node_with(&[with(disk('a', "A"), "wwn", "0xA1"), disk('b', "B")]);
    for wwn in ["0xa1", "0xa1ff00", ""] {
        let found = [with(disk('a', "A"), "wwn", wwn)];
        assert_eq!(verdict(&node, &found), Some(true), "{wwn}");
    }
}

#[test]
fn only_a_deployment_that_succeeds_forgets_a_disk() {
    use crate::node::provision::ProvisionState::{Active, DeployFailed, Deploying};
    for (end, known) in [(Active, 1), (DeployFailed, 2)] {
        let old = node_with(&[disk('a', "A"), disk('b', "B")]);
        let mut node = node_with(&[disk('a', "A")]);
        for state in [Deploying, end] {
            node.provision_state = state;
            node.follow_known_disks(&old);
        }
        assert_eq!(node.known_disks().len(), known);
    }
}

#[test]
fn an_array_leaves_data_only_if_the_agent_may_have_skipped_a_member() {
    for (kind, leaves_data) in [("linux_raid_member", true), ("isw_raid_member", false)] {
        let mut found = report(&[disk('a', "A"), json!({"name": "/dev/md126"})], "");
        found
            .inventory
            .add_lsblk(&format!(r#"KNAME="sda" FSTYPE="{kind}""#));
        let (record, _) = ErasureRecord::of(&NodeRecord::default(), &found, false);
        assert_eq!(record.array().is_some(), leaves_data, "{kind}");
    }
}

#[test]
fn a_skipped_disk_that_is_gone_excuses_no_other() {
    let all = [disk('a', "A"), disk('b', "B"), disk('c', "C")];
    let mut node = node_with(&all);
    node.properties = object(&json!({"skip_block_devices": [{"serial": "C"}]}));
    assert_eq!(verdict(&node, &all[..2]), Some(false));
    assert_eq!(verdict(&node, &all[..1]), Some(true));
}

#[test]
fn a_skipped_disk_has_replaced_only_the_disk_whose_slot_it_has() {
    let in_slot = |letter, serial, port: &str| {
        let link = format!("/dev/disk/by-path/pci-0000:00:17.0-ata-{port}");
        with(disk(letter, serial), "by_path", &link)
    };
    let all = [in_slot('a', "A", "1"), in_slot('b', "B", "2")];
    let mut node = node_with(&all);
    node.properties = object(&json!({"skip_block_devices": [{"serial": "N"}]}));
    // udev makes two links for an ATA disk.
    for (port, is_certain) in [("2", false), ("2.0", false), ("3", true)] {
        let found = [all[0].clone(), in_slot('b', "N", port)];
        assert_eq!(verdict(&node, &found), Some(is_certain), "{port}");
    }
    assert_eq!(verdict(&node, &[in_slot('a', "N", "2")]), Some(true));
}

#[test]
fn a_skipped_volume_can_have_replaced_all_volumes_of_its_controller() {
    let volume = |letter, wwn| with(disk(letter, "V"), "wwn", wwn);
    let (first, second, skipped) = (volume('a', "0x1"), volume('b', "0x2"), volume('c', "0x3"));
    let mut node = node_with(&[first.clone(), second]);
    node.properties = object(&json!({"skip_block_devices": [{"wwn": "0x3"}]}));
    assert_eq!(verdict(&node, &[first, skipped.clone()]), Some(true));
    assert_eq!(verdict(&node, &[skipped]), Some(false));
}

#[test]
fn each_comparison_of_disks_has_its_own_evidence() {
    let disk = |text: &str| {
        let parts = Vec::from_iter(text.split(':'));
        let size = parts[1].parse::<u64>().unwrap();
        Device::of(json!({"name": "/dev/sda", "serial": parts[0], "size": size, "wwn": parts[2]}))
            .disk
    };
    // At another boot, for another machine, and in one boot.
    for (first, second, expected) in [
        ("A:1:0xab", "A:1:0xAB", [true, true, true]),
        ("A:1:0xab", "A:1:0xac", [false, false, false]),
        ("A:1:0xab", "A:1:0xab00", [true, true, true]),
        ("A:1:0xab", "X_A:2:0xab", [false, true, true]),
        ("A:1:", "A:2:", [false, false, false]),
        (":1:", ":1:", [true, false, true]),
    ] {
        let (one, other) = (disk(first), disk(second));
        let found = [Disk::is_same, Disk::is_same_device, Disk::is_path_of];
        assert_eq!(
            found.map(|is| is(&one, &other)),
            expected,
            "{first} {second}"
        );
    }
}
