//! Parses durations as operators write them in node selectors (filter expressions) and on the
//! command line, and converts durations to milliseconds.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Each unit, with its milliseconds.
const UNITS: [(&str, u64); 5] = [
    ("ms", 1),
    ("s", 1000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
];

/// Parses a duration such as `10m`.
///
/// # Errors
/// The text is not a duration.
pub fn parse(text: &str) -> Result<Duration, String> {
    span_of(text).ok_or_else(|| format!("'{text}' is not a duration; use 30s, 10m, 2h or 3d"))
}

/// Returns the parser for an option that counts in `unit`, such as `m`. It takes a plain number, or
/// a duration in any unit, which it rounds up.
///
/// # Panics
/// `unit` is not a unit.
pub fn counted_in<T: TryFrom<u64>>(
    unit: &'static str,
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<T, String> + Clone + use<T> {
    let unit_ms = unit_millis(unit).expect("a unit");
    move |text| {
        let count = match text.parse::<u64>() {
            Ok(count) => count,
            Err(_) => millis(parse(text)?).div_ceil(unit_ms),
        };
        let converted = T::try_from(count).ok().filter(|_| range.contains(&count));
        converted.ok_or_else(|| {
            let min = range.start();
            let max = range.end();
            format!("the duration must be between {min}{unit} and {max}{unit}")
        })
    }
}

/// Returns the whole milliseconds of `span`, saturating at `u64::MAX`.
#[must_use]
pub fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn unit_millis(unit: &str) -> Option<u64> {
    let found = UNITS.iter().find(|(name, _)| *name == unit);
    found.map(|(_, millis)| *millis)
}

fn span_of(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let count: u32 = count.parse().ok()?;
    Some(Duration::from_millis(u64::from(count) * unit_millis(unit)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_number_keeps_the_unit_of_its_option() {
        let minutes = counted_in::<u16>("m", 1..=1440);
        for (text, wanted) in [("30", 30), ("30m", 30), ("2h", 120), ("90s", 2)] {
            assert_eq!(minutes(text), Ok(wanted), "{text}");
        }
        for text in ["", "0", "0s", "2d", "-1", "1.5h", "m", "5w", "99999999999"] {
            assert!(minutes(text).is_err(), "{text}");
        }
        assert_eq!(counted_in::<u64>("ms", 0..=9000)("2s"), Ok(2000));
        assert_eq!(counted_in::<u64>("ms", 0..=9000)("50ms"), Ok(50));
    }
}
