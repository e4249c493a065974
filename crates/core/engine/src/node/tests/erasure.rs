//! Tests of the steps around an erasure, and of the disks that it has to find.

use super::deployment::object;
use super::*;
use baton_model::disks::DiskInventory;
use baton_model::node::protection::ProtectionKind::Erasure;
use baton_model::node::ramdisk::Ramdisk;
use serde_json::json;

pub(super) const METADATA: &str = "deploy.erase_devices_metadata";
pub(super) const ERASE: &str = "deploy.erase_devices";
pub(super) const DELETE: &str = "raid.delete_configuration";
pub(super) const CREATE: &str = "raid.create_configuration";

impl World {
    /// Returns a machine with two disks that has been deployed. Its BMC has RAID steps too.
    pub(super) fn with_disks(edit: impl FnOnce(&mut NodeRecord)) -> Self {
        let mut world = Self::deployable(|node| {
            node.interfaces.raid = "redfish".into();
            edit(node);
        });
        world.settings.automated_clean = true;
        let disk = |name, serial| json!({"name": name, "serial": serial});
        world.agent.disks = vec![disk("/dev/sda", "A"), disk("/dev/sdb", "B")];
        world.agent.offers =
            vec![json!({"interface": "raid", "step": "delete_configuration", "priority": 0})];
        world.work(Verb::Deploy, None);
        assert_eq!(
            world.state(),
            ProvisionState::Active,
            "{}",
            world.last_error()
        );
        world
    }

    /// Runs a verb to its end, and returns the agent's steps. Another conductor takes over at the
    /// given second. `Clean` erases the disks.
    pub(super) fn work(&mut self, verb: Verb, takeover: Option<u32>) -> Vec<String> {
        let arguments = match verb {
            Verb::Clean => {
                json!({"clean_steps": [{"interface": "deploy", "step": "erase_devices"}]})
            }
            _ => json!({}),
        };
        self.work_with(verb, arguments, takeover)
    }

    pub(super) fn work_with(
        &mut self,
        verb: Verb,
        arguments: serde_json::Value,
        takeover: Option<u32>,
    ) -> Vec<String> {
        assert_eq!(
            self.verb(verb, arguments),
            Ok(NodeResponse::Accepted),
            "{verb:?}"
        );
        self.run_work(takeover)
    }

    pub(super) fn run_work(&mut self, takeover: Option<u32>) -> Vec<String> {
        for second in 0..if self.agent.array_lives.is_some() || self.agent.spared.is_some() {
            900
        } else {
            300
        } {
            if takeover == Some(second) {
                self.advance(Duration::from_secs(1));
                self.rebuild();
            } else {
                self.pass_second();
            }
        }
        self.agent.earlier = 0;
        std::mem::take(&mut self.agent.done)
    }

    /// Lets a second pass, after which an agent that has just booted sends its first heartbeat.
    pub(super) fn pass_second(&mut self) {
        self.advance(Duration::from_secs(1));
        let is_silent = Ramdisk::of(self.record()).is_some_and(|ramdisk| ramdisk.url.is_none());
        if is_silent && self.state().is_waiting() {
            self.send_heartbeat();
        }
    }

    pub(super) fn repair_cleaning(&mut self) {
        assert_eq!(self.state(), ProvisionState::CleanFailed);
        self.agent.fails = None;
        self.edit(NodeEdit::Maintenance {
            on: false,
            reason: None,
        });
        self.work(Verb::Manage, None);
    }

    pub(super) fn owe_erasure(&mut self) {
        self.edit(NodeEdit::Protect((Erasure, None)));
    }

    pub(super) fn rows_with(&self, text: &str) -> usize {
        self.history()
            .iter()
            .filter(|(_, event)| event.contains(text))
            .count()
    }
}

pub(super) fn software_raid(node: &mut NodeRecord) {
    let volume = json!({"size_gb": "MAX", "raid_level": "1", "controller": "software"});
    node.raid_config = object(json!({"logical_disks": [volume]}));
    node.properties = object(json!({"root_device": {"name": "/dev/md0"}}));
}

