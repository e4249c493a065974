//! Tracks the size of the replicated state.

use crate::codec::state::{encoded_len, split};
use baton_model::state::{Change, Stored};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// What each record counts in addition to its encoding, for its key and its entries in indexes.
const RECORD_OVERHEAD: usize = 128;

/// Offloaded bytes take no memory. They count this fraction, so that the quota also limits the
/// disk, while they are only about a sixth of what a usual node counts.
const OFFLOADED_DIVISOR: usize = 64;

/// What records count towards the quota, and what they take on disk.
#[derive(Clone, Copy, Default)]
pub(crate) struct RecordSize {
    pub(crate) quota_bytes: u64,
    pub(crate) disk_bytes: u64,
}

impl RecordSize {
    pub(crate) fn of(record: &Stored) -> Self {
        let (resident, offloaded) = split(record);
        let resident = encoded_len(&resident) + RECORD_OVERHEAD;
        Self {
            quota_bytes: (resident + offloaded / OFFLOADED_DIVISOR) as u64,
            disk_bytes: (resident + offloaded) as u64,
        }
    }
}

/// The size of each record.
#[derive(Default)]
pub(super) struct RecordSizes {
    sizes: BTreeMap<Change, u32>,
    pub(super) total: usize,
}

impl RecordSizes {
    pub(super) fn get(&self, key: Change) -> usize {
        self.sizes.get(&key).map_or(0, |size| *size as usize)
    }

    /// Notes that a record was changed or deleted, and returns the larger of its two sizes. Replies
    /// do not count, because their number is fixed.
    pub(super) fn update(&mut self, key: Change, record: Option<&Stored>) -> usize {
        let (old, new) = match record {
            None | Some(Stored::Reply(_)) => (self.sizes.remove(&key), 0),
            Some(record) => {
                let new = u32::try_from(RecordSize::of(record).quota_bytes).unwrap_or(u32::MAX);
                (self.sizes.insert(key, new), new as usize)
            }
        };
        let old = old.unwrap_or(0) as usize;
        self.total = self.total + new - old;
        old.max(new)
    }
}

/// The figures that the state machine publishes.
#[derive(Default)]
pub(crate) struct Usage {
    pub(super) total: AtomicUsize,
    /// The bytes of the records that changed since the last snapshot, which keeps their old
    /// versions in memory.
    pub(super) changed: AtomicUsize,
}

impl Usage {
    /// The size of all records.
    pub(crate) fn bytes(&self) -> u64 {
        self.total.load(Relaxed) as u64
    }
}
