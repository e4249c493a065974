//! `Range` headers, as BMCs send them while they read a virtual CD.

use std::ops::Range;

/// The requested part of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RequestedRange {
    /// The whole file. Also used for a malformed header, as RFC 9110 §14.2 specifies, and for
    /// multiple ranges.
    Whole,
    /// One range of bytes.
    Part(Range<u64>),
    /// A range beyond the end of the file.
    Unsatisfiable,
}

/// Parses the header for a file of size `bytes`.
pub(super) fn read(header: Option<&str>, bytes: u64) -> RequestedRange {
    let Some((first, last)) = header
        .and_then(|header| header.trim().strip_prefix("bytes="))
        .filter(|ranges| !ranges.contains(','))
        .and_then(|range| range.split_once('-'))
    else {
        return RequestedRange::Whole;
    };
    let part = match (first.trim().parse::<u64>(), last.trim()) {
        (Ok(first), "") => first..bytes,
        (Ok(first), last) => match last.parse::<u64>() {
            Ok(last) if last >= first => first..last.saturating_add(1).min(bytes),
            Ok(_) | Err(_) => return RequestedRange::Whole,
        },
        // A suffix range: the last `count` bytes.
        (Err(_), last) if first.trim().is_empty() => match last.parse::<u64>() {
            Ok(count) => bytes.saturating_sub(count)..bytes,
            Err(_) => return RequestedRange::Whole,
        },
        (Err(_), _) => return RequestedRange::Whole,
    };
    if part.start >= part.end {
        return RequestedRange::Unsatisfiable;
    }
    RequestedRange::Part(part)
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read_as_the_standard_says() {
        for (header, wanted) in [
            ("bytes=0-99", RequestedRange::Part(0..100)),
            ("bytes=900-", RequestedRange::Part(900..1000)),
            ("bytes=900-5000", RequestedRange::Part(900..1000)),
            ("bytes=-10", RequestedRange::Part(990..1000)),
            ("bytes=-5000", RequestedRange::Part(0..1000)),
            ("bytes=1000-", RequestedRange::Unsatisfiable),
            ("bytes=-0", RequestedRange::Unsatisfiable),
            ("bytes=5-2", RequestedRange::Whole),
            ("bytes=0-1,5-6", RequestedRange::Whole),
            ("bytes=x-", RequestedRange::Whole),
            ("lines=1-2", RequestedRange::Whole),
            (
                "bytes=0-18446744073709551615",
                RequestedRange::Part(0..1000),
            ),
        ] {
            assert_eq!(read(Some(header), 1000), wanted, "{header}");
        }
        assert_eq!(read(None, 1000), RequestedRange::Whole);
    }
}
