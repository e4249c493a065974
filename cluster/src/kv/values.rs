//! The value file, which has the large fields of records (ADR 62).
//!
//! Each text is in an [`Extent`] of whole blocks, which never changes. Equal texts share one. The
//! file has no index: the records in the state tree have the [`Location`]s, and the rest is free.
//! Two rules make that safe in a crash, and [`super::writer`] keeps both:
//!
//! - An extent is synced before a record that refers to it is written.
//! - An extent is freed when its last `Arc` is dropped. One is held until the removal of such a
//!   record is synced.

use super::device::Device;
use super::free_list::FreeList;
use super::{KvError, failed};
use crate::keys::{self, Keys};
use baton_model::causes::with_causes;
use baton_model::json::StoredText;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Extents share no disk block, so a torn write cannot damage a neighbour.
const BLOCK: u64 = 4096;

/// The extents that one step gives back. They delay new log entries by a few milliseconds.
const DISCARDS_MAX: usize = 64;

type Digest = [u8; 32];

/// The stored reference to an extent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Location {
    /// The start in the file.
    pub offset: u64,
    /// The length of the text.
    pub size: usize,
    /// The id of the key that has encrypted the text, with `digest` as associated data.
    pub key: Option<[u8; 4]>,
    /// The SHA-256 of the text.
    pub digest: Digest,
}

impl Location {
    fn stored_size(&self) -> usize {
        self.size + self.key.map_or(0, |_| keys::OVERHEAD)
    }

    fn blocks(&self) -> Range<u64> {
        self.offset..self.offset + (self.stored_size() as u64).next_multiple_of(BLOCK)
    }
}

/// One text in the value file.
pub(crate) struct Extent {
    pub(crate) location: Location,
    /// The text, until it is written.
    pending: Mutex<Option<Box<str>>>,
    file: Arc<ValueFile>,
}

/// The value file of a store.
pub struct ValueFile {
    pub(crate) device: Box<dyn Device>,
    keys: Keys,
    /// Dropping an extent takes this lock.
    index: Mutex<Index>,
    /// Makes the conductor exit after a failed read.
    pub(super) on_failure: OnceLock<Box<dyn Fn(String) + Send + Sync>>,
}

