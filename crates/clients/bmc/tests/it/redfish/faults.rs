//! Tests of the search for hardware faults. The links are those of a recorded NVIDIA GB200, whose
//! system does not name the chassis with the leak detectors, and those of DSP2046.

use super::fake::{FakeBmc, json_response};
use super::server::{Reply, Server, http_response};
use super::tasks::{link, members};
use super::{Calls as _, client, target};
use baton_model::machine::{BmcError, Call, CallResponse, Health, SensorKind};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A resource that is `null` is served as invalid JSON.
async fn read(
    health: &str,
    chassis: Value,
    mut resources: Value,
) -> Result<CallResponse, BmcError> {
    let bmc = FakeBmc::new();
    let system = bmc.state().system_path;
    resources[system] = json!({"PowerState": "Off", "Status": {"Health": health}, "Storage": link("/disks"), "Links": {"Chassis": [link("/BMC_0")]}});
    resources["/redfish/v1/Chassis"] = members(&["/BMC_0", "/Chassis_0"]);
    resources["/Chassis_0"] = chassis;
    resources["/Chassis_0"]["Links"] = json!({"ComputerSystems": [link(system)]});
    let server = Server::plain(move |seen| match resources.get(&seen.path) {
        Some(Value::Null) => http_response(200, &[], "{"),
        Some(resource) => json_response(resource),
        None => bmc.respond(seen),
    })
    .await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    let leaks = |result: &Result<_, _>| match result {
        Ok(CallResponse::Faults(found)) => Some(
            found
                .sensors
                .iter()
                .filter(|one| one.kind == SensorKind::Leak && one.health > Some(Health::Ok))
                .count(),
        ),
        _ => None,
    };
    let quick = super::client().call_once(&target, Call::ReadLeaks).await;
    let first = client.call_once(&target, Call::ReadFaults).await;
    assert_eq!(leaks(&quick), leaks(&first));
    assert_eq!(first, client.call_once(&target, Call::ReadFaults).await);
    first
}

/// Returns the names of the faults.
async fn faults(health: &str, chassis: Value, resources: Value) -> Vec<String> {
    let result = read(health, chassis, resources).await;
    let Ok(CallResponse::Faults(found)) = result else {
        panic!("{result:?}")
    };
    found
        .sensors
        .into_iter()
        .map(|one| one.name.into())
        .collect()
}

#[tokio::test]
async fn a_leak_is_found_in_both_places_and_a_broken_detector_is_none() {
    let resources = json!({
        "/ThermalSubsystem/LeakDetection": {"LeakDetectors": link("/detectors")},
        "/detectors": members(&["/dry", "/broken", "/degraded", "/wet"]),
        "/dry": {"Name": "Manifold", "DetectorState": "OK"},
        "/broken": {"Name": "Tray", "DetectorState": "Unavailable", "Status": {"Health": "Critical"}},
        "/degraded": {"Name": "Hose", "DetectorState": "Critical", "Status": {"Health": "Critical", "State": "Degraded"}},
        "/wet": {"Name": "ColdPlate", "DetectorState": "Critical", "Status": {"Health": "OK"}},
    });
    for chassis in [
        json!({"ThermalSubsystem": link("/ThermalSubsystem")}),
        json!({"LeakDetectors": link("/detectors")}),
    ] {
        assert_eq!(
            faults("OK", chassis.clone(), resources.clone()).await,
            ["ColdPlate"]
        );
        assert_eq!(
            faults("Critical", chassis, resources.clone()).await,
            ["ColdPlate", "System"]
        );
    }
}

#[tokio::test]
async fn a_disk_explains_critical_health_only_if_all_parts_were_read() {
    let mut resources = json!({
        "/disks": members(&["/failed", "/other"]),
        "/failed": {"@odata.type": "#Drive.v1_0_0.Drive", "Name": "Disk 1", "Status": {"Health": "Critical"}},
    });
    assert!(faults("OK", json!({}), resources.clone()).await.is_empty());
    assert_eq!(
        faults("Critical", json!({}), resources.clone()).await,
        ["System", "Disk 1"]
    );
    resources["/other"] = Value::Null;
    assert_eq!(faults("Critical", json!({}), resources).await, ["System"]);
}

#[tokio::test]
async fn an_unreadable_detector_does_not_count_as_dry() {
    let chassis = json!({"LeakDetectors": link("/LeakDetectors")});
    let resources =
        json!({"/LeakDetectors": members(&["/LeakDetectors/1"]), "/LeakDetectors/1": null});
    let result = read("OK", chassis, resources).await;
    let Ok(CallResponse::Faults(found)) = result else {
        panic!("{result:?}")
    };
    assert!(found.may_lack_detectors);
    assert_eq!(found.detectors.paths(), ["/LeakDetectors/1".into()]);
}

