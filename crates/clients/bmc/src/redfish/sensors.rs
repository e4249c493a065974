//! Reads sensors and the health of hardware components, one resource per call. Source: DSP2046, the
//! schemas that are matched in `of_resource`.
//!
//! The older resources `Thermal` and `Power` return all sensors in two requests. Their successors
//! (`ThermalSubsystem`, `PowerSubsystem`, `Sensors`) need one request per sensor. So the older
//! resources are preferred if a chassis has both, except for the machine's power meter.

use super::chassis::{self, Owners};
use super::conversation::Conversation;
use super::decode::{self, link_at};
use super::fault_search::Scope;
use super::resource::links;
use baton_model::machine::{
    BmcError, Health, Measure, Sensor, SensorId, SensorKind, SensorPart, SensorSource, Unit,
    may_be_meter,
};
use hyper::Uri;
use serde_json::Value;

impl Conversation<'_> {
    /// Reads one resource. Returns the sensors in it, and the further resources to read for more
    /// sensors.
    pub(super) async fn read_sensors(
        &mut self,
        source: &SensorSource,
        scope: Scope,
    ) -> Result<SensorPart, BmcError> {
        let path = match source {
            SensorSource::Resource(path)
            | SensorSource::Meters(path)
            | SensorSource::Chassis { path, .. } => path.to_string(),
            // DSP0266 prescribes this path, which saves a read of the service root.
            SensorSource::AllChassis => {
                format!("{}/Chassis", self.target.root.trim_end_matches('/'))
            }
            SensorSource::All | SensorSource::Record(_) | SensorSource::Described(_) => {
                let system = self.read_system().await?;
                let mut part = match scope {
                    Scope::All | Scope::Hazards => of_system(&system, scope),
                    Scope::Leaks => part(Vec::new(), links(&system, "/Links/Chassis")),
                };
                part.more.push(SensorSource::AllChassis);
                return Ok(part);
            }
        };
        let Some(found) = self.resource(&self.parse_path(&path)?).await? else {
            return Ok(SensorPart::default());
        };
        if found.get("DetectorState").is_some() {
            self.link.leak_detectors.take_if(|known| known.is_empty());
        }
        let system = self.system_path().await?;
        Ok(match source {
            SensorSource::AllChassis => SensorPart {
                sensors: Vec::new(),
                more: chassis::listed(&self.members(&found).await?),
            },
            SensorSource::Meters(_) => {
                let mut meters = decode::members(&found);
                meters.retain(|one| {
                    one.path()
                        .rsplit_terminator('/')
                        .next()
                        .is_some_and(may_be_meter)
                });
                let mut part = part(Vec::new(), meters);
                let next = decode::next_page(&found, "Members");
                part.more
                    .extend(next.map(|path| SensorSource::Meters(path.to_string().into())));
                part
            }
            SensorSource::Chassis { is_contained, .. }
                if !Owners::of(&found, system.path()).include_system(*is_contained) =>
            {
                SensorPart::default()
            }
            _ if scope == Scope::Leaks => towards_leak_detectors(&found, system.path()),
            _ => of_resource(&found, system.path()),
        })
    }
}

fn part(sensors: Vec<Sensor>, more: Vec<Uri>) -> SensorPart {
    let source = |path: &Uri| SensorSource::Resource(path.to_string().into());
    let more = more.iter().map(source).collect();
    SensorPart { sensors, more }
}

/// Returns the worse of a part's `Health` and `HealthRollup`.
fn rollup(part: &Value) -> Option<Health> {
    let all = part["Status"]["HealthRollup"]
        .as_str()
        .and_then(Health::from_name);
    all.max(decode::health(&part["Status"]))
}

fn of_system(system: &Value, scope: Scope) -> SensorPart {
    let memory = rollup(&system["MemorySummary"]);
    let sensors = [
        (
            SensorKind::System,
            Sensor::OVERALL,
            decode::health(&system["Status"]),
        ),
        (
            SensorKind::System,
            "Processors",
            rollup(&system["ProcessorSummary"]),
        ),
        (SensorKind::Memory, "All memory", memory),
    ];
    let sensors = sensors.map(|(kind, name, health)| Sensor::of_part(kind, name, health));
    let mut more = links(system, "/Links/Chassis");
    if more.is_empty() {
        // On HPE Cray EX, the ComputerSystem links to no chassis. But a chassis exists, with the
        // same id as the ComputerSystem.
        let path = system["@odata.id"].as_str().unwrap_or_default();
        more.extend(decode::link(&path.replace("/Systems/", "/Chassis/")));
    }
    if scope == Scope::Hazards {
        return part(sensors.into(), more);
    }
    more.extend(link_at(system, "/Storage").or_else(|| link_at(system, "/SimpleStorage")));
    // Each memory module costs a request, so the modules are read only if the health in
    // `MemorySummary` is not OK.
    more.extend(link_at(system, "/Memory").filter(|_| memory != Some(Health::Ok)));
    part(sensors.into(), more)
}

