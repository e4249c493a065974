//! Replay protection: which session sequence numbers are still acceptable (§6.12.13).

/// How far the sequence number of a late packet is allowed to be below the highest number seen. The
/// specification asks for 16 (§6.12.13).
pub const BEHIND_MAX: u32 = 16;

/// Tracks the highest sequence number seen, and which of the [`BEHIND_MAX`] numbers below it were
/// seen.
///
/// A higher number is always accepted, however far ahead it is. That is safe, because the packet's
/// integrity code (HMAC) covers the number, so an attacker cannot forge the number. A limit on how
/// far ahead a number can be would break the session permanently after a burst of lost packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SequenceWindow {
    highest: u32,
    /// Bit `n` set: `highest - n` was seen.
    seen: u32,
}

impl SequenceWindow {
    /// Creates the window for a session that has received nothing yet. Sequence numbers start with
    /// 1, because 0 marks packets outside of a session (§13.6).
    #[must_use]
    pub const fn new() -> Self {
        Self {
            highest: 0,
            seen: 0,
        }
    }

    /// Whether `sequence` is new and not too old. Call [`Self::accept`] only after the packet's
    /// integrity has been verified.
    #[must_use]
    pub fn is_fresh(self, sequence: u32) -> bool {
        if sequence == 0 {
            return false;
        }
        match self.highest.checked_sub(sequence) {
            None => true,
            Some(behind) if behind > BEHIND_MAX => false,
            Some(behind) => self.seen & 1u32.wrapping_shl(behind) == 0,
        }
    }

    /// Marks `sequence` as seen, and returns whether it was new.
    pub fn accept(&mut self, sequence: u32) -> bool {
        if !self.is_fresh(sequence) {
            return false;
        }
        match sequence.checked_sub(self.highest) {
            Some(ahead) => {
                self.seen = self.seen.checked_shl(ahead).unwrap_or(0) | 1;
                self.highest = sequence;
            }
            None => {
                let behind = self.highest.wrapping_sub(sequence);
                self.seen |= 1u32.wrapping_shl(behind);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_taken_once() {
        let mut window = SequenceWindow::new();
        assert!(window.accept(1));
        assert!(!window.accept(1));
        assert!(window.accept(3));
        assert!(window.accept(2));
        assert!(!window.accept(2));
        assert!(!window.accept(3));
        assert!(!window.accept(0));
    }

    #[test]
    fn the_past_ends_sixteen_back() {
        let mut window = SequenceWindow::new();
        assert!(window.accept(100));
        assert!(window.accept(84));
        assert!(!window.accept(83));
        assert!(window.accept(u32::MAX));
        assert!(!window.accept(100));
    }

    #[test]
    fn no_order_of_arrival_accepts_twice() {
        let mut window = SequenceWindow::new();
        let mut taken = std::collections::BTreeSet::new();
        let mut state = 1u32;
        for _ in 0..10_000 {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let sequence = (state >> 20) & 0x7FF;
            if window.accept(sequence) {
                assert!(taken.insert(sequence), "{sequence} was accepted twice");
            }
        }
    }
}
