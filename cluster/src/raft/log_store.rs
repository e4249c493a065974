//! Stores the Raft log, the vote, and the last committed and last purged log ids.
//!
//! The unpurged log (see `super::log_limit`) is kept in memory; the disk is read only at start.
//! Votes and entries go to the store's single writer thread in the order in which openraft issues
//! them. The order matters: if a vote reached the disk before an entry that was issued earlier, a
//! crash could lose a committed entry.

use super::election::Election;
use crate::codec::CodecError;
use crate::codec::raft::{
    decode_entry, decode_log_id, decode_vote, encode_entry, encode_log_id, encode_vote,
};
use crate::kv::writer::Opening;
use crate::kv::{KvError, Op, Store, Tree, batches};
use crate::raft::types::{Entry, LogId, TypeConfig, Vote};
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::time::Instant;

const ANCHOR_KEY: &[u8] = &[0x00];
const VOTE_KEY: &[u8] = &[0x01];
const PURGED_KEY: &[u8] = &[0x02];
const COMMITTED_KEY: &[u8] = &[0x03];
const ENTRY_PREFIX: u8 = 0x10;

/// Maximum bytes of entries in one message to a follower, unless a single entry is larger. This is
/// well under the limit of 16 MiB for an encoded message.
const SEND_BYTES_MAX: usize = 4 << 20;

fn entry_key(index: u64) -> Vec<u8> {
    let mut key = Vec::with_capacity(9);
    key.push(ENTRY_PREFIX);
    key.extend_from_slice(&index.to_be_bytes());
    key
}

fn put(key: Vec<u8>, value: Vec<u8>) -> Op {
    Op::Put {
        tree: Tree::Log,
        key,
        value,
    }
}

/// Converts a decoding error into a storage error: either damage, or data from a newer version.
pub(crate) fn unreadable(error: CodecError) -> KvError {
    match error {
        // The checksum is correct, so the record is intact but has a layout or variant that this
        // version does not know.
        CodecError::Schema { expected, found } if expected >> 8 == found >> 8 => KvError::Newer {
            detail: error.to_string(),
        },
        CodecError::Payload { .. } | CodecError::Meaning { .. } => KvError::Newer {
            detail: error.to_string(),
        },
        CodecError::Length { .. }
        | CodecError::Magic { .. }
        | CodecError::Schema { .. }
        | CodecError::Checksum { .. }
        | CodecError::TooLarge { .. } => KvError::damaged(error.to_string()),
    }
}

#[derive(Default)]
struct Content {
    vote: Option<Vote>,
    committed: Option<LogId>,
    /// Whether `committed` has changed since it was last queued for writing.
    committed_moved: bool,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
    /// The size of `entries`.
    bytes: usize,
}

impl Content {
    fn insert(&mut self, entry: Entry) {
        self.bytes += size(&entry);
        let replaced = self.entries.insert(entry.log_id.index, entry);
        self.bytes -= replaced.as_ref().map_or(0, size);
    }
}

/// The content of the log tree, loaded at startup.
pub struct LoadedLog {
    content: Content,
    /// The store's *anchor*: a random number that is written into both the store and the
    /// conductor's identity file (`member.json`) when they are created. If the two numbers differ,
    /// the store was emptied or replaced.
    pub anchor: Option<u64>,
}

impl LoadedLog {
    /// The index of the last entry; zero if there never was one.
    #[must_use]
    pub fn end(&self) -> u64 {
        let last = self
            .content
            .entries
            .last_key_value()
            .map(|(index, _)| *index);
        last.or(self.content.purged.map(|purged| purged.index))
            .unwrap_or(0)
    }
}

