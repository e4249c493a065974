//! Tests of the erasure between two holders.

use super::deployment::object;
use super::erasure::{CREATE, DELETE, ERASE, METADATA, software_raid};
use super::*;
use baton_model::disks::{CleaningSteps, DiskRecord, Holders, Separation};
use baton_model::node::protection::ProtectionKind::Erasure;
use baton_model::settings::CleaningRunbooks;
use serde_json::json;

const WRITE: &str = "deploy.write_image";

impl World {
    /// Returns a deployed machine of a site whose cleaning removes only partition tables.
    fn of_holder(lessee: Option<&str>, edit: impl FnOnce(&mut NodeRecord)) -> Self {
        let mut world = Self::with_disks(|node| {
            node.lessee = lessee.map(Into::into);
            let holders = Holders {
                is_complete: true,
                ..Holders::default()
            };
            node.disks = Some(
                DiskRecord {
                    holders,
                    ..DiskRecord::default()
                }
                .into(),
            );
            edit(node);
        });
        world.settings.clean_priorities = [(ERASE.into(), 0)].into();
        world
    }

    fn deploy_for_nova(&mut self, project: &str, takeover: Option<u32>) -> Vec<String> {
        let info = json!({"image_source": "file:///a.raw", "project_id": project});
        self.edit(NodeEdit::InstanceInfo(object(info)));
        self.work(Verb::Deploy, takeover)
    }

    /// Begins work, and returns while the agent overwrites the disks.
    fn begin_erasure(&mut self, verb: Verb) {
        assert_eq!(self.verb(verb, json!({})), Ok(NodeResponse::Accepted));
        for _ in 0..300 {
            self.pass_second();
            if self.agent.done.iter().any(|step| step == ERASE) {
                return;
            }
        }
        panic!("no erasure has begun: {}", self.last_error());
    }
}

#[test]
fn the_end_of_a_projects_instance_erases_the_disks_despite_a_takeover() {
    for takeover in (0..180).step_by(13) {
        let mut world = World::of_holder(Some("red"), software_raid);
        let steps = world.work(Verb::Delete, Some(takeover));
        assert_eq!(steps, [METADATA, DELETE, ERASE, CREATE], "{takeover} s");
        assert_eq!(world.state(), ProvisionState::Available);
        assert!(world.record().holders().is_empty() && !world.record().is_protected_by(Erasure));
    }
}

#[test]
fn a_deployment_erases_another_holders_data_first_despite_a_takeover() {
    for takeover in (0..180).step_by(13) {
        let mut world = World::of_holder(None, software_raid);
        assert_eq!(world.work(Verb::Delete, None), [METADATA]);
        let steps = world.deploy_for_nova("red", Some(takeover));
        assert_eq!(steps, [DELETE, ERASE, CREATE, WRITE], "{takeover} s");
        assert_eq!(world.state(), ProvisionState::Active);
        assert_eq!(world.rows_with("serial number B"), 1);
        assert_eq!(world.work(Verb::Rebuild, None), [WRITE]);
    }
}

#[test]
fn a_deployment_whose_erasure_has_failed_erases_again() {
    let mut world = World::of_holder(None, |_| {});
    world.work(Verb::Delete, None);
    world.agent.fails = Some(ERASE);
    assert_eq!(world.deploy_for_nova("red", None), [DELETE, ERASE]);
    world.agent.fails = None;
    assert_eq!(world.work(Verb::Deploy, None), [DELETE, ERASE, WRITE]);
}

#[test]
fn with_nova_the_operators_data_is_erased_before_the_machine_is_free() {
    let mut world = World::of_holder(None, |_| {});
    world.settings.provided.separation = Separation::WithNova;
    assert_eq!(world.work(Verb::Delete, None), [METADATA, DELETE, ERASE]);
    assert_eq!(world.deploy_for_nova("red", None), [WRITE]);
}

#[test]
fn a_new_lessee_starts_a_cleaning_unless_the_node_is_in_maintenance() {
    let mut world = World::of_holder(None, |_| {});
    world.work(Verb::Delete, None);
    let maintenance = |on| NodeEdit::Maintenance { on, reason: None };
    world.edit(maintenance(true));
    world.edit(NodeEdit::Lessee(Some("red".into())));
    world.advance(Duration::from_secs(60));
    assert_eq!(world.state(), ProvisionState::Available);
    world.edit(maintenance(false));
    assert_eq!(world.run_work(None), [METADATA, DELETE, ERASE]);
    assert_eq!(world.state(), ProvisionState::Available);
    world.edit(NodeEdit::Lessee(Some("blue".into())));
    assert_eq!(world.run_work(None), [""; 0]);
}

