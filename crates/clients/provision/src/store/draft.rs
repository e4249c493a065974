//! [`Draft`]: a file of the store (the conductor's cache of images) while the file is being
//! written.

use super::label::Label;
use super::{DRAFT, Store, Stored};
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The free space is checked for each portion of this size. The file is also synced after each
/// portion to limit the amount of dirty data, because a sync of the Raft log on the same disk has
/// to wait for all dirty data. A slow disk needs 0.1 s to write these 8 MiB.
const PORTION_BYTES: u64 = 8 << 20;

/// The number of the next draft of this process.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// A file that is being written. It counts toward the size of the store only when it is kept, so a
/// file that fails evicts nothing. Dropping the `Draft` without calling `keep` removes the file.
/// All methods block.
pub(crate) struct Draft {
    store: Arc<Store>,
    file: File,
    path: PathBuf,
    /// The key whose reservation the file may use, if any.
    key: Box<str>,
    written: u64,
    /// Up to this size, the disk has room.
    checked: u64,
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
            key: "".into(),
            written: 0,
            checked: 0,
            is_kept: false,
        })
    }

    /// Lets the file use the room that is reserved for this key, if there is any.
    pub(crate) fn for_key(mut self, key: &str) -> Self {
        self.key = key.into();
        self
    }

    /// Opens the written data for reading from the start.
    pub(crate) fn reader(&self) -> io::Result<File> {
        File::open(&self.path)
    }

    /// Makes the file part of the store.
    pub(crate) fn keep(mut self, label: Label) -> io::Result<Arc<Stored>> {
        self.file.sync_all()?;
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
        Ok(stored)
    }
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let end = self.written + bytes.len() as u64;
        if end > self.store.options.bytes_max {
            return Err(self.store.too_large("more"));
        }
        while end > self.checked {
            self.file.sync_data()?;
            self.store.make_room_on_disk(&self.key, PORTION_BYTES)?;
            self.checked += PORTION_BYTES;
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
        }
    }
}
