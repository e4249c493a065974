//! A check of the parser of `Range` headers, for the fuzzer in `chaos-tests/fuzz`.

use super::range::{RequestedRange, read};

/// A range is never empty, lies within the file, and is read back as it is written.
pub fn range(header: &str) {
    for bytes in [0, 1000, u64::MAX] {
        if let RequestedRange::Part(part) = read(Some(header), bytes) {
            assert!(part.start < part.end && part.end <= bytes);
            let written = format!("bytes={}-{}", part.start, part.end - 1);
            assert_eq!(read(Some(&written), bytes), RequestedRange::Part(part));
        }
    }
}
