//! What [`super::values`] needs from a disk, and its implementation with a file.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on a blocking thread")
)]

use super::{KvError, failed};
use rustix::fs::{Advice, FallocateFlags};
use std::fs::{File, OpenOptions};
use std::io;
use std::num::NonZero;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

/// The unit of `st_blocks` in bytes, regardless of the file system's block size (`stat(2)`).
pub(super) const STAT_BLOCK: u64 = 512;

/// A sparse file. Any thread reads it; only the store's writer changes it.
pub trait Device: Send + Sync {
    /// Reads what one call of [`Self::write`] has written.
    fn read(&self, offset: u64, size: usize) -> io::Result<Vec<u8>>;
    /// Writes without a sync.
    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes all writes durable.
    fn sync(&self) -> io::Result<()>;
    /// Returns the blocks of a range to the file system, if it supports that.
    fn discard(&self, range: Range<u64>);
    /// Returns the length of the file.
    fn end(&self) -> io::Result<u64>;
    /// Returns the bytes that the file takes on disk.
    fn disk_bytes(&self) -> u64;
    /// Returns the free bytes of the disk.
    fn available_bytes(&self) -> u64;
    /// Removes a range from the page cache, so that the next read reaches the disk.
    fn evict(&self, _range: Range<u64>) {}
}

/// A [`Device`] on a real disk.
pub struct FileDevice {
    file: File,
}

impl FileDevice {
    /// Opens or creates the file. The caller syncs its directory.
    pub fn open(path: &Path) -> Result<Self, KvError> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        Ok(Self {
            file: options
                .mode(0o600)
                .open(path)
                .map_err(failed("open its value file"))?,
        })
    }

    /// Opens the file so that every change fails. A store from before 0.4.0 has no such file.
    pub(crate) fn open_read_only(path: &Path) -> Result<Self, KvError> {
        let path = if path.exists() {
            path
        } else {
            Path::new("/dev/null")
        };
        let file = File::open(path).map_err(failed("open its value file"))?;
        Ok(Self { file })
    }
}

/// Returns the free bytes of the disk of `path`; 0 if they are unknown.
pub(super) fn available_bytes(path: &Path) -> u64 {
    rustix::fs::statvfs(path).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

impl Device for FileDevice {
    fn read(&self, offset: u64, size: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; size];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn discard(&self, Range { start, end }: Range<u64>) {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        // After a failure, the blocks are still reused for other values.
        rustix::fs::fallocate(&self.file, flags, start, end - start).ok();
    }

    fn end(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn disk_bytes(&self) -> u64 {
        self.file
            .metadata()
            .map_or(0, |file| file.blocks() * STAT_BLOCK)
    }

    fn available_bytes(&self) -> u64 {
        let disk = rustix::fs::fstatvfs(&self.file);
        disk.map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn evict(&self, Range { start, end }: Range<u64>) {
        // After a failure, the scan checks the cached copy.
        rustix::fs::fadvise(
            &self.file,
            start,
            NonZero::new(end - start),
            Advice::DontNeed,
        )
        .ok();
    }
}
