//! Tests of sensors in the older Redfish schemas (`Thermal`, `Power`) and the newer ones
//! (`ThermalSubsystem`, `PowerSubsystem`, `Sensors`), with the quirks of real BMCs.

use super::fake::{FakeBmc, json_response};
use super::server::{RecordedRequest, Server};
use super::{BUDGET, client, target};
use crate::sensors::walk;
use baton_model::machine::{Call, CallResponse, Health, PowerReading, Sensor};
use serde_json::{Value, json};

pub(super) fn link(path: &str) -> Value {
    json!({"@odata.id": format!("/redfish/v1/{path}")})
}

/// Starts a BMC with this ComputerSystem and these resources, which are keyed by path. The last
/// segment of a path becomes the schema in the resource's `@odata.type`.
async fn serve(system: Value, resources: Value) -> Server {
    let bmc = FakeBmc::new();
    Server::plain(move |seen: &RecordedRequest| {
        let path = seen.path.trim_start_matches("/redfish/v1/");
        match resources.get(path).cloned() {
            Some(mut resource) => {
                let schema = path.rsplit('/').next().expect("a word");
                resource["@odata.type"] = format!("#{schema}.v1_0_0.{schema}").into();
                json_response(&resource)
            }
            None if path == "Systems/1" => json_response(&system),
            None => bmc.respond(seen),
        }
    })
    .await
}

async fn read(server: &Server) -> Vec<String> {
    let (client, target) = (client(), target(&server.origin, json!({})));
    let sensors = walk(async |call| client.call(&target, &call, BUDGET).await).await;
    let line = |one: &Sensor| {
        let value = one
            .measure
            .map(|one| format!(" {} {}", one.value(), one.unit.as_str()));
        format!(
            "{}:{} {}",
            one.name,
            value.unwrap_or_default(),
            one.health.map_or("-", Health::as_str)
        )
    };
    sensors.iter().map(line).collect()
}

#[tokio::test]
async fn thermal_and_power_are_preferred_and_empty_slots_are_left_out() {
    let system = json!({
        "Links": {"Chassis": [link("1/Chassis")]}, "Memory": link("Memory"), "MemorySummary": {"Status": {"HealthRollup": "OK"}},
    });
    let resources = json!({
        "1/Chassis": {"Thermal": link("Thermal"), "Power": link("Power"), "Sensors": link("Sensor")},
        "Sensor": {"Name": "not read", "Reading": 1, "ReadingUnits": "W"},
        "Memory": {"Name": "not read", "Status": {"Health": "OK"}},
        "Thermal": {
            "Temperatures": [
                {"Name": "Inlet", "ReadingCelsius": 21.5}, {"ReadingCelsius": 0, "Status": {"State": "Absent"}},
                {"ReadingCelsius": 1e300, "Status": []}, 7,
            ],
            "Fans": [{"FanName": "Fan", "Reading": 31, "ReadingUnits": "Percent", "Status": {"Health": "OK"}}],
        },
        "Power": {
            "PowerControl": [{"PowerConsumedWatts": 100, "Status": {"State": "Disabled", "Health": "Critical"}}],
            "Voltages": [{"Name": "12V", "ReadingVolts": 12.06}],
            "PowerSupplies": [
                {"Name": "PSU", "Status": {"State": "UnavailableOffline", "Health": "Critical"}},
                {"Name": "PSU", "PowerInputWatts": null, "LastPowerOutputWatts": 90},
            ],
        },
    });
    let wanted = [
        "All memory: OK",
        "Consumption: 100 W -",
        "PSU 1: Critical",
        "PSU 2: 90 W -",
        "12V: 12.06 V -",
        "Inlet: 21.5 °C -",
        "Fan: 31 % OK",
    ];
    assert_eq!(read(&serve(system, resources).await).await, wanted);
}

#[tokio::test]
async fn sensors_on_later_pages_are_read() {
    let system = json!({"Links": {"Chassis": [link("1/Chassis")]}});
    let resources = json!({
        "1/Chassis": {"Sensors": link("Sensors")},
        "Sensors": {"Members": [link("1/Sensor")], "Members@odata.nextLink": "/redfish/v1/Rest"},
        "Rest": {"Members": [link("2/Sensor")], "Members@odata.nextLink": "/redfish/v1/Rest"},
        "1/Sensor": {"Name": "Inlet", "Reading": 20, "ReadingUnits": "Cel", "Status": {"Health": "OK"}},
        "2/Sensor": {"Name": "GPU", "Reading": 99, "ReadingUnits": "Cel", "Status": {"Health": "Critical"}},
    });
    let mut lines = read(&serve(system, resources).await).await;
    lines.sort();
    assert_eq!(lines, ["GPU: 99 °C Critical", "Inlet: 20 °C OK"]);
}

