//! The disk of a plan, against the one that the agent takes.

use super::*;
use baton_model::disks::keys::OnlyDisk;
use baton_model::disks::{AgentErasure, DiskInventory, ErasureRecord};
use baton_model::disks::{DiskRecord, MachineDisks, Target, Work};
use baton_model::hardware::RaidInterface;
use baton_model::hardware::root_device::check_hints;
use baton_model::hardware::root_device::choice::Choice;
use baton_model::node::provision::ProvisionState;
use proptest::collection::vec;
use proptest::sample::select;

const ROOT_VOLUME: &str = "baton_root_volume";

/// Most disks have no whole number of GiB.
const SIZES: [u64; 5] = [
    2 << 30,
    4 << 30,
    447 << 30,
    480_103_981_056,
    1_920_383_410_176,
];

/// Returns the name of the disk that the conductor gives the agent.
fn named(node: &NodeRecord, target: Target, inventory: &Value) -> Result<String, String> {
    let work = Work {
        target,
        ..Work::default()
    };
    let disks = MachineDisks::of(node, &DiskInventory::of(inventory));
    let plan = disks.disk_plan(work, &DiskInventory::default());
    match plan.image {
        Choice::Disk(disk) if plan.names_image_disk => Ok(disk.path().to_owned()),
        _ => Err(format!("{:?}", plan.stop)),
    }
}

fn disks() -> impl Strategy<Value = Vec<Value>> {
    let model = select(vec![
        json!("PERC H730P Mini"),
        json!("INTEL SSDSC2KB48"),
        json!(""),
        Value::Null,
    ]);
    vec((select(&SIZES[..]), model, any::<[bool; 4]>()), 1..5).prop_map(|all| {
        let disk = |(n, (size, model, [rotates, is_nvme, has_serial, has_wwn])): (
            u8,
            (u64, Value, [bool; 4]),
        )| {
            let name = match is_nvme {
                true => format!("/dev/nvme{n}n1"),
                false => format!("/dev/sd{}", char::from(b'a' + n)),
            };
            json!({
                "name": name, "size": size, "model": model, "rotational": rotates,
                "serial": has_serial.then(|| format!("S3X00{n}")),
                "wwn": has_wwn.then(|| format!("0x600508b1001c4d4{n}a1b2c3d4e5f60718")),
                "hctl": (!is_nvme).then(|| format!("0:2:{n}:0")),
                "by_path": format!("/dev/disk/by-path/pci-0000:3b:00.{n}"),
            })
        };
        (0..).zip(all).map(disk).collect()
    })
}

fn hints() -> impl Strategy<Value = Value> {
    let with = |key: &'static str, operators: &'static [&str], values: &'static [&str]| {
        let hint = move |(operator, value)| (key, json!(format!("{operator}{value}")));
        (select(operators), select(values)).prop_map(hint).boxed()
    };
    let texts = &[
        "",
        "",
        "s== ",
        "s==",
        "s!= ",
        "<in> ",
        "s>= ",
        "<or> none <or> ",
        "== ",
    ];
    let hint = prop_oneof![
        with(
            "size",
            &[
                "",
                "== ",
                "= ",
                ">= ",
                "<=",
                "> ",
                "< ",
                "!= ",
                "<or> 4 <or> "
            ],
            &["4", "447", "448"]
        ),
        with("size", &["<range-in> "], &["[ 400 500 ]"]),
        select(vec![
            ("size", json!(447)),
            ("rotational", json!(true)),
            ("rotational", json!("no"))
        ]),
        with(
            "model",
            texts,
            &[
                "perc h730p mini",
                " PERC H730P Mini ",
                "INTEL",
                "20",
                "None"
            ]
        ),
        with(
            "name",
            texts,
            &[
                "/dev/sda",
                "/DEV/SDB",
                "/dev/nvme1n1",
                "sda",
                "/dev/sda1",
                "/dev/disk/by-id/a"
            ]
        ),
        with(
            "serial",
            texts,
            &[
                "S3X000",
                "s3x001",
                "INTEL_S3X001",
                "3600508b1001c4d40a1b2c3d4e5f60718",
                "S3X"
            ]
        ),
        with(
            "wwn",
            texts,
            &[
                "0x600508b1001c4d40",
                "0x600508B1001C4D41A1B2C3D4E5F60718",
                "0x5000"
            ]
        ),
        with("hctl", texts, &["0:2:1:0", "2:0"]),
        with(
            "by_path",
            texts,
            &["/dev/disk/by-path/pci-0000:3b:00.1", "pci-0000:3b:00.1"]
        ),
    ];
    let valid = |hints: &Value| check_hints(hints).is_ok();
    vec(hint, 0..3)
        .prop_map(|all| all.into_iter().collect())
        .prop_filter("the API refuses it", valid)
}

