//! Judges the sensors of a machine that is off, if the BMC's summary does not confirm a fault.
//! OpenBMC never shows one there.

use baton_model::machine::{Health, Sensor, SensorId, SensorKind};
use std::time::Duration;

/// The longest time for which the sensors are read before a start. An IPMI BMC with 123 sensors and
/// 30 ms for a request needs 33 s.
pub(crate) const READ_WITHIN: Duration = Duration::from_secs(45);

/// The maximum number of resources or records in one search, as in a read of all sensors.
pub(crate) const SOURCES_MAX: usize = 1024;

/// Returns the critical or wet sensors, without those that a sound machine can have while it is
/// off, or that it can run with.
pub(crate) fn without_summary(mut sensors: Vec<Sensor>) -> Vec<Sensor> {
    let of = |kind| {
        sensors
            .iter()
            .filter(move |one| one.kind == kind && one.health.is_some())
    };
    let fans = || of(SensorKind::Fan).filter_map(|fan| fan.measure);
    let are_fans_off = fans().count() > 1 && fans().all(|speed| speed.thousandths() == 0);
    let healthy = || of(SensorKind::Power).filter(|one| one.health == Some(Health::Ok));
    let (has_power, has_supply) = (healthy().count() > 0, !healthy().all(is_meter));
    sensors.retain(|sensor| {
        let is_wet = sensor.kind == SensorKind::Leak && sensor.health > Some(Health::Ok);
        (is_wet || sensor.health == Some(Health::Critical))
            && match sensor.kind {
                SensorKind::Temperature | SensorKind::Leak | SensorKind::System => true,
                SensorKind::Fan => !are_fans_off,
                SensorKind::Power if is_meter(sensor) => !has_power,
                SensorKind::Power => !has_supply,
                // Most voltages are zero while the machine is off.
                SensorKind::Voltage | SensorKind::Disk | SensorKind::Memory => false,
            }
    });
    sensors
}

/// Whether a power sensor only measures. Its health then says nothing about a supply.
const fn is_meter(sensor: &Sensor) -> bool {
    sensor.measure.is_some() && !matches!(sensor.id, Some(SensorId::Member(_)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_model::machine::Health::{Critical, Ok};
    use baton_model::machine::Measure;
    use baton_model::machine::Unit::{Celsius, Rpm, Volts, Watts};

    #[test]
    fn stopped_fans_dead_rails_and_a_redundant_supply_are_no_hazards() {
        for (readings, hazards) in [
            (&[(Celsius, 61, Critical), (Celsius, 22, Ok)][..], 1),
            (&[(Rpm, 0, Critical), (Rpm, 1200, Ok)], 1),
            (&[(Rpm, 0, Critical), (Rpm, 0, Critical)], 0),
            (&[(Watts, 0, Critical), (Watts, 9, Ok)], 0),
            (&[(Watts, 0, Critical), (Watts, 0, Critical)], 2),
            (&[(Volts, 0, Critical)], 0),
        ] {
            let sensors = readings.iter().map(|&(unit, value, health)| Sensor {
                measure: Measure::new(f64::from(value), unit),
                ..Sensor::of_part(unit.kind(), "a sensor", Some(health))
            });
            assert_eq!(
                without_summary(sensors.collect()).len(),
                hazards,
                "{readings:?}"
            );
        }
    }

    #[test]
    fn a_healthy_meter_replaces_no_failed_supply() {
        for (measure, hazards) in [(Measure::new(9.0, Watts), 1), (None, 0)] {
            let [failed, other] = [Critical, Ok]
                .map(|health| Sensor::of_part(SensorKind::Power, "PSU", Some(health)));
            assert_eq!(
                without_summary(vec![failed, Sensor { measure, ..other }]).len(),
                hazards
            );
        }
    }
}
