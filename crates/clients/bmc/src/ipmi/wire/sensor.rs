//! IPMI sensor data records (SDRs), each of which describes one sensor (§43.1, §43.2). Also
//! converts a sensor's raw reading into a value, using the sensor's record (§35.14, §36.3).

use super::message::BMC_ADDRESS;
use baton_model::machine::{Health, Measure, Sensor, SensorId, SensorKind, Unit};

/// Get Sensor Reading (§35.14), of the network function for sensors.
pub const GET_READING: u8 = 0x2D;
/// Reserve SDR Repository (§33.11), of the network function for storage.
pub const RESERVE: u8 = 0x22;
/// Get SDR (§33.12), of the network function for storage.
pub const GET_RECORD: u8 = 0x23;
/// The "next record" id of the last record.
pub const NO_RECORD: u16 = 0xFFFF;
/// Bytes of the header of a record: id, version, type, length of the rest.
pub const HEADER_BYTES: u8 = 5;
/// Bytes of the longest record of a sensor.
pub const RECORD_BYTES_MAX: u8 = 64;
/// The record type "full sensor record", which has a formula for converting raw readings.
pub const FULL: u8 = 0x01;
/// The record type "compact sensor record", which has no formula for converting raw readings.
pub const COMPACT: u8 = 0x02;
/// The reading type of a sensor that compares its value with limits (table 42-1).
pub const THRESHOLD: u8 = 0x01;
/// The reading type "sensor-specific": the meaning of the sensor's states depends on its sensor
/// type (table 42-3).
pub const SPECIFIC: u8 = 0x6F;

/// Whether a sensor belongs to LUN 0 of `controller`. `owner` and `lun` are the address and LUN
/// that the BMC reports for the sensor. The standard BMC address is accepted too, because some
/// blades report that address instead of their own address in the chassis.
///
/// Sensor numbers repeat in each LUN and controller, and baton sends its reads to LUN 0. For any
/// other sensor, such as OpenBMC's beyond the first 255, it would get the value of the wrong one.
pub(super) const fn is_own([owner, lun]: [u8; 2], controller: u8) -> bool {
    (owner == controller || owner == BMC_ADDRESS) && lun & 3 == 0
}

/// Returns the kind of a sensor by its sensor type (table 42-3).
const fn kind_of(sensor_type: u8) -> SensorKind {
    match sensor_type {
        0x01 => SensorKind::Temperature,
        0x02 => SensorKind::Voltage,
        0x03 | 0x08 | 0x09 | 0x29 => SensorKind::Power,
        0x04 | 0x0A => SensorKind::Fan,
        0x0C => SensorKind::Memory,
        0x0D => SensorKind::Disk,
        _ => SensorKind::System,
    }
}

/// Returns two bit masks of a sensor's states (tables 42-2 and 42-3): those that mean a warning,
/// and the critical ones. "State asserted" is in neither, because its meaning is up to the vendor.
/// Nor are past events, such as an opened chassis or an expired watchdog, which the event log has.
const fn bad_states(reading_type: u8, sensor_type: u8) -> [u16; 2] {
    match (reading_type, sensor_type) {
        // Warning: beyond a non-critical limit. Critical: beyond a critical or non-recoverable
        // limit.
        (THRESHOLD, _) => [0x0009, 0x0036],
        // Warning: failure predicted, or limit exceeded.
        (0x04 | 0x05, _) => [0x0002, 0],
        // Severity. Warning: transition to non-critical. Critical: to critical or non-recoverable.
        (0x07, _) => [0x0012, 0x006C],
        // Redundancy. Warning: lost or degraded. Critical: insufficient resources.
        (0x0B, _) => [0x00DE, 0x0020],
        // Processor. Warning: disabled or throttled. Critical: errors and failures.
        (SPECIFIC, 0x07) => [0x0500, 0x087F],
        // Power supply. Warning: failure predicted, input out of range, wrong configuration.
        // Critical: failed or without input.
        (SPECIFIC, 0x08) => [0x0064, 0x001A],
        // Power unit. Warning: interlock, input lost, failure predicted. Critical: overload or
        // failure.
        (SPECIFIC, 0x09) => [0x0098, 0x0064],
        // Memory. Warning: disabled, too many corrected errors, wrong configuration. Critical:
        // uncorrected errors or too hot.
        (SPECIFIC, 0x0C) => [0x00B0, 0x040E],
        // Drive slot. Warning: failure predicted, array degraded or rebuilding. Critical: drive,
        // array or rebuild failed.
        (SPECIFIC, 0x0D) => [0x00A4, 0x0142],
        // Slot or connector. Critical: fault.
        (SPECIFIC, 0x21) => [0, 0x0001],
        // Battery. Warning: low. Critical: failed.
        (SPECIFIC, 0x29) => [0x0001, 0x0002],
        _ => [0, 0],
    }
}

/// The record of a sensor that baton reads.
#[derive(Clone, Copy, Debug)]
pub struct SensorRecord<'a> {
    bytes: &'a [u8],
    /// The sensor number, for Get Sensor Reading.
    pub number: u8,
    sensor_type: u8,
    kind: SensorKind,
    unit: Option<Unit>,
    name: &'a [u8],
    /// The result of `bad_states`.
    bad: [u16; 2],
}