#[test]
fn an_owed_erasure_takes_a_software_raid_apart_and_creates_it_again_despite_a_takeover() {
    for takeover in (0..180).step_by(13) {
        for is_automated in [true, false] {
            let mut world = World::with_disks(|node| {
                software_raid(node);
                node.automated_clean = Some(is_automated);
            });
            world.owe_erasure();
            let mut steps = world.work(Verb::Delete, Some(takeover));
            if !is_automated {
                steps = world.work(Verb::Clean, Some(takeover));
            }
            let expected = &[METADATA, DELETE, ERASE, CREATE][usize::from(!is_automated)..];
            assert_eq!(steps, expected, "{takeover} s: {}", world.last_error());
            let node = world.record();
            assert!(!node.is_protected_by(Erasure) && !node.raid_config.is_empty());
            assert_eq!(node.properties.to_map()["root_device"]["name"], "/dev/md0");
            assert_eq!(world.rows_with("serial number B"), 1);
            assert!(
                !world
                    .commands
                    .iter()
                    .any(|one| matches!(one, BmcCommand::Job(_)))
            );
        }
    }
}

#[test]
fn the_agent_boots_again_if_a_hint_names_the_new_array_as_the_kernel_does() {
    for (name, keeps_agent) in [("/dev/md0", true), ("/dev/md127", false)] {
        let mut world = World::with_disks(software_raid);
        let properties = object(json!({"root_device": {"name": name}}));
        world.edit(NodeEdit::Properties(properties));
        world.settings.fast_track = Some(Duration::from_secs(300));
        let steps = world.work(Verb::Delete, None);
        assert_eq!(steps, [METADATA, DELETE, ERASE, CREATE]);
        assert_eq!(world.state(), ProvisionState::Available);
        assert_eq!(Ramdisk::of(world.record()).is_some(), keeps_agent, "{name}");
    }
}

#[test]
fn a_deployment_boots_again_if_the_running_agent_may_prefer_a_root_volume_to_the_hint() {
    for (hint, keeps_agent) in [
        (json!({"name": "/dev/md0"}), true),
        (json!({"size": ">= 100"}), true),
        (json!({"serial": "B"}), false),
    ] {
        let mut world = World::with_disks(|node| {
            let root = json!({"raid_level": "1", "controller": "software", "is_root_volume": true});
            node.raid_config = object(json!({"logical_disks": [root]}));
        });
        world.settings.fast_track = Some(Duration::from_secs(3600));
        let info = world.record().instance_info.summary_map();
        // An agent that stays goes on counting its steps.
        world.agent.done = world.work(Verb::Delete, None);
        world.edit(NodeEdit::InstanceInfo(Json::from_map(&info)));
        world.edit(NodeEdit::Properties(object(json!({"root_device": hint}))));
        let token = |world: &World| Ramdisk::of(world.record()).map(|one| one.token().to_owned());
        let former = token(&world).expect("the agent runs");
        assert_eq!(
            world.verb(Verb::Deploy, json!({})),
            Ok(NodeResponse::Accepted)
        );
        world.advance(Duration::from_secs(1));
        assert_eq!(token(&world) == Some(former), keeps_agent, "{hint}");
    }
}

#[test]
fn a_disk_that_a_site_leaves_out_repeats_and_fails_only_an_owed_erasure() {
    let mut world = World::with_disks(|_| {});
    world.agent.spared = Some("/dev/sdb");
    assert_eq!(world.work(Verb::Delete, None), [METADATA, DELETE, ERASE]);
    assert_eq!(world.state(), ProvisionState::Available);

    let mut world = World::with_disks(|_| {});
    world.agent.spared = Some("/dev/sdb");
    world.owe_erasure();
    let steps = world.work(Verb::Delete, None);
    assert_eq!(steps, [METADATA, DELETE, ERASE, DELETE, ERASE]);
    assert_eq!(world.state(), ProvisionState::CleanFailed);
}

#[test]
fn only_an_erasure_without_skipped_disks_takes_a_raid_apart() {
    let mut world = World::with_disks(software_raid);
    assert_eq!(
        world.work(Verb::Delete, None),
        [METADATA, DELETE, ERASE, CREATE]
    );
    let mut world = World::with_disks(software_raid);
    world.settings.clean_priorities = [(ERASE.into(), 0)].into();
    assert_eq!(world.work(Verb::Delete, None), [METADATA]);
    let mut world = World::with_disks(|node| {
        node.properties = object(json!({"skip_block_devices": [{"serial": "B"}]}));
    });
    world.owe_erasure();
    assert_eq!(world.work(Verb::Delete, None), [METADATA, ERASE]);
    assert_eq!(world.state(), ProvisionState::Available);
    assert_eq!(world.rows_with("member of a software RAID"), 1);
}

