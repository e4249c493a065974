//! The RAID controller of a simulated machine. It has six disks, and its Redfish path is
//! `Systems/{id}/Storage/2`. A boot device, if the machine has one, is `Storage/3`.

mod boot_device;

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use super::parts::collection;
use super::personality::RaidModel;
use crate::core::Core;
use crate::fault::FaultKind;
use hyper::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const TYPES: [&str; 4] = ["None", "RAID0", "RAID1", "RAID5"];
const DRIVES: u32 = 6;
const DRIVE_BYTES: u64 = 960 << 30;
/// The limit in the capabilities of an HPE MR controller.
const NAME_CHARS_MAX: usize = 15;
/// How long an iLO takes to find the volumes after a start. A real one takes minutes.
const DISCOVERY: Duration = Duration::from_secs(2);
const APPLY_TIME: &str = "@Redfish.OperationApplyTime";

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

/// Returns the path of the collection `Storage`.
fn storage(core: &Core, request: &Request<'_>) -> String {
    format!(
        "{}{ROOT}/Systems/{}/Storage",
        request.prefix, core.personality.system
    )
}

fn drives(base: &str) -> Vec<Value> {
    (1..=DRIVES)
        .map(|id| json!({"@odata.id": format!("{base}/Drives/{id}")}))
        .collect()
}

fn wwn(core: &Core, volume: u32) -> String {
    format!("6{:023X}{volume:08X}", core.number)
}

impl Raid {
    /// Returns the WWN of the oldest volume.
    pub(super) fn first_wwn(&self, core: &Core) -> Option<String> {
        self.0.keys().next().map(|id| wwn(core, *id))
    }

    /// Whether the BMC applies RAID changes only during the next boot of its machine.
    pub(super) fn needs_restart(core: &Core) -> bool {
        core.personality.file == "idrac"
    }

