//! [`Throttle`]: limits how often requests without a login cause a log line or a message.

use crate::env::Mono;
use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Admits each key once per period, and a limited number of keys per period.
pub struct Throttle<K> {
    period: Duration,
    keys_max: usize,
    /// The end of the current period, and the keys that it has admitted.
    admitted: Mutex<(Mono, BTreeSet<K>)>,
}

impl<K: Ord> Throttle<K> {
    /// Creates a throttle whose first period begins with its first key.
    #[must_use]
    pub const fn new(period: Duration, keys_max: usize) -> Self {
        Self {
            period,
            keys_max,
            admitted: Mutex::new((Mono(0), BTreeSet::new())),
        }
    }

    /// Whether `key` is admitted now.
    pub fn admits(&self, now: Mono, key: K) -> bool {
        let mut admitted = self.admitted.lock().unwrap_or_else(PoisonError::into_inner);
        if now >= admitted.0 {
            *admitted = (now + self.period, BTreeSet::new());
        }
        admitted.1.len() < self.keys_max && admitted.1.insert(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_repeated_key_nor_many_keys_get_through() {
        let throttle = Throttle::new(Duration::from_secs(1), 2);
        let admitted = |now, keys: [u8; 4]| keys.map(|key| throttle.admits(Mono(now), key));
        assert_eq!(admitted(5, [1, 1, 2, 3]), [true, false, true, false]);
        assert_eq!(admitted(1004, [1, 2, 3, 4]), [false; 4]);
        assert_eq!(admitted(1005, [3, 1, 1, 2]), [true, true, false, false]);
    }
}
