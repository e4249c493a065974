//! Imports an image into the store, the conductor's image cache on disk: verifies, compresses and
//! saves the image. The import must run on a thread that is allowed to block.

use super::ImageRules;
use super::checksum::{Algorithm, Checksum, Digester};
use super::compression::Compression;
use super::error::ImageError;
use super::format::{self, Format, HEAD_BYTES, ImageType};
use super::gzip::{Content, GzipWriter};
use super::qcow2::Qcow2;
use crate::signing::digest_of;
use crate::store::{Coding, Draft, Label, Store, Stored};
use std::io::{self, BufReader, Read, Seek as _, Write};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Size of the copy buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// The parameters for importing one image into the store.
#[derive(Clone)]
pub(super) struct ImageImport {
    pub(super) store: Arc<Store>,
    /// The key of the image in the store.
    pub(super) key: Box<str>,
    /// The name of the image in messages.
    pub(super) image: Box<str>,
    pub(super) expected: Option<Checksum>,
    pub(super) declared: Option<Box<str>>,
    pub(super) image_type: ImageType,
    pub(super) rules: Arc<ImageRules>,
    /// Cancelled when no caller waits for the image any more.
    pub(super) cancelled: CancellationToken,
}

impl ImageImport {
    /// Imports the image from `source`, which has `length` bytes if that is known.
    pub(super) fn run(
        &self,
        mut source: impl Read,
        length: Option<u64>,
    ) -> Result<Arc<Stored>, ImageError> {
        let head = self.head(&mut source)?;
        let Some(compression) = Compression::of(&head) else {
            return self.take(head, source, length);
        };
        // The checksum is that of the compressed file, so verify it before decompressing anything.
        let mut packed = self
            .store
            .original(length)
            .map_err(|error| self.stopped(&error))?;
        self.copy_checked(head.chain(source), &mut packed)?;
        let mut file = packed.reader().map_err(|error| self.stopped(&error))?;
        file.rewind().map_err(|error| self.stopped(&error))?;
        let mut content = compression.unpack(BufReader::new(file));
        let checked = Self {
            expected: None,
            ..self.clone()
        };
        checked.take(self.head(&mut content)?, content, None)
    }

    fn head(&self, source: &mut impl Read) -> Result<Vec<u8>, ImageError> {
        let mut head = Vec::new();
        self.copy(source.take(HEAD_BYTES as u64), &mut head, |_| ())?;
        Ok(head)
    }

    fn take(
        &self,
        head: Vec<u8>,
        source: impl Read,
        length: Option<u64>,
    ) -> Result<Arc<Stored>, ImageError> {
        let format =
            format::detect(&head, self.image_type).map_err(|reason| self.refused(reason))?;
        check_format(
            format,
            self.declared.as_deref(),
            &self.rules.permitted_formats,
        )
        .map_err(|reason| self.refused(&reason))?;
        let source = io::Cursor::new(head).chain(source);
        match format {
            Format::Gpt | Format::Mbr | Format::Iso | Format::FileSystem => {
                self.take_raw(source, format)
            }
            Format::Qcow2 => self.take_qcow2(source, length),
        }
    }

    fn take_raw(&self, source: impl Read, format: Format) -> Result<Arc<Stored>, ImageError> {
        let packing = self.store.draft().and_then(GzipWriter::new);
        let mut packing = packing.map_err(|error| self.stopped(&error))?;
        // If the expected checksum is a SHA-256, compare it with the SHA-256 that `GzipWriter`
        // computes anyway. Hashing the image a second time would take as long as the compression.
        let expected = self.expected.as_ref();
        if expected.is_none_or(|expected| expected.algorithm == Algorithm::Sha256) {
            self.copy(source, &mut packing, |_| ())?;
        } else {
            self.copy_checked(source, &mut packing)?;
        }
        let (draft, content) = packing.finish().map_err(|error| self.stopped(&error))?;
        if expected.is_some_and(|expected| expected.algorithm == Algorithm::Sha256) {
            self.compare(Checksum {
                algorithm: Algorithm::Sha256,
                digits: content.sha256.clone(),
            })?;
        }
        self.keep_packed(draft, content, format)
    }

