//! An ordered map that is cloned in constant time (ADR 49).
//!
//! The entries are kept in sorted chunks. A map and its clone share the list of chunks and each
//! chunk, until one of them changes it. So a snapshot, a backup or a long scan gets its own copy of
//! the replicated state without delaying `apply`.

use std::borrow::Borrow;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

/// The most entries in a chunk. The first change after a clone copies the list of chunks, and each
/// later one at most its chunk: for a million entries, about 0.2 ms and 5 µs.
const CHUNK_MAX: usize = 128;

/// The entries by which a full chunk grows. Doubling would leave a third of the memory unused.
const GROWTH: usize = 8;

/// A map with the methods of `BTreeMap`.
#[derive(Clone)]
pub(crate) struct SharedMap<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

/// A set: a map without values.
pub(crate) type SharedSet<K> = SharedMap<K, ()>;

#[derive(Clone)]
struct Chunk<K, V> {
    /// Smaller keys are in earlier chunks, and no others. It has no meaning in the first chunk.
    start: K,
    /// Never empty.
    entries: Arc<Vec<(K, V)>>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self {
            chunks: Arc::default(),
            len: 0,
        }
    }
}

impl<K: Ord + Clone, V: Clone> SharedMap<K, V> {
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, found) = self.find(key);
        found.ok().map(|index| &self.chunks[chunk].entries[index].1)
    }

    /// Returns the value that the key had before.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (chunk, found) = self.find(&key);
        let chunks = Arc::make_mut(&mut self.chunks);
        if chunks.is_empty() {
            let (start, entries) = (key.clone(), Arc::default());
            chunks.push(Chunk { start, entries });
        }
        let entries = Arc::make_mut(&mut chunks[chunk].entries);
        let index = match found {
            Ok(index) => return Some(std::mem::replace(&mut entries[index].1, value)),
            Err(index) => index,
        };
        if entries.len() == entries.capacity() {
            entries.reserve_exact(GROWTH);
        }
        entries.insert(index, (key, value));
        self.len += 1;
        if entries.len() > CHUNK_MAX {
            let upper = entries.split_off(CHUNK_MAX / 2);
            entries.shrink_to_fit();
            let (start, entries) = (upper[0].0.clone(), Arc::new(upper));
            chunks.insert(chunk + 1, Chunk { start, entries });
        }
        None
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (chunk, found) = self.find(key);
        let index = found.ok()?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let entries = Arc::make_mut(&mut chunks[chunk].entries);
        let (_, value) = entries.remove(index);
        self.len -= 1;
        if entries.is_empty() {
            chunks.remove(chunk);
        } else if entries.capacity() > 2 * entries.len() + GROWTH {
            entries.shrink_to_fit();
        }
        Some(value)
    }

    /// Updates an index after a record has changed: `old` was its key, and `new` is.
    pub(crate) fn rekey(&mut self, old: Option<K>, new: Option<K>, value: V) {
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.remove(&old);
        }
        if let Some(new) = new {
            self.insert(new, value);
        }
    }

    /// Returns the entries in a range of keys, in order; none if the range ends before it starts.
    pub(crate) fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &self,
        range: R,
    ) -> impl DoubleEndedIterator<Item = &(K, V)> + Clone + use<'_, K, V, Q, R>
    where
        K: Borrow<Q>,
    {
        let (first, from) = self.position(|key| match range.start_bound() {
            Bound::Included(start) => key.borrow() < start,
            Bound::Excluded(start) => key.borrow() <= start,
            Bound::Unbounded => false,
        });
        let (last, to) = self.position(|key| match range.end_bound() {
            Bound::Included(end) => key.borrow() <= end,
            Bound::Excluded(end) => key.borrow() < end,
            Bound::Unbounded => true,
        });
        (first..last + 1).flat_map(move |chunk| {
            let entries = self.entries(chunk);
            let from = if chunk == first { from } else { 0 };
            let to = if chunk == last { to } else { entries.len() };
            entries.get(from..to).unwrap_or_default()
        })
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &(K, V)> {
        self.chunks.iter().flat_map(|chunk| chunk.entries.iter())
    }

    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns the values as they are now, without borrowing the map.
    pub(crate) fn cloned_values(&self) -> impl Iterator<Item = V> + use<K, V> {
        let map = self.clone();
        let values = |entries: &[(K, V)]| {
            entries
                .iter()
                .map(|(_, value)| value.clone())
                .collect::<Vec<_>>()
        };
        (0..map.chunks.len()).flat_map(move |chunk| values(map.entries(chunk)))
    }

    /// Returns the chunk of a key, and the result of the search in it.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let chunk = self.last_chunk(|start| start.borrow() <= key);
        let entries = self.entries(chunk);
        let found = entries.binary_search_by(|(other, _)| other.borrow().cmp(key));
        (chunk, found)
    }

    /// Returns the chunk and the index at which the keys end for which `is_before` holds.
    fn position(&self, is_before: impl Fn(&K) -> bool) -> (usize, usize) {
        let chunk = self.last_chunk(&is_before);
        let entries = self.entries(chunk);
        (chunk, entries.partition_point(|(key, _)| is_before(key)))
    }

    fn last_chunk(&self, is_before: impl Fn(&K) -> bool) -> usize {
        let later = self.chunks.get(1..).unwrap_or_default();
        later.partition_point(|chunk| is_before(&chunk.start))
    }

    fn entries(&self, chunk: usize) -> &[(K, V)] {
        self.chunks.get(chunk).map_or(&[], |one| &one.entries)
    }
}

