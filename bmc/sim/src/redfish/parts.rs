//! The hardware of a simulated machine: processors, network interfaces and a disk. Machines differ
//! only in serial numbers and MAC addresses.

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use crate::core::Core;
use crate::fault::Part;
use crate::sensors::health_of;
use serde_json::{Value, json};
use std::fmt::Display;

/// Number of network interfaces of each machine; the last one is disabled.
pub const INTERFACES: u32 = 3;

/// The MAC address of an interface: locally administered, different for every machine and
/// interface.
#[must_use]
pub fn mac(machine: u32, interface: u32) -> String {
    let [_, a, b, c] = machine.to_be_bytes();
    let [.., last] = interface.to_be_bytes();
    format!("02:5A:{a:02X}:{b:02X}:{c:02X}:{last:02X}")
}

/// The names of the hardware collections below `Systems/{id}`.
pub(super) const COLLECTIONS: [&str; 3] = ["Processors", "EthernetInterfaces", "Storage"];

/// Handles a hardware collection below `Systems/{id}`, one of its members, or a drive.
pub(super) fn handle(
    core: &Core,
    request: &Request<'_>,
    place: &str,
    below: (Option<&str>, Option<&str>, Option<&str>),
) -> RedfishResponse {
    let base = format!(
        "{}{ROOT}/Systems/{}/{place}",
        request.prefix, core.personality.system
    );
    let count = if place == "EthernetInterfaces" {
        INTERFACES
    } else if place == "Storage" {
        core.personality.storage_count()
    } else {
        1
    };
    let body = match (place, below) {
        // The member type is the collection's name without the plural "s": `Processors` contains
        // resources of type `Processor`.
        (_, (None, None, None)) => Some(collection(
            &base,
            place.strip_suffix('s').unwrap_or(place),
            1..=count,
        )),
        ("Processors", (Some("1"), None, None)) => Some(processor(&base)),
        ("EthernetInterfaces", (Some(id), None, None)) => id
            .parse()
            .ok()
            .filter(|number| (1..=count).contains(number))
            .map(|number| interface(&base, core.number, number)),
        ("Storage", (Some("1"), None, None)) => Some(json!({
            "@odata.id": format!("{base}/1"),
            "@odata.type": "#Storage.v1_10_0.Storage", "Id": "1", "Name": "Storage",
            "Drives": [{"@odata.id": format!("{base}/1/Drives/1")}],
        })),
        ("Storage", (Some("1"), Some("Drives"), Some("1"))) => Some(json!({
            "@odata.id": format!("{base}/1/Drives/1"),
            "@odata.type": "#Drive.v1_12_0.Drive", "Id": "1", "Name": "Disk 1",
            "CapacityBytes": 480_u64 << 30, "MediaType": "SSD", "Manufacturer": "Baton",
            "Model": "Simulated Disk", "SerialNumber": format!("DISK{:07}", core.number),
            "Status": {"State": "Enabled", "Health": health_of(core, Part::Disk).as_str()},
        })),
        _ => None,
    };
    match body {
        Some(body) => only_get(request, || body),
        None => RedfishResponse::not_found(request.path),
    }
}

/// Returns a collection of numbered resources of one type.
pub(super) fn collection(base: &str, kind: &str, ids: impl IntoIterator<Item: Display>) -> Value {
    let members: Vec<Value> = ids
        .into_iter()
        .map(|id| json!({"@odata.id": format!("{base}/{id}")}))
        .collect();
    json!({
        "@odata.id": base, "@odata.type": format!("#{kind}Collection.{kind}Collection"), "Name": format!("{kind} Collection"),
        "Members@odata.count": members.len(), "Members": members,
    })
}

fn processor(base: &str) -> Value {
    json!({
        "@odata.id": format!("{base}/1"),
        "@odata.type": "#Processor.v1_13_0.Processor", "Id": "1", "Name": "Processor",
        "ProcessorArchitecture": "x86", "InstructionSet": "x86-64", "Model": "Simulated Processor",
        "MaxSpeedMHz": 3000, "TotalCores": 16, "TotalThreads": 32,
    })
}

fn interface(base: &str, machine: u32, number: u32) -> Value {
    let state = if number == INTERFACES {
        "Disabled"
    } else {
        "Enabled"
    };
    json!({
        "@odata.id": format!("{base}/{number}"),
        "@odata.type": "#EthernetInterface.v1_6_0.EthernetInterface",
        "Id": number.to_string(), "Name": "Ethernet Interface",
        "MACAddress": mac(machine, number), "SpeedMbps": 25_000,
        "Status": {"State": state, "Health": "OK"},
    })
}
