//! The storage interface: two ordered key-value trees, written in batches and fsynced on demand.
//!
//! [`Engine`] is the only interface that the log store and the state machine need from a disk.
//! [`sled`] implements it with files, and [`mem`] in memory with fault injection; a write-ahead log
//! or another database could implement it too. [`Store`] owns an engine on one thread and combines
//! queued writes into one write and one sync. [`Chunked`] splits large values, and `sealed`
//! encrypts values. All these layers treat values as opaque bytes. The large fields of records
//! are not in the trees, but in the file of [`values`].

pub mod chunk;
pub mod device;
mod free_list;
mod journal;
pub mod mem;
pub(crate) mod memory_copy;
pub(crate) mod safety_copy;
mod sealed;
pub mod sled;
mod sync_timer;
pub mod values;
pub mod writer;

pub use chunk::Chunked;
pub use writer::{Fatal, Store};

use crate::keys::KeyError;
use std::io;

/// One of the two trees of a store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Tree {
    /// The Raft log, this member's Raft vote, and the log ids of the last committed and the last
    /// purged entry.
    Log,
    /// The replicated state, and the id of the last Raft log entry that was applied to the state.
    State,
}

/// One change of one key.
#[derive(Clone, Debug)]
pub enum Op {
    /// Sets `key` to `value`.
    Put {
        /// The tree to write to.
        tree: Tree,
        /// The key. Numbers in keys are big-endian, so that keys sort numerically.
        key: Vec<u8>,
        /// The value, as encoded by [`crate::codec`] (a header and a payload).
        value: Vec<u8>,
    },
    /// Removes `key`.
    Remove {
        /// The tree to remove from.
        tree: Tree,
        /// The key to remove.
        key: Vec<u8>,
    },
}

impl Op {
    /// The size of the key and the value.
    pub(crate) const fn bytes(&self) -> usize {
        match self {
            Self::Put { key, value, .. } => key.len() + value.len(),
            Self::Remove { key, .. } => key.len(),
        }
    }
}

/// Maximum size of a batch that could be divided. sled needs a few times as much memory for it.
pub(crate) const BATCH_BYTES_MAX: usize = 4 << 20;

/// Maximum of operations in such a batch. They delay new log entries by about 20 ms.
const BATCH_OPS_MAX: usize = 2000;

/// Divides a long series of operations into batches. Each operation comes with the size of the
/// value that it writes or removes, because sled loads a value to remove it.
pub(crate) fn batches<T>(
    ops: impl IntoIterator<Item = (T, usize)>,
) -> impl Iterator<Item = Vec<T>> {
    let mut ops = ops.into_iter().fuse();
    std::iter::from_fn(move || {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_OPS_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some((op, size)) = ops.next()
        {
            batch.push(op);
            bytes += size;
        }
        (!batch.is_empty()).then_some(batch)
    })
}

/// Whether a write must survive a power cut before the call returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// A power cut can lose the write. If the write survives, all earlier writes survive too.
    Buffered,
    /// The write and all earlier writes are on disk when the call returns.
    Synced,
}

/// An error of a storage engine. An operation is retried only after [`KvError::Busy`]. After any
/// other error the engine is no longer trusted.
#[derive(Debug, thiserror::Error)]
pub enum KvError {
    /// An I/O operation failed.
    #[error("the store could not {attempt}")]
    Io {
        /// The operation that failed.
        attempt: &'static str,
        /// The error from the operating system.
        #[source]
        source: io::Error,
    },
    /// The files do not hold what was written to them.
    #[error("the store is damaged: {detail}")]
    Damaged {
        /// A description of the damage.
        detail: String,
    },
    /// A newer baton wrote the store.
    #[error(
        "the store was written by a newer version of baton; start that version again, or a later one ({detail})"
    )]
    Newer {
        /// What this version could not read: either the error from decoding a record, or the
        /// store's feature level (the version of its data format).
        detail: String,
    },
    /// The store is encrypted with an encryption key that this conductor does not have.
    #[error(transparent)]
    Key(KeyError),
    /// Another process has the store open.
    #[error("the store is open in another process")]
    Busy,
    /// An invariant on which the durability of the engine depends was violated.
    #[error("internal error of the store: {detail}")]
    Rule {
        /// The violated invariant, and what was found instead.
        detail: String,
    },
}

impl KvError {
    pub(crate) fn damaged(detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self::Damaged { detail }
    }
}

pub(crate) fn failed(attempt: &'static str) -> impl FnOnce(io::Error) -> KvError {
    move |source| KvError::Io { attempt, source }
}

impl From<KvError> for io::Error {
    fn from(error: KvError) -> Self {
        Self::other(error)
    }
}

/// The callback that [`Engine::load`] calls for each key and value.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), KvError> + 'a;

/// A store of two trees. Only one thread calls the engine at a time. Writes must reach the disk in
/// the order of the calls.
pub trait Engine: Send {
    /// Calls `visit` for every key and value of `tree`, in the order of the keys.
    ///
    /// # Errors
    /// [`KvError::Damaged`], [`KvError::Io`], or any error that `visit` returns.
    fn load(&mut self, tree: Tree, visit: &mut Visit<'_>) -> Result<(), KvError>;

    /// Applies `ops` in order. The operations on one tree are atomic, and the log tree is written
    /// before the state tree.
    ///
    /// # Errors
    /// Any `KvError`. After an error the engine must not be used again.
    fn write(&mut self, ops: Vec<Op>, durability: Durability) -> Result<(), KvError>;

    /// Takes one short step to give back or to reserve disk space, and returns whether there is
    /// more to do. The keys and values of both trees have about `live_bytes`.
    ///
    /// # Errors
    /// As [`Engine::write`].
    fn maintain(&mut self, live_bytes: u64) -> Result<bool, KvError>;

    /// Measures the files.
    fn disk_use(&self) -> DiskUse;
}

/// The disk space of a store.
#[derive(Clone, Copy, Default, Debug)]
pub struct DiskUse {
    /// What its files take.
    pub bytes: u64,
    /// The free space that the next start needs.
    pub unreserved_bytes: u64,
}

impl Engine for Box<dyn Engine> {
    fn load(&mut self, tree: Tree, visit: &mut Visit<'_>) -> Result<(), KvError> {
        (**self).load(tree, visit)
    }

    fn write(&mut self, ops: Vec<Op>, durability: Durability) -> Result<(), KvError> {
        (**self).write(ops, durability)
    }

    fn maintain(&mut self, live_bytes: u64) -> Result<bool, KvError> {
        (**self).maintain(live_bytes)
    }

    fn disk_use(&self) -> DiskUse {
        (**self).disk_use()
    }
}
