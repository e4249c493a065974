//! [`Compression`]: images that are compressed as a whole file. The format is detected from the
//! first bytes, because names and media types are often wrong.

use bzip2::bufread::MultiBzDecoder;
use flate2::bufread::MultiGzDecoder;
use lzma_rust2::XzReader;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::io::{self, BufRead, Read};

/// Maximum memory that decompression is allowed to use. Files made with `xz -9` need 65 MiB, and
/// files made with `zstd --long` or `zstd -22` need 128 MiB.
const WINDOW_BYTES_MAX: u32 = 128 << 20;

/// A compression format.
#[derive(Clone, Copy, Debug)]
pub(super) enum Compression {
    Bzip2,
    Gzip,
    Xz,
    Zstd,
}

impl Compression {
    /// Detects the format from the first bytes of a file.
    pub(super) const fn of(head: &[u8]) -> Option<Self> {
        match head {
            [b'B', b'Z', b'h', b'1'..=b'9', ..] => Some(Self::Bzip2),
            [0x1f, 0x8b, ..] => Some(Self::Gzip),
            [0xfd, b'7', b'z', b'X', b'Z', 0, ..] => Some(Self::Xz),
            // A file made by `pzstd` begins with a skippable frame (RFC 8878 §3.1.2).
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Some(Self::Zstd),
            _ => None,
        }
    }

    /// Returns a reader of the decompressed content. All its errors are
    /// [`io::ErrorKind::InvalidData`].
    pub(super) fn unpack(self, file: impl BufRead + 'static) -> impl Read {
        Unpacked(match self {
            Self::Bzip2 => Box::new(MultiBzDecoder::new(file)),
            Self::Gzip => Box::new(MultiGzDecoder::new(file)),
            Self::Xz => Box::new(XzReader::new_mem_limit(file, true, WINDOW_BYTES_MAX >> 10)),
            Self::Zstd => {
                let mut frame = FrameDecoder::new();
                frame.set_max_window_size(WINDOW_BYTES_MAX.into());
                Box::new(ZstdFrames { file, frame })
            }
        })
    }
}

struct Unpacked(Box<dyn Read>);

impl Read for Unpacked {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.read(out).map_err(|error| {
            io::Error::new(
                io::ErrorKind::InvalidData,
                format!("it cannot be unpacked: {error}"),
            )
        })
    }
}

/// Reads all frames of a zstd file. The library's reader stops after the first, which would
/// truncate the image.
struct ZstdFrames<R> {
    file: R,
    frame: FrameDecoder,
}

impl<R: BufRead> Read for ZstdFrames<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Self { file, frame } = self;
        while frame.can_collect() == 0 {
            if !frame.is_finished() {
                let block = frame.decode_blocks(&mut *file, BlockDecodingStrategy::UptoBlocks(1));
                block.map_err(io::Error::other)?;
                continue;
            }
            let stated = frame.get_checksum_from_data();
            if stated.is_some() && stated != frame.get_calculated_checksum() {
                return Err(io::Error::other("a frame has a wrong checksum"));
            }
            if file.fill_buf()?.is_empty() {
                return Ok(0);
            }
            match frame.reset(&mut *file) {
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    io::copy(&mut file.take(length.into()), &mut io::sink())?;
                }
                begun => begun.map_err(io::Error::other)?,
            }
        }
        frame.read(out)
    }
}
