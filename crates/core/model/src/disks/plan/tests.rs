//! Tests of the plan for a machine's disks.

use super::*;
use crate::disks::tests::counted;
use crate::disks::{ImageNeeds, RaidConfig, RemoteDisks, RemoteUse, SystemDisk};
use crate::ids::{NodeId, WallMs};
use crate::json::Json;
use crate::machine::Flow;
use crate::node::provision::ProvisionState;
use crate::node::record::NodeRecord;
use crate::object::{Kind, Object};
use crate::state::{ClusterState, Stored};
use serde_json::{Value, json};
use std::sync::Arc;
use uuid::Uuid;

fn to_json(value: &Value) -> Json {
    Json::from_map(value.as_object().unwrap())
}

/// Each disk is `name:serial:GiB`. A serial number that begins with `L` is that of a LUN.
fn document(disks: &str) -> Value {
    let entry = |disk: &str| {
        let parts = Vec::from_iter(disk.split(':'));
        json!({
            "name": format!("/dev/{}", parts[0]), "serial": parts[1],
            "size": parts[2].parse::<u64>().unwrap() << 30,
            "tran": if parts[1].starts_with('L') { "fc" } else { "sata" },
        })
    };
    match disks {
        "" => Value::Null,
        _ => json!({"disks": Vec::from_iter(disks.split(' ').map(entry))}),
    }
}

fn inventory(disks: &str) -> DiskInventory {
    DiskInventory::of(&document(disks))
}

fn node(number: u128, hints: &Value) -> NodeRecord {
    let mut node = NodeRecord::new(NodeId(Uuid::from_u128(number)), "ipmi".into(), WallMs(0));
    node.properties = to_json(&json!({"root_device": hints}));
    node.serial = number.try_into().unwrap();
    node
}

fn record_first(node: &mut NodeRecord, disks: &str) {
    let system = SystemDisk::of(&inventory(disks).devices[0].disk);
    node.edit_disks(|record| record.system = Some(system));
}

/// Returns the disk that baton names, `agent` if it chooses, or the kind of the stop.
fn outcome(node: &NodeRecord, work: Work, today: &str, inspected: &str) -> String {
    outcome_on(node, work, &inventory(today), inspected)
}

fn outcome_on(node: &NodeRecord, work: Work, today: &DiskInventory, inspected: &str) -> String {
    let disks = MachineDisks::of(node, today);
    let plan = disks.disk_plan(work, &inventory(inspected));
    match (plan.stop, plan.image) {
        (Some(Stop::SystemDisk(NoSystemDisk::Unrecorded)), _) => "unrecorded".to_owned(),
        (Some(Stop::SystemDisk(_) | Stop::RootVolume(..)), _) => "uncertain".to_owned(),
        (Some(Stop::NoDisk | Stop::NoInventory), _) => "no disk".to_owned(),
        (Some(Stop::Remote(_)), _) => "remote".to_owned(),
        (Some(Stop::SkippedArray(_)), _) => "skipped array".to_owned(),
        (Some(Stop::TooSmall(..)), _) => "too small".to_owned(),
        (Some(Stop::OtherSectors(..)), _) => "other sectors".to_owned(),
        (None, Choice::Disk(disk)) if plan.names_image_disk => disk.path().replace("/dev/", ""),
        (None, _) => "agent".to_owned(),
    }
}

fn work(target: Target) -> Work {
    Work {
        target,
        ..Work::default()
    }
}

