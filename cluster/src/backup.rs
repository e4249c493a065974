//! Backups: writes the replicated state at one Raft log index as a stream of checksummed frames,
//! and restores a store from such a stream.
//!
//! A backup consists of these frames:
//!
//! - `Head`: the cluster id, the last log entry included, and the time
//! - any number of `Part` frames with the records
//! - `End`: the numbers of parts and records, and a checksum over all records
//!
//! A restored cluster is a new cluster: it has a new id, and its only member has an id that the old
//! cluster never assigned. Its log indexes continue after the last entry of the backup. So ids that
//! baton derives from log indexes do not collide with those in the restored records.

use crate::codec::blob::Blob;
use crate::codec::raft::LogIdRec;
use crate::codec::state::{encode_stored, is_split};
use crate::codec::{HEADER_LEN, Schema, decode, encode, payload_len};
use crate::error::{BackupError, ClusterError};
use crate::handle::Cluster;
use crate::keys::Keys;
use crate::kv::values;
use crate::kv::writer::Opening;
use crate::options::{FOUNDING_ID_MAX, Options};
use crate::raft::records::{decode_received, offload};
use crate::raft::snapshot::Snapshot;
use crate::raft::types::{LogId, Member, RaftId};
use crate::storage::{Base, LockedStorage, NewIdentity, blocking};
use baton_model::apply::leave_backup;
use baton_model::env::Env;
use baton_model::ids::{ConductorId, LogIndex};
use baton_model::port::work::WorkRules;
use baton_model::state::{ClusterState, Stored};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;
use uuid::Uuid;

/// Bytes of records in one `Part` frame, unless a single record is larger. Encoding this many bytes
/// takes about a millisecond.
const PART_BYTES: usize = 256 << 10;

/// A restore holds the large fields of this many parts in memory: about 16 MiB.
const PARTS_PER_FLUSH: u64 = 64;

/// A frame of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BackupRec {
    /// The first frame.
    Head {
        /// The id of the cluster that was backed up.
        cluster: Uuid,
        /// The last Raft log entry that was applied to the records.
        last_applied: Option<LogIdRec>,
        /// When the backup was taken, by the wall clock of the member that took it. Informational
        /// only.
        at_ms: u64,
        /// The host that took it.
        host: String,
    },
    /// Records, each a frame of [`Schema::STATE_RECORD`], encrypted if encryption keys are
    /// configured.
    Part(Vec<Blob>),
    /// The last frame.
    End {
        /// How many parts there were.
        parts: u64,
        /// How many records.
        records: u64,
        /// CRC-32 over the records' bytes, in order.
        crc: u32,
    },
}

// --- Taking --------------------------------------------------------------------------------------

/// A backup in progress: an iterator over its encoded frames.
pub struct Backup {
    head: Option<BackupRec>,
    records: Box<dyn Iterator<Item = Stored> + Send>,
    parts: u64,
    count: u64,
    crc: crc32fast::Hasher,
    keys: Keys,
    ended: bool,
}

/// The associated data (AAD) for encrypting records in a backup. On a member's disk, by contrast,
/// the AAD is each record's storage key.
const BACKUP_AAD: &[u8] = b"backup";

impl Backup {
    fn new(snapshot: Snapshot, cluster: Uuid, host: String, env: &Env, keys: Keys) -> Self {
        let head = BackupRec::Head {
            cluster,
            last_applied: snapshot.meta.last_log_id.map(Into::into),
            at_ms: env.clock.wall().0,
            host,
        };
        // Leave out the stored replies to proposals. They only serve to detect that a proposal is a
        // retry, and the proposals of this cluster are never retried in a restored cluster.
        let records = snapshot.snapshot.0.all_stored();
        let records = records.filter(|record| !matches!(record, Stored::Reply(_)));
        Self {
            head: Some(head),
            records: Box::new(records),
            parts: 0,
            count: 0,
            crc: crc32fast::Hasher::new(),
            keys,
            ended: false,
        }
    }