/// Reads the log tree, and removes the entries that an interrupted purge left behind.
///
/// # Errors
/// [`KvError::Damaged`] if an entry is unreadable or missing.
pub fn load(opening: &mut Opening) -> Result<LoadedLog, KvError> {
    let mut content = Content::default();
    let mut anchor = None;
    let mut left_over = Vec::new();
    opening.load(Tree::Log, &mut |key, value| {
        match key {
            [0x00] => anchor = <[u8; 8]>::try_from(value).ok().map(u64::from_be_bytes),
            [0x01] => content.vote = Some(decode_vote(value).map_err(unreadable)?),
            [0x02] => content.purged = decode_log_id(value).map_err(unreadable)?,
            [0x03] => content.committed = decode_log_id(value).map_err(unreadable)?,
            [ENTRY_PREFIX, index @ ..] => {
                let entry = decode_entry(value).map_err(unreadable)?;
                if index != entry.log_id.index.to_be_bytes() {
                    return Err(KvError::damaged(format!(
                        "log entry {} stands in another's place",
                        entry.log_id
                    )));
                }
                if content
                    .purged
                    .is_some_and(|purged| entry.log_id.index <= purged.index)
                {
                    left_over.push(removal(entry));
                } else {
                    content.insert(entry);
                }
            }
            _ => {
                return Err(KvError::damaged("the log holds a key that is not baton's"));
            }
        }
        Ok(())
    })?;
    let first = content.purged.map_or(0, |purged| purged.index + 1);
    for (expected, index) in (first..).zip(content.entries.keys()) {
        if *index != expected {
            return Err(KvError::damaged(format!("log entry {expected} is missing")));
        }
    }
    batches(left_over).try_for_each(|batch| opening.clean(batch))?;
    Ok(LoadedLog { content, anchor })
}

/// Writes the anchor of a new store: the random number that ties the store to the conductor's
/// identity file.
///
/// # Errors
/// As [`crate::kv::Engine::write`].
pub fn write_anchor(opening: &mut Opening, anchor: u64) -> Result<(), KvError> {
    opening.clean(vec![put(
        ANCHOR_KEY.to_vec(),
        anchor.to_be_bytes().to_vec(),
    )])
}

/// Returns the writes that initialize the log tree of a new store. `base` is the last log entry
/// that the store's initial state already includes; the log continues after `base`.
///
/// # Errors
/// Never fails in practice; the `Result` comes from bincode.
pub fn first_ops(base: LogId) -> Result<Vec<Op>, CodecError> {
    // Store a vote with the term of `base`, so that the next election uses a higher term.
    let vote = Vote {
        leader_id: base.leader_id,
        committed: false,
    };
    Ok(vec![
        put(VOTE_KEY.to_vec(), encode_vote(vote)?),
        put(PURGED_KEY.to_vec(), encode_log_id(Some(base))?),
        put(COMMITTED_KEY.to_vec(), encode_log_id(Some(base))?),
    ])
}

/// The log store. Clones share it.
#[derive(Clone)]
pub struct LogStore {
    content: Arc<RwLock<Content>>,
    store: Store,
    pub(crate) election: Election,
}