#[test]
fn a_rebuild_writes_only_the_recorded_disk_unless_a_new_hint_names_another() {
    let [none, first, second] = [
        json!({}),
        json!({"name": "/dev/sda"}),
        json!({"name": "/dev/sdb"}),
    ];
    let [data, size] = [json!({"serial": "B"}), json!({"size": 9})];
    let pattern = json!({"name": "<in> /dev/sd"});
    let (same, swapped) = ("sda:A:9 sdb:B:9", "sda:B:9 sdb:A:9");
    for (former, hints, today, expected) in [
        (Some(&none), &none, swapped, "sdb"),
        (Some(&first), &first, swapped, "sdb"),
        (Some(&first), &none, swapped, "sdb"),
        (Some(&none), &size, swapped, "sdb"),
        // `--keep-data` has ignored this hint.
        (Some(&data), &data, same, "sda"),
        (Some(&none), &data, same, "agent"),
        (Some(&first), &second, same, "agent"),
        // A record of feature level 8 has no hints.
        (None, &first, swapped, "sdb"),
        (None, &second, same, "agent"),
        (None, &data, same, "agent"),
        (Some(&none), &none, "sda:B:9", "uncertain"),
        (Some(&size), &size, "sda:B:9", "uncertain"),
        (Some(&none), &data, "sda:B:9", "agent"),
        (Some(&none), &first, "sda:B:9", "agent"),
        (Some(&none), &size, "sda:B:9", "uncertain"),
        (Some(&none), &pattern, "sda:B:9", "uncertain"),
        (Some(&none), &none, "", "agent"),
    ] {
        let mut node = node(1, former.unwrap_or(&none));
        record_first(&mut node, same);
        if former.is_some() {
            node.note_system_hints();
        }
        node.properties = to_json(&json!({"root_device": hints}));
        let found = outcome(&node, work(Target::Usual), today, "");
        assert_eq!(found, expected, "{former:?} {hints} {today}");
    }
}

#[test]
fn only_a_single_new_local_disk_replaces_that_of_the_system() {
    let before = "sda:ROOT:9 sdb:DATA:90";
    for (hints, today, expected) in [
        (json!({}), "sda:DATA:90 sdb:NEW:900", Some("NEW")),
        (json!({}), "sda:DATA:90", None),
        (json!({}), "sda:DATA:90 sdb:LUN:9 sdc:STICK:1", None),
        (json!({}), "sda:DATA:90 sdb:NEW:9 sdc:MORE:900", None),
        (
            json!({"size": "<= 10"}),
            "sda:DATA:90 sdb:NEW:9 sdc:MORE:900",
            Some("NEW"),
        ),
        (json!({}), "sda:ROOT:9 sdb:NEW:9", None),
    ] {
        let mut node = node(1, &hints);
        record_first(&mut node, before);
        node.note_system_hints();
        let known = counted(&node, &inventory(before));
        node.edit_disks(|disks| disks.known = known);
        let found = MachineDisks::of(&node, &inventory(today)).replacement_disk();
        assert_eq!(
            found.as_ref().map(|one| &*one.disk.serial),
            expected,
            "{today}"
        );
    }
}

#[test]
fn a_new_root_volume_is_named_and_beats_the_record() {
    let volume = |size: Value, level, is_root| json!({"controller": "software", "raid_level": level, "size_gb": size, "is_root_volume": is_root});
    let mirror = vec![volume("MAX".into(), "1", true)];
    let second = vec![
        volume("MAX".into(), "0", true),
        volume(100.into(), "1", false),
    ];
    let no_root = vec![volume("MAX".into(), "1", false)];
    let mut beside = no_root.clone();
    beside[0]["physical_disks"] = json!([{"serial": "B"}, {"serial": "C"}]);
    for (volumes, arrays, expected) in [
        (&mirror, "md0::479", "md0"),
        (&mirror, "md127::479", "md127"),
        (&second, "md0::100 md1::758", "md1"),
        // The recorded disk is a member now.
        (&no_root, "md0::479", "agent"),
        (&beside, "md0::199", "sda"),
    ] {
        let mut node = node(1, &json!({}));
        node.raid_config = to_json(&json!({"logical_disks": volumes}));
        let today = format!("sda:A:480 sdb:B:480 sdc:C:200 {arrays}");
        record_first(&mut node, &today);
        let found = outcome(&node, work(Target::AfterRaid), &today, "");
        assert_eq!(found, expected, "{volumes:?} {arrays}");
    }
}