/// `system` is the path of the managed system.
fn of_resource(resource: &Value, system: &str) -> SensorPart {
    let schema = resource["@odata.type"].as_str().unwrap_or_default();
    let schema = schema.trim_start_matches('#').split('.').next();
    let list = |key: &str| decode::items(&resource[key]);
    let path = resource["@odata.id"].as_str().unwrap_or_default();
    let chassis = path
        .trim_end_matches('/')
        .rsplit('/')
        .nth(1)
        .unwrap_or_default();
    let member = |one: &Value, unit, pointers: &[&str]| {
        let within = if unit == Unit::Watts { ":Power" } else { "" };
        let key = one["MemberId"]
            .as_str()
            .map(|id| decode::printable(&format!("{id}{within}@{chassis}")));
        Sensor {
            id: key.map(|key| SensorId::Member(key.into())),
            ..value_sensor(one, unit, pointers)
        }
    };
    let (mut sensors, mut more) = (Vec::new(), Vec::new());
    match schema.unwrap_or_default() {
        "Chassis" => more = of_chassis(resource),
        "Thermal" => {
            let temperature = |one| member(one, Unit::Celsius, &["/ReadingCelsius"]);
            sensors.extend(list("Temperatures").map(temperature));
            let fan = |one: &Value| match one["ReadingUnits"].as_str() {
                Some("Percent") => member(one, Unit::Percent, &["/Reading"]),
                _ => member(one, Unit::Rpm, &["/Reading"]),
            };
            sensors.extend(list("Fans").map(fan));
        }
        "Power" => {
            sensors.extend(list("PowerControl").map(|one| Sensor {
                kind: SensorKind::Power,
                name: decode::text(one, "Name").unwrap_or_else(|| "Consumption".into()),
                id: None,
                measure: measure(one, Unit::Watts, &["/PowerConsumedWatts"]),
                // The `Status` of a `PowerControl` describes the power limit, not the hardware, so
                // it is ignored. A Gigabyte H262 without a power limit reports `Critical`.
                health: None,
                key: None,
                context: None,
            }));
            let supply = |one| {
                member(
                    one,
                    Unit::Watts,
                    &["/LastPowerOutputWatts", "/PowerInputWatts"],
                )
            };
            sensors.extend(numbered(list("PowerSupplies").map(supply).collect()));
            sensors.extend(
                list("Voltages").map(|one| value_sensor(one, Unit::Volts, &["/ReadingVolts"])),
            );
        }
        "ThermalSubsystem" => more.extend(link_at(resource, "/Fans")),
        "PowerSubsystem" => more.extend(link_at(resource, "/PowerSupplies")),
        "Sensor" => {
            sensors.extend(unit(resource).map(|unit| value_sensor(resource, unit, &["/Reading"])))
        }
        "Fan" => sensors.push(value_sensor(
            resource,
            Unit::Percent,
            &["/SpeedPercent/Reading"],
        )),
        "PowerSupply" => sensors.push(with_id(resource, SensorKind::Power)),
        "Storage" => {
            let health = rollup(resource);
            sensors.push(Sensor {
                health,
                ..health_sensor(resource, SensorKind::Disk)
            });
            more = links(resource, "/Drives");
        }
        "SimpleStorage" => {
            sensors.extend(list("Devices").map(|one| health_sensor(one, SensorKind::Disk)))
        }
        "Drive" => sensors.push(of_drive(resource)),
        "Memory" => sensors.push(with_id(resource, SensorKind::Memory)),
        _ => {}
    }
    let (mut all, leaks) = (
        part(sensors, more),
        towards_leak_detectors(resource, system),
    );
    all.sensors.extend(leaks.sensors);
    all.more.extend(leaks.more);
    let skipped = link_at(resource, "/Thermal").and(link_at(resource, "/Sensors"));
    all.more
        .extend(skipped.map(|path| SensorSource::Meters(path.to_string().into())));
    let drive = decode::text(resource, "Name").filter(|_| schema == Some("Drive"));
    for sensor in all.sensors.iter_mut().filter(|one| one.id.is_none()) {
        sensor.key = key(drive.as_ref().unwrap_or(&sensor.name), path);
    }
    all
}

/// Returns `NAME:STORAGE@SYSTEM` for a drive, as in Ironic. Any other part is `NAME@CHASSIS` or
/// `NAME@SYSTEM`. `path` is that of the part's resource.
fn key(name: &str, path: &str) -> Option<Box<str>> {
    let mut segments = path
        .split('/')
        .skip_while(|one| !matches!(*one, "Systems" | "Chassis"));
    let key = match (segments.nth(1)?, segments.next(), segments.next()) {
        (system, Some("Storage" | "SimpleStorage"), Some(id)) => format!("{name}:{id}@{system}"),
        (parent, ..) => format!("{name}@{parent}"),
    };
    Some(decode::printable(&key).into())
}