#[tokio::test]
async fn an_interrupted_search_continues_and_reads_its_detectors_again() {
    let (bmc, is_first_call) = (FakeBmc::new(), Arc::new(AtomicBool::new(true)));
    let (system, shared) = (bmc.state().system_path, is_first_call.clone());
    let server = Server::plain(move |seen| {
        let is_first_call = shared.load(Ordering::SeqCst);
        json_response(&match &*seen.path {
            path if path == system => {
                json!({"PowerState": "Off", "Links": {"Chassis": [link("/Rack")]}})
            }
            "/Rack" => json!({"LeakDetectors": link("/LeakDetectors")}),
            "/LeakDetectors" => members(&["/LeakDetectors/1", "/LeakDetectors/2"]),
            "/LeakDetectors/1" if is_first_call => json!({"Name": "Hose", "DetectorState": "OK"}),
            "/LeakDetectors/1" => json!({"Name": "Hose", "DetectorState": "Critical"}),
            "/LeakDetectors/2" if is_first_call => return Reply::Hang,
            "/LeakDetectors/2" => json!({"Name": "Tray", "DetectorState": "OK"}),
            _ => return bmc.respond(seen),
        })
    })
    .await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    let first = client.call(&target, &Call::ReadLeaks, Duration::from_secs(60));
    // A request cancels the search.
    let first = tokio::time::timeout(Duration::from_secs(2), first).await;
    assert!(first.is_err(), "{first:?}");
    server.take_requests();
    is_first_call.store(false, Ordering::SeqCst);
    let Ok(CallResponse::Faults(found)) = client.call_once(&target, Call::ReadFaults).await else {
        panic!("the search does not end");
    };
    assert_eq!(
        Vec::from_iter(found.sensors.iter().map(|one| &*one.name)),
        ["Hose"]
    );
    let paths = Vec::from_iter(server.take_requests().into_iter().map(|seen| seen.path));
    assert_eq!(paths, [system, "/LeakDetectors/2", "/LeakDetectors/1"]);
}

#[tokio::test]
async fn an_unreadable_part_does_not_hide_a_failed_fan() {
    let chassis = json!({"@odata.type": "#Chassis.v1_0_0.Chassis", "Thermal": link("/Thermal")});
    let fan = json!({"Name": "Fan 1", "Status": {"Health": "Critical"}});
    let resources = json!({"/disks": null, "/Thermal": {"@odata.type": "#Thermal.v1_0_0.Thermal", "Fans": [fan]}});
    assert_eq!(
        faults("Critical", chassis, resources).await,
        ["System", "Fan 1"]
    );
}

#[tokio::test]
async fn a_critical_temperature_is_found_although_the_system_is_healthy() {
    let chassis = json!({"@odata.type": "#Chassis.v1_22_0.Chassis", "Sensors": link("/Sensors")});
    let inlet = json!({"@odata.type": "#Sensor.v1_11_1.Sensor", "Name": "Inlet", "ReadingUnits": "Cel", "Status": {"Health": "Critical"}});
    let resources = json!({"/Sensors": members(&["/inlet"]), "/inlet": inlet});
    for health in ["OK", "Warning", ""] {
        assert!(
            faults(health, chassis.clone(), resources.clone())
                .await
                .contains(&"Inlet".into())
        );
    }
}

#[tokio::test]
async fn an_unreadable_sensor_is_reported_as_a_gap() {
    let chassis = json!({"@odata.type": "#Chassis.v1_0_0.Chassis", "Thermal": link("/Thermal")});
    for thermal in [Value::Null, json!({})] {
        let result = read("OK", chassis.clone(), json!({"/Thermal": thermal})).await;
        assert!(
            matches!(result, Ok(CallResponse::Faults(found)) if found.has_gaps == thermal.is_null())
        );
    }
}

#[tokio::test]
async fn a_known_detector_that_is_missing_fails_the_read_unless_all_else_is_well() {
    for (health, chassis, fails) in [
        ("OK", "{", true),
        ("Critical", "{}", true),
        ("OK", "{}", false),
    ] {
        let (bmc, is_there) = (FakeBmc::new(), Arc::new(AtomicBool::new(true)));
        let (system, switch) = (bmc.state().system_path, Arc::clone(&is_there));
        let server = Server::plain(move |seen| match (seen.path.as_str(), is_there.load(Ordering::SeqCst)) {
            ("/chassis", true) => json_response(&json!({"LeakDetectors": link("/LeakDetectors")})),
            ("/chassis", false) => http_response(200, &[], chassis),
            ("/LeakDetectors", true) => json_response(&members(&["/LeakDetectors/1"])),
            ("/LeakDetectors/1", true) => json_response(&json!({"Name": "Tray", "DetectorState": "OK"})),
            (path, _) if path == system => json_response(
                &json!({"PowerState": "Off", "Status": {"Health": health}, "Links": {"Chassis": [link("/chassis")]}}),
            ),
            _ => bmc.respond(seen),
        })
        .await;
        let (client, target) = (client(), target(&server.origin, json!({})));
        let Ok(CallResponse::Faults(found)) = client.call_once(&target, Call::ReadLeaks).await
        else {
            panic!("the search has failed");
        };
        switch.store(false, Ordering::SeqCst);
        for call in [
            Call::ReadDetectors(found.detectors.into()),
            Call::ReadFaults,
        ] {
            let result = client.call_once(&target, call).await;
            assert_eq!(result.is_err(), fails, "{health} {chassis}: {result:?}");
        }
    }
}