#[test]
fn only_the_raid_steps_before_the_image_decide_on_its_disk() {
    let step = |name: &str| {
        let (interface, step) = name.split_once('.').unwrap();
        json!({"interface": interface, "step": step})
    };
    let [raid, write, erase] = [
        "raid.apply_configuration",
        "deploy.write_image",
        "deploy.erase_devices",
    ];
    for (steps, index, target, erases_first) in [
        ([raid, write], 0, Target::Nothing, false),
        ([raid, write], 1, Target::AfterRaid, false),
        ([write, raid], 0, Target::Usual, false),
        ([erase, write], 0, Target::Usual, true),
        ([erase, write], 1, Target::Usual, false),
    ] {
        let mut node = node(1, &json!({}));
        node.driver_internal_info =
            to_json(&json!({"deploy_steps": steps.map(step), "deploy_step_index": index}));
        let work = Work::of(&node, Flow::Deploy);
        assert_eq!(
            (work.target, work.erases_first),
            (target, erases_first),
            "{steps:?}"
        );
    }
}

#[test]
fn keeping_data_without_a_record_needs_an_identifier_or_an_inspection() {
    let [none, serial, size] = [json!({}), json!({"serial": "A"}), json!({"size": 9})];
    for (hints, inspected, today, expected) in [
        (&none, "", "sda:DATA:9", "unrecorded"),
        (&size, "", "sda:DATA:9", "unrecorded"),
        (&none, "sda:A:9 sdb:DATA:20", "sda:DATA:20", "unrecorded"),
        (&none, "sda:A:9", "sda:DATA:9", "uncertain"),
        (&serial, "", "sda:DATA:9", "uncertain"),
        (&serial, "", "sda:DATA:9 sdb:A:9", "sdb"),
        (&none, "sda:A:9", "sda:DATA:9 sdb:A:9", "sdb"),
        (&size, "sda:A:9 sdb:DATA:20", "sda:DATA:20 sdb:A:9", "sdb"),
    ] {
        let found = outcome(
            &node(1, hints),
            work(Target::Only(OnlyDisk::System)),
            today,
            inspected,
        );
        assert_eq!(found, expected, "{hints} {inspected} {today}");
    }
}

#[test]
fn only_a_mismatch_that_lasts_until_the_next_boot_stops_a_cleaning() {
    let today = "sda:A:9 sdb:B:20 md127::30";
    for (hints, gib, today, expected) in [
        (json!({"serial": "TYPO"}), 1, today, "no disk"),
        (json!({"name": "/dev/sdc"}), 1, today, "no disk"),
        (json!({}), 1, "sda:A:2", "no disk"),
        (json!({}), 10, today, "too small"),
        (json!({"serial": "A"}), 10, today, "too small"),
        (json!({"serial": "B"}), 10, today, "agent"),
        (json!({}), 9, today, "agent"),
        // The names can change.
        (json!({"name": "/dev/sda"}), 10, today, "agent"),
        (
            json!({"name": "/dev/sda", "serial": "B"}),
            1,
            today,
            "agent",
        ),
        (json!({"name": "/dev/md0"}), 1, today, "agent"),
        // The agent also knows the serial number with the model before it.
        (json!({"serial": "SSD_B"}), 1, today, "agent"),
        (json!({"serial": "TYPO"}), 1, "", "agent"),
    ] {
        let work = Work::before_image(ImageNeeds {
            bytes: Some(gib << 30),
            sector_bytes: None,
        });
        assert_eq!(
            outcome(&node(1, &hints), work, today, ""),
            expected,
            "{hints} {gib}"
        );
    }
}

/// Returns a node that has booted the agent, at a site whose other node has shown the LUN `LS`.
fn booted(hints: &Value, instances: Instances, today: &str) -> NodeRecord {
    let mut own = node(1, hints);
    own.edit_disks(|record| record.instances = instances);
    after_boot(own, today)
}

