//! The encryption of a backup file: a line that names the format, a random id, and chunks with
//! their lengths, of which only the last is empty. Each chunk is authenticated with the id and its
//! number, so none can be changed, moved, dropped or taken from another backup.

use crate::files::Draft;
use crate::ramdisk;
use anyhow::ensure;
use baton_cluster::keys::{KeyError, Keys};
use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::Path;

const FORMAT: &[u8] = b"baton site backup 1\n";

/// Bounds the memory that reading and writing take.
const CHUNK_BYTES: usize = 1 << 20;

/// The place of the next chunk.
struct Position {
    id: [u8; 16],
    number: u64,
}

impl Position {
    /// Returns the associated data of the next chunk.
    fn advance(&mut self) -> Vec<u8> {
        self.number += 1;
        [&self.id[..], &self.number.to_be_bytes()].concat()
    }
}

pub(super) struct Writer {
    draft: Draft,
    keys: Keys,
    position: Position,
}

impl Writer {
    pub(super) fn new(mut draft: Draft, keys: Keys) -> anyhow::Result<Self> {
        let position = Position {
            id: rand::random(),
            number: 0,
        };
        draft.append(&[FORMAT, &position.id].concat())?;
        Ok(Self {
            draft,
            keys,
            position,
        })
    }

    fn chunk(&mut self, plain: &[u8]) -> anyhow::Result<()> {
        let sealed = self.keys.seal(&self.position.advance(), plain.to_vec())?;
        self.draft
            .append(&u32::try_from(sealed.len())?.to_be_bytes())?;
        self.draft.append(&sealed)
    }

    pub(super) fn append(&mut self, plain: &[u8]) -> anyhow::Result<()> {
        plain
            .chunks(CHUNK_BYTES)
            .try_for_each(|chunk| self.chunk(chunk))
    }

    pub(super) fn commit(mut self) -> anyhow::Result<()> {
        self.chunk(&[])?;
        self.draft.commit()
    }
}

pub(super) struct Reader {
    file: File,
    keys: Keys,
    position: Position,
    chunk: Cursor<Vec<u8>>,
    has_ended: bool,
}

impl Reader {
    pub(super) fn open(path: &Path, keys: Keys) -> anyhow::Result<Self> {
        let (mut file, mut format, mut id) = (ramdisk::open(path)?, [0; FORMAT.len()], [0; 16]);
        let read = file
            .read_exact(&mut format)
            .and_then(|()| file.read_exact(&mut id));
        ensure!(
            read.is_ok() && format == FORMAT,
            "{} is not a file of `baton setup --backup`. One of `baton cluster backup` needs `baton cluster restore`",
            path.display()
        );
        let position = Position { id, number: 0 };
        Ok(Self {
            file,
            keys,
            position,
            chunk: Cursor::default(),
            has_ended: false,
        })
    }

    fn next_chunk(&mut self) -> io::Result<Vec<u8>> {
        let damaged = || io::Error::other("it is damaged or incomplete; copy it again");
        let (mut length, mut sealed) = ([0; 4], Vec::new());
        self.file.read_exact(&mut length).map_err(|_| damaged())?;
        let length = u64::from(u32::from_be_bytes(length)).min(2 * CHUNK_BYTES as u64);
        if (&self.file).take(length).read_to_end(&mut sealed)? as u64 != length {
            return Err(damaged());
        }
        let opened = self.keys.open_sealed(&self.position.advance(), &sealed);
        opened.map_err(|error| match error {
            KeyError::Missing { .. } if self.position.number == 1 => {
                io::Error::other("it is a backup of another site, or needs another key (--key)")
            }
            _ => damaged(),
        })
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.has_ended && self.chunk.position() == self.chunk.get_ref().len() as u64 {
            self.chunk = Cursor::new(self.next_chunk()?);
            self.has_ended = self.chunk.get_ref().is_empty();
        }
        self.chunk.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::Readers;
    use crate::layout::Layout;
    use baton_cluster::keys::new_key;

    #[test]
    fn only_the_unchanged_file_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let (layout, path) = (Layout::new(Some(dir.path())).unwrap(), dir.path().join("b"));
        let keys = Keys::parse(&new_key()).unwrap();
        let write = |keys: &Keys, pieces: &[&str]| {
            let draft = Draft::new(&path, Readers::Nobody, &layout).unwrap();
            let mut writer = Writer::new(draft, keys.clone()).unwrap();
            for piece in pieces {
                writer.append(piece.as_bytes()).unwrap();
            }
            writer.commit().unwrap();
            std::fs::read(&path).unwrap()
        };
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            io::read_to_string(Reader::open(&path, keys.clone()).ok()?).ok()
        };
        let long = "x".repeat(CHUNK_BYTES + 1);
        assert!(read(&write(&keys, &[&long])) == Some(long));
        assert_eq!(read(&write(&Keys::default(), &["not encrypted"])), None);
        let whole = write(&keys, &["one", "", "two"]);
        assert_eq!(read(&whole).unwrap(), "onetwo");
        let chunk = whole.len() - write(&keys, &["one"]).len();
        let mut swapped = whole.clone();
        swapped[FORMAT.len() + 16..][..2 * chunk].rotate_left(chunk);
        assert_eq!(read(&swapped), None);
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            assert_eq!((read(&changed), read(&whole[..at])), (None, None), "{at}");
        }
    }
}