/// Returns the leak detector that a resource is, or else the links that can lead to one. A chassis
/// has them in `LeakDetectors`, or in the older `ThermalSubsystem/LeakDetection/LeakDetectors`.
fn towards_leak_detectors(resource: &Value, system: &str) -> SensorPart {
    // A broken detector is no leak. NVIDIA shows one as `Critical` too, but in the state `Degraded`
    // (its dbus-sensors, `LeakDetectSensor.cpp`; a recorded GB200).
    let works = resource["Status"]["State"] != "Degraded";
    let detector = resource.get("DetectorState").map(|state| Sensor {
        health: state.as_str().filter(|_| works).and_then(Health::from_name),
        ..health_sensor(resource, SensorKind::Leak)
    });
    let mut more = decode::members(resource);
    more.extend(decode::next_page(resource, "Members"));
    more.extend(link_at(resource, "/LeakDetectors"));
    // DSP2046 prescribes this path. Reading `ThermalSubsystem` itself would list the fans of
    // `Thermal` again.
    let thermal = link_at(resource, "/ThermalSubsystem");
    more.extend(thermal.and_then(|uri| {
        decode::link(&format!(
            "{}/LeakDetection",
            uri.path().trim_end_matches('/')
        ))
    }));
    let mut part = part(Vec::from_iter(detector), more);
    part.more.extend(chassis::contained(resource, system));
    part
}

fn of_drive(drive: &Value) -> Sensor {
    let mut sensor = with_id(drive, SensorKind::Disk);
    // A Cisco M4 shows an empty SD slot as a disabled drive of 0 bytes, and predicts its failure.
    let is_empty = !is_present(drive)
        || (drive["Status"]["State"] == "Disabled" && drive["CapacityBytes"] == 0);
    if is_empty {
        // A dead drive can look the same, but has a bad health.
        sensor.health.take_if(|health| *health == Health::Ok);
    } else if drive["FailurePredicted"] == true {
        sensor.health = sensor.health.max(Some(Health::Warning));
    }
    sensor
}

fn of_chassis(chassis: &Value) -> Vec<Uri> {
    let link = |pointer| link_at(chassis, pointer);
    let mut more = Vec::from_iter(link("/Power").or_else(|| link("/PowerSubsystem")));
    if let Some(thermal) = link("/Thermal") {
        more.push(thermal);
    } else {
        more.extend(
            ["/Sensors", "/ThermalSubsystem"]
                .into_iter()
                .filter_map(link),
        );
    }
    more
}

/// Returns the unit of a sensor, if baton reads sensors of this kind. `ReadingUnits` is preferred
/// to `ReadingType`, because it is more consistent across BMCs.
fn unit(sensor: &Value) -> Option<Unit> {
    match sensor["ReadingUnits"]
        .as_str()
        .or_else(|| sensor["ReadingType"].as_str())?
    {
        "Cel" | "C" | "Temperature" => Some(Unit::Celsius),
        "RPM" | "{rev}/min" | "Rotational" => Some(Unit::Rpm),
        "W" | "Watts" | "Power" => Some(Unit::Watts),
        _ => None,
    }
}

/// Returns the value at the first of `pointers` that the part has.
fn measure(part: &Value, unit: Unit, pointers: &[&str]) -> Option<Measure> {
    let value = pointers
        .iter()
        .find_map(|pointer| part.pointer(pointer)?.as_f64())?;
    Measure::new(value, unit)
}

/// Whether the hardware component is installed. The check is needed because BMCs report readings of
/// 0 for an empty slot, and some even report a health for it.
fn is_present(part: &Value) -> bool {
    part["Status"]["State"] != "Absent"
}

/// Returns a sensor with the name and health of a part.
fn health_sensor(part: &Value, kind: SensorKind) -> Sensor {
    let name = ["Name", "FanName", "MemberId"]
        .into_iter()
        .find_map(|key| decode::text(part, key));
    let health = decode::health(&part["Status"]).filter(|_| is_present(part));
    Sensor::of_part(kind, name.unwrap_or_else(|| kind.as_str().into()), health)
}

/// Returns a sensor with the name, health and measured value of a part.
fn value_sensor(part: &Value, unit: Unit, pointers: &[&str]) -> Sensor {
    let measures = is_present(part) && part["Status"]["State"] != "Disabled";
    Sensor {
        measure: measure(part, unit, pointers).filter(|_| measures),
        context: decode::text(part, "PhysicalContext").filter(|_| unit == Unit::Celsius),
        ..health_sensor(part, unit.kind())
    }
}

/// Like `health_sensor`, but appends the part's `Id` to the name. Some BMCs give only the model as
/// the name, and the id shows which part to replace.
fn with_id(part: &Value, kind: SensorKind) -> Sensor {
    let mut sensor = health_sensor(part, kind);
    if let Some(id) = decode::text(part, "Id").filter(|id| *id != sensor.name) {
        sensor.name = format!("{} ({id})", sensor.name).into();
    }
    sensor
}

/// Numbers the sensors if their names are equal, because HPE gives all power supplies the same
/// name.
fn numbered(mut all: Vec<Sensor>) -> Vec<Sensor> {
    if matches!(&*all, [first, second, ..] if first.name == second.name) {
        for (sensor, number) in all.iter_mut().zip(1..) {
            sensor.name = format!("{} {number}", sensor.name).into();
        }
    }
    all
}

#[cfg(test)]
mod properties;