impl LogStore {
    /// Creates the log store from the content loaded at startup.
    #[must_use]
    pub fn new(loaded: LoadedLog, store: Store) -> Self {
        Self {
            content: Arc::new(RwLock::new(loaded.content)),
            store,
            election: Election::default(),
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, Content> {
        // Ignoring poisoning is safe: no code that holds this lock can panic in the middle of an
        // update.
        self.content.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Content> {
        self.content.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// The size of all entries.
    pub(super) fn bytes(&self) -> usize {
        self.read().bytes
    }

    pub(super) fn committed_bytes(&self) -> usize {
        let content = self.read();
        let end = content.committed.map_or(0, |id| id.index + 1);
        content
            .entries
            .range(..end)
            .map(|(_, entry)| size(entry))
            .sum()
    }

    /// Returns the index of the last entry that begins within the first `bytes` of the log.
    pub(super) fn index_at(&self, bytes: usize) -> u64 {
        let (mut last, mut sum) = (0, 0);
        for (index, entry) in &self.read().entries {
            (last, sum) = (*index, sum + size(entry));
            if sum >= bytes {
                break;
            }
        }
        last
    }

    pub(super) fn waits_for_disk(&self) -> bool {
        self.store.is_full()
    }

    /// Removes entries from the disk that were taken out of `Content::entries`.
    async fn remove(&self, removals: Vec<(Op, usize)>) -> io::Result<()> {
        self.write().bytes -= removals.iter().map(|(_, bytes)| bytes).sum::<usize>();
        for (number, batch) in batches(removals).enumerate() {
            if number == 0 {
                self.store.write(batch).await?;
            } else {
                // The sync keeps the writer from joining the batches again.
                self.store.write_after_sync(batch).await?;
            }
        }
        Ok(())
    }
}

fn removal(entry: Entry) -> (Op, usize) {
    let (tree, key) = (Tree::Log, entry_key(entry.log_id.index));
    (Op::Remove { tree, key }, size(&entry))
}

fn size(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(bytes) => bytes.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let content = self.read();
        Ok(content
            .entries
            .range(range)
            .map(|(_, entry)| entry.clone())
            .collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.read().vote)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        let content = self.read();
        let mut bytes = 0;
        Ok(content
            .entries
            .range(start..end)
            .map(|(_, entry)| entry)
            .take_while(|entry| {
                let first = bytes == 0;
                // Count one extra byte per entry. A blank entry has size zero, so `first` would
                // otherwise still be true for the entry after it.
                bytes += size(entry) + 1;
                first || bytes <= SEND_BYTES_MAX
            })
            .cloned()
            .collect())
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let content = self.read();
        let last = content.entries.values().next_back();
        Ok(LogState {
            last_purged_log_id: content.purged,
            last_log_id: last.map(|entry| entry.log_id).or(content.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let value = encode_vote(*vote)?;
        self.write().vote = Some(*vote);
        let (ops, started) = (vec![put(VOTE_KEY.to_vec(), value)], Instant::now());
        self.store.write_durably(ops).await?;
        self.election.on_vote_stored(started.elapsed());
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.election.on_commit();
        // To avoid an extra disk write, the commit index is written later, together with the next
        // appended entries. So a restarted member can lack acknowledged changes in its records
        // until a leader contacts it. What must work without a leader uses `apply_rest_of_log`.
        let mut content = self.write();
        content.committed = committed;
        content.committed_moved = true;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.read().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut ops = Vec::with_capacity(entries.len() + 1);
        for entry in &entries {
            ops.push(put(entry_key(entry.log_id.index), encode_entry(entry)?));
        }
        {
            let mut content = self.write();
            if std::mem::take(&mut content.committed_moved) {
                let value = encode_log_id(content.committed)?;
                ops.push(put(COMMITTED_KEY.to_vec(), value));
            }
            entries.into_iter().for_each(|entry| content.insert(entry));
        }
        self.store
            .write_then(ops, Box::new(|outcome| callback.io_completed(outcome)))
            .await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let from = last_log_id.map_or(0, |id| id.index + 1);
        let removed = self.write().entries.split_off(&from);
        // Remove the entries from the end backward, so that a crash between two batches leaves no
        // hole in the log.
        self.remove(removed.into_values().rev().map(removal).collect())
            .await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        let removed = {
            let mut content = self.write();
            content.purged = Some(log_id);
            let kept = content.entries.split_off(&(log_id.index + 1));
            std::mem::replace(&mut content.entries, kept)
        };
        // The replicated state that includes the effect of the purged entries was queued for
        // writing earlier. That state must be durable before the entries are removed, hence
        // `write_after_sync`.
        let value = encode_log_id(Some(log_id))?;
        self.store
            .write_after_sync(vec![put(PURGED_KEY.to_vec(), value)])
            .await?;
        self.remove(removed.into_values().map(removal).collect())
            .await
    }
}