#[derive(Default)]
struct Index {
    /// The extents with the current encryption key.
    by_digest: BTreeMap<Digest, Weak<Extent>>,
    /// The extents that are not written yet. Those that are dropped before never will be.
    pending: Vec<Weak<Extent>>,
    /// The bytes that were added since [`ValueFile::take_added_bytes`].
    added_bytes: usize,
    /// Unused ranges that still have their disk blocks.
    released: Vec<Range<u64>>,
    free: FreeList,
    /// See [`ValueFile::stop_freeing`].
    is_stopped: bool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ValueFile {
    pub(crate) fn new(device: Box<dyn Device>, keys: Keys) -> Arc<Self> {
        Arc::new(Self {
            device,
            keys,
            index: Mutex::default(),
            on_failure: OnceLock::new(),
        })
    }

    /// Returns the extent that a stored record refers to. Call it once for each location.
    pub(crate) fn attach(self: &Arc<Self>, location: Location) -> Arc<Extent> {
        let extent = self.extent(location, None);
        if extent.has_current_key() {
            lock(&self.index)
                .by_digest
                .insert(location.digest, Arc::downgrade(&extent));
        }
        extent
    }

    /// Ends the loading of the store. `used` has all attached extents by offset; the rest is free.
    pub(crate) fn loaded(&self, used: &BTreeMap<u64, Arc<Extent>>) -> Result<(), KvError> {
        let length = self.device.end().map_err(failed("read its value file"))?;
        let (needs_check, mut gaps, mut end) = (self.device.needs_check(), Vec::new(), 0);
        for (&offset, extent) in used {
            if offset < end || offset + extent.location.stored_size() as u64 > length {
                return Err(KvError::damaged("its value file is incomplete"));
            }
            if needs_check {
                extent.try_read()?;
            }
            gaps.extend((end < offset).then_some(end..offset));
            end = extent.location.blocks().end;
        }
        self.device.set_needs_check(false);
        let length = length.next_multiple_of(BLOCK);
        gaps.extend((end < length).then_some(end..length));
        let mut index = lock(&self.index);
        (index.released, index.free.end) = (gaps, length);
        Ok(())
    }

    pub(crate) fn find(&self, digest: &Digest) -> Option<Arc<Extent>> {
        lock(&self.index).by_digest.get(digest)?.upgrade()
    }

    /// Returns the extent of `text`. A new one stays in memory until the next [`Self::flush`].
    pub(crate) fn add(self: &Arc<Self>, text: &str) -> Arc<Extent> {
        let digest: Digest = Sha256::digest(text).into();
        let mut index = lock(&self.index);
        if let Some(known) = index.by_digest.get(&digest).and_then(Weak::upgrade) {
            return known;
        }
        let mut location = Location {
            offset: 0,
            size: text.len(),
            key: self.keys.current_id(),
            digest,
        };
        location.offset = index.free.allocate(location.blocks().end);
        let extent = self.extent(location, Some(text.into()));
        index.by_digest.insert(digest, Arc::downgrade(&extent));
        index.pending.push(Arc::downgrade(&extent));
        index.added_bytes += text.len();
        extent
    }

    fn extent(self: &Arc<Self>, location: Location, text: Option<Box<str>>) -> Arc<Extent> {
        Arc::new(Extent {
            location,
            pending: Mutex::new(text),
            file: self.clone(),
        })
    }

    pub(super) fn take_added_bytes(&self) -> usize {
        std::mem::take(&mut lock(&self.index).added_bytes)
    }

    /// Writes and syncs all new extents.
    pub(super) fn flush(&self) -> Result<(), KvError> {
        let pending = std::mem::take(&mut lock(&self.index).pending);
        if pending.is_empty() {
            return Ok(());
        }
        for extent in pending.iter().filter_map(Weak::upgrade) {
            let Location { offset, digest, .. } = extent.location;
            let bytes = self.keys.seal(&digest, extent.try_read()?.into())?;
            self.device
                .write(offset, &bytes)
                .map_err(failed("write its value file"))?;
            *lock(&extent.pending) = None;
        }
        self.device.sync().map_err(failed("sync its value file"))
    }

    /// Call this before dropping extents that stored records still refer to, as at a shutdown.
    pub(crate) fn stop_freeing(&self) {
        let mut index = lock(&self.index);
        index.is_stopped = true;
        index.released.clear();
    }

    /// Gives some unused blocks back to the file system. Returns whether there can be more.
    pub(super) fn discard_some(&self) -> bool {
        for _ in 0..DISCARDS_MAX {
            let Some(range) = lock(&self.index).released.pop() else {
                return false;
            };
            self.device.discard(range.clone());
            lock(&self.index).free.free(range);
        }
        true
    }
}

impl Extent {
    pub(crate) fn has_current_key(&self) -> bool {
        self.location.key == self.file.keys.current_id()
    }

    pub(crate) fn try_read(&self) -> Result<String, KvError> {
        if let Some(text) = lock(&self.pending).as_deref() {
            return Ok(text.to_owned());
        }
        let Location {
            offset,
            key,
            digest,
            ..
        } = self.location;
        let read = || self.file.device.read(offset, self.location.stored_size());
        let bytes = match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            // Raft and the session share this thread, so another one takes them over meanwhile.
            Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(read),
            _ => read(),
        };
        let mut bytes = bytes.map_err(failed("read its value file"))?;
        let damaged =
            || KvError::damaged(format!("its value file fails a checksum at byte {offset}"));
        if key.is_some() {
            bytes = match self.file.keys.open_sealed(&digest, &bytes) {
                Err(_) if self.has_current_key() => return Err(damaged()),
                opened => opened?,
            };
        }
        let text = String::from_utf8(bytes).ok();
        text.filter(|text| self.equals(text)).ok_or_else(damaged)
    }
}

impl StoredText for Extent {
    fn read(&self) -> String {
        self.try_read().unwrap_or_else(|error| {
            let error = with_causes(&error);
            self.file.device.set_needs_check(true);
            if let Some(report) = self.file.on_failure.get() {
                report(error.clone());
            }
            panic!("{error}")
        })
    }

    fn size(&self) -> usize {
        self.location.size
    }

    fn digest(&self) -> &Digest {
        &self.location.digest
    }

    fn equals(&self, text: &str) -> bool {
        text.len() == self.location.size && Sha256::digest(text)[..] == self.location.digest
    }
}

impl Drop for Extent {
    fn drop(&mut self) {
        let (mut index, digest) = (lock(&self.file.index), &self.location.digest);
        // Another extent can have taken the place of this one.
        if index
            .by_digest
            .get(digest)
            .is_some_and(|one| one.strong_count() == 0)
        {
            index.by_digest.remove(digest);
        }
        if !index.is_stopped {
            index.released.push(self.location.blocks());
        }
    }
}
