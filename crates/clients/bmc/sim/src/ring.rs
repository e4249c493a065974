//! [`Ring`]: a log that keeps only its newest entries. The entries have sequence numbers, so a
//! reader can tell whether it has missed any.

use std::collections::VecDeque;

/// A bounded log. Allocates nothing until there is an entry.
#[derive(Clone, Debug)]
pub struct Ring<T> {
    entries: VecDeque<T>,
    capacity: u16,
    written: u64,
}

impl<T> Ring<T> {
    /// Creates a log that keeps the last `capacity` entries.
    #[must_use]
    pub const fn new(capacity: u16) -> Self {
        Self {
            entries: VecDeque::new(),
            capacity,
            written: 0,
        }
    }

    /// Appends the entry that `make` builds from the next sequence number. Sequence numbers start
    /// at 1. Drops the oldest entry if the log is full.
    pub fn push(&mut self, make: impl FnOnce(u64) -> T) {
        self.written += 1;
        if self.entries.len() == usize::from(self.capacity) {
            self.entries.pop_front();
        }
        if self.capacity > 0 {
            self.entries.push_back(make(self.written));
        }
    }

    /// The entries that are still stored and whose sequence number is greater than `after`, oldest
    /// first.
    pub fn after(&self, after: u64) -> impl Iterator<Item = &T> {
        let newer = usize::try_from(self.written.saturating_sub(after)).unwrap_or(usize::MAX);
        let skipped = self.entries.len().saturating_sub(newer);
        self.entries.iter().skip(skipped)
    }

    /// How many entries were ever written.
    #[must_use]
    pub const fn written(&self) -> u64 {
        self.written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_entries_are_kept_and_read_by_sequence_number() {
        for (capacity, after, expected) in [
            (3, 0, &[3, 4, 5][..]),
            (3, 3, &[4, 5]),
            (3, 9, &[]),
            (0, 0, &[]),
        ] {
            let mut ring = Ring::new(capacity);
            (0..5).for_each(|_| ring.push(|seq| seq));
            assert_eq!(Vec::from_iter(ring.after(after).copied()), expected);
            assert_eq!(ring.written(), 5);
        }
    }
}