fn after_boot(mut own: NodeRecord, today: &str) -> NodeRecord {
    let mut other = node(2, &json!({}));
    other.set_remote_disks(
        RemoteDisks::of(&inventory("sdx:LS:5")).decide_kept(&other, RemoteUse::DEPLOYMENT),
    );
    let state = ClusterState::restore([Stored::Node(Arc::new(other))]);
    let remote = RemoteDisks::of_boot(&state, &own, &inventory(today)).unwrap();
    let gets_image = own.is_deploying() || own.expects_image();
    let usage = RemoteUse {
        takes_unnamed: true,
        gets_image,
    };
    own.set_remote_disks(remote.decide_kept(&own, usage));
    own
}

fn kept(node: &NodeRecord) -> String {
    let names = node.kept_disks().map(|one| &one.disk.disk.name[5..]);
    Vec::from_iter(names).join(" ")
}

#[test]
fn a_remote_disk_is_kept_unless_it_is_the_machines_own() {
    use Instances::{Former, Never, Present};
    let [none, shared, name] = [
        json!({}),
        json!({"serial": "LS"}),
        json!({"name": "/dev/sdb"}),
    ];
    let large = json!({"size": ">= 4"});
    for (hints, instances, today, expected, image) in [
        (&none, Never, "sda:A:9 sdb:L1:5", "sdb", "sda"),
        (&none, Former, "sda:A:9 sdb:L1:5", "", "agent"),
        (&none, Former, "sda:A:9 sdb:LS:5 sdc:LS:5", "sdb sdc", "sda"),
        (&large, Former, "sda:LS:5 sdb:A:9", "sda", "sdb"),
        (
            &none,
            Never,
            "sda:A:9 sdb:LS:5 md127::5",
            "sdb md127",
            "sda",
        ),
        // It boots from a SAN.
        (&shared, Never, "sda:A:9 sdb:LS:5", "", "agent"),
        (&none, Never, "sda:LS:5 sdb:LS:5", "", "agent"),
        (
            &none,
            Never,
            "sda:LS:5 sdb:L1:9 sdc:L2:20",
            "sda sdc",
            "sdb",
        ),
        (&name, Never, "sda:A:9 sdb:L1:5", "", "agent"),
        (&name, Never, "sda:A:9 sdb:LS:5", "sdb", "remote"),
        // Either disk can have the system of an adopted machine.
        (&none, Present, "sda:A:9 sdb:LS:5", "sdb", "remote"),
    ] {
        let node = booted(hints, instances, today);
        let found = (kept(&node), outcome(&node, work(Target::Usual), today, ""));
        assert_eq!((&*found.0, &*found.1), (expected, image), "{hints} {today}");
    }
}

#[test]
fn beside_skipped_disks_only_a_lun_that_no_other_node_has_shown_gets_the_image() {
    for (hints, today, expected) in [
        (json!({}), "sda:A:9 sdb:L1:5", ""),
        (json!({}), "sda:A:9 sdb:LS:5", "sdb"),
        (json!({"size": ">= 4"}), "sda:A:9 sdb:LS:5", "sdb"),
        (json!({}), "sda:A:9 sdb:LDATA:5 sdc:L1:20", "sdb"),
        (json!({}), "sda:LDATA:5 sdb:LS:5", "sda sdb"),
    ] {
        let mut own = node(1, &json!({}));
        let skipped = json!([{"serial": "A"}, {"serial": "LDATA"}]);
        own.properties = to_json(&json!({"skip_block_devices": skipped, "root_device": hints}));
        own.provision_state = ProvisionState::WaitCallBack;
        assert_eq!(kept(&after_boot(own, today)), expected);
    }
}

#[test]
fn a_cleaning_keeps_a_lun_beside_skipped_disks_unless_an_image_follows() {
    for (info, expected) in [(json!({}), "sdb"), (json!({"baton_next_image": 1}), "")] {
        let mut own = node(1, &json!({}));
        own.properties = to_json(&json!({"skip_block_devices": [{"serial": "A"}]}));
        own.provision_state = ProvisionState::CleanWait;
        own.driver_internal_info = to_json(&info);
        assert_eq!(kept(&after_boot(own, "sda:A:9 sdb:L1:5")), expected);
    }
}