#[tokio::test]
async fn the_newer_model_disks_and_memory_modules_are_read() {
    let system = json!({"Links": {"Chassis": [link("1/Chassis")]}, "Memory": link("Modules"), "Storage": link("Storages")});
    let resources = json!({
        "1/Chassis": {
            "ThermalSubsystem": link("ThermalSubsystem"), "PowerSubsystem": link("PowerSubsystem"),
            "Links": {"Contains": [link("2/Chassis")]},
        },
        "2/Chassis": {"Sensors": link("Sensors")},
        "Sensors": {"Members": [link("1/Sensor"), link("2/Sensor"), link("gone")]},
        "1/Sensor": {"Name": "GPU", "Reading": 88, "ReadingUnits": "Cel", "Status": {"Health": "Warning"}},
        "2/Sensor": {"Name": "Load", "Reading": 12, "ReadingUnits": "%"},
        "ThermalSubsystem": {"Fans": link("Fans")}, "Fans": {"Members": [link("Fan")]},
        "Fan": {"Name": "Fan", "SpeedPercent": {"Reading": 45}},
        "PowerSubsystem": {"PowerSupplies": link("Supplies")}, "Supplies": {"Members": [link("PowerSupply")]},
        "PowerSupply": {"Id": "PSU", "Name": "PSU", "Status": {"Health": "OK"}},
        "Modules": {"Members": [link("Memory")]}, "Memory": {"Id": "A1", "Name": "DIMM", "Status": {"Health": "Critical"}},
        "Storages": {"Members": [link("Storage")]}, "Storage": {"Drives": [link("Drive")]},
        "Drive": {"Id": "3", "Name": "SSD", "FailurePredicted": true, "Status": {"Health": "OK"}},
    });
    let wanted = [
        "DIMM (A1): Critical",
        "SSD (3): Warning",
        "PSU: OK",
        "Fan: 45 % -",
        "GPU: 88 °C Warning",
    ];
    assert_eq!(read(&serve(system, resources).await).await, wanted);
}

#[tokio::test]
async fn all_chassis_of_the_machine_are_read_and_none_of_another() {
    // The name of a chassis, the systems that it names, and the chassis that it contains.
    let all: [(&str, &[&str], &[&str]); 10] = [
        ("Named", &[], &["Board", "Sled"]),
        ("Board", &[], &[]),
        ("Sled", &["10"], &["SledBoard"]),
        ("SledBoard", &[], &[]),
        ("Linked", &["1/"], &["Riser"]),
        ("Riser", &[], &["Linked"]),
        ("Gpu", &["HGX_Baseboard_0"], &[]),
        ("Enclosure", &["10", "1"], &["Unclear"]),
        ("Unclear", &[], &[]),
        ("Unrelated", &[], &[]),
    ];
    let chassis = |name: &str| link(&format!("{name}/Chassis"));
    let mut resources = json!({"Chassis": {"Members": all.map(|(name, ..)| chassis(name))}});
    for (name, systems, contains) in all {
        let systems = Vec::from_iter(systems.iter().map(|id| link(&format!("Systems/{id}"))));
        let contains = Vec::from_iter(contains.iter().copied().map(chassis));
        resources[format!("{name}/Chassis")] = json!({
            "Sensors": link(&format!("{name}/Sensor")), "Links": {"ComputerSystems": systems, "Contains": contains},
        });
        resources[format!("{name}/Sensor")] =
            json!({"Name": name, "Reading": 1, "ReadingUnits": "W"});
    }
    let system = json!({"Links": {"Chassis": [chassis("Named")]}});
    let mut found = read(&serve(system, resources).await).await;
    found.sort();
    let wanted = ["Board", "Enclosure", "Gpu", "Linked", "Named", "Riser"];
    assert_eq!(found, wanted.map(|name| format!("{name}: 1 W -")));
}

#[tokio::test]
async fn a_search_checks_a_limited_number_of_chassis() {
    let members = Vec::from_iter((0..1000).map(|id| link(&format!("Chassis/{id}"))));
    let server = serve(json!({}), json!({"Chassis": {"Members": members}})).await;
    read(&server).await;
    let requests = server.take_requests();
    let checked = requests.iter().filter(|one| one.path.contains("/Chassis/"));
    assert_eq!(checked.count(), 128);
}

#[tokio::test]
async fn an_empty_slot_is_no_failing_drive_but_a_dead_drive_is() {
    for (state, bytes, health, wanted) in [
        ("Disabled", 0, "OK", None),
        ("Absent", 0, "OK", None),
        ("Disabled", 0, "Critical", Some("SD: Critical")),
        ("Disabled", 512, "OK", Some("SD: Warning")),
    ] {
        let drive = json!({"Name": "SD", "CapacityBytes": bytes, "FailurePredicted": true, "Status": {"State": state, "Health": health}});
        let resources = json!({"Storage": {"Drives": [link("Drive")]}, "Drive": drive});
        let server = serve(json!({"Storage": link("Storage")}), resources).await;
        assert_eq!(read(&server).await, Vec::from_iter(wanted), "{state}");
    }
}

#[tokio::test]
async fn health_comes_with_the_power_state_and_an_odd_one_does_not_hide_it() {
    for (status, health) in [
        (
            json!({"Health": "Warning", "HealthRollup": "Critical"}),
            Some(Health::Warning),
        ),
        (json!({"Health": 3}), None),
        (json!("fine"), None),
    ] {
        let actions = json!({"#ComputerSystem.Reset": {"target": "/reset"}});
        let server = serve(
            json!({"PowerState": "On", "Status": status, "Actions": actions}),
            json!({}),
        )
        .await;
        let (client, target) = (client(), target(&server.origin, json!({})));
        // Read twice, because the first read of a BMC uses a different code path.
        for _ in 0..2 {
            let Ok(CallResponse::Power(read)) =
                client.call(&target, &Call::ReadPower, BUDGET).await
            else {
                panic!("no power state with {status}");
            };
            assert_eq!((read.power, read.health), (PowerReading::On, health));
        }
    }
}
