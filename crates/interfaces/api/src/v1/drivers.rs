//! `/v1/drivers`: the hardware types that live conductors serve.

use super::nodes::passthru::method_name;
use crate::cluster::{Cluster, Handle};
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::reply::Reply;
use baton_model::hardware::{self, HARDWARE_TYPES, HardwareType, RaidInterface, Slot};
use baton_model::state::ConductorStatus;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// Returns the microversion that introduced a driver's fields for this interface.
const fn since(slot: Slot) -> u16 {
    match slot {
        Slot::Bios => 40,
        Slot::Firmware => 86,
        Slot::Rescue => 38,
        Slot::Storage => 33,
        Slot::Boot
        | Slot::Console
        | Slot::Deploy
        | Slot::Inspect
        | Slot::Management
        | Slot::Network
        | Slot::Power
        | Slot::Raid
        | Slot::Vendor => 30,
    }
}

/// Drivers with the live conductors that serve them.
fn served(cluster: &Cluster) -> BTreeMap<Box<str>, Vec<Box<str>>> {
    let mut drivers = BTreeMap::<Box<str>, Vec<Box<str>>>::new();
    let state = cluster.state();
    for conductor in state.conductors().values() {
        if conductor.status != ConductorStatus::Down {
            for name in &conductor.drivers {
                let hosts = drivers.entry(name.clone()).or_default();
                hosts.push(conductor.host.clone());
            }
        }
    }
    for hosts in drivers.values_mut() {
        hosts.sort();
    }
    drivers
}

/// The summary of one driver; `detail` adds its interfaces.
fn write(
    cluster: &Cluster,
    call: &Call,
    name: &str,
    hosts: &[Box<str>],
    detail: bool,
) -> Result<Map<String, Value>, ApiError> {
    let links = |tail: &str| call.links(&format!("drivers/{name}{tail}"));
    let mut document = Map::new();
    document.insert("name".to_owned(), json!(name));
    document.insert("hosts".to_owned(), json!(hosts));
    document.insert("links".to_owned(), links(""));
    if call.version.has(14) {
        document.insert("properties".to_owned(), links("/properties"));
    }
    if call.version.has(30) {
        document.insert("type".to_owned(), json!("dynamic"));
        if let (true, Some(kind)) = (detail, HardwareType::find(name)) {
            let options = cluster.options();
            for slot in Slot::ALL {
                if call.version.has(since(slot)) {
                    let enabled = options.enabled.for_type(kind, slot);
                    let default = hardware::default_for(kind, slot, None, &options.enabled).ok();
                    let word = slot.as_str();
                    document.insert(format!("default_{word}_interface"), json!(default));
                    document.insert(format!("enabled_{word}_interfaces"), json!(enabled));
                }
            }
        }
    }
    select(call, document)
}

/// Keeps the fields that `fields=` names, and the links.
fn select(call: &Call, mut document: Map<String, Value>) -> Result<Map<String, Value>, ApiError> {
    let wanted: Vec<&str> = call
        .query
        .list("fields")
        .filter(|name| !name.is_empty())
        .collect();
    if wanted.is_empty() {
        return Ok(document);
    }
    call.require_version(77)?;
    if let Some(unknown) = wanted.iter().find(|name| !document.contains_key(**name)) {
        return Err(ApiError::invalid_fields(unknown));
    }
    document.retain(|key, _| key == "links" || wanted.contains(&key.as_str()));
    Ok(document)
}

/// `GET /v1/drivers`.
pub(crate) async fn list(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&["type", "detail", "fields"])?;
    let kind = call.query.get("type");
    let detail = call.query.flag("detail")?;
    if kind.is_some() || detail.is_some() {
        call.require_version(30)?;
    }
    let detail = detail.unwrap_or(false);
    if detail && call.query.get("fields").is_some() {
        return Err(ApiError::bad(
            "Can not specify ?detail=True and fields in the same request.",
        ));
    }
    let none = match kind {
        None | Some("dynamic") => false,
        Some("classic") => true,
        Some(other) => {
            return Err(ApiError::bad(format!(
                "Driver type must be one of [\"classic\", \"dynamic\"], not {other}"
            )));
        }
    };
    cluster.fresh().await?;
    let wants_fields = call.query.get("fields").is_some();
    let drivers: Vec<Map<String, Value>> = served(&cluster)
        .iter()
        .filter(|_| !none)
        .map(|(name, hosts)| write(&cluster, &call, name, hosts, detail || wants_fields))
        .collect::<Result<_, _>>()?;
    Ok(Reply::of(&json!({"drivers": drivers})))
}

