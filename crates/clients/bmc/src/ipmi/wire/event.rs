//! The System Event Log (§31), and the conversion of its records (§32) to text.

use super::sensor::{SPECIFIC, THRESHOLD, is_own};
use crate::mark::mark_of;
use baton_model::ids::WallMs;
use baton_model::machine::Health::{self, Critical, Ok as Fine, Warning};
use baton_model::machine::LogEntry;

/// Get SEL Info (§31.2). This and the following commands belong to the Storage network function.
pub const GET_SUMMARY: u8 = 0x40;
/// Reserve SEL (§31.4).
pub const RESERVE_LOG: u8 = 0x42;
/// Get SEL Entry (§31.5).
pub const GET_ENTRY: u8 = 0x43;
/// Clear SEL (§31.9).
pub const CLEAR: u8 = 0x47;
/// The type of a record that the standard defines.
pub const STANDARD: u8 = 0x02;
/// Records of this type and higher have no timestamp.
const TIMELESS: u8 = 0xE0;
/// Timestamps up to this value are not dates, but seconds since the BMC started (§37.1).
const UPTIME_MAX: u32 = 0x2000_0000;
const MEMORY: u8 = 0x0C;

/// One record: id, type, time, sender, version, sensor type, sensor number, event type, three bytes
/// of data.
pub type Record = [u8; 16];

/// Converts a record into an event log entry. `controller` is the address of the machine's
/// controller; the entry names a sensor number only if the sensor belongs to that controller.
#[must_use]
pub fn entry(record: &Record, controller: u8) -> LogEntry {
    let [_, _, content @ ..] = *record;
    let [layout, t0, t1, t2, t3, sender, lun, _, event @ ..] = content;
    let [_, number, ..] = event;
    let (severity, text) = if layout == STANDARD {
        describe(event)
    } else {
        (Fine, format!("Record of the vendor: {content:02x?}"))
    };
    let seconds = u32::from_le_bytes([t0, t1, t2, t3]);
    let has_time = layout < TIMELESS && seconds > UPTIME_MAX && seconds < u32::MAX;
    LogEntry {
        mark: mark_of(content),
        at: has_time.then(|| WallMs(u64::from(seconds).saturating_mul(1000))),
        severity,
        text: text.into(),
        sensor: (layout == STANDARD && is_own([sender, lun], controller)).then_some(number),
    }
}

fn describe([sensor_type, number, event_type, data @ ..]: [u8; 6]) -> (Health, String) {
    let ([first, _, module], has_ended, event_type) =
        (data, event_type & 0x80 != 0, event_type & 0x7F);
    let subject = subject(sensor_type)
        .map_or_else(|| format!("Sensor type {sensor_type:#04x}"), str::to_owned);
    let (severity, mut description) =
        match events(event_type, sensor_type).get(usize::from(first & 0x0F)) {
            Some(&(severity, description)) => (severity, description.to_owned()),
            None => (Fine, format!("event {event_type:#04x} {data:02x?}")),
        };
    if (event_type, sensor_type, first & 0x30) == (SPECIFIC, MEMORY, 0x30) {
        description = format!("{description}, module {module}");
    }
    let (severity, end) = if has_ended {
        (Fine, ", deasserted")
    } else {
        (severity, "")
    };
    (
        severity,
        format!("{subject} #{number:#04x}: {description}{end}"),
    )
}

/// Returns the name of a sensor type (table 42-3).
const fn subject(sensor_type: u8) -> Option<&'static str> {
    Some(match sensor_type {
        0x01 => "Temperature",
        0x02 => "Voltage",
        0x03 => "Current",
        0x04 => "Fan",
        0x05 => "Physical security",
        0x07 => "Processor",
        0x08 => "Power supply",
        0x09 => "Power unit",
        MEMORY => "Memory",
        0x0D => "Drive slot",
        0x0F => "System firmware",
        0x10 => "Event logging",
        0x12 => "System event",
        0x13 => "Critical interrupt",
        0x1F => "OS boot",
        0x20 => "OS stop",
        0x23 => "Watchdog",
        0x29 => "Battery",
        _ => return None,
    })
}

