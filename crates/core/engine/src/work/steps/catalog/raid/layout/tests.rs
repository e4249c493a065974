//! Examples of layouts, and the fixtures of the other tests of layouts.

use super::super::disk::LEVELS;
use super::parse_args;
use baton_model::ids::{NodeId, WallMs};
use baton_model::machine::{Controller, Drive, Job, SizeRule, Volume};
use baton_model::node::record::NodeRecord;
use serde_json::{Value, json};

pub(super) const GIB: u64 = 1 << 30;

pub(super) fn drive(controller: usize, number: usize, gib: u64, media: &str) -> Drive {
    Drive {
        id: format!("d{number}").into(),
        path: format!("/c{controller}/d{number}").into(),
        bytes: gib * GIB,
        media: media.into(),
        protocol: "SAS".into(),
        ..Drive::default()
    }
}

pub(super) fn controller(number: usize, drives: Vec<Drive>) -> Controller {
    Controller {
        id: format!("c{number}").into(),
        collection: format!("/c{number}/volumes").into(),
        types: LEVELS.iter().map(|level| level.1.into()).collect(),
        drives,
        ..Controller::default()
    }
}

pub(super) fn jobs(
    step: &str,
    args: Value,
    controllers: &[Controller],
) -> Result<Vec<Job>, String> {
    let node = NodeRecord::new(NodeId(uuid::Uuid::nil()), "redfish".into(), WallMs(0));
    parse_args(&node, &json!({"step": step, "args": args}))?.jobs(controllers)
}

/// Returns the jobs for these logical disks. Each new volume is named after the index of its
/// logical disk.
pub(super) fn plan(
    disks: &[Value],
    deletes: bool,
    controllers: &[Controller],
) -> Result<Vec<Job>, String> {
    let mut disks = disks.to_vec();
    for (n, disk) in disks.iter_mut().enumerate() {
        disk["volume_name"] = n.to_string().into();
    }
    let args = json!({"raid_config": {"logical_disks": disks}, "create_nonroot_volumes": true, "delete_existing": deletes});
    jobs("apply_configuration", args, controllers)
}

/// Returns a controller with SSDs of these sizes, and with a mirror on each of its first `mirrors`
/// pairs of disks.
fn hardware(number: usize, sizes: &[u64], mirrors: usize) -> Controller {
    let drives = sizes.iter().enumerate();
    let drives = drives.map(|(n, gib)| drive(number, n, *gib, "SSD"));
    let mut found = controller(number, drives.collect());
    for (n, pair) in found.drives.chunks(2).take(mirrors).enumerate() {
        found.volumes.push(Volume {
            id: format!("v{n}").into(),
            path: format!("/c{number}/v{n}").into(),
            raid_type: "RAID1".into(),
            drives: pair.iter().map(|drive| drive.path.clone()).collect(),
            ..Volume::default()
        });
    }
    found
}

fn mirror(size: impl Into<Value>, mut more: Value) -> Value {
    more["raid_level"] = "1".into();
    more["size_gb"] = size.into();
    more
}

/// Describes jobs as `-VOLUME` and `DISKS=GIB`, or returns the error.
fn short(jobs: Result<Vec<Job>, String>) -> String {
    let describe = |job: &Job| match job {
        Job::DeleteVolume { path, .. } => format!("-{path}"),
        Job::CreateVolume(new) => {
            let size = new
                .bytes
                .map_or("all".into(), |bytes| (bytes / GIB).to_string());
            format!("{}={size}", new.drives.concat())
        }
        other => panic!("{other:?}"),
    };
    jobs.map_or_else(
        |error| error,
        |jobs| Vec::from_iter(jobs.iter().map(describe)).join(" "),
    )
}

fn replace(disks: &[Value], controllers: &[Controller]) -> String {
    short(plan(disks, true, controllers))
}

