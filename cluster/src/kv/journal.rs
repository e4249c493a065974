//! A redo journal for the one batch that is being written.
//!
//! sled's batches are atomic in a crash, but not in a failure that the process survives: after a
//! panic or a failed read inside `apply_batch`, sled keeps the first writes of the batch. So each
//! batch is first copied to the file `JOURNAL`, and the next start writes it again. A power cut
//! needs no journal, so the file is synced only after a failure.
//!
//! The file has a CRC-32, a length, the [`Position`], and the operations.

#![cfg_attr(
    check_file_calls,
    expect(clippy::disallowed_methods, reason = "runs on the store's thread")
)]

use super::{Op, Tree};
use bytes::{Buf as _, BufMut as _};
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

const HEADER_LEN: usize = 12;

/// Identifies the content of a store. Every version of baton syncs when it opens a store, so a
/// journal that an older version has ignored never matches again.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Position {
    /// The number of synced writes.
    pub(super) synced: u64,
    /// The number of writes since the last sync.
    pub(super) buffered: u64,
}

impl Position {
    pub(super) fn encode(self) -> Vec<u8> {
        [self.synced.to_be_bytes(), self.buffered.to_be_bytes()].concat()
    }

    pub(super) fn decode(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self {
            synced: bytes.try_get_u64().ok()?,
            buffered: bytes.try_get_u64().ok()?,
        })
    }
}

pub(super) struct Journal(File);

impl Journal {
    pub(super) fn open(dir: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        options.open(dir.join("JOURNAL")).map(Self)
    }

    /// Records that `ops` are about to be written to a store at `position`.
    pub(super) fn write(&self, position: Position, ops: &[Op]) -> io::Result<()> {
        let mut bytes = vec![0; HEADER_LEN];
        bytes.extend(position.encode());
        for op in ops {
            let (tree, key, value) = match op {
                Op::Put { tree, key, value } => (tree, key, Some(value)),
                Op::Remove { tree, key } => (tree, key, None),
            };
            bytes.extend([u8::from(*tree == Tree::State), u8::from(value.is_some())]);
            for field in std::iter::once(key).chain(value) {
                bytes.put_u64(field.len() as u64);
                bytes.put_slice(field);
            }
        }
        let (mut header, payload) = bytes.split_at_mut(HEADER_LEN);
        header.put_u32(crc32fast::hash(payload));
        header.put_u64(payload.len() as u64);
        self.0.write_all_at(&bytes, 0)
    }

    /// Returns the batch that follows `position`; no operations if the journal has another batch
    /// or an incomplete one.
    pub(super) fn read(&mut self, position: Position) -> io::Result<Vec<Op>> {
        let mut bytes = Vec::new();
        self.0.read_to_end(&mut bytes)?;
        Ok(decode(&bytes, position).unwrap_or_default())
    }

    pub(super) fn clear(&self) -> io::Result<()> {
        self.0.set_len(0)
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

fn decode(mut bytes: &[u8], position: Position) -> Option<Vec<Op>> {
    let crc = bytes.try_get_u32().ok()?;
    let mut payload = field(&mut bytes)?;
    if crc32fast::hash(payload) != crc || Position::decode(&mut payload)? != position {
        return None;
    }
    let mut ops = Vec::new();
    while let Some(&[is_state, is_put]) = payload.split_off(..2) {
        let tree = if is_state == 1 {
            Tree::State
        } else {
            Tree::Log
        };
        let key = field(&mut payload)?.to_vec();
        ops.push(if is_put == 1 {
            let value = field(&mut payload)?.to_vec();
            Op::Put { tree, key, value }
        } else {
            Op::Remove { tree, key }
        });
    }
    Some(ops)
}

/// Takes a length, and that many bytes.
fn field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(bytes.try_get_u64().ok()?).ok()?;
    bytes.split_off(..length)
}
