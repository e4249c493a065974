//! [`Draft`]: a file of the store (the conductor's cache of images) while the file is being
//! written.

use super::label::Label;
use super::{DRAFT, Store, Stored};
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A draft reserves disk space in portions of this size, and the free space is checked for each
/// portion. The file is also synced after each portion to limit the amount of dirty data, because a
/// sync of the Raft log on the same disk has to wait for all dirty data. A slow disk needs 0.1 s to
/// write these 8 MiB.
const GRANT_BYTES: u64 = 8 << 20;

/// The number of the next draft of this process.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// A file that is being written. Dropping the `Draft` without calling `keep` removes the file. All
/// methods block.
pub(crate) struct Draft {
    store: Arc<Store>,
    file: File,
    path: PathBuf,
    written: u64,
    /// Up to this size, the disk has room.
    checked: u64,
    /// Its share of the store's size.
    granted: u64,
    is_counted: bool,
    is_kept: bool,
}

impl Draft {
    pub(super) fn begin(store: Arc<Store>) -> io::Result<Self> {
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = store.options.path.join(format!("{number}.{DRAFT}"));
        let file = File::options()
            .create_new(true)
            .read(true)
            .write(true)
            .open(&path)?;
        Ok(Self {
            store,
            file,
            path,
            written: 0,
            checked: 0,
            granted: 0,
            is_counted: true,
            is_kept: false,
        })
    }

    /// Leaves the file out of the store's size until it is kept.
    pub(super) const fn uncounted(mut self) -> Self {
        self.is_counted = false;
        self
    }

    /// Opens the written data for reading from the start.
    pub(crate) fn reader(&self) -> io::Result<File> {
        File::open(&self.path)
    }

    /// Makes the file part of the store.
    pub(crate) fn keep(mut self, label: Label) -> io::Result<Arc<Stored>> {
        self.file.sync_all()?;
        if !self.is_counted {
            self.store.grant(self.written, 0)?;
            self.granted = self.written;
        }
        let path = self.store.options.path.join(label.file_name());
        let stored = Stored {
            label,
            path,
            disk_bytes: self.written,
            used_at: AtomicU64::new(self.store.clock.wall().0),
            file: Arc::new(self.file.try_clone()?),
        };
        let stored = self.store.insert(&self.path, stored)?;
        self.is_kept = true;
        self.store.release(self.granted);
        Ok(stored)
    }
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let end = self.written + bytes.len() as u64;
        while end > self.checked {
            self.file.sync_data()?;
            let share = if self.is_counted { GRANT_BYTES } else { 0 };
            self.store.grant(share, GRANT_BYTES)?;
            self.checked += GRANT_BYTES;
            self.granted += share;
        }
        self.file.write_all(bytes)?;
        self.written = end;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.is_kept {
            super::remove(&self.path);
            self.store.release(self.granted);
        }
    }
}
