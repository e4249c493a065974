//! The storage interface: two ordered key-value trees, written in batches and fsynced on demand.
//!
//! [`Engine`] is the only interface that the log store and the state machine need from a disk.
//! [`sled`] implements it with files, and [`mem`] in memory with fault injection; a write-ahead log
//! or another database could implement it too. [`Store`] owns an engine on one thread and combines
//! queued writes into one write and one sync. [`Chunked`] splits large values, and `sealed`
//! encrypts values. All these layers treat values as opaque bytes.

pub mod chunk;
pub mod mem;
pub(crate) mod safety_copy;
mod sealed;
pub mod sled;
pub mod writer;

pub use chunk::Chunked;
pub use writer::{Fatal, Store};

use crate::keys::KeyError;
use std::io;
use std::sync::Arc;

/// One of the two trees of a store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Tree {
    /// The Raft log, the vote, and the last committed and last purged log ids.
    Log,
    /// The replicated state, and the id of the last applied entry.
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
        /// The value, a frame of [`crate::codec`].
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

/// Whether a write must survive a power cut before the call returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Durability {
    /// The write may be lost. If it survives, all earlier writes survive too.
    Buffered,
    /// The write and all earlier writes are on disk when the call returns.
    Synced,
}

/// An error of a storage engine. Only [`KvError::Busy`] is retried: a store that failed once is not
/// trusted.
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
        /// The error from decoding the record, or the feature level (version of the data format)
        /// that this baton does not support.
        detail: String,
    },
    /// The store is encrypted with a key that this conductor does not have.
    #[error(transparent)]
    Key(KeyError),
    /// Another process has the store open.
    #[error("the store is open in another process")]
    Busy,
    /// An invariant on which the durability of the engine depends was violated.
    #[error("internal error of the store: {detail}")]
    Rule {
        /// The rule and what was seen.
        detail: String,
    },
}

impl KvError {
    pub(crate) fn damaged(detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self::Damaged { detail }
    }
}

impl From<KvError> for io::Error {
    fn from(error: KvError) -> Self {
        Self::other(error)
    }
}

/// The callback that [`Engine::load`] calls for each key and value.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<(), KvError> + 'a;

/// A store of two trees. Calls come from one thread at a time, in the order that the caller wants
/// on disk.
pub trait Engine: Send {
    /// Calls `visit` for every key and value of `tree`, in the order of the keys.
    ///
    /// # Errors
    /// [`KvError::Damaged`], [`KvError::Io`], or any error that `visit` returns.
    fn load(&mut self, tree: Tree, visit: &mut Visit<'_>) -> Result<(), KvError>;

    /// Applies `ops` in order, atomically within each tree, the log tree first.
    ///
    /// # Errors
    /// Any; afterwards the engine must not be used again.
    fn write(&mut self, ops: Vec<Op>, durability: Durability) -> Result<(), KvError>;

    /// Returns a function that measures the disk usage in bytes, and that any thread may call.
    fn gauge(&self) -> Gauge;
}

/// See [`Engine::gauge`].
pub type Gauge = Arc<dyn Fn() -> u64 + Send + Sync>;

impl Engine for Box<dyn Engine> {
    fn load(&mut self, tree: Tree, visit: &mut Visit<'_>) -> Result<(), KvError> {
        (**self).load(tree, visit)
    }

    fn write(&mut self, ops: Vec<Op>, durability: Durability) -> Result<(), KvError> {
        (**self).write(ops, durability)
    }

    fn gauge(&self) -> Gauge {
        (**self).gauge()
    }
}