#[test]
#[ignore = "needs programs"]
fn the_agent_takes_the_disk_of_the_plan() {
    let skipped = vec(
        hints().prop_filter("empty", |hints| *hints != json!({})),
        0..2,
    );
    let raid = prop_oneof![4 => Just(None), 1 => any::<bool>().prop_map(Some)];
    let all = cases((
        disks(),
        hints(),
        prop_oneof![3 => Just(json!({})), 1 => hints()],
        skipped,
        raid,
    ));
    let inputs = all
        .into_iter()
        .map(|(disks, hints, of_instance, mut skipped, is_root)| {
            let mut volume = json!({"raid_level": "1", "size_gb": "MAX", "controller": "software"});
            if is_root == Some(true) {
                // The plan takes the volume for granted, and a skipped disk can prevent it.
                skipped.clear();
                volume["is_root_volume"] = true.into();
            }
            json!({"disks": disks, "creates_raid": true, "node": {
                "uuid": NODE, "instance_info": {"root_device": of_instance},
                "properties": {"root_device": hints, "skip_block_devices": skipped},
                "target_raid_config": {"logical_disks": Vec::from_iter(is_root.map(|_| volume))},
            }})
        });
    let (inputs, mut known, mut wrong) = (Vec::from_iter(inputs), 0, Vec::new());
    for (input, taken) in inputs.iter().zip(judge("disk", inputs.iter().cloned())) {
        let (mut node, fields) = (node(), &input["node"]);
        node.properties = to_json(&fields["properties"]);
        node.instance_info = to_json(&fields["instance_info"]).into();
        node.target_raid_config = to_json(&fields["target_raid_config"]);
        node.interfaces.raid = RaidInterface::Agent;
        let inventory = json!({"inventory": {"disks": input["disks"]}});
        let wanted = Deployment {
            raid: true,
            ..Deployment::default()
        };
        let disk = plan(
            &node,
            vec![object(Kind::Inventory, NODE.0, &inventory)],
            &wanted,
        )
        .1
        .disk;
        let planned = match disk.finding(None) {
            Some(_) => Value::Null,
            None if disk.text.ends_with("unknown") => continue,
            None if disk.text.starts_with("the new RAID") => json!("/dev/md0"),
            None => json!(disk.device.as_ref().map(|device| device.path())),
        };
        wrong.extend((planned != taken).then(|| format!("{}, not {taken}: {input}", disk.text)));
        known += 1;
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(known * 2 > inputs.len(), "only {known} plans name a result");
}

#[test]
#[ignore = "needs programs"]
fn a_refused_plan_fails_in_the_agent_whatever_disks_the_machine_has_today() {
    let (mut inputs, mut plans) = (Vec::new(), Vec::new());
    for (inspected, today, hints) in cases((disks(), disks(), hints())) {
        let (mut node, properties) = (node(), json!({"root_device": hints}));
        (node.provision_state, node.properties) = (ProvisionState::Active, to_json(&properties));
        let inventory = json!({"inventory": {"disks": inspected}});
        let objects = vec![object(Kind::Inventory, NODE.0, &inventory)];
        let plan = plan(&node, objects, &Deployment::default()).1;
        let node = json!({
            "uuid": NODE, "instance_info": {}, "properties": properties,
            "target_raid_config": {"logical_disks": []},
        });
        for disks in [inspected, today] {
            inputs.push(json!({"disks": disks, "node": node}));
            plans.push((plan.refusal().cloned(), plan.disk.finding(None).is_some()));
        }
    }
    let (mut refused, mut work_despite_warning) = (0, 0);
    let results = judge("disk", inputs.iter().cloned());
    for ((input, (refusal, has_finding)), taken) in inputs.iter().zip(plans).zip(results) {
        if let Some(refusal) = refusal {
            assert!(taken.is_null(), "{refusal}, but it takes {taken}: {input}");
            refused += 1;
        }
        work_despite_warning += usize::from(has_finding && !taken.is_null());
    }
    assert!(
        refused > 0 && work_despite_warning > 0,
        "{refused} refusals, {work_despite_warning} warnings"
    );
}

#[test]
fn an_image_that_does_not_fit_the_inspected_disk_gets_a_warning() {
    let disk = |name| json!({"name": name, "serial": "A", "size": 5_u64 << 30});
    for (name, state, gib, warns) in [
        ("/dev/sda", ProvisionState::Active, 4, false),
        // The config drive needs room too.
        ("/dev/sda", ProvisionState::Active, 5, true),
        ("/dev/sda", ProvisionState::Available, 5, true),
        // A BMC lists drives, and Linux may see a larger volume.
        ("Disk 1", ProvisionState::Active, 5, true),
    ] {
        let (mut node, mut wanted) = (node(), Deployment::default());
        (node.provision_state, wanted.facts.bytes) = (state, Some(gib << 30));
        let inventory = json!({"inventory": {"disks": [disk(name)]}});
        let (state, plan) = plan(
            &node,
            vec![object(Kind::Inventory, NODE.0, &inventory)],
            &wanted,
        );
        let warning = plan.warning_after_preview(&state, &node, &wanted);
        assert_eq!(
            warning.is_some_and(|text| text.contains("do not fit")),
            warns
        );
        assert_eq!(plan.refusal(), None);
    }
}

/// Creating it again would delete the arrays that a user has made.
#[test]
fn a_software_raid_is_created_again_only_after_a_cleaning_and_without_a_hint() {
    let root = json!({"raid_level": "1", "size_gb": 500, "controller": "software", "is_root_volume": true});
    let (mut node, config) = (node(), to_json(&json!({"logical_disks": [root]})));
    node.interfaces.raid = RaidInterface::Agent;
    (node.target_raid_config, node.raid_config) = (config.clone(), config);
    let wanted = Deployment {
        raid: true,
        ..Deployment::default()
    };
    let steps = |node: &NodeRecord, arrays| {
        let plan = Plan::new(&crate::empty_state(), node, &wanted, arrays);
        plan.arguments.get("deploy_steps").map(Value::to_string)
    };
    assert!(steps(&node, Arrays::Kept).unwrap().contains(ROOT_VOLUME));
    assert!(!steps(&node, Arrays::Erased).unwrap().contains(ROOT_VOLUME));
    node.properties = to_json(&json!({"root_device": {"name": "/dev/md0"}}));
    assert_eq!(steps(&node, Arrays::Kept), None);
    assert_eq!(steps(&node, Arrays::Erased), None);
}

#[test]
fn the_arrays_of_a_free_machine_have_no_data_only_after_an_erasure() {
    let mut node = node();
    node.provision_state = ProvisionState::Available;
    assert_eq!(Arrays::expected(&node, Provided::default()), Arrays::Kept);
    let report = AgentErasure {
        inventory: DiskInventory::of_list(&json!([{"name": "/dev/sda"}, {"name": "/dev/sdb"}])),
        ..AgentErasure::default()
    };
    for (erased, expected) in [
        ("/dev/sda /dev/sdb", Arrays::Erased),
        ("/dev/sda", Arrays::Kept),
    ] {
        let report = AgentErasure {
            handled: Some(erased.split(' ').map(Into::into).collect()),
            ..report.clone()
        };
        node.disks = Some(Arc::new(DiskRecord {
            erasure: Some(ErasureRecord::of(&node, &report, true).0),
            ..DiskRecord::default()
        }));
        assert_eq!(Arrays::expected(&node, Provided::default()), expected);
    }
}

#[test]
#[ignore = "needs programs"]
fn each_of_two_deployments_writes_the_root_volume() {
    let mut inputs = Vec::new();
    for (mut disks, [has_data_volume, is_cleaned, has_option]) in
        cases((disks(), any::<[bool; 3]>()))
    {
        let root = json!({"raid_level": "1", "size_gb": 500, "controller": "software", "is_root_volume": true});
        let data = json!({"raid_level": "0", "size_gb": "MAX", "controller": "software"});
        let volumes = Vec::from_iter([root].into_iter().chain(has_data_volume.then_some(data)));
        let (mut node, config) = (node(), json!({"logical_disks": volumes}));
        (node.interfaces.raid, node.target_raid_config) = (RaidInterface::Agent, to_json(&config));
        disks.push(json!({
            "name": "/dev/md0", "size": 500_u64 << 30, "model": "", "rotational": false, "serial": null, "wwn": null,
        }));
        let arrays = if is_cleaned {
            Arrays::Erased
        } else {
            Arrays::Kept
        };
        for (is_first, raid) in [(true, true), (false, has_option)] {
            let wanted = Deployment {
                raid,
                ..Deployment::default()
            };
            let plan = Plan::new(&crate::empty_state(), &node, &wanted, arrays);
            let steps = plan.arguments.get("deploy_steps").map(Value::to_string);
            let keeps_root = steps.as_ref().is_some_and(|all| all.contains(ROOT_VOLUME));
            let creates_raid = steps.is_some() && !keeps_root;
            assert_eq!(steps.is_some(), raid, "{config} {arrays:?}");
            assert_eq!(keeps_root, raid && !is_first && !is_cleaned);
            // The conductor names the array that it has found.
            let hints = (!creates_raid).then(|| {
                let inventory = json!({"disks": disks});
                let target = if keeps_root {
                    Target::Only(OnlyDisk::RootVolume)
                } else {
                    Target::Usual
                };
                json!({"name": named(&node, target, &inventory).unwrap()})
            });
            inputs.push(json!({"disks": disks, "creates_raid": creates_raid, "node": {
                "uuid": NODE, "instance_info": {"root_device": hints}, "properties": {}, "target_raid_config": config,
            }}));
            assert_eq!(plan.disk.finding(None), None);
            node.raid_config = to_json(&config);
        }
    }
    for (input, taken) in inputs.iter().zip(judge("disk", inputs.iter().cloned())) {
        assert_eq!(taken, "/dev/md0", "{input}");
    }
}

#[test]
#[ignore = "needs programs"]
fn a_reinstallation_writes_the_same_disk_under_another_name_or_none() {
    let (mut inputs, mut expected) = (Vec::new(), Vec::new());
    for (before, hints, at, shift) in cases((disks(), hints(), 0..4_usize, 0..4_usize)) {
        let (mut node, at) = (node(), at % before.len());
        let name = before[at]["name"].as_str().unwrap();
        let system = DiskInventory::of_list(&json!(before)).as_system_disk(name);
        node.disks = Some(Arc::new(DiskRecord {
            system,
            ..DiskRecord::default()
        }));
        let mut after = before.clone();
        for (number, disk) in after.iter_mut().enumerate() {
            disk["name"] = before[(number + shift) % before.len()]["name"].clone();
        }
        let inventory = json!({"disks": after});
        let is_identified = after[at]["serial"].is_string() || after[at]["wwn"].is_string();
        match named(&node, Target::Only(OnlyDisk::System), &inventory) {
            Ok(disk) => inputs.push(json!({"disks": after, "node": {
                "uuid": NODE, "instance_info": {"root_device": {"name": disk}},
                "properties": {"root_device": hints}, "target_raid_config": {"logical_disks": []},
            }})),
            Err(cause) => {
                assert!(!is_identified, "{cause}: {inventory}");
                continue;
            }
        }
        expected.push(after[at]["name"].clone());
    }
    assert_eq!(judge("disk", inputs.into_iter()), expected);
}

#[test]
fn keeping_data_is_refused_unless_a_hint_or_an_inspection_shows_an_unrecorded_system() {
    for (serials, hints, refuses, warns) in [
        ("A", json!({}), false, false),
        ("A B", json!({}), true, true),
        ("A B", json!({"serial": "B"}), false, false),
        ("A B", json!({"size": 9}), true, true),
        // The inspection can be older than this disk.
        ("A B", json!({"serial": "NEW"}), false, true),
        ("", json!({"serial": "A"}), false, true),
        // Its only disk can be a data disk that has outlived the system's.
        ("", json!({}), true, true),
    ] {
        let disk = |serial| json!({"name": format!("/dev/sd{serial}"), "serial": serial, "size": 9_u64 << 30});
        let inventory =
            json!({"inventory": {"disks": Vec::from_iter(serials.split_whitespace().map(disk))}});
        let mut node = node();
        (node.provision_state, node.properties) = (
            ProvisionState::Active,
            to_json(&json!({"root_device": hints})),
        );
        let wanted = Deployment {
            keeps_data: true,
            ..Deployment::default()
        };
        let plan = plan(
            &node,
            vec![object(Kind::Inventory, NODE.0, &inventory)],
            &wanted,
        )
        .1;
        let found = (plan.refusal().is_some(), plan.disk.finding(None).is_some());
        assert_eq!(found, (refuses, warns), "{serials} {hints}");
    }
}

#[test]
fn the_hint_of_a_link_gets_a_warning_until_an_inspection_shows_its_disk() {
    const WWN: &str = "0x600a098038303053453f463045727a41";
    let disk =
        json!({"name": "/dev/sda", "size": 1_u64 << 40, "wwn": WWN, "wwn_with_extension": WWN});
    for (key, disks, warns) in [
        ("wwn_with_extension", json!([]), true),
        ("wwn_with_extension", json!([disk]), false),
        ("wwn", json!([]), false),
    ] {
        let mut node = node();
        node.properties = to_json(&json!({"root_device": {key: WWN}}));
        let inventory = object(
            Kind::Inventory,
            NODE.0,
            &json!({"inventory": {"disks": disks}}),
        );
        let plan = plan(&node, vec![inventory], &Deployment::default()).1;
        let found = plan
            .findings
            .iter()
            .any(|one| one.cause.contains("several paths"));
        assert_eq!((found, plan.refusal()), (warns, None), "{key} {disks}");
    }
}

#[test]
fn keeping_data_is_refused_if_a_deploy_template_would_erase_it() {
    for (interface, step, priority, refuses, warns) in [
        ("deploy", "erase_devices_metadata", 90, true, true),
        ("deploy", "erase_devices_express", 90, true, true),
        ("raid", "apply_configuration", 90, true, true),
        ("deploy", "site_step", 50, false, true),
        ("deploy", "erase_devices", 0, false, false),
        ("bios", "apply_configuration", 110, false, false),
    ] {
        let steps = json!([{"interface": interface, "step": step, "priority": priority}]);
        let template = Stored::Object(Arc::new(Object {
            name: Some("CUSTOM_A".into()),
            body: to_json(&json!({"name": "CUSTOM_A", "steps": steps})).into(),
            ..Object::new(Kind::DeployTemplate, NODE.0, WallMs(0))
        }));
        let mut node = node();
        node.instance_info =
            to_json(&json!({"traits": ["CUSTOM_A"], "root_device": {"serial": "A"}})).into();
        let wanted = Deployment {
            keeps_data: true,
            ..Deployment::default()
        };
        let plan = plan(&node, vec![template], &wanted).1;
        let is_found = plan
            .findings
            .iter()
            .any(|one| one.cause.contains("deploy template"));
        assert_eq!(
            (plan.refusal().is_some(), is_found),
            (refuses, warns),
            "{step}"
        );
    }
}

#[test]
fn the_preview_names_the_members_of_a_mirror_and_only_an_unnamed_one_has_a_limit() {
    let mirror = |serials: &str| {
        let members = Vec::from_iter(serials.chars().map(|serial| json!({"serial": serial})));
        let volume = json!({"raid_level": "1", "controller": "software", "is_root_volume": true, "physical_disks": members});
        to_json(&json!({"logical_disks": [volume]}))
    };
    for (target, made, limit, text) in [
        ("", None, Some(2), "on all disks"),
        ("AB", None, None, "on serial=A, serial=B"),
        ("", Some("ABC"), Some(3), "on all disks"),
    ] {
        let mut node = node();
        (node.interfaces.raid, node.target_raid_config) = (RaidInterface::Agent, mirror(target));
        node.raid_config = made.map(mirror).unwrap_or_default();
        let wanted = Deployment {
            raid: true,
            ..Deployment::default()
        };
        let plan = Plan::new(&crate::empty_state(), &node, &wanted, Arrays::Erased);
        let steps = plan.arguments["deploy_steps"].as_array().unwrap();
        assert_eq!(baton_model::disks::keys::mirror_disks_max(steps), limit);
        assert!(plan.disk.text.ends_with(text), "{}", plan.disk.text);
    }
}
