//! The value file, which has the large fields of records (ADR 62).
//!
//! Each text is in an [`Extent`] of whole blocks, which never changes. Equal texts share one. The
//! file has no index: the records in the state tree have the [`Location`]s, and the rest is free.
//! Two rules make that safe in a crash, and [`super::writer`] keeps both:
//!
//! - An extent is synced before a record that refers to it is written.
//! - An extent is freed when its last `Arc` is dropped. One is held until the removal of such a
//!   record is synced.
//!
//! An extent that cannot be read is marked as damaged. Any text with its digest repairs it in
//! place; [`crate::repair`] gets that text from the other members.

use super::device::Device;
use super::free_list::FreeList;
use super::{KvError, failed};
use crate::keys::{self, Keys};
use baton_model::causes::with_causes;
use baton_model::large::{Preloading, StoredText};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Notify;

/// Extents share no disk block, so a torn write cannot damage a neighbour.
const BLOCK: u64 = 4096;

/// The extents that one step gives back. They delay new log entries by a few milliseconds.
const DISCARDS_MAX: usize = 64;

/// The SHA-256 of a text.
pub type Digest = [u8; 32];

fn digest_of(text: &str) -> Digest {
    let mut digest = Digest::default();
    digest.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, text.as_bytes()).as_ref());
    digest
}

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

/// Where the text of an extent is.
#[derive(Clone, PartialEq, Eq)]
enum State {
    /// In memory, until the next flush.
    New(Arc<str>),
    Written,
    /// Unreadable, and the other members have not been asked yet. Readers wait.
    Damaged,
    /// Unreadable, and no other member has supplied it. Readers fail at once.
    Unavailable,
    /// In memory, until the next flush replaces the damaged blocks.
    Repaired(Arc<str>),
}

/// One text in the value file.
pub(crate) struct Extent {
    pub(crate) location: Location,
    state: Mutex<State>,
    /// Wakes the readers when the state is no longer [`State::Damaged`].
    attempted: Condvar,
    file: Arc<ValueFile>,
}

/// The value file of a store.
pub struct ValueFile {
    pub(crate) device: Box<dyn Device>,
    keys: Keys,
    /// Dropping an extent takes this lock.
    index: Mutex<Index>,
    /// The number of repairs that were written. A read that fails during one proves no damage.
    repairs: AtomicU64,
    /// Wakes [`crate::repair`].
    pub(crate) damage_found: Notify,
    /// How long a reader waits for a repair. It is not set before the store has started, nor in a
    /// simulation, whose only thread must not wait.
    pub(super) repair_timeout: OnceLock<Duration>,
}

#[derive(Default)]
struct Index {
    /// The extents with the current encryption key.
    by_digest: BTreeMap<Digest, Weak<Extent>>,
    /// The extents that are not written yet. Those that are dropped before never will be.
    pending: Vec<Weak<Extent>>,
    /// The extents that are damaged, or were so recently, by offset.
    damaged: BTreeMap<u64, Weak<Extent>>,
    /// The texts that callers of [`StoredText::preload`] hold, or have held.
    preloaded: BTreeMap<Digest, Weak<str>>,
    /// The bytes that were added since [`ValueFile::take_added_bytes`].
    added_bytes: usize,
    /// Unused ranges that still have their disk blocks.
    released: Vec<Range<u64>>,
    free: FreeList,
    /// See [`ValueFile::stop_freeing`].
    is_stopped: bool,
}

