//! Property tests that parse generated `Range` headers, and check for each byte of the file that it
//! is selected exactly when RFC 9110 §14.1.2 says so.

use super::{RequestedRange, read};
use proptest::option::of;
use proptest::prelude::*;

fn position() -> impl Strategy<Value = u64> {
    prop_oneof![4 => 0..40_u64, 1 => Just(u64::MAX), 1 => any::<u64>()]
}

proptest! {
    #[test]
    fn a_range_has_the_bytes_that_it_names(
        first in of(position()),
        last in of(position()),
        bytes in 0..30_u64,
    ) {
        let text = |position: Option<u64>| position.map(|at| at.to_string()).unwrap_or_default();
        let wanted = read(Some(&format!("bytes={}-{}", text(first), text(last))), bytes);
        let named: Option<Vec<u64>> = match (first, last) {
            (None, None) => None,
            (Some(first), Some(last)) if last < first => None,
            (None, Some(count)) => Some((0..bytes).filter(|at| bytes - at <= count).collect()),
            (Some(first), last) => {
                let range = first..=last.unwrap_or(u64::MAX);
                Some((0..bytes).filter(|at| range.contains(at)).collect())
            }
        };
        let served = match wanted {
            RequestedRange::Whole => None,
            RequestedRange::Unsatisfiable => Some(Vec::new()),
            RequestedRange::Part(part) => Some(part.take(100).collect()),
        };
        prop_assert_eq!(served, named);
    }

    #[test]
    fn a_part_is_never_empty_and_never_beyond_the_file(
        header in " ?bytes=[ +]?[0-9]{0,21}[-, ]{1,2}[0-9]{0,21}\\PC?",
        bytes in position(),
    ) {
        if let RequestedRange::Part(part) = read(Some(&header), bytes) {
            prop_assert!(part.start < part.end && part.end <= bytes, "{:?}", part);
        }
    }
}
