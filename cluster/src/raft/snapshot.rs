//! Raft snapshots, which are copies of the state in memory, and their reassembly on the receiver.
//! Large fields go from one value file to the other, a part at a time.

use crate::codec::CodecError;
use crate::codec::blob::Blob;
use crate::codec::peer::SnapshotHead;
use crate::codec::state::encode_stored;
use crate::kv::values::ValueFile;
use crate::raft::records::{decode_received, offload};
use crate::raft::types::{SnapshotMeta, StoredMembership, TypeConfig};
use baton_model::state::{ClusterState, Stored};
use openraft::alias::SnapshotOf;
use std::sync::Arc;

/// A frozen copy of the replicated state at one log index. The records are shared with the live
/// state, so making an `Image` takes microseconds.
#[derive(Clone, Debug)]
pub struct Image(pub ClusterState);

/// An `Image` with its last log id and Raft membership.
pub type Snapshot = SnapshotOf<TypeConfig, Image>;

/// Maximum bytes of state records in one part of a snapshot, unless a single record is larger.
const PART_BYTES: usize = 1 << 20;

/// Encodes the next part of a snapshot, which is empty at the end. This reads the disk.
pub(super) fn next_part(
    records: &mut impl Iterator<Item = Stored>,
) -> Result<Vec<Blob>, CodecError> {
    let (mut part, mut bytes) = (Vec::new(), 0);
    while bytes < PART_BYTES
        && let Some(record) = records.next()
    {
        let record = encode_stored(&record)?;
        bytes += record.len();
        part.push(record.into());
    }
    Ok(part)
}

/// A snapshot that is being received. Its parts must arrive in order.
pub struct IncomingSnapshot {
    head: SnapshotHead,
    parts: u64,
    records: u64,
    /// Grows with each part, so that the end of the transfer does not block its thread.
    state: ClusterState,
}

impl IncomingSnapshot {
    /// Starts receiving the snapshot that `head` announces.
    #[must_use]
    pub fn new(head: SnapshotHead) -> Self {
        Self {
            head,
            parts: 0,
            records: 0,
            state: ClusterState::default(),
        }
    }

    /// The id of the snapshot transfer.
    #[must_use]
    pub const fn transfer(&self) -> u64 {
        self.head.transfer
    }

    /// Adds the next part.
    ///
    /// # Errors
    /// A message for the sender's log, if the part is out of order or cannot be decoded.
    pub fn part(
        &mut self,
        number: u64,
        records: &[Blob],
        values: &Arc<ValueFile>,
    ) -> Result<(), String> {
        if number != self.parts {
            return Err(format!(
                "part {number} of the snapshot came where part {} was expected",
                self.parts
            ));
        }
        for record in records {
            let record = decode_received(&record.0, values).map_err(|error| error.to_string())?;
            self.state
                .load(offload(&self.state, values, &record).unwrap_or(record));
            self.records += 1;
        }
        self.parts += 1;
        Ok(())
    }

    /// Completes the snapshot.
    ///
    /// # Errors
    /// A message for the sender's log, if parts or records are missing or the membership is
    /// invalid.
    pub fn finish(self, parts: u64, records: u64) -> Result<(SnapshotHead, Snapshot), String> {
        if (parts, records) != (self.parts, self.records) {
            return Err(format!(
                "the snapshot has {parts} parts and {records} records, {} and {} arrived",
                self.parts, self.records
            ));
        }
        let membership: StoredMembership = self
            .head
            .membership
            .clone()
            .try_into()
            .map_err(|error: CodecError| error.to_string())?;
        let snapshot = Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.head.last_applied.map(Into::into),
                last_membership: membership,
            },
            snapshot: Image(self.state),
        };
        Ok((self.head, snapshot))
    }
}
