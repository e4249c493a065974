//! A bounded cache, in one directory, of files that many machines need: disk images, kernels and
//! ramdisks.
//!
//! A file is first written under a temporary name, as a "draft". The metadata of a file is in its
//! final name, so one rename publishes content and metadata atomically. Drafts that a killed
//! process left behind are removed at the next start. Unused files are evicted when they are too
//! old or when space is needed, the least recently used first. The store never fills the disk,
//! because the Raft log can be on the same disk and a full disk stops a conductor.
//!
//! Files with the same content are hard links to one copy, which counts only once toward the size
//! limit.
//!
//! The directory can be on a mount that hangs. So lookups, which run on the threads of Raft and
//! HTTP, make no system call, and wait for none.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

mod draft;
mod label;
mod reader;
mod reservation;
pub(crate) mod room;

pub(crate) use draft::Draft;
pub use label::Coding;
pub(crate) use label::Label;
pub(crate) use reservation::Reservation;
pub(crate) use room::Sizes;

use baton_model::env::Clock;
use room::{Room, Usage};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak, mpsc};
use std::time::{Duration, UNIX_EPOCH};

/// The extension of files that are being written.
const DRAFT: &str = "part";
/// The lock file, held by the process that owns the directory.
const LOCK: &str = "lock";

/// The records would have to grow by 200 MiB/s to use up the reserve in this time.
const CLEAN_UP_EVERY: Duration = Duration::from_secs(10);

/// How long a start waits for the directory. A local disk needs milliseconds.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// The location and limits of the store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// `[pxe]instance_master_path`: the directory. It belongs to one process.
    pub path: PathBuf,
    /// `[pxe]image_cache_size`: maximum total size of all files.
    pub bytes_max: u64,
    /// `[pxe]image_cache_ttl`: how long a file is kept after its last use.
    pub age_max: Duration,
    /// Space that stays free on the disk.
    pub reserve: u64,
}

impl StoreOptions {
    /// Returns Ironic's default limits and a reserve of 2 GiB of free disk space. The records
    /// and the Raft log grow by far less between two calls of `clean_up`.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self {
            path,
            bytes_max: 20 << 30,
            age_max: Duration::from_secs(10_080 * 60),
            reserve: 2 << 30,
        }
    }
}

/// The file cache of one conductor.
pub struct Store {
    options: StoreOptions,
    clock: Arc<dyn Clock>,
    /// Never held during a system call.
    files: Mutex<Files>,
    /// Held while the directory is changed. It has the time of the last clean-up.
    directory: Mutex<u64>,
    /// The lock file once the directory has been read, or why that has failed.
    opened: OnceLock<Result<File, String>>,
}

#[derive(Default)]
struct Files {
    by_key: BTreeMap<Box<str>, Arc<Stored>>,
    /// Total size of all files.
    used: u64,
    /// The files that have left `by_key`, and are still in the directory.
    evicted: Vec<Arc<Stored>>,
    room: Room,
}

/// A file of the store. It is not evicted while it is referenced outside the store.
#[derive(Debug)]
pub struct Stored {
    label: Label,
    path: PathBuf,
    disk_bytes: u64,
    used_at: AtomicU64,
    /// Kept open, so that a reader can continue even if a newer version replaces the file. Files
    /// with the same content share this handle.
    file: Arc<File>,
}

impl Stored {
    pub(crate) fn label(&self) -> &Label {
        &self.label
    }

    /// Size of the file on disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk_bytes
    }

    /// Reads the bytes on disk at `offset`, without decompressing them.
    pub(crate) fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(out, offset)
    }
}

impl Store {
    /// Opens the directory, creating it if necessary. If its mount hangs, the store is empty until
    /// the mount responds, and new files wait for that.
    ///
    /// # Errors
    /// The directory cannot be used, or another process has locked it.
    pub fn open(options: StoreOptions, clock: Arc<dyn Clock>) -> io::Result<Arc<Self>> {
        let store = Arc::new(Self {
            options,
            directory: Mutex::new(clock.wall().0),
            clock,
            files: Mutex::default(),
            opened: OnceLock::new(),
        });
        let (loading, (done, loaded)) = (Arc::clone(&store), mpsc::channel());
        std::thread::Builder::new().spawn(move || {
            let load = || loading.load().map_err(|error| error.to_string());
            let error = loading.opened.get_or_init(load).as_ref().err().cloned();
            // The lock must end when the caller drops the store.
            drop(loading);
            drop(done.send(error));
        })?;
        match loaded.recv_timeout(OPEN_TIMEOUT) {
            Ok(Some(error)) => Err(io::Error::other(error)),
            Ok(None) | Err(_) => Ok(store),
        }
    }