#[tokio::test]
async fn detectors_that_only_the_record_has_or_that_were_renamed_fail_no_read() {
    let detector = |state| json!({"Name": "Tray", "DetectorState": state});
    for (renamed, leaks) in [(None, 0), (Some("OK"), 0), (Some("Critical"), 1)] {
        let bmc = FakeBmc::new();
        let system = bmc.state().system_path;
        let server = Server::plain(move |seen| {
            json_response(&match (&*seen.path, renamed) {
                // A failed disk is enough for this health.
                (path, _) if path == system => {
                    json!({"PowerState": "Off", "Status": {"Health": "Critical"}, "Links": {"Chassis": [link("/chassis")]}})
                }
                ("/chassis", None) => json!({}),
                ("/chassis", _) => json!({"LeakDetectors": link("/LeakDetectors")}),
                ("/LeakDetectors", Some(_)) => members(&["/LeakDetectors/new"]),
                ("/LeakDetectors/new", Some(state)) => detector(state),
                _ => return bmc.respond(seen),
            })
        })
        .await;
        let (client, target) = (client(), target(&server.origin, json!({})));
        // The second call comes from a client that has seen the new detector.
        for _ in 0..2 {
            let recorded = std::iter::once("/LeakDetectors/old".into()).collect();
            let call = Call::ReadDetectors(Box::new(recorded));
            let result = client.call_once(&target, call).await;
            let Ok(CallResponse::Faults(found)) = result else {
                panic!("{renamed:?}: {result:?}")
            };
            let wet = found.sensors.iter();
            let wet = wet.filter(|one| one.health > Some(Health::Ok));
            assert_eq!(wet.count(), leaks, "{renamed:?}");
            assert_eq!(found.detectors.is_empty(), renamed.is_none());
        }
    }
}

#[tokio::test]
async fn what_hangs_hides_no_wet_detector() {
    let bmc = FakeBmc::new();
    let system = bmc.state().system_path;
    let server = Server::plain(move |seen| {
        json_response(&match &*seen.path {
            path if path == system => {
                json!({"Links": {"Chassis": [link("/Backplane"), link("/Rack")]}})
            }
            "/Backplane" | "/LeakDetectors/0" => return Reply::Hang,
            "/Rack" => json!({"LeakDetectors": link("/LeakDetectors")}),
            "/LeakDetectors" => members(&["/LeakDetectors/1"]),
            "/LeakDetectors/1" => json!({"Name": "Hose", "DetectorState": "Warning"}),
            _ => return bmc.respond(seen),
        })
    })
    .await;
    let (client, target) = (client(), target(&server.origin, json!({})));
    let known = ["/LeakDetectors/0", "/LeakDetectors/1"].map(Box::from);
    let known = Box::new(known.into_iter().collect());
    for call in [Call::ReadLeaks, Call::ReadDetectors(known)] {
        let result = client.call(&target, &call, Duration::from_secs(4)).await;
        assert!(
            matches!(&result, Ok(CallResponse::Faults(found)) if found.sensors.len() == 1),
            "{result:?}"
        );
    }
}

#[tokio::test]
async fn only_a_busy_resource_of_pending_settings_fails_the_read_of_the_bios() {
    for status in [403, 404, 500, 503] {
        let bmc = FakeBmc::new();
        let system = bmc.state().system_path;
        let settings = json!({"SettingsObject": link("/pending")});
        let resources = json!({
            system: {"PowerState": "Off", "Bios": link("/bios")},
            "/bios": {"Attributes": {"Turbo": "On"}, "@Redfish.Settings": settings},
        });
        let server = Server::plain(move |seen| match resources.get(&seen.path) {
            Some(resource) => json_response(resource),
            None if seen.path == "/pending" => http_response(status, &[], "{}"),
            None => bmc.respond(seen),
        })
        .await;
        let target = target(&server.origin, json!({}));
        match client().call_once(&target, Call::ReadFirmware).await {
            Err(BmcError::Busy { .. }) if status == 503 => {}
            Ok(CallResponse::Firmware(found)) if status != 503 => assert!(found.bios.is_some()),
            other => panic!("{status}: {other:?}"),
        }
    }
}
