//! Checks of the parsers of images, for the fuzzer in `chaos-tests/fuzz`. A check panics if it
//! fails.

pub use super::oci::fuzz::registry;

use super::format::{self, Format, ImageType};
use super::qcow2::{Allocated, Qcow2};
use super::{facts, listing};
use baton_model::text::decode_lossy;
use flate2::{Compression, read::GzEncoder};
use std::io::{self, Cursor, Read as _};

/// The size of the largest disk that is read. It has room for two of the largest clusters.
const DISK_BYTES_MAX: u64 = 4 << 20;

/// Returns the content of a qcow2 image. The check before a conversion refuses exactly the images
/// that cannot be read.
#[must_use]
pub fn qcow2(file: &[u8]) -> Option<Vec<u8>> {
    format::detect(file, ImageType::WholeDisk)
        .ok()
        .filter(|format| *format == Format::Qcow2)?;
    let open = || Qcow2::open(Cursor::new(file), DISK_BYTES_MAX).ok();
    let (mut disk, mut content) = (open()?, Vec::new());
    let is_read = disk.read_to_end(&mut content).is_ok();
    let checked = io::copy(&mut Allocated(open()?), &mut io::sink());
    assert_eq!(checked.is_ok(), is_read);
    assert!(!is_read || content.len() as u64 == disk.size());
    if let Ok(facts) = facts::of_qcow2(Cursor::new(file)) {
        assert_eq!(facts.bytes, Some(disk.size()));
    }
    is_read.then_some(content)
}

/// A few bounded reads find the facts of a raw disk, whatever its tables claim. The compressed disk
/// has the same facts.
pub fn disk(content: &[u8]) {
    let mut reads = 0;
    let found = facts::examine(&mut |offset, bytes| {
        reads += 1;
        let start = usize::try_from(offset).ok()?.min(content.len());
        (offset <= facts::OFFSET_MAX).then(|| facts::read(&content[start..], bytes))?
    });
    assert!(reads <= 7, "{reads} reads");
    let mut compressed = Vec::new();
    let mut encoder = GzEncoder::new(content, Compression::none());
    encoder.read_to_end(&mut compressed).expect("no I/O");
    assert_eq!(facts::of_gzip(|| &*compressed), found);
    if let Ok(format) = format::detect(content, ImageType::WholeDisk) {
        assert_eq!(Format::of_name(format.name()), Some(format));
        assert!(format.is_declared_as(format.name()));
        assert!(format.is_permitted(&[format.name().into()]));
    }
    // No file is both a disk and a partition, unless it has the signatures of both.
    if format::detect(content, ImageType::Partition) == Ok(Format::FileSystem) {
        let is_disk = format::detect(content, ImageType::WholeDisk).is_ok();
        assert!(!is_disk || content.get(510..512) == Some(b"\x55\xaa"));
    }
}

/// A checksum that is found in a file has the length of its algorithm.
pub fn checksum_file(content: &[u8]) {
    let (text, paths) = (decode_lossy(content), ["/x86/a.raw".to_owned()]);
    if let Ok(found) = listing::find(&text, &paths, None) {
        assert_eq!(found.digits.len(), found.algorithm.digits());
    }
    if let Ok(digits) = listing::sha256_in(content, "a.raw") {
        assert!(digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
    }
}
