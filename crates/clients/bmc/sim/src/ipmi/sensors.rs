//! The sensor data records (SDRs) and sensor readings of a simulated BMC. The id of a record is the
//! number of its sensor. Section and table numbers refer to the IPMI 2.0 specification.

use crate::core::Core;
use crate::fault::Part;
use crate::sensors::GAUGES;
use baton_bmc::ipmi::wire::message::{BMC_ADDRESS, NetFn, Request};
use baton_bmc::ipmi::wire::sensor::{
    COMPACT, FULL, GET_READING, GET_RECORD, HEADER_BYTES, NO_RECORD, RESERVE, SPECIFIC, THRESHOLD,
};
use baton_model::env::Mono;
use baton_model::machine::{Health, Unit};

/// Get SDR Repository Info (§33.9).
const GET_INFO: u8 = 0x20;
/// The SDR format version.
const VERSION: u8 = 0x51;
/// Discrete sensors: name, part, sensor type, and the state bit for "present" (table 42-3).
const SLOTS: [(&str, Part, u8, u8); 3] = [
    ("PSU 1", Part::PowerSupply, 0x08, 0x01),
    ("Disk 1", Part::Disk, 0x0D, 0x01),
    ("DIMM 1", Part::Memory, 0x0C, 0x40),
];
/// The state bit for "failed", the same for all three sensors.
const FAILED: u8 = 0x02;
/// The flags byte of a reading: event messages and sensor scanning are enabled.
const SCANNED: u8 = 0xC0;

/// Handles a sensor or SDR command, and returns the response data; `None` for another command or an
/// unknown sensor.
pub(super) fn handle(core: &mut Core, now: Mono, request: &Request<'_>) -> Option<Vec<u8>> {
    let count = u8::try_from(GAUGES.len() + SLOTS.len()).ok()?;
    match (request.netfn, request.command, request.data) {
        (NetFn::STORAGE, GET_INFO, _) => Some([&[VERSION, count][..], &[0; 11], &[0x02]].concat()),
        (NetFn::STORAGE, RESERVE, _) => Some(vec![1, 0]),
        (NetFn::STORAGE, GET_RECORD, &[_, _, id, 0, offset, bytes]) => {
            let piece = record(id)?
                .into_iter()
                .skip(offset.into())
                .take(bytes.into());
            let next = if id + 1 < count {
                u16::from(id + 1)
            } else {
                NO_RECORD
            };
            Some(next.to_le_bytes().into_iter().chain(piece).collect())
        }
        (NetFn::SENSOR, GET_READING, &[number]) => reading(core, now, number.into()),
        _ => None,
    }
}

fn reading(core: &mut Core, now: Mono, number: usize) -> Option<Vec<u8>> {
    let Some(gauge) = GAUGES.get(number) else {
        let (_, part, _, present) = SLOTS.get(number - GAUGES.len())?;
        let failed = FAILED * u8::from(core.faults.broken() == Some(*part));
        return Some(vec![0, SCANNED, present | failed, 0x80]);
    };
    let (value, health) = gauge.read(core, now);
    // The threshold status bits, which are sent only if the monitored part has failed. A reading of
    // 0 (a stopped fan) is then reported as below the lower critical limit (0x03), and any other
    // reading as above the upper critical limit (0x18).
    let beyond = if value == 0 { 0x03 } else { 0x18 };
    Some(vec![
        value,
        SCANNED,
        beyond * u8::from(health != Health::Ok),
    ])
}

fn record(id: u8) -> Option<Vec<u8>> {
    let mut bytes = vec![0; 47];
    let name = if let Some(gauge) = GAUGES.get(usize::from(id)) {
        [bytes[12], bytes[21]] = match gauge.unit {
            Unit::Celsius => [0x01, 1],
            Unit::Rpm | Unit::Percent => [0x04, 18],
            Unit::Watts => [0x0B, 6],
            Unit::Volts => [0x02, 4],
        };
        [bytes[3], bytes[13], bytes[24]] = [FULL, THRESHOLD, gauge.step];
        gauge.name
    } else {
        let (name, _, sensor_type, _) = *SLOTS.get(usize::from(id) - GAUGES.len())?;
        [bytes[3], bytes[12], bytes[13], bytes[20]] = [COMPACT, sensor_type, SPECIFIC, 0xC0];
        bytes.truncate(31);
        name
    };
    bytes.push(0xC0 | u8::try_from(name.len()).ok()?);
    bytes.extend(name.bytes());
    let rest = u8::try_from(bytes.len()).ok()? - HEADER_BYTES;
    [bytes[0], bytes[2], bytes[4], bytes[5], bytes[7]] = [id, VERSION, rest, BMC_ADDRESS, id];
    Some(bytes)
}