    fn next_frame(&mut self) -> Result<Option<Vec<u8>>, BackupError> {
        if let Some(head) = self.head.take() {
            return Ok(Some(encode(Schema::BACKUP, &head)?));
        }
        let mut part = Vec::new();
        let mut bytes = 0;
        while bytes < PART_BYTES
            && let Some(record) = self.records.next()
        {
            let encoded = encode_stored(&record)?;
            if is_split(&encoded) {
                tracing::warn!(record = ?record.key(), "the backup lacks a damaged field");
            }
            let record = self.keys.seal(BACKUP_AAD, encoded)?;
            self.crc.update(&record);
            bytes += record.len();
            part.push(Blob::from(record));
        }
        if !part.is_empty() {
            self.parts += 1;
            self.count += part.len() as u64;
            return Ok(Some(encode(Schema::BACKUP, &BackupRec::Part(part))?));
        }
        if std::mem::replace(&mut self.ended, true) {
            return Ok(None);
        }
        let end = BackupRec::End {
            parts: self.parts,
            records: self.count,
            crc: self.crc.clone().finalize(),
        };
        Ok(Some(encode(Schema::BACKUP, &end)?))
    }
}

impl Iterator for Backup {
    type Item = Vec<u8>;

    /// If a record cannot be encoded, the iterator ends without the `End` frame.
    fn next(&mut self) -> Option<Vec<u8>> {
        if self.ended {
            return None;
        }
        values::blocking(|| self.next_frame()).unwrap_or_else(|error| {
            tracing::error!(%error, "a backup ended before it was complete");
            self.ended = true;
            None
        })
    }
}

impl Cluster {
    /// A stale backup includes the entries that are written, but not applied. Without a leader, a
    /// member cannot tell which of them were acknowledged.
    pub(crate) async fn take_backup(&self, stale: bool) -> Result<Backup, ClusterError> {
        let mut image = self
            .raft()
            .with_state_machine(|machine| {
                let image = machine.image();
                Box::pin(async move { image })
            })
            .await
            .map_err(|error| ClusterError::Core {
                attempt: "take a backup",
                detail: error.to_string(),
            })?;
        if stale {
            let applied = image.meta.last_log_id;
            let next = applied.map_or(0, |id| id.index + 1);
            let written = self.apply_rest_of_log(&mut image.snapshot.0, next).await;
            image.meta.last_log_id = written.or(applied);
        }
        let (host, env) = (self.host_name().to_owned(), &self.inner().env);
        let keys = self.inner().vault.keys().clone();
        Ok(Backup::new(image, self.cluster_id(), host, env, keys))
    }
}

// --- Restoring -----------------------------------------------------------------------------------

/// The summary of a restore.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Restored {
    /// The new cluster.
    pub cluster: Uuid,
    /// The only member of the new cluster.
    pub conductor: ConductorId,
    /// The cluster that the backup was taken of.
    pub of: Uuid,
    /// The index of the last log entry in the backup.
    pub index: LogIndex,
    /// The number of nodes in the backup.
    pub nodes: u64,
    /// The host that took the backup.
    pub by: String,
    /// The names of the users whose tokens work again.
    pub users: Vec<Box<str>>,
}

/// What a backup holds.
struct Content {
    of: Uuid,
    last_applied: LogId,
    host: String,
    state: ClusterState,
}

fn frame(from: &mut impl Read) -> Result<BackupRec, BackupError> {
    let mut bytes = vec![0; HEADER_LEN];
    from.read_exact(&mut bytes).map_err(BackupError::Read)?;
    let length = payload_len(&bytes)?;
    bytes.resize(HEADER_LEN + length, 0);
    from.read_exact(&mut bytes[HEADER_LEN..])
        .map_err(BackupError::Read)?;
    Ok(decode(Schema::BACKUP, &bytes)?)
}

/// Returns what the new cluster gets for a record of the backup.
fn restored(record: Stored, rules: &dyn WorkRules) -> Option<Stored> {
    match record {
        // The new cluster has other conductors, and the power events for Nova are out of date.
        Stored::Conductor(..) | Stored::Drained(_) | Stored::Outbox(_) => None,
        Stored::Node(mut node) => {
            leave_backup(Arc::make_mut(&mut node), rules);
            Some(Stored::Node(node))
        }
        Stored::Rollout(rollout) => Some(Stored::Rollout(rollout.after_restore())),
        Stored::RolloutMachine(machine) => Some(Stored::RolloutMachine(machine.after_restore())),
        other => Some(other),
    }
}