#[test]
fn delete_existing_deletes_only_where_the_layout_is() {
    let found = [hardware(0, &[900; 2], 1), hardware(1, &[400; 4], 2)];
    assert_eq!(
        replace(&[mirror(100, json!({"controller": "c1"}))], &found),
        "-/c1/v1 -/c1/v0 /c1/d0/c1/d1=100"
    );
    let named = json!({"controller": "c1", "physical_disks": ["d2", "d3"]});
    assert_eq!(
        replace(&[mirror(100, named)], &found),
        "-/c1/v1 /c1/d2/c1/d3=100"
    );
    assert_eq!(
        replace(&[mirror(100, Value::Null)], &found),
        "-/c0/v0 /c0/d0/c0/d1=100"
    );
}

#[test]
fn delete_configuration_deletes_all_raid_volumes_or_none() {
    let mut found = [hardware(0, &[400; 6], 3), hardware(1, &[400; 2], 1)];
    found[0].volumes[0].raid_type = "".into();
    found[0].volumes[1].raid_type = Volume::JBOD.into();
    let delete = |found: &[Controller]| short(jobs("delete_configuration", json!({}), found));
    assert_eq!(delete(&found), "-/c0/v2 -/c1/v0");
    found[1].volumes[0].is_permanent = true;
    assert!(delete(&found).contains("c1 does not allow the deletion of volume v0"));
    found[1].limits.is_preconfigured = true;
    assert_eq!(delete(&found), "-/c0/v2");
}

#[test]
fn a_size_is_sent_only_if_the_controller_will_accept_it() {
    for (rule, size, expected) in [
        (SizeRule::Optional, json!(398), "398"),
        (SizeRule::Optional, json!(399), "all"),
        (SizeRule::Optional, json!(400), "all"),
        (SizeRule::Refused, json!(100), "all"),
        (SizeRule::Required, json!("MAX"), "398"),
    ] {
        let mut found = hardware(0, &[400; 2], 0);
        found.limits.size = rule;
        let planned = replace(&[mirror(size, Value::Null)], &[found]);
        assert_eq!(planned, format!("/c0/d0/c0/d1={expected}"), "{rule:?}");
    }
}