impl<K: Ord + Clone> SharedSet<K> {
    /// Inserts the key, or removes it if it is not to be a member.
    pub(crate) fn set(&mut self, key: K, is_member: bool) {
        if is_member {
            self.insert(key, ());
        } else {
            self.remove(&key);
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, ())| key)
    }
}

/// Equal maps can differ in their chunks, which depend on the order of the changes.
impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for SharedMap<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for SharedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.iter().map(|(key, value)| (key, value));
        f.debug_map().entries(entries).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn pairs(map: &BTreeMap<u16, usize>, range: impl RangeBounds<u16>) -> Vec<(u16, usize)> {
        let all = map.iter().map(|(key, value)| (*key, *value));
        all.filter(|(key, _)| range.contains(key)).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]
        /// Runs of keys, upward or downward, fill, split and empty whole chunks.
        #[test]
        fn it_behaves_like_a_btree_map_and_its_clones_never_change(
            runs in prop::collection::vec((0..1500_u16, 1..500_u16, 1..4_usize, any::<[bool; 2]>()), 1..12),
            ranges in prop::collection::vec(any::<(Bound<u8>, Bound<u8>)>(), 8),
        ) {
            let (mut map, mut model) = (SharedMap::default(), BTreeMap::new());
            let mut clones = Vec::new();
            for (value, (start, count, step, [inserts, downward])) in runs.into_iter().enumerate() {
                let mut keys: Vec<u16> = (start..start + count).step_by(step).collect();
                if downward {
                    keys.reverse();
                }
                for key in keys {
                    if inserts {
                        prop_assert_eq!(map.insert(key, value), model.insert(key, value));
                    } else {
                        prop_assert_eq!(map.remove(&key), model.remove(&key));
                    }
                }
                clones.push((map.clone(), model.clone()));
            }
            for (map, model) in clones {
                prop_assert_eq!(map.len(), model.len());
                prop_assert_eq!(map.iter().copied().collect::<Vec<_>>(), pairs(&model, ..));
                prop_assert!((0..2000).all(|key| map.get(&key) == model.get(&key)));
                for (start, end) in &ranges {
                    let range = [start, end].map(|bound| bound.map(|key| u16::from(key) * 8));
                    let range = (range[0], range[1]);
                    let wanted = pairs(&model, range);
                    prop_assert!(map.range(range).eq(&wanted));
                    prop_assert!(map.range(range).rev().eq(wanted.iter().rev()));
                }
            }
        }
    }

    #[test]
    fn a_change_copies_only_its_chunk() {
        let mut map = SharedMap::default();
        for key in 0..10_000 {
            map.insert(key, key);
        }
        let copy = map.clone();
        assert!(Arc::ptr_eq(&map.chunks, &copy.chunks));
        map.insert(5, 0);
        let chunks = map.chunks.iter().zip(copy.chunks.iter());
        let copied = chunks.filter(|(one, other)| !Arc::ptr_eq(&one.entries, &other.entries));
        assert_eq!(copied.count(), 1);
    }
}
