//! Sensor readings in the form of Ironic's notification `hardware.DRIVER.metrics`.

use super::envelope::Envelope;
use crate::http::ident::random_uuid;
use baton_model::ids::WallMs;
use baton_model::machine::{Health, Measure, Sensor, SensorId, SensorKind, Unit};
use baton_model::node::record::NodeRecord;
use baton_model::port::broker::Message;
use jiff::Timestamp;
use serde_json::{Value, json};
use std::sync::Arc;

/// One read of one machine.
pub(super) struct SensorData {
    pub(super) node: Arc<NodeRecord>,
    pub(super) at: WallMs,
    pub(super) sensors: Vec<Sensor>,
}

/// The group of a sensor, its key in that group, and its fields.
type Row = (&'static str, String, Value);

impl SensorData {
    pub(super) fn messages(&self, envelope: &Envelope) -> Vec<Message> {
        let mut groups = Value::Null;
        let rows = self.sensors.iter().filter_map(|sensor| match &sensor.id {
            &Some(SensorId::Ipmi {
                number,
                sensor_type,
            }) => of_ipmi(sensor, number, sensor_type),
            Some(SensorId::Member(key)) => of_redfish(sensor, Some(key)),
            None => of_redfish(sensor, None),
        });
        for (group, key, fields) in rows {
            groups[group][key] = fields;
        }
        if groups.is_null() {
            return Vec::new();
        }
        let node = &self.node;
        let event_type = format!("hardware.{}.metrics", node.driver);
        let at = Timestamp::from_millisecond(self.at.0.cast_signed()).unwrap_or_default();
        let payload = json!({
            "message_id": random_uuid(&*envelope.entropy),
            "event_type": format!("{event_type}.update"),
            "timestamp": at.strftime("%Y-%m-%dT%H:%M:%S%.6f").to_string(),
            "node_uuid": node.id.0, "node_name": node.name, "instance_uuid": node.instance_uuid,
            "payload": groups,
        });
        envelope.wrap(("conductor", &event_type), "info", self.at, payload)
    }
}

/// Formats a sensor like `ipmitool sdr -v`. Ceilometer uses `group` as the name of its meter, and
/// the `Sensor ID` as the name of its resource.
fn of_ipmi(sensor: &Sensor, number: u8, sensor_type: u8) -> Option<Row> {
    let group = match sensor_type {
        0x01 => "Temperature",
        0x02 => "Voltage",
        0x03 => "Current",
        0x04 => "Fan",
        0x08 | 0x09 => "Power",
        _ => "Other",
    };
    let measure = sensor.measure?;
    let unit = match measure.unit {
        Unit::Celsius => "degrees C",
        Unit::Rpm => "RPM",
        Unit::Percent => "percent",
        Unit::Watts => "Watts",
        Unit::Volts => "Volts",
    };
    let id = format!("{} ({number:#x})", sensor.name);
    let fields =
        json!({"Sensor ID": id, "Sensor Reading": format!("{} (+/- 0) {unit}", measure.value())});
    Some((group, id, fields))
}

fn of_redfish(sensor: &Sensor, key: Option<&str>) -> Option<Row> {
    let value = sensor.measure.map(Measure::value);
    let identity = key
        .and_then(|key| key.split('@').next())
        .unwrap_or(&sensor.name);
    let (group, mut fields) = match sensor.kind {
        SensorKind::Temperature => (
            "Temperature",
            json!({"identity": identity, "reading_celsius": value}),
        ),
        SensorKind::Fan => {
            let unit = sensor.measure.map(|one| {
                if one.unit == Unit::Rpm {
                    "RPM"
                } else {
                    "Percent"
                }
            });
            (
                "Fan",
                json!({"identity": identity, "reading": value, "reading_units": unit}),
            )
        }
        // Only power supplies are reported, not the machine's total consumption. A consumer that
        // adds up the readings would otherwise count the power twice.
        SensorKind::Power if key.is_some() => ("Power", json!({"last_power_output_watts": value})),
        SensorKind::Disk => ("Drive", json!({"name": sensor.name})),
        _ => return None,
    };
    fields["health"] = sensor.health.map(Health::as_str).into();
    Some((group, key.unwrap_or(&sensor.name).to_owned(), fields))
}
