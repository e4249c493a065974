//! Gives disk space back while the store is in use: copies both trees to a new store in small
//! steps, and then continues with that one. Meanwhile each write goes to both stores.
//!
//! Until the copy is complete, only the old store counts. So a failure of the copy is not fatal.

use super::{SledEngine, from_sled, guarded};
use crate::kv::device::available_bytes;
use crate::kv::safety_copy::{FREE_BYTES_MIN, SafetyCopy};
use crate::kv::{BATCH_BYTES_MAX, Durability, Engine as _, KvError, Op, Tree};
use baton_model::causes::with_causes;
use std::iter::repeat_n;
use std::ops::Bound;

/// A new store takes up to this many times the bytes of its keys and values.
const AMPLIFICATION: u64 = 3;

/// A store is compacted if it is these four segments larger than a new one can be. Under steady
/// work, sled's file grows until then, and so does the space that is reserved for its copy.
const SLACK_BYTES: u64 = 32 << 20;

/// The most that one step copies. It delays new log entries by several milliseconds.
const STEP_PAIRS: usize = 512;
const STEP_BYTES: usize = 512 << 10;

/// Each of the 256 shards of sled's cache evicts only at every 64th access, however large the pages
/// are. So both stores get a lookup for each 512 copied bytes, and at most 8 MiB of each store wait
/// for their eviction. The allocator would keep that memory after the compaction.
const BYTES_PER_LOOKUP: usize = 512;

#[derive(Default)]
pub(super) struct Compaction {
    copy: Option<Box<NewStore>>,
    /// The size of the store after the last attempt, and that of its content before it.
    last_store_bytes: u64,
    last_live_bytes: u64,
}

struct NewStore {
    engine: SledEngine,
    /// The last key that was copied.
    cursor: (Tree, Vec<u8>),
    unsynced_bytes: usize,
}

impl SledEngine {
    /// Takes the next step of a compaction, if one is due. Returns whether there is more to do.
    pub(super) fn compact(&mut self, live_bytes: u64) -> Result<bool, KvError> {
        let files = SafetyCopy::of(&self.dir);
        if self.compaction.copy.is_none() && !self.is_due(&files, live_bytes) {
            // A failure shows in the metric of unreserved bytes.
            drop(files.reserve());
            return Ok(false);
        }
        match guarded(|| self.copy_some(&files, live_bytes)) {
            Ok(None) => {}
            Ok(Some(mut new)) => {
                let bytes_before = files.store_bytes();
                files.replace_store()?;
                new.dir.clone_from(&self.dir);
                new.compaction.last_live_bytes = live_bytes;
                new.compaction.last_store_bytes = files.store_bytes();
                tracing::info!(
                    bytes_before,
                    bytes = files.store_bytes(),
                    "compacted the store"
                );
                let old = std::mem::replace(self, new);
                // Closing the deleted file frees its blocks, which can take seconds.
                drop(std::thread::Builder::new().spawn(move || drop(old)));
            }
            Err(error) => self.cancel(&error),
        }
        Ok(true)
    }

    fn is_due(&self, files: &SafetyCopy, live_bytes: u64) -> bool {
        let (bytes, expected) = (files.store_bytes(), AMPLIFICATION * live_bytes);
        // However the last attempt ended, the next one needs a new reason.
        let has_changed = bytes > 2 * self.compaction.last_store_bytes
            || live_bytes < self.compaction.last_live_bytes / 2;
        let is_wanted = bytes > expected + SLACK_BYTES || files.is_compaction_requested();
        has_changed
            && is_wanted
            && available_bytes(&self.dir) + files.reserved_bytes() > expected + 2 * FREE_BYTES_MIN
    }

    /// Returns the new store once it is complete and synced.
    fn copy_some(&mut self, files: &SafetyCopy, live_bytes: u64) -> Result<Option<Self>, KvError> {
        self.compaction.last_live_bytes = live_bytes;
        let mut copy = match self.compaction.copy.take() {
            Some(copy) => copy,
            None => Box::new(NewStore {
                engine: Self::open(&files.begin()?)?,
                cursor: (Tree::Log, Vec::new()),
                unsynced_bytes: 0,
            }),
        };
        if available_bytes(&self.dir) < FREE_BYTES_MIN {
            let source = std::io::ErrorKind::StorageFull.into();
            return Err(KvError::Io {
                attempt: "be copied",
                source,
            });
        }
        let (tree, after) = copy.cursor.clone();
        let source = self.tree(tree);
        let mut pairs = source.range::<Vec<u8>, _>((Bound::Excluded(after), Bound::Unbounded));
        let (mut ops, mut bytes, mut is_complete) = (Vec::new(), 0, false);
        let mut lookups = Vec::new();
        while ops.len() < STEP_PAIRS && bytes < STEP_BYTES {
            let Some((key, value)) = pairs.next().transpose().map_err(from_sled("read"))? else {
                (copy.cursor, is_complete) = ((Tree::State, Vec::new()), tree == Tree::State);
                break;
            };
            lookups.extend(repeat_n(key.clone(), 1 + value.len() / BYTES_PER_LOOKUP));
            let (key, value) = (key.to_vec(), value.to_vec());
            bytes += value.len();
            copy.cursor.1.clone_from(&key);
            ops.push(Op::Put { tree, key, value });
        }
        if is_complete {
            copy.engine.write(ops, Durability::Synced)?;
            return Ok(Some(copy.engine));
        }
        copy.write(ops)?;
        for cached in [source, copy.engine.tree(tree)] {
            for key in &lookups {
                cached.contains_key(key).map_err(from_sled("read"))?;
            }
        }
        self.compaction.copy = Some(copy);
        Ok(None)
    }

    /// Repeats the operations on keys that are already copied.
    pub(super) fn write_to_copy(&mut self, ops: &[Op]) {
        let Some(copy) = &mut self.compaction.copy else {
            return;
        };
        let copied = ops.iter().filter(|op| {
            let (Op::Put { tree, key, .. } | Op::Remove { tree, key }) = op;
            (tree, key) <= (&copy.cursor.0, &copy.cursor.1)
        });
        let copied = copied.cloned().collect();
        if let Err(error) = copy.write(copied) {
            self.cancel(&error);
        }
    }

    fn cancel(&mut self, error: &KvError) {
        tracing::warn!(error = with_causes(error), "could not compact the store");
        let files = SafetyCopy::of(&self.dir);
        self.compaction.copy = None;
        self.compaction.last_store_bytes = files.store_bytes();
        drop(files.begin());
    }
}

impl NewStore {
    fn write(&mut self, ops: Vec<Op>) -> Result<(), KvError> {
        self.unsynced_bytes += ops.iter().map(Op::bytes).sum::<usize>();
        if self.unsynced_bytes < BATCH_BYTES_MAX {
            return self.engine.write(ops, Durability::Buffered);
        }
        self.unsynced_bytes = 0;
        self.engine.write(ops, Durability::Synced)
    }
}
