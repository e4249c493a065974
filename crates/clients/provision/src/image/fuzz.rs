//! Checks of the parsers of images, for the fuzzer in `chaos-tests/fuzz`. A check panics if it
//! fails.

use super::format::{self, ImageType};
use super::qcow2::{Allocated, Qcow2};
use super::{facts, listing};
use std::io::{self, Cursor, Read as _};

/// The size of the largest disk that is read. It has room for two of the largest clusters.
const DISK_BYTES_MAX: u64 = 4 << 20;

/// Returns the content of a qcow2 image. The check before a conversion refuses exactly the images
/// that cannot be read.
#[must_use]
pub fn qcow2(file: &[u8]) -> Option<Vec<u8>> {
    format::detect(file, ImageType::WholeDisk)
        .ok()
        .filter(|format| *format == format::Format::Qcow2)?;
    let open = || Qcow2::open(Cursor::new(file), DISK_BYTES_MAX).ok();
    let (mut disk, mut content) = (open()?, Vec::new());
    let is_read = disk.read_to_end(&mut content).is_ok();
    let checked = io::copy(&mut Allocated(open()?), &mut io::sink());
    assert_eq!(checked.is_ok(), is_read);
    assert!(!is_read || content.len() as u64 == disk.size());
    is_read.then_some(content)
}

/// A few bounded reads find the facts of a raw disk, whatever its tables claim.
pub fn disk(content: &[u8]) {
    let mut reads = 0;
    drop(facts::examine(&mut |offset, bytes| {
        reads += 1;
        facts::read(content.get(offset.try_into().ok()?..)?, bytes)
    }));
    assert!(reads <= 7, "{reads} reads");
    // No file is both a disk and a partition, unless it has the signatures of both.
    if format::detect(content, ImageType::Partition) == Ok(format::Format::FileSystem) {
        let is_disk = format::detect(content, ImageType::WholeDisk).is_ok();
        assert!(!is_disk || content.get(510..512) == Some(b"\x55\xaa"));
    }
}

/// A checksum that is found in a file has the length of its algorithm.
pub fn checksum_file(content: &[u8]) {
    let (text, paths) = (listing::decode(content), ["/x86/a.raw".to_owned()]);
    if let Ok(found) = listing::find(&text, &paths, None) {
        assert_eq!(found.digits.len(), found.algorithm.digits());
    }
    if let Ok(digits) = listing::sha256_in(content, "a.raw") {
        assert!(digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
    }
}
