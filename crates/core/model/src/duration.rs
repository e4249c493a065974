//! Parses durations as operators write them in node selectors (filter expressions) and on the
//! command line, and converts durations to milliseconds.

use std::time::Duration;

/// Parses a duration such as `10m`.
///
/// # Errors
/// The text is not a duration.
pub fn parse(text: &str) -> Result<Duration, String> {
    span_of(text).ok_or_else(|| format!("'{text}' is not a duration; use 30s, 10m, 2h or 3d"))
}

/// Returns the whole milliseconds of `span`, saturating at `u64::MAX`.
#[must_use]
pub fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn span_of(text: &str) -> Option<Duration> {
    let unit = text.chars().next_back()?;
    let seconds = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3600,
        'd' => 86_400,
        _ => return None,
    };
    let count: u32 = text.strip_suffix(unit)?.parse().ok()?;
    Some(Duration::from_secs(u64::from(count) * seconds))
}
