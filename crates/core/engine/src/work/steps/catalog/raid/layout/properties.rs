//! Property tests with generated controllers and layouts: no job touches a disk or a volume that
//! the step did not allow.

use super::super::disk::LEVELS;
use super::tests::{GIB, controller, drive, plan};
use baton_model::machine::{Controller, Drive, Job, NewVolume, Volume};
use proptest::collection::{btree_set, vec};
use proptest::option::weighted;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Generates a controller with some unusable disks, and with volumes that do not always list their
/// disks.
fn any_controller(number: usize) -> impl Strategy<Value = Controller> {
    let media = select(vec!["HDD", "HDD", "HDD", "SSD"]);
    let rarely = || prop::bool::weighted(0.1);
    let drives = vec((1..3_u64, media, rarely(), rarely()), 3..10);
    let raid_type = select(vec!["RAID0", "RAID0", "RAID0", Volume::JBOD, ""]);
    let volume = (btree_set(0..10_usize, 0..3), raid_type, rarely());
    (drives, vec(volume, 0..3), weighted(0.2, 0..LEVELS.len())).prop_map(
        move |(drives, volumes, unsupported)| {
            let drives = drives.into_iter().enumerate();
            let drives = drives.map(|(n, (size, media, is_unfit, is_jbod))| Drive {
                is_jbod,
                unfit: is_unfit.then(|| "is a hot spare".into()),
                ..drive(number, n, size * 100, media)
            });
            let mut controller = controller(number, drives.collect());
            unsupported.map(|level| controller.types.remove(level));
            for (n, (on, raid_type, is_permanent)) in volumes.into_iter().enumerate() {
                let on = on.into_iter().filter_map(|at| controller.drives.get(at));
                controller.volumes.push(Volume {
                    id: n.to_string().into(),
                    path: format!("/c{number}/volumes/{n}").into(),
                    name: "".into(),
                    raid_type: raid_type.into(),
                    bytes: GIB,
                    drives: on.map(|drive| drive.path.clone()).collect(),
                    wwn: None,
                    is_permanent,
                });
            }
            controller
        },
    )
}

fn logical_disk() -> impl Strategy<Value = Value> {
    let level = select(vec!["JBOD", "0", "0", "0", "1", "1", "5", "6", "1+0"]);
    let size = prop_oneof![Just(json!("MAX")), (1..250).prop_map(Value::from)];
    let placement = weighted(0.4, ("c[01]", vec("d[0-4]", 0..3)));
    let limits = (weighted(0.2, "hdd|ssd"), weighted(0.2, 1..5_usize));
    (level, size, placement, limits, any::<bool>()).prop_map(
        |(level, size, place, (media, count), shares)| {
            let (controller, named) = place.unzip();
            json!({
                "raid_level": level, "size_gb": size, "share_physical_disks": shares,
                "controller": controller, "physical_disks": named.unwrap_or_default(),
                "disk_type": media, "number_of_physical_disks": count,
            })
        },
    )
}

/// Returns Redfish's name of a RAID level, and how many of `count` disks hold data if the level
/// allows that count.
fn geometry(level: &str, count: u64) -> (&'static str, Option<u64>) {
    let is_even = count.is_multiple_of(2);
    match level {
        "JBOD" => ("None", (count == 1).then_some(1)),
        "0" => ("RAID0", (count >= 1).then_some(count)),
        "1" => ("RAID1", (count == 2).then_some(1)),
        "5" => ("RAID5", (count >= 3).then(|| count - 1)),
        "6" => ("RAID6", (count >= 4).then(|| count - 2)),
        "1+0" => ("RAID10", (count >= 4 && is_even).then_some(count / 2)),
        "5+0" => ("RAID50", (count >= 6 && is_even).then(|| count - 2)),
        _ => ("RAID60", (count >= 8 && is_even).then(|| count - 4)),
    }
}

/// Asserts that the volume matches `disk`, and is on disks that are free once the volumes in
/// `deleted` are gone. Returns the capacity of those disks.
fn check_volume(new: &NewVolume, disk: &Value, deleted: &[&str], controller: &Controller) -> u64 {
    let on = controller.drives.iter();
    let on: Vec<&Drive> = on.filter(|one| new.drives.contains(&one.path)).collect();
    assert_eq!(on.len(), new.drives.len(), "a disk is foreign or repeated");
    let is = |key: &str, actual: Value| disk[key].is_null() || disk[key] == actual;
    assert!(is("controller", json!(controller.id)));
    assert!(is("number_of_physical_disks", json!(on.len())));
    let named = disk["physical_disks"].as_array().unwrap();
    assert!(named.is_empty() || named.len() == on.len());
    for drive in &on {
        let is_named = named.contains(&json!(drive.id));
        assert!(is_named || (named.is_empty() && !drive.is_jbod && drive.bytes == on[0].bytes));
        assert!(is("disk_type", json!(drive.media.to_lowercase())));
        assert_eq!((&drive.unfit, &drive.media), (&None, &on[0].media));
        let may_be_on_it =
            |old: &&Volume| old.drives.is_empty() || old.drives.contains(&drive.path);
        for old in controller.volumes.iter().filter(may_be_on_it) {
            let may_go = if old.is_jbod() {
                is_named
            } else {
                deleted.contains(&&*old.path)
            };
            assert!(may_go, "{} has data of {}", drive.path, old.path);
        }
    }
    let (raid_type, data) = geometry(disk["raid_level"].as_str().unwrap(), on.len() as u64);
    assert_eq!(&*new.raid_type, raid_type);
    assert!(controller.types.contains(&new.raid_type));
    let bytes = disk["size_gb"].as_u64().map(|gib| gib * GIB);
    assert!(new.bytes.is_none() || (new.bytes == bytes && raid_type != Volume::JBOD));
    on.iter().map(|drive| drive.bytes).min().unwrap() * data.unwrap()
}

