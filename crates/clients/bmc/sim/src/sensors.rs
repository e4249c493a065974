//! The sensor readings of a simulated machine, for both IPMI and Redfish.

use crate::core::Core;
use crate::fault::Part;
use baton_model::env::Mono;
use baton_model::machine::{Health, Unit};

/// A sensor with a numeric reading. As in IPMI, a reading is a single byte. The measured value is
/// that byte multiplied by `step`.
pub(crate) struct Gauge {
    pub(crate) name: &'static str,
    pub(crate) unit: Unit,
    pub(crate) step: u8,
    /// The normal readings: first for a machine that is off, then for a machine that is on.
    usual: [u8; 2],
    /// The part whose failure this sensor indicates, and the reading after that failure.
    shows: Option<(Part, u8)>,
}

const fn gauge(
    name: &'static str,
    unit: Unit,
    step: u8,
    usual: [u8; 2],
    shows: Option<(Part, u8)>,
) -> Gauge {
    Gauge {
        name,
        unit,
        step,
        usual,
        shows,
    }
}

/// The numeric sensors that every machine has.
pub(crate) static GAUGES: [Gauge; 5] = [
    gauge("Inlet Temp", Unit::Celsius, 1, [21, 22], None),
    gauge(
        "CPU Temp",
        Unit::Celsius,
        1,
        [24, 52],
        Some((Part::Cooling, 97)),
    ),
    gauge("Fan 1", Unit::Rpm, 60, [20, 90], None),
    gauge("Fan 2", Unit::Rpm, 60, [20, 92], Some((Part::Fan, 0))),
    gauge("System Power", Unit::Watts, 2, [9, 140], None),
];

impl Gauge {
    /// Returns the reading in multiples of `step`, and the health.
    pub(crate) fn read(&self, core: &mut Core, now: Mono) -> (u8, Health) {
        if let Some((_, value)) = self
            .shows
            .filter(|(part, _)| core.faults.broken() == Some(*part))
        {
            return (value, Health::Critical);
        }
        let [off, on] = self.usual;
        // Simulate a changing load: a triangle wave adds 0 to 10 % to the normal reading `on`. One
        // period of the wave has 20 intervals of 30 s, so it lasts ten minutes. The phase depends
        // on the machine's index, so that machines differ.
        let phase = ((now.0 / 30_000 + u64::from(core.number)) % 20).abs_diff(10);
        let load = u8::try_from(u64::from(on) * phase / 100).unwrap_or(0);
        (
            if core.machine.is_on(now) {
                on + load
            } else {
                off
            },
            Health::Ok,
        )
    }
}

/// The health of a part.
pub(crate) fn health_of(core: &Core, part: Part) -> Health {
    if core.faults.broken() == Some(part) {
        Health::Critical
    } else {
        Health::Ok
    }
}
