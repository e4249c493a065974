//! The disk of a plan, against the one that the agent takes.

use super::*;
use baton_model::hardware::RaidInterface;
use baton_model::hardware::root_device::check_hints;
use baton_model::node::provision::ProvisionState;
use proptest::collection::vec;
use proptest::sample::select;

/// Most disks have no whole number of GiB.
const SIZES: [u64; 5] = [
    2 << 30,
    4 << 30,
    447 << 30,
    480_103_981_056,
    1_920_383_410_176,
];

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
            json!({"disks": disks, "node": {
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
            None => disk.entry["name"].clone(),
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
        let warning = plan.warning_after_preview(&state, &node);
        assert_eq!(
            warning.is_some_and(|text| text.contains("do not fit")),
            warns
        );
        assert_eq!(plan.refusal(), None);
    }
}