#[test]
fn the_raid_steps_of_a_site_run_only_if_they_have_made_software_raid() {
    for (controller, expected) in [
        (Some("software"), &[METADATA, DELETE, ERASE, CREATE][..]),
        (Some("c0"), &[METADATA, ERASE]),
        (None, &[METADATA, ERASE]),
    ] {
        let volumes = Vec::from_iter(controller.map(|id| json!({"controller": id})));
        let config = object(json!({"logical_disks": volumes}));
        let mut world = World::with_disks(|node| node.raid_config = config);
        world.agent.has_own_raid_steps = true;
        world.owe_erasure();
        assert_eq!(world.work(Verb::Delete, None), expected);
    }
}

#[test]
fn an_erasure_stays_owed_if_the_raid_step_of_a_site_deletes_an_unknown_volume() {
    let mut world = World::with_disks(software_raid);
    world.agent.has_own_raid_steps = true;
    let volume = json!({"name": "/dev/sdc", "serial": "V", "model": "RAID volume"});
    world.agent.disks.push(volume);
    world.owe_erasure();
    world.work(Verb::Delete, None);
    assert!(
        world
            .last_error()
            .contains("2 of 3 disks, but not /dev/sdc")
    );
    assert!(world.record().is_protected_by(Erasure));
}

#[test]
fn an_erasure_stays_owed_until_the_raid_is_there_again() {
    let mut world = World::with_disks(software_raid);
    world.owe_erasure();
    world.agent.fails = Some(CREATE);
    world.work(Verb::Delete, None);
    world.repair_cleaning();
    assert_eq!(world.work(Verb::Clean, None), [DELETE, ERASE, CREATE]);
    assert!(!world.record().is_protected_by(Erasure));
}

#[test]
fn the_cleaning_after_an_erasure_does_not_erase_again_but_the_next_one_does() {
    let mut world = World::with_disks(|_| {});
    world.work(Verb::Delete, None);
    world.work(Verb::Manage, None);
    world.owe_erasure();
    assert_eq!(world.work(Verb::Clean, None), [DELETE, ERASE]);
    assert_eq!(world.work(Verb::Provide, None), [METADATA]);
    world.work(Verb::Manage, None);
    assert_eq!(world.work(Verb::Provide, None), [METADATA, DELETE, ERASE]);
}

#[test]
fn a_missing_disk_fails_an_owed_erasure_until_an_operator_waives_it() {
    let mut world = World::with_disks(|_| {});
    world.agent.disks.pop();
    world.owe_erasure();
    world.work(Verb::Delete, None);
    for is_waived in [false, true] {
        assert_eq!(world.state(), ProvisionState::CleanFailed);
        assert!(
            world
                .last_error()
                .contains("1 of 2 disks, but not /dev/sdb (serial number B)")
        );
        assert!(world.record().is_protected_by(Erasure));
        world.edit(NodeEdit::Maintenance {
            on: false,
            reason: None,
        });
        world.work(Verb::Manage, None);
        if is_waived {
            world.edit(NodeEdit::Lift(Erasure));
            world.owe_erasure();
        }
        world.work(Verb::Clean, None);
    }
    assert_eq!(
        world.state(),
        ProvisionState::Manageable,
        "{}",
        world.last_error()
    );
    assert!(!world.record().is_protected_by(Erasure));
}

#[test]
fn a_missing_disk_is_only_noted_in_an_ordinary_cleaning_which_lowers_no_count() {
    for priority in [0, 10] {
        let mut world = World::with_disks(|_| {});
        world.settings.clean_priorities = [(ERASE.into(), priority)].into();
        world.agent.disks.pop();
        world.work(Verb::Delete, None);
        assert_eq!(world.state(), ProvisionState::Available);
        assert_eq!(world.rows_with("1 of 2 disks"), 1);
        assert_eq!(world.record().disks.as_ref().expect("known").known.len(), 2);
    }
}

#[test]
fn an_array_that_the_agent_cannot_delete_is_erased_and_gone_in_a_new_boot() {
    let rounds = [METADATA, DELETE, ERASE, DELETE, ERASE];
    let cases = [(true, 1), (false, 1), (false, u32::MAX)];
    for takeover in (0..330).step_by(47) {
        for (is_owed, lives) in cases {
            let mut world = World::with_disks(software_raid);
            world.agent.disks.push(json!({"name": "/dev/md127"}));
            world.agent.array_lives = Some(lives);
            if is_owed {
                world.owe_erasure();
            }
            let mut expected = rounds.to_vec();
            expected.extend((lives == 1).then_some(CREATE));
            let steps = world.work(Verb::Delete, Some(takeover));
            assert_eq!(steps, expected, "{takeover} s: {}", world.last_error());
            assert_eq!(world.state(), ProvisionState::Available);
            let record = world.record().last_erasure().expect("a record");
            assert_eq!(record.warnings.is_empty(), lives == 1);
        }
    }
}

