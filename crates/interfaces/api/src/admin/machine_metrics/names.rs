//! The names that ironic-prometheus-exporter 4.10 gives to sensors, and names of the same pattern
//! for sensors that it leaves out. `Exposition::metric` replaces spaces and other characters.

use baton_model::machine::{Sensor, SensorId, SensorKind, Unit};
use regex_lite::Regex;
use std::sync::LazyLock;

/// The `Fan4B` of a sensor's name.
static FAN: LazyLock<Regex> = LazyLock::new(|| pattern("fan[0-9]*[a-z]*"));
/// The `3.3V` of a sensor's name.
static VOLTS: LazyLock<Regex> = LazyLock::new(|| pattern("[0-9+](.[0-9*])??v"));

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// Returns the name for the health of sensors of this kind.
pub(super) fn of_status(kind: SensorKind) -> String {
    match kind {
        SensorKind::Disk => "baremetal_drive_status".into(),
        _ => format!("baremetal_{}_status", kind.as_str()),
    }
}

/// Everything that decides the name for a sensor's value. A fleet has few different ones.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct NameSource<'a> {
    /// The sensor type (IPMI 2.0, table 42-3); `None` for Redfish.
    ipmi_type: Option<u8>,
    /// The name of an IPMI sensor, or the physical context of a Redfish temperature.
    text: &'a str,
    unit: Option<Unit>,
}

impl<'a> NameSource<'a> {
    pub(super) fn of(sensor: &'a Sensor) -> Self {
        let (ipmi_type, text) = match sensor.id {
            Some(SensorId::Ipmi { sensor_type, .. }) => (Some(sensor_type), &*sensor.name),
            _ => (None, sensor.context.as_deref().unwrap_or("unknown")),
        };
        Self {
            ipmi_type,
            text,
            unit: sensor.measure.map(|one| one.unit),
        }
    }

    /// Returns the name that the exporter derives from the name of an IPMI sensor.
    pub(super) fn by_ipmi_name(self) -> Option<String> {
        let name = self.text.to_lowercase();
        let words = |text: &str| Vec::from_iter(text.split_whitespace()).join("_");
        let letters = |text: &str| words(&text.replace(|c: char| c.is_ascii_digit(), ""));
        let unit = self.unit.map_or("", |unit| match unit {
            Unit::Celsius => "_c",
            Unit::Rpm => "_rpm",
            Unit::Percent => "_percent",
            Unit::Watts => "_watts",
            Unit::Volts => "_volts",
        });
        let stem = letters(&name);
        let rest = match self.ipmi_type? {
            0x01 if self.unit.is_some() => stem + "_celsius",
            0x02 => match letters(&VOLTS.replace_all(&name, "")).replace('-', "_") {
                rail if "baremetal_voltage_".contains(&rail) => format!("voltage_{unit}"),
                rail => format!("voltage_{rail}{unit}"),
            },
            0x03 if self.unit.is_some() => stem,
            0x04 => words(FAN.replace_all(&name, "fan").split('(').next()?) + unit,
            0x08 | 0x09 => format!("power_{stem}"),
            0x0C if stem.contains("mem") => stem,
            0x0C => format!("memory_{stem}"),
            _ => return None,
        };
        Some(format!("baremetal_{rest}"))
    }

    /// Returns the name for any other value.
    pub(super) fn by_unit(self) -> Option<String> {
        Some(match self.unit? {
            Unit::Celsius => format!("baremetal_temp_{}_celsius", self.text.to_lowercase()),
            Unit::Rpm => "baremetal_fan_rpm".into(),
            Unit::Percent => "baremetal_fan_percent".into(),
            Unit::Watts => "baremetal_power_watts".into(),
            Unit::Volts => "baremetal_voltage_volts".into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::exposition::Exposition;
    use super::*;

    /// The expected names are the output of the exporter's function `metric_names`.
    #[test]
    fn ipmi_sensors_have_the_names_that_the_exporter_gives_them() {
        use Unit::{Celsius, Percent, Rpm, Volts, Watts};
        let mut out = Exposition::default();
        for (sensor_type, text, unit, wanted) in [
            (1, "Temp", Some(Celsius), "temp_celsius"),
            (
                1,
                "01-Inlet Ambient",
                Some(Celsius),
                "inlet_ambient_celsius",
            ),
            (1, "P1-DIMMA1 Temp", Some(Celsius), "p_dimma_temp_celsius"),
            (2, "Voltage 1", Some(Volts), "voltage_volts"),
            (2, "+12V", Some(Volts), "voltage_volts"),
            (2, "3.3VSB", Some(Volts), "voltage_sb_volts"),
            (2, "VBAT", Some(Volts), "voltage_vbat_volts"),
            (2, "1.05V PCH", Some(Volts), "voltage_pch_volts"),
            (2, "5V SW PG", None, "voltage_sw_pg"),
            (3, "Pwr Consumption", Some(Watts), "pwr_consumption"),
            (4, "Fan4B", Some(Rpm), "fan_rpm"),
            (4, "SYS_FAN2 (rear)", Some(Rpm), "sys_fan_rpm"),
            (
                4,
                "Fan 1 DutyCycle",
                Some(Percent),
                "fan_1_dutycycle_percent",
            ),
            (4, "Fan Redundancy", None, "fan_redundancy"),
            (8, "PS1 Input Power", Some(Watts), "power_ps_input_power"),
            (8, "PSU_1", None, "power_psu_"),
            (12, "Mem ECC Warning", None, "mem_ecc_warning"),
            (12, "ECC Corr Err", None, "memory_ecc_corr_err"),
        ] {
            let ipmi_type = Some(sensor_type);
            let name = NameSource {
                ipmi_type,
                text,
                unit,
            }
            .by_ipmi_name()
            .unwrap();
            let wanted = format!("baremetal_{wanted}");
            assert!(
                out.metric(&name, "") == out.metric(&wanted, ""),
                "{name} is not {wanted}"
            );
        }
    }
}
