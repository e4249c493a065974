//! Turns node records and sensor readings into samples. No label depends on the conductor.

use super::exposition::{Exposition, Labels, Metric};
use super::names::{NameSource, of_status};
use baton_model::machine::{Health, Measure, Sensor, SensorId, SensorKind, SensorSnapshot};
use baton_model::node::power::PowerState;
use baton_model::node::record::NodeRecord;
use std::borrow::Cow;
use std::collections::HashMap;

const HEALTH_HELP: &str = "Health: 0 OK, 1 Warning, 2 Critical";

pub(super) struct Collector<'a> {
    pub(super) out: Exposition,
    info: Metric,
    power: Metric,
    health: Metric,
    read_at: Metric,
    consumption: Metric,
    status: [Metric; SensorKind::ALL.len()],
    values: HashMap<NameSource<'a>, Option<Metric>>,
}

impl<'a> Collector<'a> {
    pub(super) fn new() -> Self {
        let mut out = Exposition::default();
        let read_at = "baremetal_last_payload_timestamp_seconds";
        Self {
            info: out.metric("baton_machine_info", "Rack and state of the node"),
            power: out.metric("baton_machine_power_on", "Whether the machine is on"),
            health: out.metric("baton_machine_health", HEALTH_HELP),
            read_at: out.metric(read_at, "When the sensors were last read"),
            consumption: out.metric("baremetal_pwr_consumption", "Watts of the machine"),
            status: SensorKind::ALL.map(|kind| out.metric(&of_status(kind), HEALTH_HELP)),
            values: HashMap::new(),
            out,
        }
    }

    pub(super) fn add_machine(&mut self, node: &NodeRecord, readings: Option<&'a SensorSnapshot>) {
        // As in the exporter, a node without an instance has its own UUID there.
        let instance = node.instance_uuid.unwrap_or(node.id.0);
        let identity = [
            ("node_name", node.name.as_deref().unwrap_or_default()),
            ("node_uuid", &node.id.to_string()),
            ("instance_uuid", &instance.to_string()),
        ];
        let info = [
            ("provision_state", node.provision_state.as_str()),
            ("maintenance", &node.maintenance.to_string()),
            ("rack", &node.rack()),
        ];
        let out = &mut self.out;
        let machine = out.labels(None, &identity);
        let info = out.labels(Some(machine), &info);
        out.add(self.info, info, 1);
        if let Some(power) = node
            .power_state
            .filter(|one| [PowerState::On, PowerState::Off].contains(one))
        {
            out.add(self.power, machine, power == PowerState::On);
        }
        if let Some(health) = node.health() {
            out.add(self.health, machine, health as u8);
        }
        if let Some(readings) = readings {
            out.add(self.read_at, machine, (readings.at.0 / 1000) as f64);
            if readings.digest.is_some() {
                self.add_sensors(machine, readings);
            }
        }
    }

    fn add_sensors(&mut self, machine: Labels, readings: &'a SensorSnapshot) {
        let mut consumption = readings.consumption();
        let mut seen = HashMap::with_capacity(readings.sensors.len());
        for sensor in readings.sensors.iter() {
            let id = sensor_id(sensor);
            // Prometheus would keep only one of two sensors with the same labels.
            let count = seen.entry((id.clone(), &sensor.name)).or_insert(0_usize);
            *count += 1;
            let duplicate = (*count > 1).then(|| count.to_string());
            let pairs = [
                ("sensor_id", &*id),
                ("sensor_name", &*sensor.name),
                ("duplicate", duplicate.as_deref().unwrap_or_default()),
            ];
            let labels = self.out.labels(Some(machine), &pairs);
            if let Some(health) = sensor.health {
                let metric = self.status[sensor.kind as usize];
                self.out.add(metric, labels, health as u8);
            }
            if let Some(metric) = self.value_metric(sensor) {
                // The exporter has 0 or 1 for a discrete IPMI sensor.
                let state = f64::from(sensor.health > Some(Health::Ok));
                let value = sensor.measure.map_or(state, Measure::value);
                self.out.add(metric, labels, value);
                // Dell has a sensor of this name, and a sum must count the machine once.
                consumption.take_if(|_| metric == self.consumption);
            }
        }
        if let Some(watts) = consumption {
            self.out.add(self.consumption, machine, watts.value());
        }
    }

    fn value_metric(&mut self, sensor: &'a Sensor) -> Option<Metric> {
        let source = NameSource::of(sensor);
        *self.values.entry(source).or_insert_with(|| {
            let names = source.by_ipmi_name().into_iter().chain(source.by_unit());
            // A sensor's name must not put its value among the health or the times.
            names
                .map(|name| self.out.metric(&name, "Reading of a sensor"))
                .find(|metric| !self.status.contains(metric) && *metric != self.read_at)
        })
    }
}

/// Returns the key that Ironic has for the sensor, or one like it.
fn sensor_id(sensor: &Sensor) -> Cow<'_, str> {
    match &sensor.id {
        Some(SensorId::Ipmi { number, .. }) => format!("{} ({number:#x})", sensor.name).into(),
        Some(SensorId::Member(key)) => Cow::Borrowed(key),
        None => Cow::Borrowed(sensor.key.as_ref().unwrap_or(&sensor.name)),
    }
}
