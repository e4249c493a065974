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

pub(crate) use draft::Draft;
pub use label::Coding;
pub(crate) use label::Label;

use baton_model::env::Clock;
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
    /// Total size of all files, plus the space reserved for drafts.
    used: u64,
    /// The files that have left `by_key`, and are still in the directory.
    evicted: Vec<Arc<Stored>>,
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
        let stored = self.lock().by_key.get(key).cloned()?;
        stored.used_at.store(self.clock.wall().0, Ordering::Relaxed);
        Some(stored)
    }

    /// Starts a new file, after evicting expired ones.
    pub(crate) fn draft(self: &Arc<Self>) -> io::Result<Draft> {
        if let Err(error) = self.opened.wait() {
            return Err(io::Error::other(error.clone()));
        }
        self.clean_up();
        Draft::begin(Arc::clone(self))
    }

    /// Starts a file that is usually converted and then dropped. It counts toward `bytes_max` only
    /// if it is kept. If it is known to be too long, it is refused before it evicts anything.
    pub(crate) fn original(self: &Arc<Self>, length: Option<u64>) -> io::Result<Draft> {
        let (draft, length) = (self.draft()?.uncounted(), length.unwrap_or_default());
        let on_disk = free(&self.options.path)?.saturating_add(self.used());
        let on_disk = on_disk.saturating_sub(self.options.reserve);
        let (room, limit) = if on_disk < self.options.bytes_max {
            (on_disk, "the free space of its disk")
        } else {
            (self.options.bytes_max, "`image_cache_size`")
        };
        if length <= room {
            return Ok(draft);
        }
        let (path, mib, room) = (
            self.options.path.display(),
            length.div_ceil(1 << 20),
            room >> 20,
        );
        let text = format!(
            "it has {mib} MiB, and the image store {path} has room for {room} MiB ({limit})"
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, text))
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

    /// Returns the size of the store, including the space reserved for drafts.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.lock().used
    }

    /// Reserves `bytes` of the store's size for a draft, and checks that the disk can take
    /// `disk_bytes` more. Evicts the least recently used files if necessary.
    fn grant(&self, bytes: u64, disk_bytes: u64) -> io::Result<()> {
        let _directory = self.lock_directory();
        loop {
            let free = free(&self.options.path)?;
            let refusal = if self.used().saturating_add(bytes) > self.options.bytes_max {
                format!(
                    "may have {} MiB (`image_cache_size`)",
                    self.options.bytes_max >> 20
                )
            } else if free < self.options.reserve.saturating_add(disk_bytes) {
                let reserve = self.options.reserve >> 20;
                format!(
                    "is on a disk with {} MiB free, of which {reserve} MiB are kept for the conductor itself",
                    free >> 20
                )
            } else {
                self.lock().used += bytes;
                return Ok(());
            };
            if !self.evict(|_| true) {
                let path = self.options.path.display();
                let text =
                    format!("the image store {path} {refusal}, and all files in it are in use");
                return Err(io::Error::new(io::ErrorKind::StorageFull, text));
            }
        }
    }

    /// Releases the space that `grant` reserved for a draft.
    fn release(&self, bytes: u64) {
        let mut files = self.lock();
        files.used = files.used.saturating_sub(bytes);
    }

    /// Publishes a draft by renaming it, or by linking to a file with the same content. The lock of
    /// the directory is held throughout, because an older file can have the same name, and a
    /// concurrent eviction of the older file would remove the new one.
    fn insert(&self, draft: &Path, mut stored: Stored) -> io::Result<Arc<Stored>> {
        let _directory = self.lock_directory();
        let all = Vec::from_iter(self.lock().by_key.values().cloned());
        let known = all.iter().find(|known| known.label.key == stored.label.key);
        if let Some(known) = known.filter(|known| known.label == stored.label) {
            let now = stored.used_at.load(Ordering::Relaxed);
            known.used_at.store(now, Ordering::Relaxed);
            remove(draft);
            return Ok(Arc::clone(known));
        }
        match all
            .iter()
            .find(|other| other.label.has_content_of(&stored.label))
        {
            // Link to the file with the same content. If the file system has no hard links, the
            // next arm keeps the draft as a second copy.
            Some(other) if fs::hard_link(&other.path, &stored.path).is_ok() => {
                (stored.file, stored.disk_bytes) = (Arc::clone(&other.file), other.disk_bytes);
                remove(draft);
            }
            Some(_) | None => fs::rename(draft, &stored.path)?,
        }
        let stored = self.lock().insert(stored);
        self.remove_evicted();
        Ok(stored)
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