    /// Returns HPE's `DeviceDiscovery`, if the BMC is an iLO.
    pub(super) fn discovery(core: &Core) -> Option<&'static str> {
        (core.personality.file == "ilo").then(|| match core.machine.uptime() {
            None => "vAuxDeviceDiscoveryComplete",
            Some(uptime) if uptime < DISCOVERY => "Busy",
            Some(_) => "vMainDeviceDiscoveryComplete",
        })
    }

    /// Returns the rest of `path` after `Storage`, if the path belongs to a RAID controller.
    pub(super) fn below<'a>(core: &Core, path: &'a str) -> Option<&'a str> {
        let below = path
            .strip_prefix("/Systems/")?
            .strip_prefix(core.personality.system)?
            .strip_prefix("/Storage")?;
        let id: u32 = below.split('/').nth(1)?.parse().ok()?;
        (2..=core.personality.storage_count())
            .contains(&id)
            .then_some(below)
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
        let (model, below) = (core.personality.raid()?, below.strip_prefix("/2")?);
        if request.method == Method::DELETE {
            let is_valid = model.takes_delete_time || request.body.is_empty();
            return is_valid.then_some(Change::Delete(*self.volume(below)?.0));
        }
        let body: Value = serde_json::from_slice(request.body).ok()?;
        if below == "/Service/ClearForeignConfig" && body["TargetFQDD"] == "2" {
            return Some(Change::ClearForeign);
        }
        let wanted = body["Links"]["Drives"].as_array()?;
        let mut free = drives(&(storage(core, request) + "/2"));
        free.drain(..model.jbod_drives as usize);
        for used in self
            .0
            .values()
            .filter_map(|volume| volume["Links"]["Drives"].as_array())
        {
            free.retain(|drive| !used.contains(drive));
        }
        let capacity = (DRIVE_BYTES - model.reserved_bytes)
            * match (body["RAIDType"].as_str()?, wanted.len() as u64) {
                ("RAID0", count @ 1..) => count,
                ("None", 1) | ("RAID1", 2) => 1,
                ("RAID5", count @ 3..) => count - 1,
                _ => return None,
            };
        let bytes = body["CapacityBytes"].as_u64().unwrap_or(capacity);
        let name = body["Name"].as_str().unwrap_or("Volume");
        let is_possible = request.method == Method::POST
            && below == "/Volumes"
            && bytes <= capacity
            && (model.takes_size || body["CapacityBytes"].is_null())
            && (!model.has_capabilities || name.chars().count() <= NAME_CHARS_MAX)
            && wanted.iter().all(|drive| free.contains(drive))
            && (body[APPLY_TIME] == "OnReset") == Self::needs_restart(core);
        is_possible.then(|| {
            Change::Create(json!({
                "@odata.type": "#Volume.v1_6_0.Volume", "Name": name,
                "RAIDType": body["RAIDType"], "CapacityBytes": bytes, "Links": {"Drives": wanted},
            }))
        })
    }

    /// Handles the requests for which `change` returns `None`: reads, and invalid changes.
    pub(super) fn handle(
        &self,
        core: &Core,
        request: &Request<'_>,
        below: &str,
    ) -> RedfishResponse {
        let storage = storage(core, request);
        let (found, allow) = match (below.strip_prefix("/2"), core.personality.raid()) {
            (Some("/Volumes"), _) if request.method == Method::POST => {
                return RedfishResponse::bad_request(
                    "GeneralError",
                    "The controller cannot create this volume.",
                );
            }
            (Some(below), _)
                if request.method == Method::DELETE && self.volume(below).is_some() =>
            {
                let text = format!("Unable to set the property {APPLY_TIME}.");
                return RedfishResponse::error(500, "IDRAC.2.8.SYS029", &text);
            }
            (Some(below), Some(model)) => (
                self.resource(core, model, &format!("{storage}/2"), below),
                match below {
                    "/Volumes" => "GET, HEAD, POST",
                    _ if self.volume(below).is_some() => "GET, HEAD, DELETE",
                    _ => "GET, HEAD",
                },
            ),
            _ => {
                let below = below.strip_prefix("/3").unwrap_or(below);
                (
                    boot_device::resource(&format!("{storage}/3"), below),
                    "GET, HEAD",
                )
            }
        };
        let Some(mut body) = found else {
            return RedfishResponse::not_found(request.path);
        };
        body["@odata.id"] = (storage + below).into();
        RedfishResponse {
            allow: Some(allow),
            ..only_get(request, || body)
        }
    }

    /// Returns the resource at `below` the RAID controller whose path is `base`.
    fn resource(&self, core: &Core, model: RaidModel, base: &str, below: &str) -> Option<Value> {
        let here = format!("{base}{below}");
        Some(match below {
            "" => {
                let mut controller =
                    json!({"@odata.id": format!("{here}#/StorageControllers/0"), "MemberId": "0"});
                if model.lists_types {
                    controller["SupportedRAIDTypes"] = json!(TYPES);
                }
                json!({
                    "@odata.type": "#Storage.v1_10_0.Storage", "Id": "2", "Name": model.name,
                    "Drives": drives(&here), "Volumes": {"@odata.id": format!("{here}/Volumes")},
                    "StorageControllers": [controller],
                })
            }
            "/Service" => json!({
                "Actions": {"#DellRaidService.ClearForeignConfig": {"target": format!("{here}/ClearForeignConfig")}},
            }),
            "/Volumes" => self.volumes(core, model, &here),
            "/Volumes/Capabilities" if model.has_capabilities => json!({
                "@odata.type": "#Volume.v1_9_0.Volume", "Id": "Capabilities", "Name": "Capabilities",
                "RAIDType@Redfish.RequiredOnCreate": true, "RAIDType@Redfish.AllowableValues": TYPES,
                "Links@Redfish.RequiredOnCreate": true, "CapacityBytes@Redfish.OptionalOnCreate": true,
                "Name@Redfish.OptionalOnCreate": true, "Name@Redfish.AllowablePattern": format!("^.{{0,{NAME_CHARS_MAX}}}$"),
            }),
            _ => match self.volume(below) {
                Some((id, volume)) => {
                    let mut volume = volume.clone();
                    volume["Id"] = id.to_string().into();
                    volume["Identifiers"] =
                        json!([{"DurableNameFormat": "NAA", "DurableName": wwn(core, *id)}]);
                    volume
                }
                None => drive(core, model, below.strip_prefix("/Drives/")?.parse().ok()?)?,
            },
        })
    }

    fn volumes(&self, core: &Core, model: RaidModel, here: &str) -> Value {
        let is_found = Self::discovery(core) != Some("Busy");
        let mut all = collection(here, "Volume", self.0.keys().filter(|_| is_found));
        if Self::needs_restart(core) {
            all["@Redfish.OperationApplyTimeSupport"] = json!({
                "@odata.type": "#Settings.v1_3_1.OperationApplyTimeSupport", "SupportedValues": ["OnReset"],
            });
        }
        if model.has_capabilities {
            all["@Redfish.CollectionCapabilities"] = json!({
                "MaxMembers": 240,
                "Capabilities": [{"UseCase": "VolumeCreation", "CapabilitiesObject": {"@odata.id": format!("{here}/Capabilities")}}],
            });
        }
        all
    }
}

fn drive(core: &Core, model: RaidModel, id: u32) -> Option<Value> {
    let mut drive = json!({
        "@odata.type": "#Drive.v1_12_0.Drive", "Id": id.to_string(), "Name": format!("Bay {id}"), "CapacityBytes": DRIVE_BYTES,
        "MediaType": "SSD", "Protocol": "SAS", "Status": {"State": "Enabled", "Health": "OK"},
    });
    if core.faults.has(FaultKind::ForeignDisks) {
        drive["Oem"] = json!({"Dell": {"DellPhysicalDisk": {"RaidStatus": "Foreign"}}});
    } else if id <= model.jbod_drives {
        drive["Oem"] = json!({"Cisco": {"DriveState": "Jbod"}});
    }
    (1..=DRIVES).contains(&id).then_some(drive)
}
