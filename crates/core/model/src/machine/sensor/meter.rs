//! Finds the power that a whole machine draws among its readings. Few BMCs mark that reading, so
//! the names decide.

use super::{Measure, Sensor, SensorId, Unit};

/// A reading with one of these in its name is for a part. From the recordings of Cray, Lenovo and
/// NVIDIA machines, and DMTF's examples.
const PARTS: &[&str] = &[
    "accel",
    "cpu",
    "dimm",
    "dram",
    "fan",
    "gpu",
    "hgx",
    "mem",
    "module",
    "pdb",
    "processor",
    "psu",
    "ps0",
    "ps1",
    "ps2",
    "ps3",
    "ps4",
    "supply",
    "vreg",
];

fn has_any(name: &str, words: &[&str]) -> bool {
    let name = name.replace([' ', '_'], "").to_ascii_lowercase();
    words.iter().any(|word| name.contains(word))
}

/// Whether a Redfish sensor with this id is worth a request in the search for the machine's meter.
#[must_use]
pub fn may_be_meter(id: &str) -> bool {
    has_any(id, &["power", "pwr"]) && has_any(id, &["input", "sys", "total"]) && !has_any(id, PARTS)
}

/// Returns the reading of the machine's meter, or else the sum of its Redfish power supplies.
pub(super) fn consumption(sensors: &[Sensor]) -> Option<Measure> {
    let readings = sensors.iter().filter_map(|sensor| {
        let watts = sensor.measure.filter(|one| one.unit == Unit::Watts)?;
        Some((sensor, watts.value()))
    });
    let highest = readings.clone().map(|(_, watts)| watts).reduce(f64::max)?;
    let is_supply = |sensor: &Sensor| matches!(sensor.id, Some(SensorId::Member(_)));
    // Readings are not simultaneous, so a part can show more than the whole, but not twice as much.
    let is_plausible = |watts: &f64| 2.0 * watts >= highest;
    let is_part = |name| has_any(name, PARTS) && !has_any(name, &["psutotal", "totalpsu"]);
    let meters = readings
        .clone()
        .filter(|(one, _)| !is_supply(one) && !is_part(&*one.name));
    let meter = meters.map(|(_, watts)| watts).reduce(f64::max);
    let supplies = readings.filter(|(one, _)| is_supply(one));
    let sum = supplies
        .map(|(_, watts)| watts)
        .reduce(|sum, one| sum + one);
    Measure::new(
        meter.into_iter().chain(sum).find(is_plausible)?,
        Unit::Watts,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::SensorKind;

    #[test]
    fn a_part_is_never_taken_for_the_machine() {
        for (readings, expected) in [
            (&[("PWR_PSU0", 825), ("PWR_SYSTEM", 1950)][..], Some(1950)),
            (&[("Node", 747), ("PDB SIVOC48", 710)], Some(747)),
            (
                &[("HGX Chassis 0 TotalGPU Power 0", 300), ("NIC", 20)],
                None,
            ),
            (
                &[("PS 1 Input Power", 200), ("PS 2 Input Power", 190)],
                None,
            ),
            (&[("Consumption", 216), ("#1", 119), ("#2", 124)], Some(216)),
            (&[("Consumption", 0), ("#1", 119), ("#2", 124)], Some(243)),
            (&[("Consumption", 0)], Some(0)),
        ] {
            let watts = |value: i32| Measure::new(value.into(), Unit::Watts);
            let sensors = Vec::from_iter(readings.iter().map(|(name, value)| Sensor {
                id: name.strip_prefix('#').map(|id| SensorId::Member(id.into())),
                measure: watts(*value),
                ..Sensor::of_part(SensorKind::Power, *name, None)
            }));
            assert_eq!(
                consumption(&sensors),
                expected.and_then(watts),
                "{readings:?}"
            );
        }
        assert!(may_be_meter("PWR_SYSTEM") && may_be_meter("ChassisVoltageRegulator0InputPower"));
        assert!(!may_be_meter("Accelerator2VoltageRegulator0InputPower"));
    }
}