#[test]
fn a_failed_handover_is_repeated_by_provide_unless_it_is_waived_or_switched_off() {
    for (edit, expected) in [
        (None, &[METADATA, DELETE, ERASE][..]),
        (Some(NodeEdit::Lift(Erasure)), &[METADATA]),
        (Some(NodeEdit::AutomatedClean(Some(false))), &[]),
    ] {
        let mut world = World::of_holder(Some("red"), |_| {});
        world.agent.fails = Some(DELETE);
        world.work(Verb::Delete, None);
        assert!(world.record().is_protected_by(Erasure));
        world.repair_cleaning();
        edit.into_iter().for_each(|edit| world.edit(edit));
        assert_eq!(world.work(Verb::Provide, None), expected);
        assert_eq!(world.state(), ProvisionState::Available);
    }
}

#[test]
fn a_handover_passes_a_missing_disk_and_erases_it_when_it_returns() {
    let mut world = World::of_holder(Some("red"), |_| {});
    let disk = world.agent.disks.pop();
    world.work(Verb::Delete, None);
    assert_eq!(world.state(), ProvisionState::Available);
    assert!(world.record().has_passed_disk());
    world.agent.disks.extend(disk);
    assert_eq!(world.deploy_for_nova("blue", None), [DELETE, ERASE, WRITE]);
    assert!(!world.record().has_passed_disk());
}

#[test]
fn a_requested_erasure_of_a_projects_machine_fails_for_a_missing_disk() {
    let mut world = World::of_holder(Some("red"), |_| {});
    world.agent.disks.pop();
    world.owe_erasure();
    world.work(Verb::Delete, None);
    world.work(Verb::Clean, None);
    assert_eq!(world.state(), ProvisionState::CleanFailed);
}

#[test]
fn the_history_says_whose_data_stays_if_a_site_or_a_node_has_opted_out() {
    for is_site in [true, false] {
        let mut world = World::of_holder(Some("red"), |node| node.automated_clean = Some(is_site));
        if is_site {
            world.settings.provided.separation = Separation::Off;
        }
        let steps = world.work(Verb::Delete, None);
        assert_eq!(steps, [METADATA][..usize::from(is_site)]);
        assert_eq!(world.rows_with("data of project red may stay"), 1);
    }
}

#[test]
fn a_deployment_adds_no_raid_step_of_a_site_that_could_delete_a_controllers_volumes() {
    let mut world = World::of_holder(None, |_| {});
    world.work(Verb::Delete, None);
    world.agent.has_own_raid_steps = true;
    assert_eq!(world.deploy_for_nova("red", None), [ERASE, WRITE]);
}

#[test]
fn a_deployment_adds_no_raid_step_that_the_agent_lacks() {
    let mut world = World::of_holder(None, |_| {});
    world.work(Verb::Delete, None);
    world.agent.offers.clear();
    assert_eq!(world.deploy_for_nova("red", None), [ERASE, WRITE]);
}

#[test]
fn an_erasure_that_is_aborted_or_whose_lock_is_broken_is_repeated_for_the_next_project() {
    let ends: [fn(&mut World); 2] = [
        |world| assert!(world.verb(Verb::Abort, json!({})).is_ok()),
        World::break_lock,
    ];
    for end in ends {
        let mut world = World::of_holder(Some("red"), |_| {});
        world.begin_erasure(Verb::Delete);
        end(&mut world);
        world.run_work(None);
        assert!(world.record().is_protected_by(Erasure));
        world.repair_cleaning();
        assert_eq!(world.work(Verb::Provide, None), [METADATA, DELETE, ERASE]);

        let mut world = World::of_holder(None, |_| {});
        world.work(Verb::Delete, None);
        let info = json!({"image_source": "file:///a.raw", "project_id": "red"});
        world.edit(NodeEdit::InstanceInfo(object(info)));
        world.begin_erasure(Verb::Deploy);
        end(&mut world);
        assert_eq!(world.run_work(None), [DELETE, ERASE]);
        assert_eq!(world.state(), ProvisionState::DeployFailed);
        assert_eq!(world.work(Verb::Deploy, None), [DELETE, ERASE, WRITE]);
    }
}

#[test]
fn where_only_some_nodes_have_a_runbook_the_others_keep_projects_apart() {
    for runbook in [None, Some("CUSTOM_CLEAN")] {
        let mut world = World::of_holder(Some("red"), |_| {});
        world.settings.provided.cleaning = CleaningSteps::HYBRID;
        world.settings.cleaning_runbooks = Some(CleaningRunbooks {
            default: runbook.map(Into::into),
            ..CleaningRunbooks::default()
        });
        world.agent.fails = Some(WRITE);
        world.work(Verb::Rebuild, None);
        world.edit(NodeEdit::Lessee(Some("blue".into())));
        let response = world.verb(Verb::Deploy, json!({}));
        assert_eq!(response.is_ok(), runbook.is_some(), "{response:?}");
    }
}

