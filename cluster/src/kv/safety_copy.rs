//! A temporary copy of the store's directory, which protects the data while sled opens the store.
//!
//! sled repairs a store while opening it. If a read fails, sled assumes that its own log ends
//! there, and overwrites the rest. So one failed read, or a kill during a repair, could lose
//! acknowledged writes. If opening fails, the same process restores the copy. If the process is
//! killed, the next process restores the copy. The copy is removed when the whole store has been
//! read.
//!
//! - `<data>/store.copying/`: a copy that is incomplete or no longer needed, or the file `reserve`,
//!   which holds the space for the next copy. Every version removes it before it copies.
//! - `<data>/store.before/`: the complete copy, which remains until the store has been read
//! - `<data>/store.compact`: an empty file, which requests a compaction

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on the store's thread")
)]

use super::device::{STAT_BLOCK, available_bytes};
use super::{KvError, failed};
use rustix::fs::FallocateFlags;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// What a start writes besides the copy: two segments of sled. An eighth of the store is added, for
/// sled's index and for the growth between two calls of [`SafetyCopy::reserve`].
const START_BYTES: u64 = 16 << 20;

/// The free space that a full reservation or a compaction leaves: several of the largest batches.
pub(crate) const FREE_BYTES_MIN: u64 = 64 << 20;

/// Manages the safety copy of the store at one path.
pub(crate) struct SafetyCopy {
    store: PathBuf,
}

fn beside(store: &Path, extension: &str) -> PathBuf {
    store.with_extension(extension)
}

/// Fsyncs a directory, so that the creation, renaming and removal of its files survive a power cut.
pub(crate) fn sync_dir(dir: &Path) -> Result<(), KvError> {
    // Callers pass the result of `Path::parent`. For a relative path with one component that is the
    // empty path, which means the current directory.
    let dir = if dir.as_os_str().is_empty() {
        Path::new(".")
    } else {
        dir
    };
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(failed("sync a directory"))
}

fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Copies a directory recursively and syncs the files. All files deliberately stay open until the
/// last one is copied, so that a shortage of file descriptors causes an error here. If sled ran out
/// of descriptors instead, the store would be reported as damaged.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    let mut open = Vec::new();
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
            continue;
        }
        let mut source = File::open(entry.path())?;
        let mut copied = OpenOptions::new()
            .write(true)
            .create_new(true)
            .open(target)?;
        // If the file system supports reflinks, this shares the blocks instead of copying them.
        io::copy(&mut source, &mut copied)?;
        copied.sync_all()?;
        open.push((source, copied));
    }
    File::open(to)?.sync_all()
}

impl SafetyCopy {
    pub(crate) fn of(store: &Path) -> Self {
        Self {
            store: store.to_owned(),
        }
    }

    /// Frees the space for a new copy, and returns its path.
    pub(crate) fn begin(&self) -> Result<PathBuf, KvError> {
        let copying = beside(&self.store, "copying");
        remove(&copying).map_err(failed("remove an old copy of it"))?;
        Ok(copying)
    }

    /// Makes the complete and synced copy from [`Self::begin`] the store. After the first rename,
    /// the next start would complete that.
    pub(super) fn replace_store(&self) -> Result<(), KvError> {
        fs::rename(
            beside(&self.store, "copying"),
            beside(&self.store, "before"),
        )
        .map_err(failed("be replaced by its copy"))?;
        self.sync()?;
        self.put_back()?;
        // If the request stays, the next start compacts once more.
        drop(fs::remove_file(beside(&self.store, "compact")));
        Ok(())
    }

    /// Requests a compaction whatever the size of the store. The request outlasts a restart.
    pub(crate) fn request_compaction(&self) -> Result<(), KvError> {
        File::create(beside(&self.store, "compact")).map_err(failed("request its compaction"))?;
        self.sync()
    }

    pub(super) fn is_compaction_requested(&self) -> bool {
        beside(&self.store, "compact").exists()
    }

    /// Returns the length of sled's data file.
    pub(super) fn store_bytes(&self) -> u64 {
        fs::metadata(self.store.join("db")).map_or(0, |file| file.len())
    }

    fn needed_bytes(&self) -> u64 {
        self.store_bytes() / 8 * 9 + START_BYTES
    }

    /// Returns the space that [`Self::begin`] frees.
    pub(super) fn reserved_bytes(&self) -> u64 {
        let files = fs::read_dir(beside(&self.store, "copying"))
            .into_iter()
            .flatten();
        files
            .filter_map(|file| Some(file.ok()?.metadata().ok()?.blocks() * STAT_BLOCK))
            .sum()
    }

