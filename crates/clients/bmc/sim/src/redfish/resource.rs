//! The small resources of a simulated Redfish service: versions, service root, collections,
//! manager, chassis, sessions.

use super::message::{RedfishResponse, Request, date, only_get};
use super::quirks::{MediaBoot, UpdateStyle};
use super::{ROOT, attributes, inventory, parts};
use crate::core::Core;
use crate::firmware::Component;
use baton_model::machine::PowerReading;
use serde_json::{Value, json};
use uuid::Uuid;

pub(super) fn versions(request: &Request<'_>) -> RedfishResponse {
    only_get(
        request,
        || json!({"v1": format!("{}{ROOT}/", request.prefix)}),
    )
}

pub(super) fn service_root(core: &Core, prefix: &str) -> Value {
    let at = |tail: &str| json!({"@odata.id": format!("{prefix}{ROOT}{tail}")});
    let mut root = json!({
        "@odata.id": format!("{prefix}{ROOT}/"),
        "@odata.type": "#ServiceRoot.v1_9_0.ServiceRoot",
        "Id": "RootService", "Name": "Root Service", "RedfishVersion": "1.15.0",
        "Vendor": core.personality.vendor, "Product": core.personality.model,
        "UUID": Uuid::from_bytes(core.guid()).to_string(),
        "Systems": at("/Systems"), "Managers": at("/Managers"), "Chassis": at("/Chassis"),
        "AccountService": at("/AccountService"),
        "SessionService": at("/SessionService"), "EventService": at("/EventService"),
        "UpdateService": at("/UpdateService"), "Tasks": at("/TaskService"), "Registries": at("/Registries"),
        "Links": {"Sessions": at("/SessionService/Sessions")},
    });
    if let Some(root) = root
        .as_object_mut()
        .filter(|_| core.personality.is_openbmc())
    {
        root.retain(|key, _| key != "Vendor" && key != "Product");
    }
    if core.personality.quirks.updates.has_job_service() {
        root["JobService"] = at("/JobService");
    }
    if core.personality.quirks.updates.expands() {
        root["ProtocolFeaturesSupported"] =
            json!({"ExpandQuery": {"NoLinks": true, "Levels": true, "MaxLevels": 1}});
    }
    root
}

pub(super) fn collection(prefix: &str, kind: &str, place: &str, id: &str) -> Value {
    parts::collection(&format!("{prefix}{ROOT}/{place}"), kind, [id])
}

pub(super) fn protocols(core: &Core, prefix: &str) -> Value {
    json!({
        "@odata.id": format!("{prefix}{ROOT}/Managers/{}/NetworkProtocol", core.personality.manager),
        "@odata.type": "#ManagerNetworkProtocol.v1_5_0.ManagerNetworkProtocol",
        "Id": "NetworkProtocol", "Name": "Manager Network Protocol",
        "SSH": {"ProtocolEnabled": core.ssh_port.is_some(), "Port": core.ssh_port.unwrap_or(0)},
    })
}

pub(super) fn manager(core: &Core, prefix: &str) -> Value {
    let p = core.personality;
    let mut shown = json!({
        "@odata.id": format!("{prefix}{ROOT}/Managers/{}", p.manager),
        "@odata.type": "#Manager.v1_11_0.Manager",
        "Id": p.manager, "Name": "Manager", "ManagerType": "BMC",
        "Manufacturer": p.vendor, "Model": p.model, "FirmwareVersion": core.version(Component::Bmc),
        "Actions": {"#Manager.Reset": {"target": format!("{prefix}{ROOT}/Managers/{}/Actions/Manager.Reset", p.manager)}},
        "PowerState": "On", "Status": {"State": "Enabled", "Health": "OK"},
        "NetworkProtocol": {"@odata.id": format!("{prefix}{ROOT}/Managers/{}/NetworkProtocol", p.manager)},
        "GraphicalConsole": {"ServiceEnabled": p.name != "generic", "ConnectTypesSupported": ["KVMIP"]},
        "VirtualMedia": {"@odata.id": format!("{prefix}{ROOT}/Managers/{}/VirtualMedia", p.manager)},
        "Links": {"ManagerForServers": [{"@odata.id": format!("{prefix}{ROOT}/Systems/{}", p.system)}]},
    });
    if p.is_openbmc() {
        shown["Model"] = "OpenBmc".into();
    }
    if p.logs_at_manager() {
        shown["LogServices"] =
            json!({"@odata.id": format!("{prefix}{ROOT}/Managers/{}/LogServices", p.manager)});
    }
    if p.quirks.media_boot == MediaBoot::Attribute {
        let set = json!({"@odata.id": attributes::path(core, prefix)});
        shown["Links"]["Oem"] = json!({"Dell": {"DellAttributes": [set]}});
    }
    match p.quirks.updates {
        UpdateStyle::Dell => {
            let queue = format!("{prefix}{ROOT}/Managers/{}/Oem/Dell/Jobs", p.manager);
            shown["Links"]["Oem"]["Dell"]["Jobs"] = json!({"@odata.id": queue});
        }
        UpdateStyle::OpenBmc | UpdateStyle::Supermicro => {
            shown["LastResetTime"] = date(core.firmware.bmc_started).into();
        }
        _ => {}
    }
    inventory::link_image(core, prefix, Component::Bmc, &mut shown);
    shown
}

/// Returns the JSON value of `PowerState`.
pub(super) fn power_state(power: PowerReading) -> Value {
    match power {
        PowerReading::On => json!("On"),
        PowerReading::Off => json!("Off"),
        PowerReading::PoweringOn => json!("PoweringOn"),
        PowerReading::PoweringOff => json!("PoweringOff"),
        PowerReading::Paused => json!("Paused"),
        PowerReading::Unknown => Value::Null,
    }
}

pub(super) fn chassis(core: &Core, prefix: &str, power: PowerReading, lit: bool) -> Value {
    let p = core.personality;
    json!({
        "@odata.id": format!("{prefix}{ROOT}/Chassis/{}", p.chassis),
        "@odata.type": "#Chassis.v1_15_0.Chassis",
        "Id": p.chassis, "Name": "Chassis", "ChassisType": "RackMount",
        "Manufacturer": p.vendor, "Model": p.model, "PowerState": power_state(power),
        "LocationIndicatorActive": lit,
        "NetworkAdapters": {"@odata.id": format!("{prefix}{ROOT}/Chassis/{}/NetworkAdapters", p.chassis)},
        "Thermal": {"@odata.id": format!("{prefix}{ROOT}/Chassis/{}/Thermal", p.chassis)},
        "Power": {"@odata.id": format!("{prefix}{ROOT}/Chassis/{}/Power", p.chassis)},
        "Status": {"State": "Enabled", "Health": "OK"},
        "Links": {"ComputerSystems": [{"@odata.id": format!("{prefix}{ROOT}/Systems/{}", p.system)}]},
    })
}

pub(super) fn session_path(prefix: &str, id: u32) -> String {
    format!("{prefix}{ROOT}/SessionService/Sessions/{id}")
}

pub(super) fn session_body(prefix: &str, id: u32, user: &str) -> Value {
    json!({
        "@odata.id": session_path(prefix, id),
        "@odata.type": "#Session.v1_3_0.Session",
        "Id": id.to_string(), "Name": "User Session", "UserName": user,
    })
}