#[test]
fn a_preview_does_not_promise_to_keep_a_lun_that_can_get_the_image() {
    let mut own = node(1, &json!({}));
    own.properties = to_json(&json!({"skip_block_devices": [{"serial": "A"}]}));
    let cleaned = after_boot(own, "sda:A:9 sdb:L1:5");
    for (gets_image, expected) in [(true, ""), (false, "sdb")] {
        let state = ClusterState::default();
        let usage = RemoteUse {
            takes_unnamed: true,
            gets_image,
        };
        let node = cleaned.with_expected_remote_disks(&state, &inventory(""), usage);
        assert_eq!(kept(&node), expected);
    }
}

#[test]
fn an_inspection_from_before_the_upgrade_shows_a_shared_disk() {
    let (mut own, mut other) = (node(1, &json!({})), node(2, &json!({})));
    own.edit_disks(|record| record.instances = Instances::Former);
    other.provision_state = ProvisionState::Active;
    let inspection = Object {
        body: to_json(&json!({"inventory": document("sda:LS:5")})).into(),
        ..Object::new(Kind::Inventory, other.id.0, WallMs(0))
    };
    let state = ClusterState::restore([
        Stored::Node(other.into()),
        Stored::Object(inspection.into()),
    ]);
    let today = inventory("sda:A:9 sdb:LS:5 sdc:L1:5");
    let remote = RemoteDisks::of_boot(&state, &own, &today).unwrap();
    own.set_remote_disks(remote.decide_kept(&own, RemoteUse::DEPLOYMENT));
    assert_eq!(kept(&own), "sdb");
}

#[test]
fn without_an_inventory_the_last_inspection_shows_the_remote_disks() {
    let mut own = node(1, &json!({}));
    let inspection = Object {
        body: to_json(&json!({"inventory": document("sda:A:9 sdb:LS:5")})).into(),
        ..Object::new(Kind::Inventory, own.id.0, WallMs(0))
    };
    let state = ClusterState::restore([Stored::Object(inspection.into())]);
    let remote = RemoteDisks::of_boot(&state, &own, &inventory("")).unwrap();
    own.set_remote_disks(remote.decide_kept(&own, RemoteUse::DEPLOYMENT));
    let skipped = MachineDisks::of(&own, &inventory("")).added_skip_hints();
    assert_eq!(json!(skipped), json!([{"serial": "LS"}]));
    assert_eq!(RemoteDisks::of_boot(&state, &own, &inventory("")), None);
}

#[test]
fn the_agent_skips_a_kept_disk_with_its_partitions_and_no_other() {
    let today = "sda:LS:5 sdaa:A:9";
    let node = booted(&json!({}), Instances::Former, today);
    let skipped = |today| json!(MachineDisks::of(&node, &inventory(today)).added_skip_hints());
    assert_eq!(
        skipped(today),
        json!([{"serial": "LS"}, {"name": "/dev/sda"}])
    );
    assert_eq!(
        skipped("sda:A:9 sdb:LS:5"),
        json!([{"serial": "LS"}, {"name": "/dev/sdb"}, {"name": "<in> /dev/sdb"}])
    );
    assert_eq!(skipped(""), json!([{"serial": "LS"}]));
}

#[test]
fn a_software_raid_gets_no_kept_member() {
    let today = "sda:LS:5 sdb:A:5 sdc:B:5";
    let node = booted(&json!({}), Instances::Former, today);
    let (local, size) = (
        json!([{"serial": "A"}, {"serial": "B"}]),
        json!({"size": 5}),
    );
    for (members, expected) in [
        (Value::Null, Some(&local)),
        (local.clone(), Some(&local)),
        (json!([size, size]), Some(&local)),
        (json!([size, size, size]), None),
    ] {
        let config =
            json!({"logical_disks": [{"controller": "software", "physical_disks": members}]});
        let disks = MachineDisks::of(&node, &inventory(today));
        let made = disks.without_kept_members(RaidConfig::of_value(&config));
        let made = made.ok().map(|made| made.to_argument());
        let made = made
            .as_ref()
            .map(|made| &made["logical_disks"][0]["physical_disks"]);
        assert_eq!(made, expected, "{members}");
    }
}