    /// Reads the directory, and returns its lock file.
    fn load(&self) -> io::Result<File> {
        let options = &self.options;
        fs::create_dir_all(&options.path)?;
        let lock = File::create(options.path.join(LOCK))?;
        lock.try_lock().map_err(|error| {
            let path = options.path.display();
            io::Error::other(format!("{path} belongs to another process ({error})"))
        })?;
        let mut files = Files::default();
        let mut by_inode = BTreeMap::new();
        for entry in fs::read_dir(&options.path)? {
            let path = entry?.path();
            if path.extension().is_some_and(|ending| ending == DRAFT) {
                fs::remove_file(&path)?;
                continue;
            }
            let name = path.file_name().and_then(|name| name.to_str());
            let Some(label) = name.and_then(Label::parse) else {
                continue;
            };
            let file = File::open(&path)?;
            let metadata = file.metadata()?;
            let file = Arc::clone(by_inode.entry(metadata.ino()).or_insert(Arc::new(file)));
            let age = metadata
                .modified()?
                .duration_since(UNIX_EPOCH)
                .unwrap_or_default();
            let used_at = u64::try_from(age.as_millis()).unwrap_or_default();
            files.insert(Stored {
                label,
                path,
                disk_bytes: metadata.len(),
                used_at: AtomicU64::new(used_at),
                file,
            });
        }
        files.evicted.drain(..).for_each(|old| remove(&old.path));
        *self.lock() = files;
        Ok(lock)
    }

    /// Returns the file with this key and marks it as recently used.
    pub(crate) fn get(&self, key: &str) -> Option<Arc<Stored>> {
        self.first_of(&[key])
    }

    /// Like [`Self::get`], for the first of these keys that the store has.
    pub(crate) fn first_of(&self, keys: &[impl AsRef<str>]) -> Option<Arc<Stored>> {
        let files = self.lock();
        let mut found = keys.iter().filter_map(|key| files.by_key.get(key.as_ref()));
        let stored = Arc::clone(found.next()?);
        stored.used_at.store(self.clock.wall().0, Ordering::Relaxed);
        Some(stored)
    }

    /// Returns a file with the content that `label` describes.
    pub(crate) fn with_content(&self, label: &Label) -> Option<Arc<Stored>> {
        let files = self.lock();
        let mut all = files.by_key.values();
        all.find(|one| one.label.has_content_of(label)).cloned()
    }

    /// Starts a new file, after evicting expired ones. If its `length` is known and cannot fit, the
    /// file is refused at once.
    pub(crate) fn draft(self: &Arc<Self>, length: Option<u64>) -> io::Result<Draft> {
        if let Err(error) = self.opened.wait() {
            return Err(io::Error::other(error.clone()));
        }
        self.clean_up();
        let (length, room) = (length.unwrap_or_default(), self.room()?);
        let size = format!("{} MiB", length.div_ceil(1 << 20));
        if length > self.options.bytes_max {
            return Err(self.too_large(&size));
        } else if length > room {
            let text = format!("has room for {} MiB on its disk", room >> 20);
            return Err(self.full(&format!("{text}, and the file has {size}")));
        }
        Draft::begin(Arc::clone(self))
    }

    /// Gives the content of `stored` a further key.
    pub(crate) fn link(
        self: &Arc<Self>,
        key: &str,
        stored: Arc<Stored>,
    ) -> io::Result<Arc<Stored>> {
        let label = Label {
            key: key.into(),
            ..stored.label.clone()
        };
        if let Some(linked) = self.link_locked(&self.lock_directory(), &label) {
            return Ok(linked);
        }
        // The file system has no hard links.
        let mut draft = self.draft(Some(stored.disk_bytes))?;
        io::copy(&mut stored.reader(0), &mut draft)?;
        draft.keep(label)
    }

    /// Removes a file, even if it is in use. Its readers can go on.
    pub(crate) fn discard(&self, key: &str) {
        let _directory = self.lock_directory();
        let mut files = self.lock();
        if let Some(stored) = files.by_key.remove(key) {
            files.delete(stored);
        }
        drop(files);
        self.remove_evicted();
    }

    fn usage(&self) -> Usage {
        Usage {
            limit: self.options.bytes_max,
            in_use: self.lock().bytes_in_use(),
        }
    }

