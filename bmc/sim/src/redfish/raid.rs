//! The RAID controller of a simulated machine. It has six disks, and its Redfish path is
//! `Systems/{id}/Storage/2`.

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use super::parts::collection;
use crate::core::Core;
use crate::fault::FaultKind;
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const DRIVES: u32 = 6;
const DRIVE_BYTES: u64 = 960 << 30;

/// A change that a Redfish task makes to the RAID volumes.
#[derive(Clone, Debug)]
pub(super) enum Change {
    Create(Value),
    Delete(u32),
    ClearForeign,
}

/// The volumes by their ids. A disk belongs to at most one volume.
#[derive(Clone, Debug, Default)]
pub(super) struct Raid(BTreeMap<u32, Value>);

fn base(core: &Core, request: &Request<'_>) -> String {
    format!(
        "{}{ROOT}/Systems/{}/Storage/2",
        request.prefix, core.personality.system
    )
}

fn drives(base: &str) -> Vec<Value> {
    (1..=DRIVES)
        .map(|id| json!({"@odata.id": format!("{base}/Drives/{id}")}))
        .collect()
}

impl Raid {
    /// Whether the BMC applies RAID changes only during the next boot of its machine.
    pub(super) fn needs_restart(core: &Core) -> bool {
        core.personality.file == "idrac"
    }

    /// Returns the rest of `path` after the RAID controller, if the path is below the controller.
    pub(super) fn below<'a>(core: &Core, path: &'a str) -> Option<&'a str> {
        let below = path
            .strip_prefix("/Systems/")?
            .strip_prefix(core.personality.system)?;
        below
            .strip_prefix("/Storage/2")
            .filter(|_| core.personality.has_raid())
    }

    pub(super) fn apply(&mut self, core: &mut Core, change: &Change, id: u32) {
        match change {
            Change::Create(volume) => drop(self.0.insert(id, volume.clone())),
            Change::Delete(id) => drop(self.0.remove(id)),
            Change::ClearForeign => {
                core.faults.clear(FaultKind::ForeignDisks);
            }
        }
    }

    fn volume(&self, below: &str) -> Option<(&u32, &Value)> {
        self.0
            .get_key_value(&below.strip_prefix("/Volumes/")?.parse().ok()?)
    }

    /// Returns the change that a request asks for, if it is valid.
    pub(super) fn change(&self, core: &Core, request: &Request<'_>, below: &str) -> Option<Change> {
        if request.method == Method::DELETE {
            return Some(Change::Delete(*self.volume(below)?.0));
        }
        let body: Value = serde_json::from_slice(request.body).ok()?;
        if below == "/Service/ClearForeignConfig" && body["TargetFQDD"] == "2" {
            return Some(Change::ClearForeign);
        }
        let wanted = body["Links"]["Drives"].as_array()?;
        let mut free = drives(&base(core, request));
        for used in self
            .0
            .values()
            .filter_map(|volume| volume["Links"]["Drives"].as_array())
        {
            free.retain(|drive| !used.contains(drive));
        }
        let capacity = DRIVE_BYTES
            * match (body["RAIDType"].as_str()?, wanted.len() as u64) {
                ("RAID0", count @ 1..) => count,
                ("None", 1) | ("RAID1", 2) => 1,
                ("RAID5", count @ 3..) => count - 1,
                _ => return None,
            };
        let bytes = body["CapacityBytes"].as_u64().unwrap_or(capacity);
        let is_possible = request.method == Method::POST
            && below == "/Volumes"
            && bytes <= capacity
            && wanted.iter().all(|drive| free.contains(drive))
            && (body["@Redfish.OperationApplyTime"] == "OnReset") == Self::needs_restart(core);
        is_possible.then(|| Change::Create(json!({
            "@odata.type": "#Volume.v1_6_0.Volume", "Name": body["Name"].as_str().unwrap_or("Volume"),
            "RAIDType": body["RAIDType"], "CapacityBytes": bytes, "Links": {"Drives": wanted},
        })))
    }

    /// Handles the requests for which `change` returns `None`: reads, and invalid changes.
    pub(super) fn handle(
        &self,
        core: &Core,
        request: &Request<'_>,
        below: &str,
    ) -> RedfishResponse {
        let here = base(core, request) + below;
        let drive = below
            .strip_prefix("/Drives/")
            .filter(|id| id.parse().is_ok_and(|id| (1..=DRIVES).contains(&id)));
        let mut body = match (below, drive, self.volume(below)) {
            ("", ..) => json!({
                "@odata.type": "#Storage.v1_10_0.Storage", "Id": "2", "Name": "RAID Controller",
                "Drives": drives(&here), "Volumes": {"@odata.id": format!("{here}/Volumes")},
                "StorageControllers": [{
                    "@odata.id": format!("{here}#/StorageControllers/0"), "MemberId": "0",
                    "SupportedRAIDTypes": ["None", "RAID0", "RAID1", "RAID5"],
                }],
            }),
            ("/Service", ..) => json!({
                "Actions": {"#DellRaidService.ClearForeignConfig": {"target": format!("{here}/ClearForeignConfig")}},
            }),
            ("/Volumes", ..) if request.method == Method::POST => {
                return RedfishResponse::bad_request(
                    "GeneralError",
                    "The controller cannot create this volume.",
                );
            }
            ("/Volumes", ..) => {
                let mut all = collection(&here, "Volume", self.0.keys().copied());
                if Self::needs_restart(core) {
                    all["@Redfish.OperationApplyTimeSupport"] = json!({
                        "@odata.type": "#Settings.v1_3_1.OperationApplyTimeSupport", "SupportedValues": ["OnReset"],
                    });
                }
                all
            }
            (_, Some(id), _) => json!({
                "@odata.type": "#Drive.v1_12_0.Drive", "Id": id, "Name": format!("Bay {id}"), "CapacityBytes": DRIVE_BYTES,
                "MediaType": "SSD", "Protocol": "SAS", "Status": {"State": "Enabled", "Health": "OK"},
            }),
            (_, _, Some((id, volume))) => {
                let mut volume = volume.clone();
                volume["Id"] = id.to_string().into();
                volume["Identifiers"] = json!([{"DurableNameFormat": "NAA", "DurableName": format!("6{:023X}{id:08X}", core.number)}]);
                volume
            }
            _ => return RedfishResponse::not_found(request.path),
        };
        if drive.is_some() && core.faults.has(FaultKind::ForeignDisks) {
            body["Oem"] = json!({"Dell": {"DellPhysicalDisk": {"RaidStatus": "Foreign"}}});
        }
        body["@odata.id"] = here.into();
        only_get(request, || body)
    }
}