#[test]
fn the_agent_gets_a_disk_beside_a_kept_lun_although_a_skipped_one_is_uncertain() {
    // `MODEL_A` can be another form of the serial number `A`.
    for (today, expected) in [
        ("sda:LUN:5 sdb:A:7 sdc:B:9", "sdc"),
        ("sda:LUN:5 sdb:A:7", "remote"),
    ] {
        let mut node = booted(&json!({}), Instances::Never, today);
        node.properties = to_json(&json!({"skip_block_devices": [{"serial": "MODEL_A"}]}));
        assert_eq!(outcome(&node, work(Target::Usual), today, ""), expected);
    }
}

/// Returns an inventory in which `md127` is on `sda` and `sdb`.
fn with_mirror(disks: &str) -> DiskInventory {
    let mut today = inventory(disks);
    let lines = ["sda", "sdb"].map(|disk| format!(r#"KNAME="md127" PKNAME="{disk}""#));
    today.add_lsblk(&lines.join("\n"));
    today
}

#[test]
fn the_image_avoids_the_other_member_of_an_array_that_is_kept_with_a_skipped_disk() {
    let (none, first) = (json!({}), json!({"serial": "A"}));
    let any_size = json!({"size": ">= 4"});
    let any_name = json!({"name": "<in> /dev/sd"});
    let two_serials = json!({"serial": "<or> A <or> C"});
    for (instances, hints, third, expected) in [
        (Instances::Former, &any_size, "sdc:C:20", "sdc"),
        (Instances::Former, &any_name, "sdc:C:20", "sdc"),
        (Instances::Former, &two_serials, "sdc:C:20", "sdc"),
        (Instances::Former, &first, "sdc:C:20", "sda"),
        (Instances::Former, &none, "sdc:C:20", "sdc"),
        (Instances::Former, &none, "sdc:C:1", "sda"),
        // An adopted machine can run from that array.
        (Instances::Present, &none, "sdc:C:20", "skipped array"),
        (Instances::Present, &none, "sdc:C:6", "skipped array"),
        (Instances::Present, &none, "sdc:C:4", "sdc"),
        (Instances::Present, &first, "sdc:C:20", "sda"),
    ] {
        let mut node = node(1, &none);
        let skipped = json!([{"serial": "B"}]);
        node.properties = to_json(&json!({"skip_block_devices": skipped, "root_device": hints}));
        node.edit_disks(|record| record.instances = instances);
        let today = with_mirror(&format!("sda:A:9 sdb:B:9 md127::5 {third}"));
        let found = outcome_on(&node, work(Target::Usual), &today, "");
        assert_eq!(found, expected, "{instances:?} {hints} {third}");
    }
}

#[test]
fn a_root_mirror_that_is_kept_with_a_skipped_disk_gets_no_image() {
    let volume = json!({"controller": "software", "raid_level": "1", "size_gb": 400, "is_root_volume": true});
    let mut node = node(1, &json!({}));
    node.properties = to_json(&json!({"skip_block_devices": [{"serial": "B"}]}));
    node.raid_config = to_json(&json!({"logical_disks": [volume]}));
    let today = with_mirror("sda:A:500 sdb:B:500 md127::399 sdc:C:900");
    assert_eq!(outcome_on(&node, work(Target::Usual), &today, ""), "sdc");
}

#[test]
fn a_general_hint_that_fits_a_member_of_the_root_mirror_means_that_mirror() {
    let volume = json!({"controller": "software", "raid_level": "1", "size_gb": 400, "is_root_volume": true});
    for (hints, instances, expected) in [
        (json!({"size": ">= 100"}), Instances::Former, "md127"),
        (json!({"size": 500}), Instances::Never, "md127"),
        (json!({"size": 100}), Instances::Former, "agent"),
        (json!({"serial": "A"}), Instances::Former, "agent"),
        (json!({"name": "/dev/sda"}), Instances::Former, "agent"),
        (json!({"size": 500}), Instances::Present, "agent"),
    ] {
        let mut node = node(1, &hints);
        node.raid_config = to_json(&json!({"logical_disks": [volume]}));
        node.edit_disks(|record| record.instances = instances);
        let today = with_mirror("sdc:C:100 sda:A:500 sdb:B:500 md127::399");
        let found = outcome_on(&node, work(Target::Usual), &today, "");
        assert_eq!(found, expected, "{hints}");
    }
}

#[test]
fn a_hint_names_a_disk_by_either_link_of_its_slot() {
    let link = |name: &str| format!("/dev/disk/by-path/{name}");
    for (written, reported) in [
        ("pci-0000:00:17.0-ata-2", "pci-0000:00:17.0-ata-2.0"),
        ("pci-0000:00:17.0-ata-2.0", "pci-0000:00:17.0-ata-2"),
        ("virtio-pci-0000:00:05.0", "pci-0000:00:05.0"),
    ] {
        let (hint, mut today) = (
            json!({"by_path": link(written)}),
            document("sda:A:500 sdb:B:100"),
        );
        today["disks"][0]["by_path"] = link("pci-0000:00:17.0-ata-2.1").into();
        for (reported, is_missed) in [(reported, true), (written, false)] {
            today["disks"][1]["by_path"] = link(reported).into();
            let today = DiskInventory::of(&today);
            let plan = |node: NodeRecord| {
                let disks = MachineDisks::of(&node, &today);
                let plan = disks.disk_plan(work(Target::Usual), &today);
                let Choice::Disk(device) = plan.image else {
                    panic!("no disk for {reported}")
                };
                (
                    device.path().to_owned(),
                    plan.names_image_disk,
                    json!(plan.skipped),
                )
            };
            let (name, is_named, _) = plan(node(1, &hint));
            assert_eq!((&*name, is_named), ("/dev/sdb", is_missed), "{reported}");

            let mut skipping = node(1, &Value::Null);
            skipping.properties = to_json(&json!({"skip_block_devices": [hint]}));
            let (name, _, skipped) = plan(skipping);
            let added = json!(is_missed.then(|| json!({"name": "/dev/sdb"})).as_slice());
            assert_eq!((&*name, skipped), ("/dev/sda", added), "{reported}");
        }
    }
}

#[test]
fn without_a_hint_or_a_system_the_image_goes_to_the_root_volume() {
    let software = json!({"controller": "software", "raid_level": "1", "size_gb": 400});
    let hardware = json!({"controller": "RAID.1", "raid_level": "1", "size_gb": 400});
    let (mirror, volumes) = ("sda:A:500 sdb:B:500 md127::399", "sda:A:900 sdb:B:400");
    let none = Value::Null;
    for (volume, is_root, hints, instances, today, expected) in [
        (&software, true, &none, Instances::Former, mirror, "md127"),
        (&hardware, true, &none, Instances::Never, volumes, "sdb"),
        (&hardware, false, &none, Instances::Never, volumes, "agent"),
        (&software, true, &none, Instances::Present, mirror, "agent"),
        (
            &hardware,
            true,
            &json!({"serial": "C"}),
            Instances::Never,
            volumes,
            "agent",
        ),
        (
            &hardware,
            true,
            &none,
            Instances::Never,
            "sda:A:400 sdb:B:400",
            "agent",
        ),
        (&software, true, &none, Instances::Never, volumes, "agent"),
    ] {
        let (mut node, mut volume) = (node(1, hints), volume.clone());
        volume["is_root_volume"] = is_root.into();
        node.raid_config = to_json(&json!({"logical_disks": [volume]}));
        node.edit_disks(|disks| disks.instances = instances);
        let today = format!("{today} sdc:C:100");
        let found = outcome(&node, work(Target::Usual), &today, "");
        assert_eq!(found, expected, "{volume} {today}");
        // The small disk of a system was replaced.
        record_first(&mut node, "sdc:GONE:100");
        node.note_system_hints();
        node.edit_disks(|disks| disks.instances = Instances::Present);
        let found = outcome(&node, work(Target::Usual), &today, "");
        assert_eq!(found, "uncertain", "no disk is recorded as its replacement");
    }
}

#[test]
fn a_cleaning_takes_only_a_named_lun_and_a_handover_none_of_an_adopted_instance() {
    let (none, named) = (json!({}), json!({"serial": "L1"}));
    let (beside, alone) = ("sda:A:9 sdb:L1:5", "sdb:L1:5");
    for (hints, today, instances, is_adopted, is_handover, expected) in [
        (&none, beside, Instances::Former, false, false, "sdb"),
        (&named, beside, Instances::Former, true, false, ""),
        (&none, beside, Instances::Former, false, true, ""),
        (&none, beside, Instances::Former, true, true, "sdb"),
        (&none, alone, Instances::Former, true, true, "sdb"),
        (&none, alone, Instances::Never, false, false, "sdb"),
        (&none, alone, Instances::Never, false, true, "sdb"),
    ] {
        let mut node = node(1, hints);
        node.provision_state = ProvisionState::CleanWait;
        node.edit_disks(|disks| {
            (disks.instances, disks.holders.is_adopted) = (instances, is_adopted)
        });
        let usage = RemoteUse::of(&node, Flow::Clean, is_handover);
        node.set_remote_disks(RemoteDisks::of(&inventory(today)).decide_kept(&node, usage));
        assert_eq!(
            kept(&node),
            expected,
            "{hints} {today} {is_adopted} {is_handover}"
        );
    }
}

#[test]
fn a_hint_by_model_shows_an_unrecorded_system_only_on_one_of_several_disks() {
    for (hints, models, expected) in [
        (json!({"model": "BOSS"}), "HDD BOSS HDD", "sdb"),
        (json!({"model": "BOSS"}), "BOSS BOSS HDD", "uncertain"),
        (json!({"model": "BOSS"}), "BOSS", "uncertain"),
        (json!({"model": "BOSS"}), "HDD HDD", "uncertain"),
        (
            json!({"model": "HDD", "name": "/dev/sda"}),
            "HDD HDD BOSS",
            "uncertain",
        ),
        (json!({"name": "/dev/sdb"}), "HDD BOSS", "unrecorded"),
    ] {
        let disk = |(model, letter)| json!({"name": format!("/dev/sd{letter}"), "model": model, "size": 9_u64 << 30});
        let today = DiskInventory::of_list(&models.split(' ').zip('a'..).map(disk).collect());
        let work = work(Target::Only(OnlyDisk::System));
        assert_eq!(
            outcome_on(&node(1, &hints), work, &today, ""),
            expected,
            "{hints} {models}"
        );
    }
}

#[test]
fn only_known_sectors_of_another_size_stop_the_work() {
    for (hints, image, sectors, expected) in [
        (json!({}), Some(512), json!([4096, 512]), "other sectors"),
        (json!({}), Some(4096), json!([4096, 512]), "agent"),
        (json!({}), None, json!([4096, 512]), "agent"),
        (json!({}), Some(512), json!([null, 4096]), "agent"),
        // Either disk can have this name at the next boot.
        (
            json!({"name": "/dev/sda"}),
            Some(512),
            json!([512, 4096]),
            "agent",
        ),
        (
            json!({"name": "/dev/sda"}),
            Some(512),
            json!([4096, 4096]),
            "other sectors",
        ),
    ] {
        let mut today = document("sda:A:9 sdb:B:20");
        for at in 0..2 {
            today["disks"][at]["logical_sectors"] = sectors[at].clone();
        }
        let work = Work::before_image(ImageNeeds {
            bytes: None,
            sector_bytes: image,
        });
        let found = outcome_on(&node(1, &hints), work, &DiskInventory::of(&today), "");
        assert_eq!(found, expected, "{hints} {image:?} {sectors}");
    }
}