    /// Returns how many bytes the store could hold if it evicted all files.
    fn room(&self) -> io::Result<u64> {
        let on_disk = free(&self.options.path)?.saturating_add(self.used());
        let on_disk = on_disk.saturating_sub(self.options.reserve);
        Ok(on_disk.min(self.options.bytes_max))
    }

    fn full(&self, state: &str) -> io::Error {
        let text = format!("the image store {} {state}", self.options.path.display());
        io::Error::new(io::ErrorKind::StorageFull, text)
    }

    fn too_large(&self, size: &str) -> io::Error {
        let max = self.options.bytes_max >> 20;
        self.full(&format!(
            "may have {max} MiB (`image_cache_size`), and the file has {size}"
        ))
    }

    /// Evicts the files that were last used more than `age_max` ago, and then others until the
    /// disk has its reserve.
    fn clean_up(&self) {
        let age_max = u64::try_from(self.options.age_max.as_millis()).unwrap_or(u64::MAX);
        let mut cleaned_at = self.lock_directory();
        let now = self.clock.wall().0;
        self.save_times_of_use(std::mem::replace(&mut *cleaned_at, now));
        let oldest = now.saturating_sub(age_max);
        while self.evict(|stored| stored.used_at.load(Ordering::Relaxed) < oldest) {}
        // The store exceeds its limit only for as long as its files are in use.
        while self.used() > self.options.bytes_max && self.evict(|_| true) {}
        let is_short = || free(&self.options.path).is_ok_and(|free| free < self.options.reserve);
        while is_short() && self.evict(|_| true) {}
    }

    /// Saves the time of each use from `since` on as the file's modification time, so that it
    /// survives a restart. After a failure, the file only seems to have been unused for longer.
    fn save_times_of_use(&self, since: u64) {
        let all = Vec::from_iter(self.lock().by_key.values().cloned());
        for stored in all {
            let used_at = stored.used_at.load(Ordering::Relaxed);
            if used_at >= since {
                drop(
                    stored
                        .file
                        .set_modified(UNIX_EPOCH + Duration::from_millis(used_at)),
                );
            }
        }
    }

    /// Like [`Files::evict`], and removes the file. The caller holds the lock of the directory.
    fn evict(&self, may_go: impl Fn(&Stored) -> bool) -> bool {
        let has_evicted = self.lock().evict(may_go);
        self.remove_evicted();
        has_evicted
    }

    fn remove_evicted(&self) {
        let evicted = std::mem::take(&mut self.lock().evicted);
        evicted.iter().for_each(|old| remove(&old.path));
    }

    /// Cleans up until the store is dropped, so that the cache yields when the records grow.
    pub(crate) async fn keep_clean(store: Weak<Self>) {
        loop {
            tokio::time::sleep(CLEAN_UP_EVERY).await;
            let Some(store) = store.upgrade() else { return };
            drop(tokio::task::spawn_blocking(move || store.clean_up()).await);
        }
    }

