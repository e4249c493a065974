//! Tests of whose data the disks hold, and of when it is in the way.

use super::Occasion::{Deployment, Redeployment, Release};
use super::*;
use crate::disks::record::{KeepReason, RemoteDisk, SystemDisk};
use crate::disks::tests::counted;
use crate::disks::{AgentErasure, DiskInventory, ErasureRecord, Handover};
use crate::ids::WallMs;
use crate::json::Json;
use crate::node::provision::ProvisionState::{
    self, Active, Cleaning, Deleting, DeployFailed, Deploying,
};
use serde_json::json;

fn change(node: &mut NodeRecord, edit: impl FnOnce(&mut NodeRecord)) {
    let old = node.clone();
    edit(node);
    node.follow_holders(&old, true);
}

fn enter(node: &mut NodeRecord, states: &[ProvisionState]) {
    for state in states {
        change(node, |node| node.provision_state = *state);
    }
}

fn lend(node: &mut NodeRecord, lessee: &str) {
    let lessee = (!lessee.is_empty()).then(|| lessee.into());
    change(node, |node| node.lessee = lessee);
}

fn inventory(serials: &str) -> DiskInventory {
    let disk = |serial| json!({"name": format!("/dev/{serial}"), "serial": serial, "size": 9});
    DiskInventory::of_list(&serials.chars().map(disk).collect())
}

fn know(node: &mut NodeRecord, serials: &str) {
    let known = counted(node, &inventory(serials));
    change(node, |node| node.edit_disks(|disks| disks.known = known));
}

/// Returns a node with the disks `A` and `B`, which runs an instance.
fn active(lessee: &str) -> NodeRecord {
    let mut node = NodeRecord::default();
    node.interfaces.deploy = DeployInterface::Direct;
    node.provision_state = Available;
    node.forget_unknown_data();
    lend(&mut node, lessee);
    know(&mut node, "AB");
    enter(&mut node, &[Deploying, Active]);
    node
}

fn released(lessee: &str) -> NodeRecord {
    let mut node = active(lessee);
    enter(&mut node, &[Deleting, Cleaning]);
    node
}

fn erase(node: &mut NodeRecord, inventory: &DiskInventory) {
    node.begin_handover(Handover { is_added: true });
    let found = AgentErasure {
        inventory: inventory.clone(),
        ..AgentErasure::default()
    };
    let (record, _) = ErasureRecord::of(node, &found, true);
    change(node, |node| node.store_erasure(record, WallMs(1)));
}

#[test]
fn data_is_in_the_way_after_a_project_and_before_another_holder() {
    use Separation::{On, WithNova};
    for (former, next, separation, expected) in [
        ("", "", On, [false, false, false]),
        ("", "", WithNova, [true, false, false]),
        ("", "red", On, [true, true, true]),
        ("red", "red", On, [true, false, false]),
        ("red", "blue", On, [true, true, true]),
        ("red", "", On, [true, true, false]),
    ] {
        let mut node = released(former);
        lend(&mut node, next);
        let is_due = |occasion: Occasion| occasion.foreign_data(&node, separation).is_some();
        let found = [Release, Redeployment, Deployment].map(is_due);
        assert_eq!(found, expected, "{former} {next}");
        assert_eq!(Provided::default().owes_erasure(&node), !former.is_empty());
        erase(&mut node, &inventory("AB"));
        assert!(node.holders().is_empty());
    }
}

#[test]
fn each_instance_but_a_fake_one_leaves_its_holder() {
    for (deploy, end, leaves_holder) in [
        (DeployInterface::Fake, Active, false),
        (DeployInterface::Ramdisk, Active, true),
        (DeployInterface::Ramdisk, DeployFailed, true),
    ] {
        let mut node = NodeRecord::default();
        (node.interfaces.deploy, node.lessee) = (deploy, Some("red".into()));
        enter(&mut node, &[Available, Deploying, end, Deleting, Cleaning]);
        assert_eq!(Provided::default().owes_erasure(&node), leaves_holder);
        assert_eq!(node.holders().is_empty(), !leaves_holder);
    }
}

/// Returns a free node of the project `red` as an earlier version has left it.
fn without_holders() -> NodeRecord {
    let mut node = NodeRecord::default();
    node.interfaces.deploy = DeployInterface::Direct;
    (node.provision_state, node.lessee) = (Available, Some("red".into()));
    node
}