/// Returns the severity and text of each event that a sensor can report, indexed by event offset
/// (tables 42-2 and 42-3). IPMI defines no severities, so they are baton's own: an event is
/// critical if it stops the machine or needs a repair. Events that a tenant causes by using the
/// machine normally are never critical.
#[rustfmt::skip]
const fn events(event_type: u8, sensor_type: u8) -> &'static [(Health, &'static str)] {
    match (event_type, sensor_type) {
        (THRESHOLD, _) => &[(Warning, "lower non-critical going low"), (Fine, "lower non-critical going high"),
            (Critical, "lower critical going low"), (Fine, "lower critical going high"), (Critical, "lower non-recoverable going low"),
            (Fine, "lower non-recoverable going high"), (Fine, "upper non-critical going low"),
            (Warning, "upper non-critical going high"), (Fine, "upper critical going low"), (Critical, "upper critical going high"),
            (Fine, "upper non-recoverable going low"), (Critical, "upper non-recoverable going high")],
        (0x03, _) => &[(Fine, "state deasserted"), (Fine, "state asserted")],
        (0x04, _) => &[(Fine, "predictive failure deasserted"), (Warning, "predictive failure asserted")],
        (0x07, _) => &[(Fine, "transition to OK"), (Warning, "transition to non-critical"), (Critical, "transition to critical"),
            (Critical, "transition to non-recoverable"), (Warning, "transition to non-critical"), (Critical, "transition to critical"),
            (Critical, "transition to non-recoverable")],
        (0x08, _) => &[(Fine, "absent"), (Fine, "present")],
        (0x0B, _) => &[(Fine, "fully redundant"), (Warning, "redundancy lost"), (Warning, "redundancy degraded"),
            (Warning, "non-redundant"), (Warning, "non-redundant"), (Critical, "insufficient resources")],
        (SPECIFIC, 0x05) => &[(Warning, "chassis intrusion")],
        (SPECIFIC, 0x07) => &[(Critical, "IERR"), (Critical, "thermal trip"), (Critical, "BIST failure"), (Critical, "hang in POST"),
            (Critical, "startup failure"), (Critical, "configuration error"), (Critical, "uncorrectable error"),
            (Fine, "presence detected"), (Warning, "disabled"), (Fine, "terminator presence detected"), (Warning, "throttled"),
            (Critical, "uncorrectable machine check"), (Warning, "correctable machine check")],
        (SPECIFIC, 0x08) => &[(Fine, "presence detected"), (Critical, "failure detected"), (Warning, "predictive failure"),
            (Critical, "AC lost"), (Critical, "AC lost or out-of-range"), (Warning, "AC out-of-range"), (Warning, "config error")],
        (SPECIFIC, 0x09) => &[(Fine, "power off"), (Fine, "power cycle"), (Critical, "240VA power down"),
            (Warning, "interlock power down"), (Warning, "AC lost"), (Critical, "soft-power control failure"),
            (Critical, "failure detected"), (Warning, "predictive failure")],
        (SPECIFIC, MEMORY) => &[(Warning, "correctable ECC"), (Critical, "uncorrectable ECC"), (Critical, "parity"),
            (Critical, "scrub failed"), (Warning, "device disabled"), (Warning, "correctable ECC logging limit reached"),
            (Fine, "presence detected"), (Warning, "configuration error"), (Fine, "spare"), (Warning, "throttled"),
            (Critical, "critical overtemperature")],
        (SPECIFIC, 0x0D) => &[(Fine, "drive present"), (Critical, "drive fault"), (Warning, "predictive failure"), (Fine, "hot spare"),
            (Fine, "parity check in progress"), (Warning, "in critical array"), (Critical, "in failed array"),
            (Warning, "rebuild in progress"), (Critical, "rebuild aborted")],
        (SPECIFIC, 0x0F) => &[(Warning, "error"), (Critical, "hang"), (Fine, "progress")],
        (SPECIFIC, 0x10) => &[(Warning, "correctable memory error logging disabled"), (Fine, "disabled"), (Fine, "log cleared"),
            (Warning, "all logging disabled"), (Warning, "log full"), (Warning, "log almost full")],
        (SPECIFIC, 0x12) => &[(Fine, "reconfigured"), (Fine, "boot"), (Critical, "undetermined hardware failure"),
            (Fine, "entry added to auxiliary log"), (Fine, "PEF action"), (Fine, "clock sync")],
        (SPECIFIC, 0x13) => &[(Warning, "NMI"), (Critical, "bus timeout"), (Critical, "I/O channel check NMI"),
            (Warning, "software NMI"), (Critical, "PCI PERR"), (Critical, "PCI SERR"), (Critical, "failsafe timeout"),
            (Warning, "bus correctable error"), (Critical, "bus uncorrectable error"), (Critical, "fatal NMI"),
            (Critical, "bus fatal error"), (Warning, "bus degraded")],
        (SPECIFIC, 0x20) => &[(Warning, "error during startup"), (Warning, "run-time critical stop"), (Fine, "graceful stop"),
            (Fine, "graceful shutdown")],
        (SPECIFIC, 0x23) => &[(Warning, "timer expired"), (Warning, "hard reset"), (Warning, "power down"), (Warning, "power cycle")],
        (SPECIFIC, 0x29) => &[(Warning, "low"), (Critical, "failed"), (Fine, "presence detected")],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt as _, SeedableRng as _};

    #[test]
    fn any_record_gives_a_short_line_whatever_its_id() {
        let mut rng = StdRng::seed_from_u64(32);
        for _ in 0..10_000 {
            let mut record: Record = std::array::from_fn(|_| rng.random());
            if rng.random() {
                [record[2], record[10], record[12]] =
                    [STANDARD, record[10] & 0x2F, record[12] & 0x80 | SPECIFIC];
            }
            let decoded = entry(&record, 0x20);
            assert!(decoded.text.len() < 100 && !decoded.text.contains(char::is_control));
            assert!(decoded.severity == Fine || record[12] < 0x80);
            record[0] = rng.random();
            assert_eq!(entry(&record, 0x20), decoded);
        }
    }
}
