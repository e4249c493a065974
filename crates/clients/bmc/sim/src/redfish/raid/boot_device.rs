//! An HPE NS204i: two disks with a mirror that cannot be deleted (HPE, "Storage data models").

use crate::redfish::parts::collection;
use serde_json::{Value, json};

/// Returns the resource at `below` the Storage resource whose path is `base`.
pub(super) fn resource(base: &str, below: &str) -> Option<Value> {
    let drives = [1, 2].map(|id| json!({"@odata.id": format!("{base}/Drives/{id}")}));
    Some(match below {
        "" => json!({
            "@odata.type": "#Storage.v1_10_0.Storage", "Id": "3", "Name": "HPE NS204i-u Gen11 Boot Controller",
            "Drives": drives, "Volumes": {"@odata.id": format!("{base}/Volumes")},
            "StorageControllers": [{"MemberId": "0", "SupportedRAIDTypes": ["RAID1"]}],
        }),
        "/Drives/1" | "/Drives/2" => json!({
            "@odata.type": "#Drive.v1_12_0.Drive", "Id": below.rsplit('/').next(), "Name": "Boot disk", "CapacityBytes": 481_u64 << 30,
            "MediaType": "SSD", "Protocol": "NVMe", "Status": {"State": "Enabled", "Health": "OK"},
        }),
        "/Volumes" => collection(&format!("{base}/Volumes"), "Volume", [1]),
        "/Volumes/1" => json!({
            "@odata.type": "#Volume.v1_6_0.Volume", "Id": "1", "Name": "NS Volume", "RAIDType": "RAID1",
            "CapacityBytes": 480_u64 << 30, "Links": {"Drives": drives},
        }),
        _ => return None,
    })
}
