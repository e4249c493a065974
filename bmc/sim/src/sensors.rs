//! What the sensors of a simulated machine measure, for both faces of its BMC.

use crate::core::Core;
use crate::fault::Part;
use baton_model::env::Mono;
use baton_model::machine::{Health, Unit};

/// One sensor with a value. Values are bytes, as IPMI has them, and count in steps.
pub(crate) struct Gauge {
    pub(crate) name: &'static str,
    pub(crate) unit: Unit,
    pub(crate) step: u8,
    /// While the machine is off, and on.
    usual: [u8; 2],
    /// The part whose failure it shows, and its value then.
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

/// Those of every machine.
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
    /// Its value in steps, and its health.
    pub(crate) fn read(&self, core: &mut Core, now: Mono) -> (u8, Health) {
        if let Some((_, value)) = self
            .shows
            .filter(|(part, _)| core.faults.broken() == Some(*part))
        {
            return (value, Health::Critical);
        }
        let [off, on] = self.usual;
        // The load of a running machine rises and falls by a tenth within ten minutes.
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
