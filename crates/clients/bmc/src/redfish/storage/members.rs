//! Parses the Drive and Volume resources of a RAID controller.

use super::Member;
use crate::redfish::decode;
use crate::redfish::resource::links;
use crate::vendor::Extensions;
use baton_model::machine::{Drive, Volume};
use hyper::{Method, Uri};
use serde_json::Value;

pub(super) fn word(resource: &Value, key: &str) -> Box<str> {
    decode::text(resource, key).unwrap_or_default()
}

/// Returns the path without a trailing slash, because HPE writes the same path with and without
/// one.
pub(super) fn plain(path: &Uri) -> Box<str> {
    path.path().trim_end_matches('/').into()
}

/// Returns the vendor-specific states of a drive as lower-case letters, because vendors write the
/// same state as `Jbod` or `JBOD`, `NonRAID` or `Non-RAID`.
fn oem_states(drive: &Value) -> String {
    let states = Extensions::all(|oem| &oem.drive_states);
    let states = states.filter_map(|pointer| drive.pointer(pointer)?.as_str());
    let letters = states
        .flat_map(str::chars)
        .filter(char::is_ascii_alphabetic);
    letters.map(|letter| letter.to_ascii_lowercase()).collect()
}

/// Parses a disk. `volumes` are those of its controller.
pub(super) fn drive(member: &Member, volumes: &[Volume]) -> Drive {
    let (path, found) = (plain(&member.path), &member.body);
    let bytes = decode::integer(&found["CapacityBytes"]).unwrap_or_default();
    let state = found["Status"]["State"].as_str().unwrap_or_default();
    let states = oem_states(found);
    let says = |words: &[&str]| words.iter().any(|word| states.contains(word));
    let differs = |value: &Value, normal| value.as_str().is_some_and(|value| value != normal);
    let is_jbod = says(&["jbod", "nonraid"]);
    let is_member = says(&["online", "rebuil"]) || !links(found, "/Links/Volumes").is_empty();
    let may_be_on_it = |volume: &Volume| volume.drives.is_empty() || volume.drives.contains(&path);
    let unfit = if says(&["foreign"]) {
        Some(Drive::FOREIGN)
    } else if differs(&found["HotspareType"], "None") || state == "StandbySpare" || says(&["spare"])
    {
        Some("is a hot spare")
    } else if bytes == 0
        || matches!(state, "Absent" | "Disabled" | "UnavailableOffline")
        || says(&["offline", "blocked"])
    {
        Some("is not available")
    } else if differs(&found["Status"]["Health"], "OK") || says(&["bad", "failed"]) {
        Some("is not healthy")
    } else if is_member && !is_jbod && !volumes.iter().any(may_be_on_it) {
        Some("is in a volume that the BMC does not list")
    } else {
        None
    };
    Drive {
        id: word(found, "Id"),
        path,
        bytes,
        media: word(found, "MediaType"),
        protocol: word(found, "Protocol"),
        unfit: unfit.map(Into::into),
        is_jbod,
    }
}

fn raid_type(volume: &Value) -> Box<str> {
    match (
        volume["VolumeType"].as_str(),
        decode::text(volume, "RAIDType"),
    ) {
        (Some("RawDevice"), _) => Volume::JBOD.into(),
        (_, Some(raid_type)) => raid_type,
        // On one disk, `NonRedundant` can be a plain disk as well as RAID 0.
        (Some("NonRedundant"), None) if links(volume, "/Links/Drives").len() > 1 => "RAID0".into(),
        (
            Some(
                kind @ ("Mirrored"
                | "SpannedMirrors"
                | "StripedWithParity"
                | "SpannedStripesWithParity"),
            ),
            None,
        ) => kind.into(),
        _ => Box::default(),
    }
}

pub(super) fn volume(member: &Member) -> Volume {
    let found = &member.body;
    let mut drives: Vec<_> = links(found, "/Links/Drives").iter().map(plain).collect();
    drives.sort();
    // If any link to a disk is unusable, list no disks at all. baton assumes that a volume without
    // a disk list can be using every disk of its controller. With a partial list, the missing disks
    // would look free.
    if found["Links"]["Drives"].as_array().map(Vec::len) != Some(drives.len()) {
        drives.clear();
    }
    let wwn = decode::items(&found["Identifiers"])
        .find(|name| name["DurableNameFormat"] == "NAA")
        .map(|name| word(name, "DurableName"));
    Volume {
        id: word(found, "Id"),
        path: plain(&member.path),
        name: decode::text(found, "DisplayName").unwrap_or_else(|| word(found, "Name")),
        raid_type: raid_type(found),
        bytes: decode::integer(&found["CapacityBytes"]).unwrap_or_default(),
        drives,
        wwn: wwn.filter(|wwn| {
            matches!(wwn.len(), 16 | 32) && wwn.bytes().all(|byte| byte.is_ascii_hexdigit())
        }),
        is_permanent: member.forbids(&Method::DELETE),
    }
}
