//! A large copy-on-write map.
//!
//! The Raft state machine clones the whole state for each snapshot, and applies no log entries
//! meanwhile, so cloning must be fast. A node can have dozens of history rows, so objects (all
//! records other than nodes) are by far the largest part of the state. This map splits the objects
//! into parts. The original map and its clone share a part until one of them changes that part.
//! Cloning thus copies only pointers, and each part is copied later, when it is first changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

/// The number of parts. With seven million entries (100,000 nodes with full histories), one part is
/// copied within a few hundred microseconds.
const PARTS: usize = 1024;

/// A map split into shared parts. Each entry belongs to a UUID, which selects its part.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Parts<K, V>(Box<[Arc<BTreeMap<K, V>>]>);

impl<K, V> Default for Parts<K, V> {
    fn default() -> Self {
        Self(vec![Arc::default(); PARTS].into())
    }
}

impl<K: Ord + Clone, V: Clone> Parts<K, V> {
    /// Returns the index of the part for a UUID. It uses the low bits of the UUID, which are random
    /// or sequential and therefore evenly spread.
    fn place(of: Uuid) -> usize {
        let (_, low) = of.as_u64_pair();
        usize::try_from(low % PARTS as u64).unwrap_or(0)
    }

    pub(super) fn part(&self, of: Uuid) -> &BTreeMap<K, V> {
        &self.0[Self::place(of)]
    }

    pub(super) fn part_mut(&mut self, of: Uuid) -> &mut BTreeMap<K, V> {
        Arc::make_mut(&mut self.0[Self::place(of)])
    }

    /// Returns all values, in an order that is the same for equal maps.
    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.0.iter().flat_map(|part| part.values())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_shares_all_parts_but_those_that_changed() {
        let mut map = Parts::default();
        for n in 0..10_000u128 {
            let id = Uuid::from_u128(n);
            map.part_mut(id).insert(id, n);
        }
        let copy = map.clone();
        let changed = Uuid::from_u128(5);
        map.part_mut(changed).insert(changed, 0);
        let shared = map.0.iter().zip(&copy.0);
        let shared = shared.filter(|(one, other)| Arc::ptr_eq(one, other));
        assert_eq!(shared.count(), PARTS - 1);
        assert_eq!(copy.part(changed)[&changed], 5);
        assert_eq!(map.values().count(), 10_000);
    }
}