    /// Returns the size of the store.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.lock().used
    }

    /// Checks that the disk can take `bytes` more of the file with this key, beside the reserved
    /// room. Evicts the least recently used files if necessary.
    fn make_room_on_disk(&self, key: &str, bytes: u64) -> io::Result<()> {
        let _directory = self.lock_directory();
        let needed = self.lock().room.before_write(key, bytes);
        loop {
            let (free, reserve) = (free(&self.options.path)?, self.options.reserve);
            if free >= reserve.saturating_add(needed) {
                return Ok(());
            } else if !self.evict(|_| true) {
                let reserved = match self.lock().room.reserved().div_ceil(1 << 20) {
                    0 => String::new(),
                    size => format!(" and {size} MiB for the conversion of other images"),
                };
                return Err(self.full(&format!(
                    "is on a disk with {} MiB free, of which {} MiB are kept for the conductor itself{reserved}, and all files in it are in use",
                    free >> 20,
                    reserve >> 20
                )));
            }
        }
    }

    /// Publishes a draft by renaming it, or by linking to a file with the same content. The lock of
    /// the directory is held throughout, because an older file can have the same name, and a
    /// concurrent eviction of the older file would remove the new one.
    fn insert(&self, draft: &Path, stored: Stored) -> io::Result<Arc<Stored>> {
        let directory = self.lock_directory();
        if let Some(linked) = self.link_locked(&directory, &stored.label) {
            remove(draft);
            return Ok(linked);
        }
        let (usage, now) = (self.usage(), self.clock.wall().0);
        let (key, bytes) = (&stored.label.key, stored.disk_bytes);
        let Some(others_max) = self.lock().room.admit(key, bytes, usage, now) else {
            let (size, in_use) = (bytes.div_ceil(1 << 20), usage.in_use >> 20);
            return Err(self.too_large(&format!("{size} MiB, beside {in_use} MiB that are in use")));
        };
        while self.used() > others_max && self.evict(|_| true) {}
        fs::rename(draft, &stored.path)?;
        Ok(self.publish(stored))
    }

    /// Returns the file with this label, if it exists or can be a hard link to another file.
    fn link_locked(&self, _directory: &MutexGuard<'_, u64>, label: &Label) -> Option<Arc<Stored>> {
        if let Some(known) = self.get(&label.key).filter(|known| known.label == *label) {
            return Some(known);
        }
        let other = self.with_content(label)?;
        let path = self.options.path.join(label.file_name());
        fs::hard_link(&other.path, &path).ok()?;
        Some(self.publish(Stored {
            label: label.clone(),
            path,
            disk_bytes: other.disk_bytes,
            used_at: AtomicU64::new(self.clock.wall().0),
            file: Arc::clone(&other.file),
        }))
    }

    fn publish(&self, stored: Stored) -> Arc<Stored> {
        let stored = self.lock().insert(stored);
        self.remove_evicted();
        stored
    }

    fn lock_directory(&self) -> MutexGuard<'_, u64> {
        self.directory
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, Files> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Files {
    fn insert(&mut self, stored: Stored) -> Arc<Stored> {
        self.used += self.own_bytes(&stored);
        let stored = Arc::new(stored);
        let key = stored.label.key.clone();
        if let Some(old) = self.by_key.insert(key, Arc::clone(&stored)) {
            self.delete(old);
        }
        stored
    }

    /// Returns the size of the files that cannot be evicted.
    fn bytes_in_use(&self) -> u64 {
        let all = self.by_key.values();
        let in_use = all.filter(|stored| Arc::strong_count(stored) > 1);
        let by_file = in_use.map(|stored| (Arc::as_ptr(&stored.file), stored.disk_bytes));
        BTreeMap::from_iter(by_file).values().sum()
    }

    /// Schedules the deletion of a file that has already been removed from `by_key`.
    fn delete(&mut self, stored: Arc<Stored>) {
        self.used = self.used.saturating_sub(self.own_bytes(&stored));
        self.evicted.push(stored);
    }

    /// Returns the disk space that `stored` takes by itself. `stored` must not be in `by_key`. The
    /// result is zero if it is a hard link to a file in `by_key`.
    fn own_bytes(&self, stored: &Stored) -> u64 {
        let mut all = self.by_key.values();
        let is_shared = all.any(|other| Arc::ptr_eq(&other.file, &stored.file));
        if is_shared { 0 } else { stored.disk_bytes }
    }

    /// Removes the least recently used file that is unreferenced and that `may_go` accepts. Returns
    /// `false` if there is none.
    fn evict(&mut self, may_go: impl Fn(&Stored) -> bool) -> bool {
        let unused = self
            .by_key
            .values()
            .filter(|stored| Arc::strong_count(stored) == 1);
        let oldest = unused
            .filter(|stored| may_go(stored))
            .min_by_key(|stored| stored.used_at.load(Ordering::Relaxed));
        let Some(key) = oldest.map(|stored| stored.label.key.clone()) else {
            return false;
        };
        if let Some(stored) = self.by_key.remove(&key) {
            let used_at = stored.used_at.load(Ordering::Relaxed);
            self.room.note_eviction(&key, used_at);
            self.delete(stored);
        }
        true
    }
}

/// Whether `path` is a file that a store has created.
///
/// Checking the directory alone is not enough. The store's directory can be below one of
/// `file_url_allowed_paths`, as in Ironic's defaults, and can also contain the operator's own
/// images.
pub(crate) fn is_store_file(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    let is_draft = path.extension().is_some_and(|ending| ending == DRAFT);
    let is_own = is_draft || name.and_then(Label::parse).is_some();
    is_own && path.with_file_name(LOCK).exists()
}

fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path) {
        tracing::warn!(path = %path.display(), %error, "could not remove a file of the image store");
    }
}

/// Returns the free bytes that are available to a non-root user on the disk of `path`.
fn free(path: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

#[cfg(test)]
mod tests;