    /// Returns the free space that a start needs in addition.
    pub(super) fn unreserved_bytes(&self) -> u64 {
        self.needed_bytes().saturating_sub(self.reserved_bytes())
    }

    /// Reserves the space for the next start. On a nearly full disk, that is only the space for the
    /// data file, so that a start needs little more.
    pub(super) fn reserve(&self) -> io::Result<()> {
        let reserved = self.reserved_bytes();
        let room = reserved + available_bytes(&self.store);
        let bytes = match self.needed_bytes() {
            all if all + FREE_BYTES_MIN <= room => all,
            _ => self.store_bytes(),
        };
        if bytes <= reserved || bytes + START_BYTES / 2 > room {
            return Ok(());
        }
        self.allocate(bytes)
    }

    /// Reserves all the space for a start, and returns whether the disk has taken that.
    pub(crate) fn reserve_all(&self) -> bool {
        let is_refused = |error: io::Error| error.kind() != io::ErrorKind::Unsupported;
        available_bytes(&self.store) >= self.unreserved_bytes()
            && !self.allocate(self.needed_bytes()).is_err_and(is_refused)
    }

    /// Returns the directory that has the data, without restoring a copy.
    pub(crate) fn intact_store(&self) -> PathBuf {
        let before = Some(beside(&self.store, "before")).filter(|copy| copy.exists());
        before.unwrap_or_else(|| self.store.clone())
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let dir = beside(&self.store, "copying");
        fs::create_dir_all(&dir)?;
        let file = OpenOptions::new()
            .append(true)
            .create(true)
            .open(dir.join("reserve"))?;
        // The file stays empty, so that a copy of the data directory does not grow by it.
        Ok(rustix::fs::fallocate(
            file,
            FallocateFlags::KEEP_SIZE,
            0,
            bytes,
        )?)
    }

    /// Restores the copy left by an earlier process, if any, and makes a new copy.
    pub(crate) fn make(store: &Path) -> Result<Self, KvError> {
        let made = Self::of(store);
        made.put_back()?;
        if store
            .try_exists()
            .map_err(failed("look for its directory"))?
        {
            let copying = made.begin()?;
            copy(store, &copying)
                .and_then(|()| fs::rename(&copying, beside(store, "before")))
                .map_err(failed(
                    "be copied before it is opened; that takes as much free disk space as the store has",
                ))?;
            made.sync()?;
        }
        Ok(made)
    }

    /// Restores the store from the copy. Does nothing if there is no copy.
    pub(crate) fn put_back(&self) -> Result<(), KvError> {
        let before = beside(&self.store, "before");
        if before
            .try_exists()
            .map_err(failed("look for a copy of it"))?
        {
            remove(&self.store)
                .and_then(|()| fs::rename(&before, &self.store))
                .map_err(failed("be put back as it was"))?;
            self.sync()?;
        }
        Ok(())
    }

    /// Removes the copy. Call this once the store has been read completely.
    pub(crate) fn remove(self) -> Result<(), KvError> {
        let (before, copying) = (
            beside(&self.store, "before"),
            beside(&self.store, "copying"),
        );
        // Rename the copy before deleting it, so that a crash cannot leave a half-deleted copy that
        // `put_back` would restore.
        match fs::rename(before, &copying) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(failed("remove the copy of it")(error));
            }
            Ok(()) | Err(_) => {}
        }
        self.sync()?;
        remove(&copying).map_err(failed("remove the copy of it"))
    }

    fn sync(&self) -> Result<(), KvError> {
        self.store.parent().map_or(Ok(()), sync_dir)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(store: &Path) -> String {
        fs::read_to_string(store.join("db")).unwrap()
    }

    #[test]
    fn a_store_is_what_it_was_until_its_start_succeeds() {
        let data = tempfile::tempdir().unwrap();
        let store = data.path().join("store");
        fs::create_dir_all(store.join("blobs")).unwrap();
        fs::write(store.join("db"), "one").unwrap();
        let copy = SafetyCopy::make(&store).unwrap();
        fs::write(store.join("db"), "torn").unwrap();
        copy.put_back().unwrap();
        assert_eq!(text(&store), "one");
        // A killed process leaves its copy behind; the next process restores it.
        drop(SafetyCopy::make(&store).unwrap());
        fs::write(store.join("db"), "torn").unwrap();
        let copy = SafetyCopy::make(&store).unwrap();
        assert_eq!(text(&store), "one");
        fs::write(store.join("db"), "two").unwrap();
        copy.remove().unwrap();
        SafetyCopy::make(&store).unwrap().remove().unwrap();
        assert_eq!(text(&store), "two");
        let left = fs::read_dir(data.path()).unwrap().count();
        assert_eq!(left, 1, "a copy was left");
    }
}