/// Reads a backup, and writes its large fields to the value file of `opening`.
fn read(
    mut from: impl Read,
    vault: &LockedStorage,
    opening: &mut Opening,
    rules: &dyn WorkRules,
) -> Result<Content, ClusterError> {
    let damaged = |text: &str| Err(BackupError::Damaged(text.to_owned()).into());
    let values = opening.values.clone();
    let open = |bytes: &[u8]| -> Result<Stored, BackupError> {
        Ok(decode_received(
            &vault.keys().open(BACKUP_AAD, bytes)?,
            &values,
        )?)
    };
    let BackupRec::Head {
        cluster,
        last_applied: Some(last_applied),
        host,
        ..
    } = frame(&mut from)?
    else {
        return damaged("it does not begin as one that holds anything");
    };
    let mut state = ClusterState::default();
    let (mut parts, mut records) = (0, 0);
    let mut crc = crc32fast::Hasher::new();
    loop {
        match frame(&mut from)? {
            BackupRec::Part(part) => {
                parts += 1;
                for record in part {
                    records += 1;
                    crc.update(&record.0);
                    if let Some(record) = restored(open(&record.0)?, rules) {
                        state.load(offload(&state, &opening.values, &record).unwrap_or(record));
                    }
                }
                if parts % PARTS_PER_FLUSH == 0 {
                    opening
                        .flush_values()
                        .map_err(|error| vault.failed(error))?;
                }
            }
            end @ BackupRec::End { .. } => {
                let crc = crc.finalize();
                if end
                    != (BackupRec::End {
                        parts,
                        records,
                        crc,
                    })
                {
                    return damaged("its end does not fit what came before");
                }
                break;
            }
            BackupRec::Head { .. } => return damaged("it begins twice"),
        }
    }
    let mut rest = [0];
    if from.read(&mut rest).map_err(BackupError::Read)? != 0 {
        return damaged("something follows its end");
    }
    Ok(Content {
        of: cluster,
        last_applied: last_applied.into(),
        host,
        state,
    })
}

impl Cluster {
    /// Creates a new single-member cluster from a backup, in an empty storage. This only writes the
    /// data; the cluster runs when the conductor is started next.
    ///
    /// # Errors
    /// [`ClusterError::Backup`], [`ClusterError::NotEmpty`], or an error from opening the storage.
    pub async fn restore(
        options: Options,
        env: Env,
        rules: &'static dyn WorkRules,
        from: impl Read + Send + 'static,
    ) -> Result<Restored, ClusterError> {
        let vault = LockedStorage::lock(&options).await?;
        vault.check_empty()?;
        let member = options.member()?;
        blocking(move || {
            vault.make(&options.host_name, &env, |opening| {
                Ok(new_cluster(
                    read(from, &vault, opening, rules)?,
                    member,
                    &env,
                ))
            })
        })
        .await
    }
}

fn new_cluster(found: Content, member: Member, env: &Env) -> (NewIdentity, Base, Restored) {
    let conductor = ConductorId(found.last_applied.index + FOUNDING_ID_MAX + 1);
    let newcomer = NewIdentity {
        cluster: crate::lineage::successor(found.of, env.entropy.next_u64()),
        conductor,
        founders: BTreeMap::new(),
    };
    let users = found
        .state
        .objects()
        .after(baton_model::object::Kind::User, None);
    let restored = Restored {
        users: users.filter_map(|user| user.name.clone()).collect(),
        cluster: newcomer.cluster,
        conductor,
        of: found.of,
        index: LogIndex(found.last_applied.index),
        nodes: found.state.node_count() as u64,
        by: found.host,
    };
    let members: BTreeMap<RaftId, Member> = [(conductor.0, member)].into();
    let base = Base {
        last_applied: found.last_applied,
        members,
        state: found.state,
    };
    (newcomer, base, restored)
}