fn not_found(name: &str) -> ApiError {
    ApiError::not_found(format!(
        "Could not find the following driver(s) or hardware type(s): {name}."
    ))
}

/// `GET /v1/drivers/{driver}`.
pub(crate) async fn show(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    call.query.only(&["fields"])?;
    cluster.fresh().await?;
    let name = call.segment(0);
    let served = served(&cluster);
    let hosts = served.get(name).ok_or_else(|| not_found(name))?;
    Ok(Reply::of(&write(&cluster, &call, name, hosts, true)?))
}

/// The hardware type of the path, if a live conductor serves it.
async fn hardware_type(cluster: &Cluster, call: &Call) -> Result<&'static HardwareType, ApiError> {
    cluster.fresh().await?;
    let name = call.segment(0);
    served(cluster)
        .get(name)
        .and_then(|_| HARDWARE_TYPES.iter().find(|kind| kind.name == name))
        .ok_or_else(|| ApiError::not_found(format!("The driver '{name}' is unknown.")))
}

/// `GET /v1/drivers/{driver}/properties`.
pub(crate) async fn properties(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let kind = hardware_type(&cluster, &call).await?;
    Ok(Reply::of(&hardware::properties(
        kind,
        &cluster.options().enabled,
    )))
}

/// Keys of a logical disk (Ironic `drivers/raid_config_schema.json`), with descriptions that are
/// baton's own.
const LOGICAL_DISK: [(&str, &str); 10] = [
    (
        "controller",
        "Controller that the logical disk is made on. Optional; any controller by default.",
    ),
    (
        "disk_type",
        "Kind of the physical disks: hdd or ssd. Optional; any kind by default.",
    ),
    (
        "interface_type",
        "Interface of the physical disks: sata, scsi or sas. Optional; any interface by default.",
    ),
    (
        "is_root_volume",
        "Whether this is the disk to boot from; at most one may be. Optional, defaults to false.",
    ),
    (
        "number_of_physical_disks",
        "How many physical disks to use. Optional; the least that the RAID level needs by default.",
    ),
    (
        "physical_disks",
        "The physical disks to use, as the controller names them. Optional; free disks by default.",
    ),
    (
        "raid_level",
        "RAID level: JBOD, 0, 1, 5, 6, 1+0, 5+0 or 6+0. Required.",
    ),
    (
        "share_physical_disks",
        "Whether other logical disks may use the same physical disks. Optional, defaults to false.",
    ),
    (
        "size_gb",
        "Size in GiB, or MAX for all that is free. Required.",
    ),
    (
        "volume_name",
        "Name of the logical disk; unique in the node. Optional, generated by default.",
    ),
];

/// `GET /v1/drivers/{driver}/raid/logical_disk_properties`.
pub(crate) async fn raid_properties(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    let kind = hardware_type(&cluster, &call).await?;
    let has_raid = cluster
        .options()
        .enabled
        .for_type(kind, Slot::Raid)
        .iter()
        .any(|name| *name != RaidInterface::NoRaid.as_str());
    if has_raid {
        Ok(Reply::of(&BTreeMap::from(LOGICAL_DISK)))
    } else {
        Err(ApiError::not_found(format!(
            "Driver {} does not support raid (disabled or not implemented).",
            kind.name
        )))
    }
}

/// `GET /v1/drivers/{driver}/vendor_passthru/methods`.
pub(crate) async fn vendor_methods(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    hardware_type(&cluster, &call).await?;
    Ok(Reply::of(&Map::new()))
}

/// Handles a driver's vendor passthru call, named by the path or by `?method=`. It always fails,
/// because no hardware type has such methods.
pub(crate) async fn vendor(cluster: Handle, call: Call) -> Result<Reply, ApiError> {
    hardware_type(&cluster, &call).await?;
    let method = method_name(&call);
    Err(ApiError::bad(format!("No handler for method {method}")))
}