impl<'a> SensorRecord<'a> {
    /// Decodes a sensor data record. Returns `None` if the record does not describe a sensor, if
    /// baton does not read this kind of sensor, or if the sensor belongs to another controller or
    /// logical unit.
    #[must_use]
    pub fn decode(bytes: &'a [u8], controller: u8) -> Option<Self> {
        let &[
            _,
            _,
            _,
            layout,
            _,
            owner,
            lun,
            number,
            _,
            _,
            _,
            _,
            sensor_type,
            reading_type,
        ] = bytes.first_chunk()?;
        let (length, name) = match layout {
            FULL => bytes.get(47..)?.split_first()?,
            COMPACT => bytes.get(31..)?.split_first()?,
            _ => return None,
        };
        // Table 43-15. A percentage has no base unit.
        let unit = match (bytes.get(20)? & 1, bytes.get(21)?) {
            (0, 1) => Some(Unit::Celsius),
            (0, 4) => Some(Unit::Volts),
            (0, 6) => Some(Unit::Watts),
            (0, 18) => Some(Unit::Rpm),
            (1, _) if sensor_type == 0x04 => Some(Unit::Percent),
            _ => None,
        };
        let bad = bad_states(reading_type, sensor_type);
        let kind = match (reading_type, sensor_type) {
            (SPECIFIC, 0x07 | 0x08 | 0x0C | 0x0D) => kind_of(sensor_type),
            // A sensor without states of a known meaning is read only for its value. HPE's fans are
            // such sensors; their states are vendor-specific.
            _ if reading_type == THRESHOLD || bad == [0, 0] => unit?.kind(),
            _ => unit.map_or(kind_of(sensor_type), Unit::kind),
        };
        is_own([owner, lun], controller).then(|| Self {
            bytes,
            number,
            sensor_type,
            kind,
            unit: unit.filter(|_| layout == FULL),
            name: name.get(..usize::from(length & 0x1F)).unwrap_or(name),
            bad,
        })
    }

    /// Builds the sensor from the response to Get Sensor Reading. Value and health are `None` if
    /// the response has no valid reading.
    #[must_use]
    pub fn sensor(&self, reading: &[u8]) -> Sensor {
        let letters = self.name.iter().map(|byte| char::from(*byte));
        let name: String = letters.take_while(|letter| !letter.is_control()).collect();
        let (measure, health) = match reading {
            // Scanning is enabled, and the reading is not marked as unavailable.
            [raw, flags, states @ ..] if flags & 0x60 == 0x40 => {
                (self.measure(*raw), self.health(states))
            }
            _ => (None, None),
        };
        Sensor {
            id: Some(SensorId::Ipmi {
                number: self.number,
                sensor_type: self.sensor_type,
            }),
            measure,
            ..Sensor::of_part(self.kind, name.trim(), health)
        }
    }

    fn health(&self, states: &[u8]) -> Option<Health> {
        let states = u16::from_le_bytes([*states.first()?, states.get(1).copied().unwrap_or(0)]);
        match self.bad {
            [0, 0] => None,
            [_, critical] if states & critical != 0 => Some(Health::Critical),
            [warning, _] if states & warning != 0 => Some(Health::Warning),
            _ => Some(Health::Ok),
        }
    }

    /// Converts a raw reading with the formula `(M * raw + B * 10^K1) * 10^K2`, whose coefficients
    /// are in the record. The record can also name a linearisation function to apply to the result.
    /// Only `1/x` is supported; for any other such function, returns `None`.
    fn measure(&self, raw: u8) -> Option<Measure> {
        let &[format, _, _, formula, m, m_high, b, b_high, _, exponents] =
            self.bytes.get(20..)?.first_chunk()?;
        let raw = match format >> 6 {
            0 => f64::from(raw),
            1 => f64::from(raw.cast_signed()) + f64::from(raw >> 7),
            2 => f64::from(raw.cast_signed()),
            _ => return None,
        };
        let ten_bits =
            |low: u8, high: u8| f64::from(high.cast_signed() >> 6) * 256.0 + f64::from(low);
        let power = |upper_half: u8| 10_f64.powi((upper_half.cast_signed() >> 4).into());
        let linear = (ten_bits(m, m_high) * raw + ten_bits(b, b_high) * power(exponents << 4))
            * power(exponents);
        match formula & 0x7F {
            0 => Measure::new(linear, self.unit?),
            7 => Measure::new(linear.recip(), self.unit?),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    #[test]
    fn any_record_and_any_reading_give_a_printable_sensor_or_none() {
        let mut rng = StdRng::seed_from_u64(43);
        let mut measured = Vec::new();
        for length in (0..=80).cycle().take(20_000) {
            let mut bytes: [u8; 80] = std::array::from_fn(|_| rng.random());
            [bytes[3], bytes[5], bytes[6]] = [bytes[3] & 3, BMC_ADDRESS, 0];
            [bytes[21], bytes[23]] = [bytes[21] & 7, bytes[23] & 7];
            let reading: Vec<u8> = (0..bytes[0] & 7).map(|_| rng.random()).collect();
            if let Some(record) = bytes
                .get(..length)
                .and_then(|bytes| SensorRecord::decode(bytes, BMC_ADDRESS))
            {
                let sensor = record.sensor(&reading);
                assert!(
                    sensor.name.chars().count() < 32 && !sensor.name.contains(char::is_control)
                );
                measured.extend(sensor.measure);
            }
        }
        assert!(!measured.is_empty());
    }
}
