//! Finds out whether a raw image is cut off: its partition table or its file system describes more
//! bytes than it has. Without a checksum, nothing else shows that a copy has broken off.
//!
//! Sources: chapter 5 of the UEFI specification, and the superblocks of ext4, XFS and Btrfs.

#![deny(clippy::indexing_slicing)]

use super::facts::{ReadAt, gpt, gpt_sector_sizes, gzip_disk, number};
use super::format::{Format, HEAD_BYTES, ImageType};
use crate::store::Stored;
use std::sync::Arc;

/// The type of the entry in a master boot record that stands for a GUID partition table. It can
/// claim the largest possible size.
const MBR_PROTECTIVE: u8 = 0xee;

/// Checks a stored image. It blocks. The error completes "The image is ...".
pub(super) fn check(stored: &Arc<Stored>, image_type: ImageType) -> Result<(), String> {
    // The reader of qcow2 notices a missing cluster itself.
    if *stored.label().kind == *Format::Qcow2.name() {
        return Ok(());
    }
    let bytes = stored.label().bytes;
    let mut disk = gzip_disk(|| Arc::clone(stored).reader(0));
    match described_bytes(&mut disk, image_type) {
        Some(described) if described > bytes => Err(format!(
            "cut off: it has {bytes} of {described} bytes. Copy it again, or give its checksum if it \
             was trimmed on purpose"
        )),
        _ => Ok(()),
    }
}

/// Returns where the last partition or the file system ends, if that is certain.
fn described_bytes(disk: ReadAt<'_>, image_type: ImageType) -> Option<u64> {
    let head = disk(0, HEAD_BYTES as u64)?;
    if image_type == ImageType::Partition {
        return file_system_bytes(&head);
    }
    let Some(sector) = gpt_sector_sizes(&head).next() else {
        return end_of_mbr_partitions(&head);
    };
    let partitions = gpt(disk, &head, sector)?.into_iter();
    let used = partitions.filter(|(kind, _)| !kind.is_nil());
    used.map(|(_, bytes)| bytes.end).max()
}

/// Assumes sectors of 512 bytes, which are the smallest.
fn end_of_mbr_partitions(head: &[u8]) -> Option<u64> {
    let entries = head.get(446..510)?.chunks(16);
    // A boot sector without a table has code here.
    if !(entries.clone()).all(|entry| matches!(entry.first(), Some(0 | 0x80))) {
        return None;
    }
    let used = entries.filter(|entry| !matches!(entry.get(4), Some(&(0 | MBR_PROTECTIVE))));
    let ends = used.filter_map(|entry| Some((number(entry, 8, 4)? + number(entry, 12, 4)?) * 512));
    ends.max()
}

fn file_system_bytes(head: &[u8]) -> Option<u64> {
    let big_endian = |at: usize, size: usize| {
        let digits = head.get(at..)?.get(..size)?.iter();
        Some(digits.fold(0, |number, byte| number << 8 | u64::from(*byte)))
    };
    let has = |at: usize, mark: &[u8]| head.get(at..).is_some_and(|rest| rest.starts_with(mark));
    if has(0, b"XFSB") {
        big_endian(4, 4)?.checked_mul(big_endian(8, 8)?)
    } else if has(65_600, b"_BHRfS_M") {
        // The size of this device, and not of all devices of the file system.
        number(head, 65_745, 8)
    } else {
        // The lower half of ext4's count of blocks is enough for 16 TiB.
        let block = 1024_u64.checked_shl(number(head, 1048, 4)?.try_into().ok()?)?;
        number(head, 1028, 4)?.checked_mul(block)
    }
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "tests")]
mod tests {
    use super::*;
    use crate::image::facts::read;

    fn described(image_type: ImageType, parts: &[(usize, &[u8])]) -> Option<u64> {
        let mut image = vec![0; HEAD_BYTES];
        for (at, bytes) in parts {
            image[*at..][..bytes.len()].copy_from_slice(bytes);
        }
        let mut disk = |offset, bytes| read(image.get(usize::try_from(offset).ok()?..)?, bytes);
        described_bytes(&mut disk, image_type)
    }

    #[test]
    fn a_disk_ends_with_its_last_partition() {
        let disk = |parts: &[(usize, &[u8])]| described(ImageType::WholeDisk, parts);
        let entry = |flag, kind| [flag, 0, 0, 0, kind, 0, 0, 0, 8, 0, 0, 0, 100, 0, 0, 0];
        assert_eq!(disk(&[(462, &entry(0x80, 0x83))]), Some(108 * 512));
        // No table, an unused entry, a protective one, and boot code.
        assert_eq!(disk(&[]), None);
        for (flag, kind) in [(0, 0), (0, MBR_PROTECTIVE), (0x33, 0x83)] {
            assert_eq!(disk(&[(446, &entry(flag, kind))]), None);
        }
        for sector in [512, 4096] {
            let table = 2 * sector;
            let found = disk(&[
                (sector, b"EFI PART"),
                (sector + 72, &[2, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 128]),
                (table, &[1]),
                (table + 40, &[99]),
                // This entry is unused.
                (table + 128 + 40, &[200]),
            ]);
            assert_eq!(found, Some(100 * sector as u64));
        }
    }

    #[test]
    fn a_partition_image_ends_with_its_file_system() {
        let ext4: &[(usize, &[u8])] = &[(1028, &[10]), (1048, &[2]), (1080, b"\x53\xef")];
        let xfs: &[(usize, &[u8])] = &[(0, b"XFSB\0\0\x10\0"), (15, &[10])];
        let btrfs: &[(usize, &[u8])] = &[(65_600, b"_BHRfS_M"), (65_745, &[0, 0xa0])];
        for parts in [ext4, xfs, btrfs] {
            assert_eq!(described(ImageType::Partition, parts), Some(40_960));
        }
    }
}