#[test]
fn nothing_is_deleted_for_a_layout_beyond_the_limits_of_the_controller() {
    type Change = fn(&mut Controller);
    let shared = mirror(100, json!({"share_physical_disks": true}));
    let disks = [shared.clone(), shared];
    assert_eq!(
        replace(&disks, &[hardware(0, &[400; 2], 1)]),
        "-/c0/v0 /c0/d0/c0/d1=100 /c0/d0/c0/d1=100"
    );
    let changes: [(Change, &str); 7] = [
        (|one| one.limits.volumes_max = Some(1), "at most 1 volumes"),
        (|one| one.limits.size = SizeRule::Refused, "is shared"),
        (|one| one.limits.bytes_min = 101 * GIB, "bytes or more"),
        (|one| one.limits.name_chars_max = Some(0), "in volume_name"),
        (
            |one| one.limits.refusal = Some("is fixed".into()),
            "is fixed",
        ),
        (
            |one| one.volumes[0].is_permanent = true,
            "cannot be deleted",
        ),
        (|one| one.drives[1].is_jbod = true, "is a JBOD disk"),
    ];
    for (change, expected) in changes {
        let mut found = hardware(0, &[400; 2], 1);
        change(&mut found);
        let error = plan(&disks, true, &[found]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_search_revises_its_first_choice_and_does_not_mix_sizes() {
    let disks = [mirror(100, Value::Null), mirror(800, Value::Null)];
    assert_eq!(
        replace(&disks, &[hardware(0, &[900, 900, 200, 400, 400], 0)]),
        "/c0/d3/c0/d4=100 /c0/d0/c0/d1=800"
    );
}

#[test]
fn equal_disks_on_two_controllers_are_not_one_volume() {
    let found = [hardware(0, &[400], 0), hardware(1, &[400; 2], 0)];
    assert_eq!(
        replace(&[mirror(100, Value::Null)], &found),
        "/c1/d0/c1/d1=100"
    );
}

#[test]
fn root_and_other_volumes_can_be_created_in_two_steps() {
    let disks = [
        mirror(100, json!({"is_root_volume": true})),
        mirror(800, Value::Null),
    ];
    let create = |root: bool, found| {
        let args = json!({"raid_config": {"logical_disks": disks}, "create_root_volume": root, "create_nonroot_volumes": !root});
        short(jobs("apply_configuration", args, &[found]))
    };
    assert_eq!(
        create(true, hardware(0, &[900, 900, 400, 400], 0)),
        "/c0/d2/c0/d3=100"
    );
    assert_eq!(create(false, hardware(0, &[900; 6], 1)), "/c0/d2/c0/d3=800");
    assert_eq!(create(true, hardware(0, &[400; 2], 0)), "/c0/d0/c0/d1=100");
}

#[test]
fn a_search_with_too_many_combinations_ends() {
    let mut disks = vec![json!({"raid_level": "0", "size_gb": 1}); 63];
    disks.push(mirror(401, Value::Null));
    let error = replace(&disks, &[hardware(0, &[400; 240], 1)]);
    assert!(error.contains("to leave fewer combinations"), "{error}");
}

#[test]
fn a_volume_that_may_be_on_other_disks_than_the_named_ones_stays() {
    let mut found = hardware(0, &[400; 4], 1);
    found.volumes[0].drives.clear();
    let named = json!({"controller": "c0", "physical_disks": ["d2", "d3"]});
    let result = replace(&[mirror(100, named)], &[found]);
    assert!(
        result.contains("may be in a volume that lists no disks"),
        "{result}"
    );
}

#[test]
fn the_only_large_disks_are_kept_for_the_last_of_many_volumes() {
    let mut sizes = vec![3576; 2];
    sizes.extend([447; 22]);
    let mut disks = vec![mirror(100, json!({}))];
    disks.extend(vec![json!({"raid_level": "0", "size_gb": 100}); 8]);
    disks.push(mirror(3000, json!({})));
    let result = replace(&disks, &[hardware(0, &sizes, 0)]);
    assert!(result.contains("/c0/d0/c0/d1=3000"), "{result}");
}

#[test]
fn only_a_volume_that_matches_no_entry_of_skip_block_devices_is_deleted() {
    const DATA: &str = "0x6d0946606b2d0e002a1b3c4d5e6f7081";
    const KEPT: &str = "-/c0/v1 /c0/d2/c0/d3=all";
    let mut found = hardware(0, &[900; 4], 2);
    for (volume, (wwn, gib)) in found
        .volumes
        .iter_mut()
        .zip([(&DATA[2..], 899), ("5000", 99)])
    {
        (volume.wwn, volume.bytes) = (Some(wwn.to_uppercase().into()), gib * GIB);
    }
    let config = json!({"logical_disks": [mirror("MAX", json!({}))]});
    let apply = json!({"step": "apply_configuration", "args": {"raid_config": config, "create_nonroot_volumes": true, "delete_existing": true}});
    let delete = json!({"step": "delete_configuration"});
    for (step, entry, expected) in [
        (&apply, json!({"wwn": DATA}), KEPT),
        (&apply, json!({"wwn": DATA[..18]}), KEPT),
        (&apply, json!({"size": ">= 500"}), KEPT),
        (
            &apply,
            json!({"wwn": "0x7"}),
            "-/c0/v1 -/c0/v0 /c0/d0/c0/d1=all",
        ),
        (&apply, json!({"serial": "X"}), "no disks fit"),
        (&delete, json!({"wwn_with_extension": DATA}), "-/c0/v1"),
        (&delete, json!({"volume_name": "md"}), "-/c0/v1 -/c0/v0"),
    ] {
        let properties = json!({"skip_block_devices": [entry]}).to_string();
        let node = NodeRecord {
            properties: baton_model::json::Json::parse(&properties).expect("JSON"),
            ..NodeRecord::default()
        };
        let usable = super::super::skipped::without_skipped(&node, std::slice::from_ref(&found));
        let jobs = short(parse_args(&node, step).and_then(|layout| layout.jobs(&usable)));
        assert_eq!(jobs.split(" RAID level").next(), Some(expected), "{entry}");
        let warning = super::super::skipped::warning(&node, std::slice::from_ref(&found));
        assert_eq!(warning.is_none(), expected.contains("-/c0/v0"), "{entry}");
    }
}