proptest! {
    // Run many cases, because most generated layouts are refused or do not fit.
    #![proptest_config(ProptestConfig::with_cases(3000))]

    #[test]
    fn a_plan_creates_what_was_described_on_disks_that_are_free(
        controllers in [any_controller(0), any_controller(1)],
        disks in vec(logical_disk(), 1..4),
        deletes in any::<bool>(),
    ) {
        let Ok(jobs) = plan(&disks, deletes, &controllers) else {
            return Ok(());
        };
        let deleted: Vec<&str> = jobs.iter().map_while(|job| match job {
            Job::DeleteVolume { path, .. } => Some(&**path),
            _ => None,
        }).collect();
        prop_assert_eq!(jobs.len(), deleted.len() + disks.len());

        // For each logical disk, by index: its volume, and the free bytes on its physical disks.
        let mut made: BTreeMap<usize, (&NewVolume, u64)> = BTreeMap::new();
        for job in &jobs[deleted.len()..] {
            let Job::CreateVolume(new) = job else { panic!("{job:?}") };
            let index: usize = new.name.as_deref().unwrap().parse().unwrap();
            let controller = controllers.iter().find(|one| one.collection == new.collection);
            let mut capacity = check_volume(new, &disks[index], &deleted, controller.unwrap());
            for (other, (earlier, left)) in &made {
                if earlier.drives.iter().any(|path| new.drives.contains(path)) {
                    prop_assert_eq!((&earlier.drives, &earlier.raid_type), (&new.drives, &new.raid_type));
                    prop_assert!([index, *other].iter().all(|at| disks[*at]["share_physical_disks"] == true));
                    capacity = capacity.min(*left);
                }
            }
            prop_assert!(capacity >= disks[index]["size_gb"].as_u64().map_or(1, |gib| gib * GIB));
            if let (None, Some(gib)) = (new.bytes, disks[index]["size_gb"].as_u64()) {
                let is_nearly_all = capacity - gib * GIB <= 2 * GIB * new.drives.len() as u64;
                prop_assert!(is_nearly_all || &*new.raid_type == Volume::JBOD);
            }
            let left = capacity - new.bytes.unwrap_or(capacity);
            prop_assert!(made.insert(index, (new, left)).is_none());
        }

        let mut expected = Vec::new();
        for controller in &controllers {
            for old in controller.volumes.iter().rev().filter(|old| deletes && old.is_raid()) {
                let is_replaced = made.iter().any(|(index, (new, _))| {
                    new.collection == controller.collection
                        && (disks[*index]["physical_disks"] == json!([])
                            || old.drives.is_empty()
                            || old.drives.iter().any(|path| new.drives.contains(path)))
                });
                prop_assert!(!(is_replaced && old.is_permanent));
                expected.extend(is_replaced.then_some(&*old.path));
            }
        }
        prop_assert_eq!(deleted, expected);
    }
}

proptest! {
    #[test]
    fn a_volume_gets_the_fewest_of_the_first_equal_disks_that_are_enough(
        sizes in vec(1..4_u64, 1..14),
        (level, _, _) in select(LEVELS.to_vec()),
        hundreds in 1..10_u64,
    ) {
        let drives = sizes.iter().enumerate().map(|(n, size)| drive(0, n, size * 100, "HDD"));
        let disk = json!({"raid_level": level, "size_gb": hundreds * 100});
        let jobs = plan(&[disk], false, &[controller(0, drives.collect())]);
        let used = jobs.ok().map(|jobs| match &jobs[..] {
            [Job::CreateVolume(new)] => new.drives.len() as u64,
            other => panic!("{other:?}"),
        });
        let fewest = sizes.iter().find_map(|size| {
            let equal = sizes.iter().filter(|other| *other == size).count() as u64;
            (1..=equal).find(|count| geometry(level, *count).1.is_some_and(|data| data * size >= hundreds))
        });
        prop_assert_eq!(used, fewest);
    }
}
