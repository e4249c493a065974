//! Property tests with generated sensors: each reading is parsed correctly, and all data from a BMC
//! is validated.

use super::*;
use crate::redfish::strategies::damaged;
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

const SYSTEM: &str = "/redfish/v1/Systems/1";

/// Generates a resource with the fields of all supported schemas.
fn any_resource() -> impl Strategy<Value = Value> {
    let schema = "Chassis|Thermal|Power|ThermalSubsystem|Sensor|Fan|PowerSupply|Storage|SimpleStorage|Drive|Memory";
    (schema, "(?s:.){0,10}", "(https://other|/)?/[a-z #]{0,4}").prop_map(|(schema, name, path)| {
        let link = json!({"@odata.id": path});
        let one = json!([{"Name": name, "MemberId": name, "Reading": 1, "ReadingCelsius": 1}]);
        json!({
            "@odata.type": format!("#{schema}.v1_0_0.{schema}"), "@odata.id": path, "Id": name, "Name": name,
            "Status": {"State": "Enabled", "Health": "OK"}, "Reading": 1, "ReadingUnits": "Cel",
            "Temperatures": one, "Fans": one, "PowerSupplies": one, "PowerControl": one, "Devices": one,
            "Thermal": link, "Storage": link, "Drives": [link],
            "Links": {"Chassis": [link], "Contains": [link], "ComputerSystems": [{"@odata.id": SYSTEM}]},
        })
    })
}

proptest! {
    #[test]
    fn each_temperature_is_read_unless_its_slot_is_empty(
        slots in vec((of(-50_000..200_000), "Enabled|Absent|Disabled", select(Health::ALL.to_vec())), 0..6),
    ) {
        let celsius = |thousandths: i32| f64::from(thousandths) / 1000.0;
        let members: Vec<Value> = slots.iter().enumerate().map(|(n, (reading, state, health))| json!({
            "Name": n.to_string(), "ReadingCelsius": reading.map(celsius),
            "Status": {"State": state, "Health": health.as_str()},
        })).collect();
        let read = of_resource(&json!({"@odata.type": "#Thermal.v1_0_0.Thermal", "Temperatures": members}), SYSTEM);
        prop_assert_eq!(read.sensors.len(), slots.len());
        for (n, (sensor, (reading, state, health))) in read.sensors.iter().zip(slots).enumerate() {
            prop_assert_eq!(&*sensor.name, n.to_string());
            prop_assert_eq!(sensor.health, (state != "Absent").then_some(health));
            let wanted = reading.filter(|_| state == "Enabled").map(|it| (celsius(it), Unit::Celsius));
            prop_assert_eq!(sensor.measure.map(|it| (it.value(), it.unit)), wanted);
        }
    }

    #[test]
    fn a_part_is_never_healthier_than_it_says(
        own in select(Health::ALL.to_vec()),
        rollup in of(select(Health::ALL.to_vec())),
        is_failing in any::<bool>(),
    ) {
        let health = |schema: &str| {
            let status = json!({"Health": own.as_str(), "HealthRollup": rollup.map(Health::as_str)});
            let resource = json!({"@odata.type": schema, "Status": status, "FailurePredicted": is_failing});
            of_resource(&resource, SYSTEM).sensors[0].health.unwrap()
        };
        prop_assert_eq!(health("#Storage.v1.Storage"), own.max(rollup.unwrap_or(own)));
        let predicted = if is_failing { Health::Warning } else { Health::Ok };
        prop_assert_eq!(health("#Drive.v1.Drive"), own.max(predicted));
    }

    #[test]
    fn names_are_short_lines_and_links_stay_on_the_bmc(resource in damaged(any_resource())) {
        for part in [of_resource(&resource, SYSTEM), of_system(&resource, Scope::All)] {
            for Sensor { name, .. } in part.sensors {
                prop_assert!(!name.is_empty() && !name.contains(char::is_control), "{:?}", name);
                prop_assert!(name.chars().count() < 3 * decode::TEXT_CHARS_MAX);
            }
            for source in part.more {
                let path = match source {
                    SensorSource::Resource(path) | SensorSource::Chassis { path, .. } => path,
                    SensorSource::AllChassis | SensorSource::Meters(_) => continue,
                    other => panic!("{other:?}"),
                };
                prop_assert!(path.starts_with('/') && !path.starts_with("//"), "{}", path);
            }
        }
    }
}
