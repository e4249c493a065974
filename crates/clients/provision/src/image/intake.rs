//! Imports an image into the store, the conductor's image cache on disk: verifies, compresses and
//! saves the image. The import must run on a thread that is allowed to block.

use super::ImageRules;
use super::checksum::{Algorithm, Checksum, Digester, sha256_of};
use super::compression::Compression;
use super::error::ImageError;
use super::format::{self, Format, HEAD_BYTES, ImageType};
use super::gzip::{Content, GzipWriter};
use super::progress::Meter;
use super::qcow2::{Allocated, Qcow2};
use crate::store::{Coding, Draft, Label, Sizes, Store, Stored};
use baton_model::port::provision::PreparationStage::{Checking, Converting, Downloading};
use std::io::{self, BufReader, Read, Seek, Write};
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
    /// If set, a verified qcow2 file can be stored under this key, to be converted later.
    pub(super) source_key: Option<Box<str>>,
    /// The name of the image in messages.
    pub(super) image: Box<str>,
    pub(super) expected: Option<Checksum>,
    pub(super) declared: Option<Box<str>>,
    pub(super) image_type: ImageType,
    pub(super) rules: Arc<ImageRules>,
    pub(super) meter: Arc<Meter>,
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
        self.meter.begin(Downloading, length);
        let head = self.head(&mut source)?;
        let Some(compression) = Compression::of(&head) else {
            return self.take(head, source, length);
        };
        // The checksum is that of the compressed file, so verify it before decompressing anything.
        let mut packed = self.draft(length)?;
        self.copy_checked(head.chain(source), &mut packed)?;
        let mut file = packed.reader().map_err(|error| self.stopped(&error))?;
        file.rewind().map_err(|error| self.stopped(&error))?;
        let mut content = compression.unpack(BufReader::new(file));
        let checked = Self {
            expected: None,
            ..self.clone()
        };
        self.meter.begin(Converting, None);
        checked.take(self.head(&mut content)?, content, None)
    }

    /// Only checks that `source` has the expected checksum.
    pub(super) fn verify(&self, source: impl Read, length: Option<u64>) -> Result<(), ImageError> {
        self.meter.begin(Downloading, length);
        self.copy_checked(source, &mut io::sink()).map(drop)
    }

    /// Converts the qcow2 image in `file` to a compressed raw disk.
    pub(super) fn convert(&self, file: impl Read + Seek) -> Result<Arc<Stored>, ImageError> {
        let mut disk = self.open_qcow2(file)?;
        let (mut packing, size) = (self.packing()?, disk.size());
        self.meter.begin(Converting, Some(size));
        let head = self.checked_head(&mut disk)?;
        let copied = self.copy(head.chain(disk), &mut packing, |_| ())?;
        debug_assert_eq!(copied, size, "a reader gives the whole disk");
        let (draft, content) = packing.finish().map_err(|error| self.stopped(&error))?;
        self.keep_packed(draft, content, Format::Qcow2)
    }

    fn open_qcow2<R: Read + Seek>(&self, file: R) -> Result<Qcow2<R>, ImageError> {
        Qcow2::open(file, self.rules.bytes_max).map_err(|reason| self.refused(&reason))
    }

    fn checked_head(&self, disk: &mut impl Read) -> Result<Vec<u8>, ImageError> {
        let head = self.head(disk)?;
        format::check_type(&head, self.image_type).map_err(|reason| self.refused(reason))?;
        Ok(head)
    }

    fn draft(&self, length: Option<u64>) -> Result<Draft, ImageError> {
        let draft = self.store.draft(length);
        draft.map_err(|error| self.stopped(&error))
    }

    fn packing(&self) -> Result<GzipWriter<Draft>, ImageError> {
        let draft = self.draft(None)?.for_key(&self.key);
        GzipWriter::new(draft).map_err(|error| self.stopped(&error))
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
        let mut packing = self.packing()?;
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
        let mut original = self.draft(length)?;
        let (bytes, found) = self.copy_checked(source, &mut original)?;
        let file = || original.reader().map_err(|error| self.stopped(&error));
        let mut disk = self.open_qcow2(file()?)?;
        let sizes = Sizes {
            file: bytes,
            disk: disk.size(),
        };
        // Only the deploy agent can convert zstd images.
        let key = if disk.header.is_zstd {
            &self.key
        } else if let Some(key) = &self.source_key
            && self.store.could_reserve(sizes)
        {
            self.meter.begin(Checking, None);
            self.checked_head(&mut disk)?;
            self.copy(Allocated(disk), &mut io::sink(), |_| ())?;
            key
        } else {
            return self.convert(file()?);
        };
        let label = Label {
            key: key.clone(),
            sha256: match found.algorithm {
                Algorithm::Sha256 => found.digits,
                _ => sha256_of(file()?).map_err(|error| self.stopped(&error))?,
            },
            bytes,
            kind: Format::Qcow2.name().into(),
            coding: Coding::Plain,
        };
        original.keep(label).map_err(|error| self.stopped(&error))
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
            self.meter.advance(count as u64);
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