impl Index {
    fn preloaded(&self, digest: &Digest) -> Option<Arc<str>> {
        self.preloaded.get(digest)?.upgrade()
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Lets another thread take over the other tasks of this thread while `work` blocks. That
/// costs two thread switches, but nothing within another such call.
pub(crate) fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

impl ValueFile {
    pub(crate) fn new(device: Box<dyn Device>, keys: Keys) -> Arc<Self> {
        Arc::new(Self {
            device,
            keys,
            index: Mutex::default(),
            repairs: AtomicU64::new(0),
            damage_found: Notify::new(),
            repair_timeout: OnceLock::new(),
        })
    }

    /// Returns the extent that a stored record refers to. Call it once for each location.
    pub(crate) fn attach(self: &Arc<Self>, location: Location) -> Arc<Extent> {
        let extent = self.extent(location, State::Written);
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
        let (mut gaps, mut end) = (Vec::new(), 0);
        for (&offset, extent) in used {
            if offset < end || offset + extent.location.stored_size() as u64 > length {
                return Err(KvError::damaged("its value file is incomplete"));
            }
            gaps.extend((end < offset).then_some(end..offset));
            end = extent.location.blocks().end;
        }
        let length = length.next_multiple_of(BLOCK);
        gaps.extend((end < length).then_some(end..length));
        let mut index = lock(&self.index);
        (index.released, index.free.end) = (gaps, length);
        Ok(())
    }

    pub(crate) fn find(&self, digest: &Digest) -> Option<Arc<Extent>> {
        lock(&self.index).by_digest.get(digest)?.upgrade()
    }

    /// Returns the number of extents.
    pub(crate) fn count(&self) -> usize {
        lock(&self.index).by_digest.len()
    }

    /// Returns the extent with the next higher digest, or the first one.
    pub(crate) fn next_after(&self, digest: Option<&Digest>) -> Option<Arc<Extent>> {
        let after = digest.map_or(Bound::Unbounded, Bound::Excluded);
        let index = lock(&self.index);
        let mut later = index
            .by_digest
            .range::<Digest, _>((after, Bound::Unbounded));
        later.find_map(|(_, extent)| extent.upgrade())
    }

    /// Returns the extent of `text`. A new one stays in memory until the next [`Self::flush`].
    pub(crate) fn add(self: &Arc<Self>, text: &str) -> Arc<Extent> {
        let digest = digest_of(text);
        let extent = self.find_or_allocate(digest, text.len(), || State::New(text.into()));
        extent.repair_with(text);
        extent
    }

    /// Returns the extent of a text that the sender of a record could not read. Unless this store
    /// has that text, the extent is damaged from the start.
    pub(crate) fn add_damaged(self: &Arc<Self>, location: &Location) -> Arc<Extent> {
        let extent = self.find_or_allocate(location.digest, location.size, || State::Damaged);
        if extent.is_damaged() {
            self.note_damage(&extent);
        }
        extent
    }

    fn find_or_allocate(
        self: &Arc<Self>,
        digest: Digest,
        size: usize,
        state: impl FnOnce() -> State,
    ) -> Arc<Extent> {
        let mut index = lock(&self.index);
        if let Some(known) = index.by_digest.get(&digest).and_then(Weak::upgrade) {
            return known;
        }
        let mut location = Location {
            offset: 0,
            size,
            key: self.keys.current_id(),
            digest,
        };
        location.offset = index.free.allocate(location.blocks().end);
        let extent = self.extent(location, state());
        index.by_digest.insert(digest, Arc::downgrade(&extent));
        index.pending.push(Arc::downgrade(&extent));
        index.added_bytes += size;
        extent
    }

    fn extent(self: &Arc<Self>, location: Location, state: State) -> Arc<Extent> {
        Arc::new(Extent {
            location,
            state: Mutex::new(state),
            attempted: Condvar::new(),
            file: self.clone(),
        })
    }

    fn note_damage(&self, extent: &Arc<Extent>) {
        let offset = extent.location.offset;
        lock(&self.index)
            .damaged
            .insert(offset, Arc::downgrade(extent));
        self.damage_found.notify_one();
    }

    /// Returns the damaged extents. Those for which readers may be waiting come first.
    pub(crate) fn damaged(&self) -> Vec<Arc<Extent>> {
        let mut all = self.recently_damaged();
        all.retain(|extent| extent.is_damaged());
        all.sort_by_cached_key(|extent| *lock(&extent.state) != State::Damaged);
        all
    }

    fn recently_damaged(&self) -> Vec<Arc<Extent>> {
        let mut index = lock(&self.index);
        let all = Vec::from_iter(index.damaged.values().filter_map(Weak::upgrade));
        let needs_repair = all.iter().filter(|one| *lock(&one.state) != State::Written);
        let entries = needs_repair.map(|one| (one.location.offset, Arc::downgrade(one)));
        index.damaged = entries.collect();
        all
    }

    pub(super) fn take_added_bytes(&self) -> usize {
        std::mem::take(&mut lock(&self.index).added_bytes)
    }

    /// Writes and syncs all new and all repaired extents.
    pub(super) fn flush(&self) -> Result<(), KvError> {
        let pending = std::mem::take(&mut lock(&self.index).pending);
        let mut extents = self.recently_damaged();
        extents.retain(|extent| matches!(*lock(&extent.state), State::Repaired(_)));
        extents.extend(pending.iter().filter_map(Weak::upgrade));
        if extents.is_empty() {
            return Ok(());
        }
        extents.iter().try_for_each(|extent| extent.write())?;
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
        // A weak pointer keeps the memory of its text.
        lock(&self.index)
            .preloaded
            .retain(|_, text| text.strong_count() > 0);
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

    pub(crate) fn is_damaged(&self) -> bool {
        matches!(*lock(&self.state), State::Damaged | State::Unavailable)
    }

    fn has_text(&self, text: &str) -> bool {
        text.len() == self.location.size && digest_of(text) == self.location.digest
    }

    fn write(&self) -> Result<(), KvError> {
        let (ValueFile { device, keys, .. }, location) = (&*self.file, &self.location);
        let state = lock(&self.state).clone();
        let bytes = match &state {
            State::Written => return Ok(()),
            // The file must reach to the end of each extent.
            State::Damaged | State::Unavailable => vec![0; location.stored_size()],
            State::New(text) | State::Repaired(text) => {
                keys.seal(&location.digest, text.as_bytes().into())?
            }
        };
        if let State::Repaired(_) = state {
            // Writing a part of an unreadable block would have to read the rest.
            device.discard(location.blocks());
        }
        let written = device.write(location.offset, &bytes);
        written.map_err(failed("write its value file"))?;
        if let State::Repaired(_) = state {
            self.file.repairs.fetch_add(1, SeqCst);
        }
        if let State::New(_) | State::Repaired(_) = state {
            *lock(&self.state) = State::Written;
        }
        Ok(())
    }

    pub(crate) fn try_read(&self) -> Result<String, KvError> {
        if let State::New(text) | State::Repaired(text) = &*lock(&self.state) {
            return Ok(text.to_string());
        }
        let Location {
            offset,
            key,
            digest,
            ..
        } = self.location;
        let bytes = blocking(|| self.file.device.read(offset, self.location.stored_size()));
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
        text.filter(|text| self.has_text(text)).ok_or_else(damaged)
    }

    /// Reads the text without waiting for a repair. A failure marks the extent as damaged.
    pub(crate) fn check(&self) -> Option<String> {
        let (error, mut state) = loop {
            let repairs = self.file.repairs.load(SeqCst);
            let error = match self.try_read() {
                Ok(text) => return Some(text),
                Err(error) => with_causes(&error),
            };
            let state = lock(&self.state);
            if *state != State::Written || repairs == self.file.repairs.load(SeqCst) {
                break (error, state);
            }
        };
        if *state == State::Written {
            *state = State::Damaged;
            drop(state);
            let offset = self.location.offset;
            tracing::warn!(
                event = "value_damaged",
                offset,
                error,
                "a large field cannot be read"
            );
            self.file
                .note_damage(&self.file.find(&self.location.digest)?);
        }
        None
    }

    /// Checks the copy on the disk itself, and not the one in the page cache. This blocks.
    pub(crate) fn scan(&self) {
        self.file.device.evict(self.location.blocks());
        self.check();
    }

    /// Repairs a damaged extent if `text` is its text. Returns whether it is.
    pub(crate) fn offer(&self, text: &str) -> bool {
        let has_text = self.has_text(text);
        if has_text {
            self.repair_with(text);
        }
        has_text
    }

    fn repair_with(&self, text: &str) {
        let mut state = lock(&self.state);
        if let State::Damaged | State::Unavailable = *state {
            *state = State::Repaired(text.into());
            self.attempted.notify_all();
            self.file.damage_found.notify_one();
        }
    }

    /// Lets the readers of a damaged extent fail, because no other member has supplied its text.
    pub(crate) fn give_up(&self) {
        let mut state = lock(&self.state);
        if *state == State::Damaged {
            *state = State::Unavailable;
            self.attempted.notify_all();
        }
    }
}

impl StoredText for Extent {
    fn read(&self) -> Option<String> {
        if let Some(text) = lock(&self.file.index).preloaded(self.digest()) {
            return Some(text.to_string());
        }
        if *lock(&self.state) == State::Unavailable {
            return None;
        }
        self.check().or_else(|| {
            let timeout = *self.file.repair_timeout.get()?;
            let is_waiting = |state: &mut State| *state == State::Damaged;
            blocking(|| {
                drop(
                    self.attempted
                        .wait_timeout_while(lock(&self.state), timeout, is_waiting),
                )
            });
            self.try_read().ok()
        })
    }

    fn preload(self: Arc<Self>) -> Preloading {
        let is_simulated = self.file.repair_timeout.get().is_none();
        let load = move || {
            let text = self.read()?;
            let mut index = lock(&self.file.index);
            // Nodes with equal fields share one text.
            let text = index
                .preloaded(self.digest())
                .unwrap_or_else(|| text.into());
            index
                .preloaded
                .insert(*self.digest(), Arc::downgrade(&text));
            Some(text)
        };
        if is_simulated {
            return Box::pin(std::future::ready(load()));
        }
        Box::pin(async { tokio::task::spawn_blocking(load).await.ok()? })
    }

    fn size(&self) -> usize {
        self.location.size
    }

    fn digest(&self) -> &Digest {
        &self.location.digest
    }

    /// `apply` stores no text that is unchanged, so this is the only chance to repair with it.
    fn equals(&self, text: &str) -> bool {
        self.offer(text)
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
