//! Sensors of a machine.
//!
//! Reading all sensors of a machine takes up to hundreds of requests, and baton makes only one call
//! to a BMC at a time. So one call reads only one [`SensorSource`], and its response lists further
//! sources. Between two such calls, power sync and other operations can use the BMC.

mod meter;

pub use meter::may_be_meter;

use super::event_log::LogReport;
use super::health::Health;
use crate::ids::WallMs;
use crate::level::Since;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The kind of part or quantity that a sensor monitors.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum SensorKind {
    /// The machine as a whole, or its processors.
    System,
    /// A temperature.
    Temperature,
    /// A fan.
    Fan,
    /// A power supply, or power consumption.
    Power,
    /// A disk or its controller.
    Disk,
    /// All memory, or one module.
    Memory,
    /// A voltage.
    Voltage,
    /// A detector of leaking coolant.
    #[serde(serialize_with = "Since::<4>::unit_variant")]
    Leak,
}

impl SensorKind {
    /// All kinds, in the order of their discriminants.
    pub const ALL: [Self; 8] = [
        Self::System,
        Self::Temperature,
        Self::Fan,
        Self::Power,
        Self::Disk,
        Self::Memory,
        Self::Voltage,
        Self::Leak,
    ];

    /// Returns the name used in the admin API and in metrics.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::System => "system",
            Self::Temperature => "temperature",
            Self::Fan => "fan",
            Self::Power => "power",
            Self::Disk => "disk",
            Self::Memory => "memory",
            Self::Voltage => "voltage",
            Self::Leak => "leak",
        }
    }
}

/// The unit of a measurement.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Unit {
    /// Degrees Celsius.
    Celsius,
    /// Revolutions per minute.
    Rpm,
    /// Percent of the full speed of a fan.
    Percent,
    /// Watts.
    Watts,
    /// Volts.
    Volts,
}

impl Unit {
    /// The units whose highest value per machine is meaningful, in the order of their
    /// discriminants.
    pub const WITH_PEAK: [Self; 4] = [Self::Celsius, Self::Rpm, Self::Percent, Self::Watts];

    /// Its symbol.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Celsius => "°C",
            Self::Rpm => "RPM",
            Self::Percent => "%",
            Self::Watts => "W",
            Self::Volts => "V",
        }
    }

    /// Returns the kind of sensor that uses this unit.
    #[must_use]
    pub const fn kind(self) -> SensorKind {
        match self {
            Self::Celsius => SensorKind::Temperature,
            Self::Rpm | Self::Percent => SensorKind::Fan,
            Self::Watts => SensorKind::Power,
            Self::Volts => SensorKind::Voltage,
        }
    }
}

/// A measured value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Measure {
    thousandths: i32,
    /// Its unit.
    pub unit: Unit,
}

impl Measure {
    /// Returns `None` for a magnitude of a million or more, which no real sensor reports.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
    pub fn new(value: f64, unit: Unit) -> Option<Self> {
        let thousandths = (value.abs() < 1e6).then(|| (value * 1000.0).round() as i32)?;
        Some(Self { thousandths, unit })
    }

    /// The number.
    #[must_use]
    pub fn value(self) -> f64 {
        f64::from(self.thousandths) / 1000.0
    }

    /// The number in thousandths, for exact sums.
    #[must_use]
    pub fn thousandths(self) -> i64 {
        self.thousandths.into()
    }
}

/// What identifies a sensor besides its name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SensorId {
    /// An IPMI sensor.
    Ipmi {
        /// Its number.
        number: u8,
        /// Its sensor type (IPMI 2.0, table 42-3).
        sensor_type: u8,
    },
    /// A member of Redfish's `Thermal` or `Power` resource, identified by the key that Ironic uses
    /// for it.
    Member(Box<str>),
}

/// One sensor or part, as it was read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Sensor {
    /// The kind of sensor.
    pub kind: SensorKind,
    /// The name that the BMC reports.
    pub name: Box<str>,
    /// Its id.
    pub id: Option<SensorId>,
    /// The measured value, if any.
    pub measure: Option<Measure>,
    /// The health that the BMC reports.
    pub health: Option<Health>,
    /// The `sensor_id` in metrics of a Redfish sensor without `id`. Only the node's conductor needs
    /// it.
    #[serde(skip)]
    pub key: Option<Box<str>>,
    /// The `PhysicalContext` of a Redfish temperature. Only the node's conductor needs it.
    #[serde(skip)]
    pub context: Option<Box<str>>,
}

impl Sensor {
    /// The name under which baton lists the health of the whole machine.
    pub const OVERALL: &str = "System";

