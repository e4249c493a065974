//! Property tests with generated disks and volumes: a disk that is in use, or could be, never looks
//! free.

use super::limits::Capabilities;
use super::*;
use crate::redfish::strategies::{damaged, json};
use proptest::collection::btree_set;
use proptest::prelude::*;
use proptest::sample::{Index, select};

fn at(resource: Value) -> Member {
    Member {
        path: Uri::from_static("/redfish/v1/Storage/1/Members/1/"),
        body: resource,
        allow: None,
    }
}

fn healthy_drive() -> Value {
    json!({
        "Id": "1", "CapacityBytes": 1_u64 << 40, "MediaType": "SSD", "Protocol": "SAS",
        "HotspareType": "None", "Status": {"State": "Enabled", "Health": "OK"},
        "Oem": {"Dell": {"DellPhysicalDisk": {"RaidStatus": "Ready"}}, "Lenovo": {"DriveStatus": "Unconfigured good"}},
    })
}

/// Returns changes to a Drive resource, each as a JSON pointer and a value. Any one of these
/// changes makes the disk unfit for a new volume.
fn obstacles() -> Vec<(&'static str, Value)> {
    vec![
        ("/Oem/Dell/DellPhysicalDisk/RaidStatus", json!("Foreign")),
        (
            "/Oem/Lenovo/DriveStatus",
            json!("Unconfigured good (foreign)"),
        ),
        ("/Oem/Cisco/DriveState", json!("UnConfiguredBad")),
        ("/Oem/Huawei/FirmwareStatus", json!("HotSpareDrive")),
        ("/Oem/Dell/DellPhysicalDisk/RaidStatus", json!("Blocked")),
        ("/Oem/Lenovo/DriveStatus", json!("Online")),
        ("/Links/Volumes", json!([{"@odata.id": "/not/listed"}])),
        ("/Status/State", json!("StandbySpare")),
        ("/HotspareType", json!("Global")),
        ("/HotspareType", json!("Dedicated")),
        ("/CapacityBytes", json!(0)),
        ("/CapacityBytes", Value::Null),
        ("/Status/State", json!("Absent")),
        ("/Status/State", json!("Disabled")),
        ("/Status/State", json!("UnavailableOffline")),
        ("/Status/Health", json!("Warning")),
        ("/Status/Health", json!("Critical")),
    ]
}

#[test]
fn a_healthy_disk_is_fit() {
    let found = drive(&at(healthy_drive()), &[]);
    assert_eq!((found.unfit, found.is_jbod), (None, false));
}

#[test]
fn the_jbod_states_of_all_vendors_are_recognized() {
    for oem in [
        json!({"Cisco": {"DriveState": "Jbod"}}),
        json!({"Dell": {"DellPhysicalDisk": {"RaidStatus": "NonRAID"}}}),
        json!({"Huawei": {"FirmwareStatus": "JBOD"}}),
        json!({"Lenovo": {"DriveStatus": "JBOD"}}),
        json!({"xFusion": {"FirmwareStatus": "JBOD"}}),
    ] {
        assert!(drive(&at(json!({"Oem": oem})), &[]).is_jbod, "{oem}");
    }
}

#[test]
fn a_volume_is_raid_only_if_its_type_says_so() {
    for (resource, is_raid) in [
        (json!({"RAIDType": "RAID0"}), true),
        (json!({"VolumeType": "Mirrored"}), true),
        (json!({"VolumeType": "NonRedundant"}), false),
        (
            json!({"VolumeType": "NonRedundant", "Links": {"Drives": [{"@odata.id": "/0"}, {"@odata.id": "/1"}]}}),
            true,
        ),
        (
            json!({"VolumeType": "RawDevice", "RAIDType": "RAID0"}),
            false,
        ),
        (json!({"RAIDType": null}), false),
    ] {
        assert_eq!(
            volume(&at(resource.clone())).is_raid(),
            is_raid,
            "{resource}"
        );
    }
}

proptest! {
    #[test]
    fn one_obstacle_makes_a_disk_unfit_whatever_else_it_says(
        mut resource in damaged(Just(healthy_drive())),
        (pointer, value) in select(obstacles()),
    ) {
        let mut place = &mut resource;
        for key in pointer.split('/').skip(1) {
            if !place.is_object() {
                *place = json!({});
            }
            place = &mut place[key];
        }
        *place = value;
        prop_assert!(drive(&at(resource), &[]).unfit.is_some());
    }

    #[test]
    fn damaged_capabilities_set_no_limit_that_they_do_not_state(
        resource in damaged(Just(json!({
            "RAIDType@Redfish.AllowableValues": ["RAID1", "RAID6"],
            "Name@Redfish.AllowablePattern": "^.{0,15}$",
            "CapacityBytes@Redfish.AllowableNumbers": ["1024:4096"],
        }))),
    ) {
        let (text, capabilities) = (resource.to_string(), Capabilities(resource));
        let found = limits::of(&Value::Null, &Value::Null, &at(Value::Null), &capabilities);
        prop_assert!(found.bytes_min == 0 || text.contains(&found.bytes_min.to_string()));
        prop_assert!(found.name_chars_max.is_none_or(|max| text.contains(&max.to_string())));
        let types = capabilities.allowed_types(vec!["RAID1".into()]);
        prop_assert!(types.iter().all(|one| &**one == "RAID1"));
    }

    /// A parsed volume must list either all of its disks or none. With an empty list, baton chooses
    /// no disk of that controller for a new volume, which is safe. With a partial list, the
    /// unlisted disks would look free.
    #[test]
    fn a_volume_has_all_of_its_disks_or_none(
        ids in btree_set(0..9_u8, 1..5),
        (host, slash) in ("(https://bmc)?", "/?"),
        wrong in prop_oneof![json(), Just(json!({"@odata.id": "Drives/1"}))],
        which in any::<Index>(),
    ) {
        let paths: Vec<Box<str>> = ids.iter().map(|id| format!("/Drives/{id}").into()).collect();
        let link = |path| json!({"@odata.id": format!("{host}{path}{slash}")});
        let mut links: Vec<Value> = paths.iter().rev().map(link).collect();
        let read = |links: &[Value]| volume(&at(json!({"Links": {"Drives": links}}))).drives;
        prop_assert_eq!(read(&links), paths);
        *which.get_mut(&mut links) = wrong;
        prop_assert_eq!(read(&links), []);
    }

    /// The WWN becomes the root device hint, by which the deploy agent chooses the disk to write
    /// the image to.
    #[test]
    fn only_a_whole_naa_name_is_a_wwn(format in "NAA|EUI|UUID", name in "[0-9a-fA-F]{16}([0-9a-f]{16})?[0g:]?") {
        let names = json!({"Identifiers": [{"DurableNameFormat": format, "DurableName": name}]});
        let is_wwn = format == "NAA" && name.len().is_multiple_of(16);
        prop_assert_eq!(volume(&at(names)).wwn, is_wwn.then(|| name.into()));
    }
}
