//! [`Extents`]: a large virtual file with random access, assembled from buffers in memory and files
//! on disk.

use super::SECTOR;
use crate::store::Stored;
use bytes::Bytes;
use std::io::{self, Read};
use std::sync::Arc;

/// The bytes of one file.
#[derive(Clone, Debug)]
pub(crate) enum Content {
    /// In memory.
    Bytes(Bytes),
    /// A file in the conductor's cache on disk. Such a file never changes.
    Stored(Arc<Stored>),
    /// Several of these.
    Joined(Extents),
}

impl Content {
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::Stored(stored) => stored.disk_bytes(),
            Self::Joined(extents) => extents.bytes(),
        }
    }

    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        match self {
            Self::Bytes(bytes) => {
                let offset = usize::try_from(offset).map_err(io::Error::other)?;
                let rest = bytes.get(offset..).unwrap_or_default();
                let count = rest.len().min(out.len());
                out[..count].copy_from_slice(&rest[..count]);
                Ok(count)
            }
            Self::Stored(stored) => stored.read_at(out, offset),
            Self::Joined(extents) => extents.reader(offset).read(out),
        }
    }
}

impl From<Bytes> for Content {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

impl From<Vec<u8>> for Content {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Bytes(bytes.into())
    }
}

/// A piece of content and its byte offset.
#[derive(Clone, Debug)]
pub(crate) struct Section {
    start: u64,
    content: Content,
}

impl Section {
    pub(super) const fn new(sector: u32, content: Content) -> Self {
        let start = sector as u64 * SECTOR as u64;
        Self { start, content }
    }
}

/// Sections sorted by offset. The gaps between them read as zeros.
#[derive(Clone, Debug)]
pub(crate) struct Extents {
    sections: Arc<[Section]>,
    bytes: u64,
}

impl Extents {
    /// Returns the extents that consist of one file.
    pub(crate) fn of(content: Content) -> Self {
        let bytes = content.bytes();
        Self::new(vec![Section::new(0, content)], bytes)
    }

    /// Returns the extents that have `first`, and `second` from the offset `start` on.
    pub(crate) fn joined(first: Content, start: u64, second: Content) -> Self {
        let bytes = start + second.bytes();
        let second = Section {
            start,
            content: second,
        };
        Self::new(vec![Section::new(0, first), second], bytes)
    }

    pub(super) fn new(mut sections: Vec<Section>, bytes: u64) -> Self {
        sections.sort_by_key(|section| section.start);
        let sections = sections.into();
        Self { sections, bytes }
    }

    /// Returns the total size.
    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Reads from `start` to the end.
    pub(crate) fn reader(&self, start: u64) -> Reader {
        Reader {
            extents: self.clone(),
            position: start,
        }
    }
}

/// Reads an [`Extents`] in order.
pub(crate) struct Reader {
    extents: Extents,
    position: u64,
}

impl Read for Reader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let (at, Extents { sections, bytes }) = (self.position, &self.extents);
        // Find the last section that starts at or before the position. If the position is past the
        // end of that section, it is in a gap, which reads as zeros.
        let next = sections.partition_point(|section| section.start <= at);
        let piece = next.checked_sub(1).and_then(|last| sections.get(last));
        let piece = piece.filter(|piece| at < piece.start + piece.content.bytes());
        let end = match (piece, sections.get(next)) {
            (Some(piece), _) => piece.start + piece.content.bytes(),
            (None, Some(next)) => next.start,
            (None, None) => *bytes,
        };
        let room = usize::try_from(end.saturating_sub(at)).unwrap_or(usize::MAX);
        let count = out.len().min(room);
        let out = &mut out[..count];
        let count = match piece {
            Some(piece) if !out.is_empty() => match piece.content.read_at(out, at - piece.start)? {
                0 => {
                    return Err(io::Error::new(
                        io::ErrorKind::UnexpectedEof,
                        "a file of the medium has become shorter",
                    ));
                }
                count => count,
            },
            Some(_) | None => {
                out.fill(0);
                count
            }
        };
        self.position += count as u64;
        Ok(count)
    }
}