#[test]
fn the_volume_of_a_raid_step_is_no_added_disk() {
    let disk = |serial| serde_json::json!({"disks": [{"name": "/dev/sda", "serial": serial}]});
    let inventory = |serial| crate::disks::DiskInventory::of(&disk(serial));
    for (step, is_added) in [
        (
            r#"{"interface": "raid", "step": "create_configuration"}"#,
            false,
        ),
        (
            r#"{"interface": "raid", "step": "create_configuration", "baton_in_band": true}"#,
            true,
        ),
        (r#"{"interface": "bios", "step": "factory_reset"}"#, true),
    ] {
        let mut node = without_holders();
        node.forget_unknown_data();
        let known = MachineDisks::of(&node, &inventory("erased")).counted_disks();
        node.edit_disks(|disks| disks.known = known);
        change(&mut node, |node| {
            node.clean_step = crate::json::Json::parse(step).unwrap()
        });
        let added = |serial| MachineDisks::of(&node, &inventory(serial)).added_disk();
        assert_eq!(added("erased"), None);
        assert_eq!(added("other").is_some(), is_added, "{step}");
    }
}

#[test]
fn only_an_erasure_an_import_or_the_lack_of_disks_shows_that_a_machine_has_no_data() {
    type Change = fn(&mut NodeRecord);
    let erased = |node: &mut NodeRecord| {
        let (record, _) = ErasureRecord::of(node, &AgentErasure::default(), true);
        node.edit_disks(|disks| disks.erasure = Some(record));
    };
    let restored = |node: &mut NodeRecord| {
        node.forget_unknown_data();
        node.protect(ProtectionKind::Restore, None);
        change(node, |node| node.lift(|_| true));
    };
    let with_late_disk = |node: &mut NodeRecord| {
        node.set_no_local_disk(true);
        node.note_added_disk();
        node.set_no_local_disk(false);
    };
    let cases: [(Change, bool); 6] = [
        (|_| {}, true),
        (erased, false),
        (NodeRecord::forget_unknown_data, false),
        (|node| node.set_no_local_disk(true), false),
        (with_late_disk, true),
        (restored, true),
    ];
    for (number, (edit, has_data)) in cases.into_iter().enumerate() {
        let mut node = without_holders();
        edit(&mut node);
        let foreign = |node: &NodeRecord| Deployment.foreign_data(node, Separation::On);
        let expected = has_data.then_some(Holder::Operator);
        assert_eq!(foreign(&node), expected, "{number}");
        assert!(
            !node.holders().is_reassigned,
            "an upgrade starts no erasure"
        );
        change(&mut node, |node| {
            node.provision_state = Deploying;
            node.edit_disks(|disks| disks.erasure = None);
        });
        assert_eq!(foreign(&node), expected, "{number} in a deployment");
    }
}

#[test]
fn an_adopted_instance_takes_the_data_that_the_machine_has_come_with() {
    let mut node = without_holders();
    enter(
        &mut node,
        &[
            ProvisionState::Manageable,
            ProvisionState::Adopting,
            Active,
            Deleting,
        ],
    );
    assert_eq!(Redeployment.foreign_data(&node, Separation::On), None);
    enter(&mut node, &[Cleaning]);
    erase(&mut node, &inventory("A"));
    change(&mut node, |node| node.lift(|_| true));
    enter(
        &mut node,
        &[Available, Deploying, Active, Deleting, Cleaning],
    );
    assert!(
        node.holders().is_adopted,
        "only an erasure on request ends that"
    );
    node.protect(ProtectionKind::Erasure, None);
    let (record, _) = ErasureRecord::of(&node, &AgentErasure::default(), true);
    change(&mut node, |node| node.store_erasure(record, WallMs(1)));
    assert!(!node.holders().is_adopted);
}

#[test]
fn the_steps_of_a_custom_agent_leave_a_holder_and_no_adoption() {
    for end in [Active, DeployFailed] {
        let mut node = without_holders();
        node.interfaces.deploy = DeployInterface::CustomAgent;
        enter(&mut node, &[Deploying]);
        let step = Json::parse(r#"{"interface": "deploy", "step": "install"}"#).unwrap();
        change(&mut node, |node| node.deploy_step = step);
        enter(&mut node, &[end, Deleting, Cleaning]);
        assert!(Provided::default().owes_erasure(&node) && !node.holders().is_adopted);
    }
}

#[test]
fn a_passed_disk_keeps_another_project_out_while_the_agent_sees_it() {
    let mut read_only = inventory("AB");
    read_only.add_lsblk(r#"KNAME="B" RO="1""#);
    for (next, today, skipped, occasion, separation, blocks) in [
        ("blue", &read_only, "", Deployment, Separation::On, true),
        ("blue", &read_only, "", Redeployment, Separation::On, true),
        (
            "blue",
            &DiskInventory::default(),
            "",
            Deployment,
            Separation::On,
            true,
        ),
        ("", &read_only, "", Release, Separation::WithNova, true),
        ("", &read_only, "", Release, Separation::On, false),
        ("", &read_only, "", Deployment, Separation::On, false),
        ("red", &read_only, "", Deployment, Separation::On, false),
        ("red", &read_only, "", Release, Separation::WithNova, true),
        (
            "red",
            &read_only,
            "",
            Redeployment,
            Separation::WithNova,
            false,
        ),
        (
            "blue",
            &inventory("A"),
            "",
            Deployment,
            Separation::On,
            false,
        ),
        ("blue", &read_only, "B", Deployment, Separation::On, false),
    ] {
        let mut node = released("red");
        erase(&mut node, &read_only);
        lend(&mut node, next);
        let properties = json!({"skip_block_devices": [{"serial": format!("s== {skipped}")}]});
        if !skipped.is_empty() {
            node.properties = Json::parse(&properties.to_string()).unwrap();
        }
        let disks = MachineDisks::of(&node, today);
        let checked = occasion.check_passed_disks(&node, separation, |it| disks.cannot_erase(it));
        assert_eq!(checked.is_err(), blocks, "{next} {occasion:?} {skipped}");
        if occasion == Deployment && *today == read_only {
            node.interfaces.deploy = DeployInterface::Ramdisk;
            assert_eq!(
                Provided::default().check_holder(&node, true).is_err(),
                blocks
            );
        }
    }
}

#[test]
fn a_live_instance_is_refused_beside_another_holders_data() {
    let mut node = released("");
    node.interfaces.deploy = DeployInterface::Ramdisk;
    assert_eq!(Provided::default().check_holder(&node, true), Ok(()));
    lend(&mut node, "red");
    Provided::default().check_holder(&node, true).unwrap_err();
}

#[test]
fn an_instance_that_moves_takes_the_earlier_data_of_its_holder_along() {
    for (first, is_in_the_way) in [("", false), ("green", true)] {
        let mut node = released(first);
        lend(&mut node, "");
        enter(&mut node, &[Available, Deploying, Active]);
        lend(&mut node, "red");
        let foreign = Redeployment.foreign_data(&node, Separation::On);
        assert_eq!(foreign.is_some(), is_in_the_way, "{first}");
    }
}

#[test]
fn only_a_running_instance_takes_its_data_to_another_project() {
    let is_allowed = |node: &NodeRecord| Provided::default().check_holder(node, true).is_ok();
    let mut node = active("red");
    lend(&mut node, "blue");
    enter(&mut node, &[Deploying, DeployFailed]);
    assert!(is_allowed(&node));
    lend(&mut node, "green");
    assert!(!is_allowed(&node));
    let mut forged = node.clone();
    forged.instance_info = Json::parse(r#"{"project_id": "blue"}"#).unwrap().into();
    assert!(!is_allowed(&forged));
    lend(&mut node, "blue");
    assert!(is_allowed(&node));
}

#[test]
fn an_instance_from_before_the_upgrade_belongs_to_its_project() {
    let mut node = active("red");
    node.disks = None;
    enter(&mut node, &[Deleting]);
    let holder = Release.foreign_data(&node, Separation::On).unwrap();
    assert_eq!(holder.to_string(), "project red");
}

#[test]
fn only_an_edit_of_an_available_node_starts_an_erasure() {
    let starts = |node: &NodeRecord| {
        node.holders().is_reassigned && Provided::default().erases_after_edit(node).is_some()
    };
    let mut node = released("");
    lend(&mut node, "red");
    assert!(!starts(&node));
    lend(&mut node, "");
    enter(&mut node, &[Available]);
    assert!(!starts(&node));
    lend(&mut node, "red");
    assert!(starts(&node));
    for automated_clean in [Some(false), None] {
        change(&mut node, |node| node.automated_clean = automated_clean);
        assert!(!starts(&node));
    }
}

#[test]
fn a_disk_that_was_passed_keeps_its_holder_until_it_is_erased_or_replaced() {
    let with_b = |is_read_only: u8| {
        let mut all = inventory("AB");
        all.add_lsblk(&format!(r#"KNAME="B" RO="{is_read_only}""#));
        all
    };
    for passed in [inventory("A"), with_b(1)] {
        let mut node = released("red");
        erase(&mut node, &passed);
        lend(&mut node, "blue");
        assert!(node.has_passed_disk());
        let is_due = |today| {
            Deployment
                .returned_data(&MachineDisks::of(&node, today), Separation::On)
                .is_some()
        };
        let repaired = with_b(0);
        assert_eq!([&passed, &repaired].map(is_due), [false, true]);
        let mut replaced = node.clone();
        know(&mut replaced, "AC");
        erase(&mut node, &repaired);
        assert!(node.holders().is_empty() && replaced.holders().is_empty());
    }
}

#[test]
fn a_disk_that_is_gone_at_a_rebuild_keeps_its_holder() {
    let mut node = active("red");
    know(&mut node, "A");
    enter(&mut node, &[Deleting, Cleaning]);
    erase(&mut node, &inventory("A"));
    let holder = Release.returned_data(&MachineDisks::of(&node, &inventory("AB")), Separation::On);
    assert_eq!(holder.unwrap().to_string(), "project red");
}

#[test]
fn a_preview_says_whose_data_ends_or_stays() {
    let tables = CleaningSteps::of(&[(crate::disks::ERASE_STEP.into(), 0)].into(), true);
    for (cleaning, separation, expected) in [
        (tables, Separation::On, "that ends the data of project red"),
        (tables, Separation::Off, "project red may stay readable"),
        (
            CleaningSteps::RUNBOOK,
            Separation::On,
            "project red may stay readable",
        ),
        (
            CleaningSteps::HYBRID,
            Separation::On,
            "unless the node has a runbook",
        ),
    ] {
        let provided = Provided {
            cleaning,
            separation,
            ..Provided::default()
        };
        let text = crate::disks::Effect::of_cleaning(&active("red"), provided).to_string();
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_disk_with_room_beside_an_array_that_stays_is_reported() {
    for (member_bytes, is_reported) in [(4_000_000_000_u64, true), (8_500_000_000, false)] {
        let (mut node, mut found) = (released("red"), inventory("AB"));
        let member = format!(
            r#"KNAME="B1" PKNAME="B" TYPE="part" FSTYPE="linux_raid_member" SIZE="{member_bytes}""#
        );
        found.add_lsblk(&format!("KNAME=\"B\" SIZE=\"9000000000\"\n{member}"));
        let mut cleaned = released("");
        let agent = AgentErasure {
            inventory: found.clone(),
            ..AgentErasure::default()
        };
        let (record, _) = ErasureRecord::of(&cleaned, &agent, false);
        change(&mut cleaned, |node| node.store_erasure(record, WallMs(1)));
        lend(&mut cleaned, "blue");
        let foreign = Deployment.foreign_data(&cleaned, Separation::On);
        assert_eq!(foreign.is_some(), is_reported);

        erase(&mut node, &found);
        assert_eq!(node.has_passed_disk(), is_reported);
    }
}

#[test]
fn a_shared_disk_keeps_its_holder_until_it_is_erased() {
    let share = |node: &mut NodeRecord, is_shared: bool| {
        let disk = SystemDisk::of(&inventory("L").devices[0].disk);
        let kept = is_shared.then(|| KeepReason::Shared("other".into()));
        node.set_remote_disks([RemoteDisk { disk, kept }].into());
    };
    let mut node = released("red");
    node.edit_disks(|disks| disks.has_run_system = true);
    share(&mut node, true);
    erase(&mut node, &inventory("ABL"));
    lend(&mut node, "blue");
    know(&mut node, "ABC");
    assert!(node.has_passed_disk());
    let is_due = |node: &NodeRecord| {
        let holder =
            Deployment.returned_data(&MachineDisks::of(node, &inventory("ABCL")), Separation::On);
        holder.is_some()
    };
    assert!(!is_due(&node));
    share(&mut node, false);
    assert!(is_due(&node));
    // Its path is down for a while.
    erase(&mut node, &inventory("ABC"));
    assert!(is_due(&node));

    let mut written_twice = node.clone();
    share(&mut written_twice, true);
    enter(
        &mut written_twice,
        &[Available, Deploying, Active, Deleting, Cleaning],
    );
    erase(&mut written_twice, &inventory("ABCL"));
    share(&mut written_twice, false);
    lend(&mut written_twice, "red");
    assert!(is_due(&written_twice));

    erase(&mut node, &inventory("ABCL"));
    assert!(node.holders().is_empty());
}

#[test]
fn the_data_stays_a_projects_if_its_lease_ends_before_its_instance() {
    for states in [&[][..], &[Deploying, Active], &[Deploying, DeployFailed]] {
        let mut node = active("red");
        let red = Holder::of(&node);
        lend(&mut node, "");
        enter(&mut node, states);
        enter(&mut node, &[Deleting, Cleaning]);
        assert_eq!(
            Occasion::Release.foreign_data(&node, Separation::On),
            Some(red),
            "{states:?}"
        );
    }
}