#[test]
fn only_an_owed_erasure_gives_up_a_root_mirror_that_cannot_return() {
    for (is_recorded, is_owed) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut world = World::with_disks(|node| {
            let members = json!([{"serial": "A"}, {"serial": "GONE"}]);
            let volume = json!({"controller": "software", "physical_disks": members});
            if is_recorded {
                node.raid_config = object(json!({"logical_disks": [volume]}));
            }
            node.properties = object(json!({"root_device": {"name": "<in> /dev/"}}));
        });
        world.agent.disks.insert(0, json!({"name": "/dev/md127"}));
        if is_owed {
            world.owe_erasure();
        }
        let steps = world.work(Verb::Delete, None);
        assert_eq!(world.state(), ProvisionState::Available);
        assert!(steps.contains(&ERASE.into()) && !steps.contains(&CREATE.into()));
        assert_eq!(steps.contains(&DELETE.into()), is_owed);
        let has_config = !world.record().raid_config.is_empty();
        assert_eq!(has_config, is_recorded && !is_owed);
        let warnings = world.rows_with("was not created again");
        assert_eq!(warnings, usize::from(is_recorded && is_owed));
    }
}

#[test]
fn the_record_of_a_mirror_follows_a_replacement_that_a_deployment_has_seen() {
    let mut world = World::with_disks(software_raid);
    world.work(Verb::Delete, None);
    world.agent.disks[1]["serial"] = "NEW".into();
    world.edit(NodeEdit::InstanceInfo(object(
        json!({"image_source": "file:///a.raw"}),
    )));
    world.work(Verb::Deploy, None);
    assert!(world.record().raid_config.text().contains("NEW"));
    assert!(world.work(Verb::Delete, None).contains(&CREATE.into()));
}

/// Any RAID steps can leave an array.
#[test]
fn an_erasure_stays_owed_if_a_software_raid_is_left() {
    for (has_own_raid_steps, skips_disks) in [(true, false), (false, false), (false, true)] {
        let mut world = World::with_disks(|node| {
            software_raid(node);
            if skips_disks {
                node.properties = object(json!({"skip_block_devices": [{"serial": "B"}]}));
            }
        });
        world.agent.has_own_raid_steps = has_own_raid_steps;
        world.agent.disks.push(json!({"name": "/dev/md127"}));
        world.agent.array_lives = Some(u32::MAX);
        world.owe_erasure();
        world.work(Verb::Delete, None);
        assert_eq!(world.record().is_protected_by(Erasure), !skips_disks);
        let has_failed = world
            .last_error()
            .contains("/dev/md127 was not taken apart");
        assert_eq!(has_failed, !skips_disks);
    }
}

#[test]
fn a_cleaning_erases_no_system_for_an_image_that_cannot_be_written() {
    const NEXT_IMAGE: &str = "baton_next_image";
    for (serial, stops) in [("TYPO", true), ("A", false)] {
        let mut world = World::with_disks(|_| {});
        let properties = object(json!({"root_device": {"serial": serial}}));
        world.edit(NodeEdit::Properties(properties));
        let steps = world.work_with(Verb::Delete, json!({NEXT_IMAGE: 1}), Some(3));
        let found = (steps.is_empty(), world.record().has_intact_system);
        assert_eq!(found, (stops, stops), "{}", world.last_error());
        if stops {
            assert!(world.last_error().contains("baton adopt"));
            assert!(!world.record().maintenance);
            // A release writes no image.
            world.work(Verb::Manage, None);
            world.work(Verb::Provide, None);
        }
        assert_eq!(world.state(), ProvisionState::Available);
        // A second run of the command finishes the machine, also if it has an allocation.
        assert_eq!(world.record().expects_image(), !stops);
    }
}

#[test]
fn an_erasure_beside_a_kept_remote_disk_deletes_no_raid_and_fails_if_an_array_stays() {
    for has_array in [false, true] {
        let mut world = World::with_disks(|_| {});
        let lun = json!({"name": "/dev/sdc", "serial": "LUN", "tran": "fc"});
        world.agent.shared = Some(lun.clone());
        world.agent.disks.push(lun);
        (world.agent.disks).extend(has_array.then(|| json!({"name": "/dev/md0"})));
        world.owe_erasure();
        assert_eq!(world.work(Verb::Delete, None), [METADATA, ERASE]);
        let is_owed = world.record().is_protected_by(Erasure);
        assert_eq!(is_owed, has_array, "{}", world.last_error());
        assert!(world.rows_with("which other has shown too") > 0);
    }
}

