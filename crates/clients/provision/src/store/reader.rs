//! [`Reader`]: reads a file of the store (the conductor's cache of images) as it is on disk.

use super::Stored;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;

/// A position in a file. The file is not evicted while this value exists.
pub(crate) struct Reader {
    stored: Arc<Stored>,
    position: u64,
}

impl Stored {
    /// Returns a reader that begins at `position`.
    pub(crate) const fn reader(self: Arc<Self>, position: u64) -> Reader {
        Reader {
            stored: self,
            position,
        }
    }
}

impl Read for Reader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.stored.read_at(out, self.position)?;
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for Reader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(delta) => self.stored.disk_bytes().checked_add_signed(delta),
            SeekFrom::Current(delta) => self.position.checked_add_signed(delta),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}