    fn take_qcow2(
        &self,
        source: impl Read,
        length: Option<u64>,
    ) -> Result<Arc<Stored>, ImageError> {
        let mut original = self
            .store
            .original(length)
            .map_err(|error| self.stopped(&error))?;
        let (bytes, found) = self.copy_checked(source, &mut original)?;
        let file = original.reader().map_err(|error| self.stopped(&error))?;
        let mut disk =
            Qcow2::open(file, self.rules.bytes_max).map_err(|reason| self.refused(&reason))?;
        // Decide whether to store the qcow2 file unconverted, so that the deploy agent converts it
        // to raw. Only the agent can convert zstd images, and only the conductor can convert images
        // with subclusters. For all other images, `force_raw` decides.
        if disk.header.is_zstd || !self.rules.force_raw && !disk.header.is_extended {
            let sha256 = match found.algorithm {
                Algorithm::Sha256 => Ok(found.digits),
                _ => original
                    .reader()
                    .and_then(digest_of::<sha2::Sha256>)
                    .map(Into::into),
            };
            let label = Label {
                key: self.key.clone(),
                sha256: sha256.map_err(|error| self.stopped(&error))?,
                bytes,
                kind: Format::Qcow2.name().into(),
                coding: Coding::Plain,
            };
            return original.keep(label).map_err(|error| self.stopped(&error));
        }
        let packing = self.store.draft().and_then(GzipWriter::new);
        let mut packing = packing.map_err(|error| self.stopped(&error))?;
        let size = disk.header.size;
        let head = self.head(&mut disk)?;
        format::check_type(&head, self.image_type).map_err(|reason| self.refused(reason))?;
        let copied = self.copy(head.chain(disk), &mut packing, |_| ())?;
        debug_assert_eq!(copied, size, "a reader gives the whole disk");
        drop(original);
        let (draft, content) = packing.finish().map_err(|error| self.stopped(&error))?;
        self.keep_packed(draft, content, Format::Qcow2)
    }

    fn keep_packed(
        &self,
        draft: Draft,
        content: Content,
        format: Format,
    ) -> Result<Arc<Stored>, ImageError> {
        let label = Label {
            key: self.key.clone(),
            sha256: content.sha256,
            bytes: content.bytes,
            kind: format.name().into(),
            coding: Coding::Gzip,
        };
        draft.keep(label).map_err(|error| self.stopped(&error))
    }

    /// Copies the source to `to`, and compares the source's checksum with the expected one. Returns
    /// the size and the checksum.
    fn copy_checked(
        &self,
        source: impl Read,
        to: &mut impl Write,
    ) -> Result<(u64, Checksum), ImageError> {
        let algorithm = self.expected.as_ref().map(|expected| expected.algorithm);
        let mut digester = Digester::new(algorithm.unwrap_or(Algorithm::Sha256));
        let bytes = self.copy(source, to, |piece| digester.update(piece))?;
        Ok((bytes, self.compare(digester.finish())?))
    }

    fn compare(&self, found: Checksum) -> Result<Checksum, ImageError> {
        match &self.expected {
            Some(expected) if *expected != found => Err(ImageError::Mismatch {
                image: self.image.clone(),
                found,
                expected: expected.clone(),
            }),
            Some(_) | None => Ok(found),
        }
    }

    fn copy(
        &self,
        mut source: impl Read,
        to: &mut impl Write,
        mut inspect: impl FnMut(&[u8]),
    ) -> Result<u64, ImageError> {
        let mut piece = vec![0; BUFFER_BYTES];
        let mut bytes = 0;
        loop {
            if self.cancelled.is_cancelled() {
                return Err(self.stopped(&io::Error::other("nobody waits for it any more")));
            }
            let count = match source.read(&mut piece) {
                Ok(0) => return Ok(bytes),
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    return Err(self.refused(&format!("a damaged image ({error})")));
                }
                Err(error) => return Err(self.stopped(&error)),
            };
            bytes += count as u64;
            if bytes > self.rules.bytes_max {
                let max = self.rules.bytes_max >> 20;
                return Err(self.refused(&format!("larger than {max} MiB (`image_size_max`)")));
            }
            let piece = &piece[..count];
            inspect(piece);
            to.write_all(piece).map_err(|error| self.stopped(&error))?;
        }
    }

    pub(super) fn refused(&self, reason: &str) -> ImageError {
        ImageError::Refused {
            image: self.image.clone(),
            reason: reason.into(),
        }
    }

    fn stopped(&self, error: &io::Error) -> ImageError {
        ImageError::Store {
            image: self.image.clone(),
            reason: error.to_string().into(),
        }
    }
}

/// Checks that `format` matches the format that the user declared, and is permitted. The error text
/// is worded to complete the sentence "The image is ...".
pub(super) fn check_format(
    format: Format,
    declared: Option<&str>,
    permitted: &[Box<str>],
) -> Result<(), String> {
    let name = format.name();
    if let Some(declared) = declared.filter(|declared| !format.is_declared_as(declared)) {
        return Err(format!(
            "in the format {name}, and `image_disk_format` says {declared}"
        ));
    }
    if !format.is_permitted(permitted) {
        let permitted = permitted.join(", ");
        return Err(format!(
            "in the format {name}, and `permitted_image_formats` allows {permitted}"
        ));
    }
    Ok(())
}