#[test]
fn an_erasure_runs_although_a_recorded_member_of_the_mirror_is_skipped() {
    let mut world = World::with_disks(software_raid);
    world.agent.disks.push(json!({"name": "/dev/md127"}));
    world.agent.lsblk = r#"KNAME="sda" FSTYPE="linux_raid_member"
KNAME="sdb""#;
    let skipped = json!({"skip_block_devices": [{"serial": "B"}]});
    world.edit(NodeEdit::Properties(object(skipped)));
    world.owe_erasure();
    assert_eq!(world.work(Verb::Delete, None), [METADATA, DELETE, ERASE]);
}

#[test]
fn a_volume_is_missed_also_after_others_were_merged() {
    let volume = |(name, size): (&str, u64)| json!({"name": format!("/dev/sd{name}"), "serial": "C", "wwn": name, "size": size});
    let mut world = World::with_disks(|_| {});
    for sizes in [
        &[("a", 5), ("b", 5), ("c", 2), ("d", 2)][..],
        &[("a", 5), ("b", 5), ("e", 4)],
    ] {
        world.agent.disks = sizes.iter().copied().map(volume).collect();
        world.work(Verb::Rebuild, None);
    }
    world.agent.disks.remove(0);
    world.owe_erasure();
    world.work(Verb::Delete, None);
    assert!(world.last_error().contains("2 of 3 disks"));
}

#[test]
fn a_second_lost_volume_fails_an_erasure_after_a_deployment_has_accepted_the_first() {
    let mut world = World::with_disks(|_| {});
    let volume = |name, wwn| json!({"name": name, "serial": "CONTROLLER", "wwn": wwn});
    world.agent.disks = vec![
        volume("/dev/sda", "0x1"),
        volume("/dev/sdb", "0x2"),
        volume("/dev/sdc", "0x3"),
    ];
    for _ in 0..2 {
        world.work(Verb::Rebuild, None);
        world.agent.disks.pop();
    }
    world.owe_erasure();
    world.work(Verb::Delete, None);
    assert!(world.last_error().contains("1 of 2 disks"));
}

#[test]
fn an_unnamed_mirror_of_three_disks_stops_a_deployment_and_the_cleaning_before_it() {
    use baton_model::disks::keys::{NextImage, write_image_step};
    for (count, limit, stops) in [(3, Some(2), true), (2, Some(2), false), (3, None, false)] {
        let machine = || {
            let mut world = World::with_disks(|_| {});
            // The cleaning keeps this LUN, and the deployment would take it.
            let lun = json!({"name": "/dev/sdc", "tran": "fc"});
            (world.agent.disks).extend((count == 3).then_some(lun));
            world
        };
        let mut arguments = serde_json::Map::new();
        NextImage {
            has_mirror: false,
            cards: Vec::new(),
            needs: None,
            mirror_disks_max: limit,
        }
        .add_to(&mut arguments);
        let steps = machine().work_with(Verb::Delete, arguments.into(), None);
        assert_eq!(steps.is_empty(), stops);

        let mut world = machine();
        let config = json!({"logical_disks": [{"controller": "software"}]});
        let raid = json!({"interface": "raid", "step": "apply_configuration", "priority": 90, "args": {"raid_config": config}});
        (world.agent.offers).push(json!({"interface": "raid", "step": "apply_configuration"}));
        let steps = json!({"deploy_steps": [raid, write_image_step(None, limit)]});
        let steps = world.work_with(Verb::Rebuild, steps, None);
        assert_eq!(steps.is_empty(), stops, "{}", world.last_error());
        assert_eq!(world.last_error().contains("all 3 disks"), stops);
    }
}

#[test]
fn a_rebuild_records_the_replacement_of_its_disk_despite_a_takeover() {
    for takeover in (0..60).step_by(7) {
        let disk =
            |serial: &str| json!({"name": "/dev/sda", "serial": serial, "size": 9_u64 << 30});
        let mut world = World::with_disks(|_| {});
        let lost = DiskInventory::of_list(&json!([disk("A")])).as_system_disk("/dev/sda");
        world.act(vec![NodeChange::SystemDisk(lost.map(Box::new))]);
        world.agent.disks[0] = disk("NEW");
        world.work(Verb::Rebuild, Some(takeover));
        let serial = world
            .record()
            .system_disk()
            .map(|system| &*system.disk.serial);
        assert_eq!(serial, Some("NEW"), "{takeover} s");
    }
}