    /// Creates a sensor that has no id and no value.
    pub fn of_part(kind: SensorKind, name: impl Into<Box<str>>, health: Option<Health>) -> Self {
        Self {
            kind,
            name: name.into(),
            id: None,
            measure: None,
            health,
            key: None,
            context: None,
        }
    }

    /// Whether this is the health of the whole machine, and not that of a part.
    #[must_use]
    pub fn is_overall(&self) -> bool {
        self.kind == SensorKind::System && self.id.is_none() && &*self.name == Self::OVERALL
    }

    /// Whether the sensor has neither a value nor a health, as for an empty slot.
    #[must_use]
    pub const fn is_blank(&self) -> bool {
        self.measure.is_none() && self.health.is_none()
    }
}

/// A resource of the BMC that has sensors or lists further sources.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum SensorSource {
    /// The starting point for discovering all sources of a machine.
    All,
    /// The Redfish resource at this path.
    Resource(Box<str>),
    /// The IPMI sensor data record with this id.
    Record(u16),
    /// The IPMI sensor that these bytes of a sensor data record describe.
    Described(Box<[u8]>),
    /// The collection of all Redfish chassis of the BMC.
    AllChassis,
    /// A Redfish chassis that the system does not name. It may belong to another machine.
    Chassis {
        /// Its path.
        path: Box<str>,
        /// Whether a chassis of this machine contains it.
        is_contained: bool,
    },
    /// The Redfish `Sensors` collection at this path, of which only the machine's meter is wanted.
    Meters(Box<str>),
}

/// The result of reading one source.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SensorPart {
    /// Its sensors, blank ones included.
    pub sensors: Vec<Sensor>,
    /// Further sources to read.
    pub more: Vec<SensorSource>,
}

/// The highest value in each unit, in the order of [`Unit::WITH_PEAK`].
pub type Peaks = [Option<Measure>; Unit::WITH_PEAK.len()];

/// A summary of a machine's sensors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SensorDigest {
    /// The highest values.
    pub peaks: Peaks,
    /// The power that the whole machine draws.
    pub consumption: Option<Measure>,
    /// The worst health of each kind, in the order of [`SensorKind::ALL`].
    pub worst: [Option<Health>; SensorKind::ALL.len()],
}

impl SensorDigest {
    /// Summarises these sensors.
    #[must_use]
    pub fn of(sensors: &[Sensor]) -> Self {
        let peaks = Unit::WITH_PEAK.map(|unit| {
            let all = sensors.iter().filter_map(|sensor| sensor.measure);
            all.filter(|one| one.unit == unit)
                .max_by_key(|one| one.thousandths)
        });
        let worst = SensorKind::ALL.map(|kind| {
            let of_kind = sensors.iter().filter(|sensor| sensor.kind == kind);
            of_kind.filter_map(|sensor| sensor.health).max()
        });
        let consumption = meter::consumption(sensors);
        Self {
            peaks,
            consumption,
            worst,
        }
    }
}

/// The last readings of a machine. Cheap to clone, and to compare with its clones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SensorSnapshot {
    /// When they were read.
    pub at: WallMs,
    /// The readings, by kind.
    pub sensors: Arc<Vec<Sensor>>,
    /// Their summary; `None` if a later read has failed.
    pub digest: Option<SensorDigest>,
}

impl SensorSnapshot {
    /// Returns the power that the whole machine draws, if it has a meter.
    #[must_use]
    pub fn consumption(&self) -> Option<Measure> {
        self.digest?.consumption
    }
}

/// The sensor data that the conductor of a node has collected.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SensorReport {
    /// The last readings, by kind.
    pub sensors: Vec<Sensor>,
    /// The highest values of each read of all sensors, the oldest first. The last item summarises
    /// `sensors`.
    pub history: Vec<(WallMs, Peaks)>,
    /// Whether the sensors are being read right now.
    pub is_reading: bool,
    /// The reason why the readings are out of date or incomplete, if they are.
    pub problem: Option<Box<str>>,
    /// The event log.
    pub log: LogReport,
}

/// Counters of sensor and event log reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SensorCounts {
    /// Reads that got all sensors of a machine.
    pub complete: u64,
    /// The other reads.
    pub incomplete: u64,
    /// The number of new event log entries for each severity, in the order of [`Health::ALL`].
    pub entries: [u64; Health::ALL.len()],
}

impl std::ops::AddAssign for SensorCounts {
    fn add_assign(&mut self, more: Self) {
        self.complete += more.complete;
        self.incomplete += more.incomplete;
        for (sum, count) in self.entries.iter_mut().zip(more.entries) {
            *sum += count;
        }
    }
}
