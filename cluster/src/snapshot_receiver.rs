//! Receives snapshots part by part, at most one from each sender at a time.

use crate::codec::blob::Blob;
use crate::codec::peer::SnapshotHead;
use crate::kv::values::ValueFile;
use crate::raft::snapshot::{IncomingSnapshot, Snapshot};
use crate::raft::types::RaftId;
use baton_model::deadlines;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// An incomplete snapshot is dropped if no part arrives for this long, because it can take as much
/// memory as the whole replicated state. By then its sender has given up: the sender waits at most
/// [`deadlines::SNAPSHOT_PART`] for a response, and then starts a new transfer.
const STALLED_AFTER: Duration = deadlines::SNAPSHOT_PART.saturating_mul(3);

/// The error for a part of an unknown snapshot transfer.
const UNKNOWN: &str = "that snapshot is not being sent; begin again";

/// The incomplete snapshots, by sender.
pub(crate) struct SnapshotReceiver {
    arrivals: Mutex<BTreeMap<RaftId, Arrival>>,
    values: Arc<ValueFile>,
}

struct Arrival {
    snapshot: IncomingSnapshot,
    last_part_at: Instant,
}

impl SnapshotReceiver {
    pub(crate) fn new(values: Arc<ValueFile>) -> Self {
        Self {
            arrivals: Mutex::default(),
            values,
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<RaftId, Arrival>> {
        self.arrivals.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts receiving a snapshot, and drops any earlier snapshot from the same sender.
    pub(crate) fn begin(&self, from: RaftId, head: SnapshotHead) {
        let arrival = Arrival {
            snapshot: IncomingSnapshot::new(head),
            last_part_at: Instant::now(),
        };
        self.lock().insert(from, arrival);
    }

    /// Adds the next part. An invalid part drops the whole snapshot.
    pub(crate) fn part(
        &self,
        from: RaftId,
        transfer: u64,
        number: u64,
        records: &[Blob],
    ) -> Result<(), String> {
        let mut snapshots = self.lock();
        let arrival = snapshots
            .get_mut(&from)
            .filter(|arrival| arrival.snapshot.transfer() == transfer)
            .ok_or(UNKNOWN)?;
        arrival.last_part_at = Instant::now();
        let taken = arrival.snapshot.part(number, records, &self.values);
        if taken.is_err() {
            snapshots.remove(&from);
        }
        taken
    }

    /// Completes a snapshot, if all of it arrived.
    pub(crate) fn finish(
        &self,
        from: RaftId,
        transfer: u64,
        parts: u64,
        records: u64,
    ) -> Result<(SnapshotHead, Snapshot), String> {
        // A late end of an abandoned transfer must not drop the one that has replaced it.
        let arrival = match self.lock().entry(from) {
            Entry::Occupied(found) if found.get().snapshot.transfer() == transfer => found.remove(),
            _ => return Err(UNKNOWN.to_owned()),
        };
        arrival.snapshot.finish(parts, records)
    }

    /// Drops the snapshots that have received no part for `STALLED_AFTER`.
    pub(crate) fn drop_stalled(&self, now: Instant) {
        self.lock()
            .retain(|_, arrival| now.duration_since(arrival.last_part_at) < STALLED_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{StoredMembership, Vote};

    fn receiver() -> SnapshotReceiver {
        SnapshotReceiver::new(ValueFile::new(
            crate::kv::mem::MemDisk::default().device(),
            Default::default(),
        ))
    }

    fn head(transfer: u64) -> SnapshotHead {
        SnapshotHead {
            vote: Vote::new(1, 1).into(),
            last_applied: None,
            membership: (&StoredMembership::default()).into(),
            transfer,
        }
    }

    #[test]
    fn a_late_end_leaves_the_next_transfer_alone() {
        let snapshots = receiver();
        snapshots.begin(1, head(7));
        snapshots.begin(1, head(8));
        assert!(snapshots.finish(1, 7, 0, 0).is_err());
        assert_eq!(snapshots.part(1, 8, 0, &[]), Ok(()));
    }

    #[test]
    fn what_a_dead_leader_had_begun_to_send_is_dropped() {
        let snapshots = receiver();
        snapshots.begin(1, head(7));
        snapshots.drop_stalled(Instant::now() + deadlines::SNAPSHOT_PART * 2);
        assert_eq!(snapshots.part(1, 7, 0, &[]), Ok(()), "slow, but alive");
        snapshots.drop_stalled(Instant::now() + STALLED_AFTER);
        assert!(snapshots.lock().is_empty());
        assert_eq!(snapshots.part(1, 7, 1, &[]), Err(UNKNOWN.to_owned()));
    }
}
