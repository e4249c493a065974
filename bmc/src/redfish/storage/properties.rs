//! Property tests with generated disks and volumes: a disk that is in use, or could be, never looks
//! free.

use super::*;
use crate::redfish::strategies::{damaged, json};
use proptest::collection::btree_set;
use proptest::prelude::*;
use proptest::sample::{Index, select};

fn at(resource: Value) -> (Uri, Value) {
    (
        Uri::from_static("/redfish/v1/Storage/1/Members/1/"),
        resource,
    )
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
    assert_eq!(drive(&at(healthy_drive())).unfit, None);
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
        prop_assert!(drive(&at(resource)).unfit.is_some());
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
