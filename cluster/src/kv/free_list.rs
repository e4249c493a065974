//! The unused ranges of the value file.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A best-fit allocator. Adjacent ranges are merged.
#[derive(Default)]
pub(super) struct FreeList {
    /// The start and the end of each range.
    by_start: BTreeMap<u64, u64>,
    /// The size and the start of each range.
    by_size: BTreeSet<(u64, u64)>,
    /// Everything from here on is unused too.
    pub(super) end: u64,
}

impl FreeList {
    /// Returns the start of `size` bytes.
    pub(super) fn allocate(&mut self, size: u64) -> u64 {
        let Some(&(found, start)) = self.by_size.range((size, 0)..).next() else {
            self.end += size;
            return self.end - size;
        };
        self.take(start);
        self.free(start + size..start + found);
        start
    }

    pub(super) fn free(&mut self, Range { mut start, end }: Range<u64>) {
        let end = self.take(end).unwrap_or(end);
        if let Some((&before, &until)) = self.by_start.range(..start).next_back()
            && until == start
        {
            self.take(before);
            start = before;
        }
        if end == self.end {
            self.end = start;
        } else if start < end {
            self.by_start.insert(start, end);
            self.by_size.insert((end - start, start));
        }
    }

    /// Removes the range that begins at `start`, and returns its end.
    fn take(&mut self, start: u64) -> Option<u64> {
        let end = self.by_start.remove(&start)?;
        self.by_size.remove(&(end - start, start));
        Some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]
        #[test]
        fn nothing_is_allocated_twice_or_lost(steps in prop::collection::vec((1..9_u64, 0..20_usize), 0..200)) {
            let (mut list, mut used) = (FreeList::default(), Vec::<Range<u64>>::new());
            for (size, victim) in steps {
                if victim < used.len() {
                    list.free(used.swap_remove(victim));
                } else {
                    let start = list.allocate(size);
                    prop_assert!(used.iter().all(|one| one.end <= start || start + size <= one.start));
                    used.push(start..start + size);
                }
            }
            used.into_iter().for_each(|range| list.free(range));
            prop_assert_eq!((list.end, list.by_start.len(), list.by_size.len()), (0, 0, 0));
        }
    }
}
