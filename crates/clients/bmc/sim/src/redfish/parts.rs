//! The hardware of a simulated machine in Redfish: processors, network interfaces and disks.

use super::ROOT;
use super::message::{RedfishResponse, Request, only_get};
use crate::core::Core;
use crate::fault::Part;
use crate::sensors::health_of;
use serde_json::{Value, json};
use std::fmt::Display;

pub use crate::hardware::mac;

/// The id of the system that is the board of a server's GPUs.
pub(super) const GPU_BOARD: &str = "HGX_Baseboard_0";

pub(super) fn systems(core: &Core, prefix: &str) -> Value {
    let board = core.hardware.has_gpu_board.then_some(GPU_BOARD);
    let ids = board.into_iter().chain([core.personality.system]);
    collection(&format!("{prefix}{ROOT}/Systems"), "ComputerSystem", ids)
}

pub(super) fn gpu_board(prefix: &str) -> Value {
    json!({
        "@odata.id": format!("{prefix}{ROOT}/Systems/{GPU_BOARD}"),
        "@odata.type": "#ComputerSystem.v1_17_0.ComputerSystem",
        "Id": GPU_BOARD, "Name": GPU_BOARD, "SystemType": "Physical", "PowerState": "On",
    })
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
    let count = if place == "Storage" {
        core.personality.storage_count()
    } else {
        1
    };
    let body = match (place, below) {
        ("EthernetInterfaces", (id, None, None)) => {
            let all = interfaces(&base, core);
            let ids = all.iter().filter_map(|one| one["Id"].as_str());
            match id {
                Some(id) => all.iter().find(|one| one["Id"] == id).cloned(),
                None => Some(collection(&base, "EthernetInterface", ids)),
            }
        }
        // The member type is the collection's name without the plural "s": `Processors` contains
        // resources of type `Processor`.
        (_, (None, None, None)) => Some(collection(
            &base,
            place.strip_suffix('s').unwrap_or(place),
            1..=count,
        )),
        ("Processors", (Some("1"), None, None)) => Some(processor(&base)),
        ("Storage", (Some("1"), None, None)) => Some(json!({
            "@odata.id": format!("{base}/1"),
            "@odata.type": "#Storage.v1_10_0.Storage", "Id": "1", "Name": "Storage",
            "Drives": drives(&base, core).iter().map(|one| json!({"@odata.id": one["@odata.id"]})).collect::<Value>(),
        })),
        ("Storage", (Some("1"), Some("Drives"), Some(id))) => {
            drives(&base, core).into_iter().find(|one| one["Id"] == id)
        }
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

fn drives(base: &str, core: &Core) -> Vec<Value> {
    let drive = |(id, (gib, serial)): (u32, (u64, String))| {
        let health = if id == 1 {
            health_of(core, Part::Disk).as_str()
        } else {
            "OK"
        };
        json!({
            "@odata.id": format!("{base}/1/Drives/{id}"),
            "@odata.type": "#Drive.v1_12_0.Drive", "Id": id.to_string(), "Name": format!("Disk {id}"),
            "CapacityBytes": gib << 30, "MediaType": "SSD", "Manufacturer": "Baton",
            "Model": "Simulated Disk", "SerialNumber": serial,
            "Status": {"State": "Enabled", "Health": health},
        })
    };
    (1..)
        .zip(core.hardware.disks(core.number, 480))
        .map(drive)
        .collect()
}

fn interfaces(base: &str, core: &Core) -> Vec<Value> {
    let interface = |id: &str, mac: &str, speed: u32| {
        json!({
            "@odata.id": format!("{base}/{id}"),
            "@odata.type": "#EthernetInterface.v1_6_0.EthernetInterface",
            "Id": id, "Name": "Ethernet Interface", "MACAddress": mac, "SpeedMbps": speed,
            "Status": {"State": "Enabled", "Health": "OK"},
        })
    };
    let mut all = Vec::new();
    for (number, link) in (1_u32..).zip(core.hardware.listed) {
        let mut port = interface(&number.to_string(), &mac(core.number, number), 25_000);
        if let Some(link) = *link {
            port["LinkStatus"] = link.into();
        }
        if number > core.hardware.ports {
            port["Status"]["State"] = "Disabled".into();
        }
        all.push(port);
    }
    if let Some(mac) = core.hardware.usb_mac(core.number) {
        let mut usb = interface("ToManager", &mac, 100);
        let other_end = format!(
            "{ROOT}/Managers/{}/HostInterfaces/1",
            core.personality.manager
        );
        usb["LinkStatus"] = "LinkUp".into();
        usb["Links"] = json!({"HostInterface": {"@odata.id": other_end}});
        all.push(usb);
    }
    all
}
