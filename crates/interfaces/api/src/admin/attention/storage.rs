//! The problems of a conductor's disk and quota.

use super::Cause;
use baton_model::large::Content;
use baton_model::port::cluster::{DamagedField, MemberReport, StorageHealth};
use baton_model::state::ClusterState;

/// A disk is reported from this much space above its floor. The image store leaves 2 GiB free, so
/// it never causes a report. The alert `BatonDiskFills` fires a little earlier.
const DISK_MARGIN_BYTES: u64 = 1 << 30;

/// As in the alert `BatonQuotaFills`. A project that has all records is refused from 72 %.
const QUOTA_PERCENT_MAX: u64 = 70;

/// A cause, its description and the advice for it.
pub(super) type Finding = (Cause, String, &'static str);

pub(super) fn findings(member: &MemberReport, state: &ClusterState) -> Vec<Finding> {
    let health = member.health.as_ref();
    let Some(storage) = health.and_then(|health| health.storage.as_ref()) else {
        return Vec::new();
    };
    let mut found = Vec::from_iter(disk(storage).into_iter().chain(quota(storage)));
    found.extend(storage.hung_directory.as_ref().map(|path| {
        let help = "Repair its file system, such as an NFS mount. Work that needs the directory waits or fails until then.";
        (Cause::HungDirectory, format!("directory does not respond: {path}"), help)
    }));
    let named = &storage.damaged_fields;
    found.extend(named.iter().map(|field| damaged(field, state)));
    if let more @ 1.. = storage.damaged.saturating_sub(named.len() as u64) {
        let help = "Check its disk. baton names further fields when the first ones are replaced.";
        found.push((
            Cause::DamagedData,
            format!("{more} more fields are damaged"),
            help,
        ));
    }
    found
}

fn disk(storage: &StorageHealth) -> Option<Finding> {
    let floor_mib = storage.floor_bytes >> 20;
    if storage.is_disk_full() {
        let help = "Make room on the disk of its data directory, or the conductor may have to give up its nodes. While the other voters are no majority, baton refuses requests that add data.";
        Some((
            Cause::DiskSpace,
            format!("disk full: less than {floor_mib} MiB free"),
            help,
        ))
    } else if storage.room_bytes() < DISK_MARGIN_BYTES {
        let help = "Make room on the disk of its data directory, before baton has to refuse requests that add data.";
        Some((
            Cause::DiskSpace,
            "disk nearly full: less than 1 GiB left for records".to_owned(),
            help,
        ))
    } else {
        None
    }
}

fn quota(storage: &StorageHealth) -> Option<Finding> {
    let quota_mib = storage.quota_bytes >> 20;
    let what = match storage
        .record_bytes
        .saturating_mul(100)
        .checked_div(storage.quota_bytes)?
    {
        ..QUOTA_PERCENT_MAX => return None,
        100.. => format!("quota of {quota_mib} MiB reached: requests that add data are refused"),
        _ => format!("over {QUOTA_PERCENT_MAX} % of the quota of {quota_mib} MiB is used"),
    };
    let help = "Delete data, or give the conductors more memory; see `[cluster] quota_mib`.";
    Some((Cause::Quota, what, help))
}

fn damaged(field: &DamagedField, state: &ClusterState) -> Finding {
    let node = field.node.and_then(|id| state.node(id));
    let of = node.map_or_else(String::new, |node| format!(" of node {}", node.label()));
    let help = match field.content {
        Content::ConfigDrive => {
            "Start any conductor that is down. If none has a copy, remove the drive with `baremetal node unset NODE --instance-info configdrive`. A rebuild then needs a new one."
        }
        Content::Inventory => {
            "Start any conductor that is down. If none has a copy, inspect the node again."
        }
        Content::BiosSettings => {
            "Start any conductor that is down. If none has a copy, read the settings from the BMC again with `baton baseline --read NODE`."
        }
        Content::BiosRegistry => {
            "Start any conductor that is down. If none has a copy, only a restore brings the registry back."
        }
        Content::History => {
            "Start any conductor that is down. If none has a copy, these rows are lost, and newer rows will displace them."
        }
    };
    (
        Cause::DamagedData,
        format!("damaged {}{of}", field.content),
        help,
    )
}