#[test]
fn a_new_machine_is_erased_before_its_first_project_unless_it_has_no_disk() {
    for (lessee, has_disk, expected) in [
        (Some("red"), true, &[ERASE, WRITE][..]),
        (Some("red"), false, &[WRITE]),
        (None, true, &[WRITE]),
    ] {
        let mut world = World::deployable(|node| node.lessee = lessee.map(Into::into));
        world.settings.automated_clean = true;
        world.agent.is_diskless = true;
        (world.agent.disks).extend(has_disk.then(|| json!({"name": "/dev/sda"})));
        assert_eq!(world.work(Verb::Deploy, Some(20)), expected, "{lessee:?}");
        assert_eq!(world.state(), ProvisionState::Active);
    }
}

fn share_lun(world: &mut World) {
    let lun = json!({"name": "/dev/sdc", "serial": "LUN", "tran": "fc"});
    world.agent.shared = Some(lun.clone());
    world.agent.disks.push(lun);
}

#[test]
fn a_kept_lun_keeps_another_project_out_until_it_is_unmapped_or_waived() {
    let ways_on: [fn(&mut World); 2] = [
        |world| world.agent.disks.truncate(2),
        |world| world.edit(NodeEdit::Lift(Erasure)),
    ];
    for way_on in ways_on {
        let mut world = World::of_holder(Some("red"), |_| {});
        share_lun(&mut world);
        world.work(Verb::Delete, None);
        assert_eq!(world.state(), ProvisionState::Available);
        assert_eq!(world.deploy_for_nova("blue", None), [""; 0]);
        assert!(
            world.last_error().contains("serial number LUN"),
            "{}",
            world.last_error()
        );
        way_on(&mut world);
        assert_eq!(world.work(Verb::Deploy, None), [WRITE]);
    }
}

#[test]
fn a_disk_that_the_erasure_of_a_deployment_passes_stops_it_despite_a_takeover() {
    for takeover in (0..120).step_by(13) {
        let mut world = World::of_holder(None, |_| {});
        world.work(Verb::Delete, None);
        world.agent.lsblk = r#"KNAME="sdb" RO="1""#;
        assert_eq!(
            world.deploy_for_nova("red", Some(takeover)),
            [DELETE, ERASE]
        );
        assert_eq!(world.state(), ProvisionState::DeployFailed);
        assert!(world.record().has_passed_disk() && world.last_error().contains("read-only"));
    }
}

#[test]
fn nova_is_not_offered_a_machine_with_a_passed_disk_despite_a_takeover() {
    for takeover in (0..160).step_by(17) {
        let mut world = World::of_holder(None, |_| {});
        world.settings.provided.separation = Separation::WithNova;
        share_lun(&mut world);
        assert_eq!(world.work(Verb::Delete, Some(takeover)), [METADATA, ERASE]);
        world.repair_cleaning();
        assert_eq!(world.work(Verb::Provide, None), [""; 0]);
        world.repair_cleaning();
        world.agent.disks.pop();
        assert_eq!(world.work(Verb::Provide, None), [METADATA]);
        assert_eq!(world.state(), ProvisionState::Available);
    }
}

/// Returns a free machine that was erased, and has got a further disk since.
fn with_added_disk() -> World {
    let mut world = World::of_holder(Some("red"), |_| {});
    assert_eq!(world.work(Verb::Delete, None), [METADATA, DELETE, ERASE]);
    world.edit(NodeEdit::Lessee(None));
    let disk = json!({"name": "/dev/sdc", "serial": "USED", "size": 1_u64 << 40});
    world.agent.disks.push(disk);
    world
}

#[test]
fn a_disk_that_is_added_after_an_erasure_stops_a_project_until_a_cleaning_has_erased_it() {
    for takeover in (0..90).step_by(13) {
        let mut world = with_added_disk();
        world.settings.provided.separation = Separation::WithNova;
        assert_eq!(world.deploy_for_nova("blue", Some(takeover)), [""; 0]);
        assert!(
            world.last_error().contains("serial number USED"),
            "{}",
            world.last_error()
        );
        assert_eq!(
            world.work(Verb::Delete, Some(takeover)),
            [METADATA, DELETE, ERASE]
        );
        assert_eq!(world.deploy_for_nova("blue", None), [WRITE]);
    }
}

#[test]
fn an_added_disk_stops_neither_the_operator_nor_a_project_that_skips_it() {
    let mut world = with_added_disk();
    let info = json!({"image_source": "file:///a.raw"});
    world.edit(NodeEdit::InstanceInfo(object(info)));
    assert_eq!(world.work(Verb::Deploy, None), [WRITE]);

    let mut world = with_added_disk();
    let properties = json!({"skip_block_devices": [{"serial": "USED"}]});
    world.edit(NodeEdit::Properties(object(properties)));
    assert_eq!(world.deploy_for_nova("blue", None), [WRITE]);
}

#[test]
fn a_disk_that_is_added_to_a_machine_in_use_is_its_holders() {
    let mut world = World::of_holder(Some("red"), |_| {});
    (world.agent.disks).push(json!({"name": "/dev/sdc", "serial": "NEW", "size": 1_u64 << 40}));
    assert_eq!(world.work(Verb::Rebuild, None), [WRITE]);
    assert_eq!(world.record().holders().former, []);
}
