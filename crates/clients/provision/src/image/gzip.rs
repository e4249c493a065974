//! [`GzipWriter`]: compresses a disk image so that runs of zeros, which make up most of a disk,
//! take almost no time.
//!
//! The content is compressed in independent pieces of 1 MiB. An all-zero piece is therefore
//! compressed only once and then reused, and several pieces can be compressed in parallel. Together
//! the pieces form one ordinary gzip file (RFC 1952), which the deploy agent's HTTP library
//! decompresses.

use super::checksum::{Algorithm, Digester};
use crc32fast::Hasher as Crc32;
use flate2::{Compress, Compression, FlushCompress};
use std::io::{self, Write};
use std::thread;

/// Uncompressed size of a piece.
const PIECE_BYTES: usize = 1 << 20;
/// Number of pieces that are compressed in parallel, one thread each. More threads would help only
/// if the source delivered data faster than four cores can compress it, and only local files do
/// that.
const PIECES: usize = 4;
/// The gzip header, which is always the same: deflate, no file name, no timestamp, fastest
/// compression, unknown operating system (RFC 1952 §2.3).
const HEAD: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 4, 255];
/// An empty final block, which ends the deflate stream (RFC 1951 §3.2.4).
const END: [u8; 5] = [1, 0, 0, 0xff, 0xff];

/// The fastest level that builds Huffman codes. Level 1 of zlib-rs has only the fixed ones, and
/// makes zeros twice as large.
const FAST: Compression = Compression::new(2);

/// Compresses its input into `out`, and computes the checksum of the uncompressed content.
pub(super) struct GzipWriter<W> {
    out: W,
    waiting: Vec<u8>,
    content: Digester,
    crc: Crc32,
    bytes: u64,
    zeros: Packed,
}

/// A compressed piece.
#[derive(Clone)]
struct Packed {
    bytes: Vec<u8>,
    crc: Crc32,
}

/// Size and checksum of the uncompressed content.
pub(super) struct Content {
    /// Uncompressed size.
    pub(super) bytes: u64,
    /// SHA-256 of the uncompressed content, in lower-case hex.
    pub(super) sha256: Box<str>,
}

impl<W: Write> GzipWriter<W> {
    pub(super) fn new(mut out: W) -> io::Result<Self> {
        out.write_all(&HEAD)?;
        Ok(Self {
            out,
            waiting: Vec::with_capacity(PIECES * PIECE_BYTES),
            content: Digester::new(Algorithm::Sha256),
            crc: Crc32::new(),
            bytes: 0,
            zeros: pack(&vec![0; PIECE_BYTES])?,
        })
    }

    /// Compresses and writes the buffered input.
    fn pack_waiting(&mut self) -> io::Result<()> {
        let Self {
            waiting,
            content,
            zeros,
            ..
        } = self;
        let packed: Vec<io::Result<Packed>> = thread::scope(|scope| {
            let pieces = waiting.chunks(PIECE_BYTES);
            let workers: Vec<_> = pieces
                .map(|piece| {
                    let is_zeros =
                        piece.len() == PIECE_BYTES && piece.iter().all(|&byte| byte == 0);
                    (!is_zeros).then(|| scope.spawn(move || pack(piece)))
                })
                .collect();
            content.update(waiting.as_slice());
            let finished = workers.into_iter().map(|worker| match worker {
                None => Ok(zeros.clone()),
                Some(worker) => worker.join().unwrap_or_else(|_| {
                    Err(io::Error::other(
                        "a thread that packs an image has panicked",
                    ))
                }),
            });
            finished.collect()
        });
        self.bytes += self.waiting.len() as u64;
        self.waiting.clear();
        for packed in packed {
            let packed = packed?;
            self.crc.combine(&packed.crc);
            self.out.write_all(&packed.bytes)?;
        }
        Ok(())
    }

    /// Writes the remaining input and the gzip trailer.
    pub(super) fn finish(mut self) -> io::Result<(W, Content)> {
        self.pack_waiting()?;
        self.out.write_all(&END)?;
        self.out.write_all(&self.crc.finalize().to_le_bytes())?;
        let size = self.bytes & u64::from(u32::MAX);
        self.out.write_all(&size.to_le_bytes()[..4])?;
        let content = Content {
            bytes: self.bytes,
            sha256: self.content.finish().digits,
        };
        Ok((self.out, content))
    }
}

impl<W: Write> Write for GzipWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = PIECES * PIECE_BYTES - self.waiting.len();
        let taken = bytes.len().min(room);
        self.waiting.extend_from_slice(&bytes[..taken]);
        if taken == room {
            self.pack_waiting()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Compresses one piece so that it ends on a byte boundary and can be followed by any other piece.
fn pack(piece: &[u8]) -> io::Result<Packed> {
    let mut crc = Crc32::new();
    crc.update(piece);
    let mut deflate = Compress::new(FAST, false);
    let mut bytes = Vec::with_capacity(piece.len() / 2);
    loop {
        bytes.reserve(64 << 10);
        let from = usize::try_from(deflate.total_in()).map_err(io::Error::other)?;
        deflate
            .compress_vec(&piece[from..], &mut bytes, FlushCompress::Full)
            .map_err(io::Error::other)?;
        // Unused capacity means that the compressor has flushed all its output.
        if bytes.len() < bytes.capacity() {
            break;
        }
    }
    bytes.shrink_to_fit();
    Ok(Packed { bytes, crc })
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_encoding::HEXLOWER;
    use sha2::{Digest as _, Sha256};
    use std::io::Read as _;

    fn round_trip(content: &[u8]) -> usize {
        let mut writer = GzipWriter::new(Vec::new()).unwrap();
        writer.write_all(content).unwrap();
        let (packed, seen) = writer.finish().unwrap();
        assert_eq!(seen.bytes, content.len() as u64);
        assert_eq!(
            seen.sha256,
            HEXLOWER.encode(&Sha256::digest(content)).into()
        );
        let mut unpacked = Vec::new();
        // The decoder also verifies the CRC and the size in the gzip trailer.
        flate2::read::GzDecoder::new(&packed[..])
            .read_to_end(&mut unpacked)
            .unwrap();
        assert!(unpacked == content);
        packed.len()
    }

    #[test]
    fn content_of_every_size_comes_out_again() {
        let noise: Vec<u8> = (0..5 * PIECE_BYTES + 7)
            .map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes()[3])
            .collect();
        for size in [
            0,
            1,
            PIECE_BYTES - 1,
            PIECE_BYTES,
            PIECES * PIECE_BYTES,
            noise.len(),
        ] {
            round_trip(&noise[..size]);
        }
    }

    #[test]
    fn zeros_cost_next_to_nothing() {
        let mut disk = vec![0; 20 * PIECE_BYTES];
        disk[7 * PIECE_BYTES + 3] = 1;
        assert!(round_trip(&disk) < 100_000);
    }
}
