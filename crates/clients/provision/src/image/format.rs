//! Detects the format of an image from its content, never from its name or the user's declaration.
//!
//! Without this check, a server that answers every request with a login page would get that page
//! written to a disk as if it were the image.

/// Number of leading bytes needed to detect every format. The last signature is that of Btrfs,
/// which ends at byte 65,608.
pub(super) const HEAD_BYTES: usize = 68 << 10;

/// Whether an image is a whole disk or one partition (`image_type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImageType {
    /// A disk: it has its own partitions and boot loader.
    WholeDisk,
    /// The content of one partition. The deploy agent creates the partition for it.
    Partition,
}

/// A format that can be written to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// A disk with a GUID partition table.
    Gpt,
    /// A disk with a partition table other than GPT.
    Mbr,
    /// An ISO 9660 file system that also has a partition table, as installers and live systems do.
    Iso,
    /// One file system, for a partition.
    FileSystem,
    /// QEMU's format.
    Qcow2,
}

impl Format {
    /// Returns the format's name, as used in `permitted_image_formats` and in the image cache.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Gpt => "gpt",
            Self::Mbr | Self::FileSystem => "raw",
            Self::Iso => "iso",
            Self::Qcow2 => "qcow2",
        }
    }

    pub(super) fn of_name(name: &str) -> Option<Self> {
        let all = [Self::Gpt, Self::Mbr, Self::Iso, Self::Qcow2];
        all.into_iter().find(|format| format.name() == name)
    }

    /// Whether this format matches `declared`, the user's `image_disk_format`. Every format that is
    /// written to the disk byte for byte counts as `raw`.
    pub(super) fn is_declared_as(self, declared: &str) -> bool {
        declared == self.name() || declared == "raw" && self != Self::Qcow2
    }

    /// Whether `permitted_image_formats` allows this format.
    pub(super) fn is_permitted(self, permitted: &[Box<str>]) -> bool {
        permitted
            .iter()
            .any(|name| **name == *self.name() || **name == *"raw" && self == Self::Gpt)
    }
}

/// Offsets and signatures of unsupported formats, each with a description for messages.
const OTHERS: &[(usize, &[u8], &str)] = &[
    (0, b"KDMV", "a VMDK disk"),
    (0, b"COWD", "a VMDK disk"),
    (
        0,
        b"# Disk DescriptorFile",
        "the description of a VMDK disk",
    ),
    (0x40, b"\x7f\x10\xda\xbe", "a VDI disk"),
    (0, b"conectix", "a VHD disk"),
    (0, b"vhdxfile", "a VHDX disk"),
    (0, b"QED\0", "a QED disk"),
    (0, b"WithoutFreeSpace", "a Parallels disk"),
    (0, b"WithouFreSpacExt", "a Parallels disk"),
    (0, b"LUKS\xba\xbe", "an encrypted disk"),
    (0, b"\x1f\x8b", "compressed twice, first with gzip"),
    (0, b"\xfd7zXZ\0", "compressed twice, first with xz"),
    (0, b"\x28\xb5\x2f\xfd", "compressed twice, first with zstd"),
    (0, b"BZh", "compressed twice, first with bzip2"),
    (0, b"PK\x03\x04", "a ZIP archive"),
    (0, b"7z\xbc\xaf\x27\x1c", "a 7z archive"),
    (257, b"ustar", "a tar archive"),
];

/// The offset of the ISO 9660 signature (ECMA-119 §8.1.2, sector 16).
const ISO_MARK: usize = 32_769;

/// Offsets and signatures of ext2 to ext4, XFS and Btrfs.
const FILE_SYSTEMS: [(usize, &[u8]); 3] =
    [(1080, b"\x53\xef"), (0, b"XFSB"), (65_600, b"_BHRfS_M")];

fn has(head: &[u8], at: usize, mark: &[u8]) -> bool {
    head.get(at..).is_some_and(|rest| rest.starts_with(mark))
}

/// Refuses a disk image where a partition image is expected, and vice versa. The error text
/// describes the file and is worded to complete the sentence "The image is ...".
pub(super) fn check_type(head: &[u8], wanted: ImageType) -> Result<(), &'static str> {
    let is_file_system = FILE_SYSTEMS.iter().any(|(at, mark)| has(head, *at, mark));
    match (wanted, is_file_system, has(head, 510, b"\x55\xaa")) {
        (ImageType::WholeDisk, true, false) => Err(
            "a single file system; partition images need image_type=partition and root_gb in instance_info",
        ),
        (ImageType::Partition, false, true) => Err(
            "a whole disk, and described as a partition image; set image_type=whole-disk in instance_info",
        ),
        (ImageType::Partition, false, false) => {
            Err("no partition image: it has no ext4, XFS or Btrfs file system")
        }
        _ => Ok(()),
    }
}

/// Detects the format of a file from its first bytes, `head`. The error text describes an
/// unsupported file and is worded to complete the sentence "The image is ...".
pub(super) fn detect(head: &[u8], wanted: ImageType) -> Result<Format, &'static str> {
    #[cfg(feature = "testkit")]
    assert!(!head.starts_with(b"planted panic"), "a planted bug");
    let has = |at: usize, mark: &[u8]| has(head, at, mark);
    if has(0, b"QFI\xfb") {
        return Ok(Format::Qcow2);
    }
    if let Some((_, _, name)) = OTHERS.iter().find(|(at, mark, _)| has(*at, mark)) {
        return Err(name);
    }
    if is_html(head) {
        return Err(
            "a web page, as servers send it in place of a file: check the address and the credentials",
        );
    }
    check_type(head, wanted)?;
    if wanted == ImageType::Partition {
        return Ok(Format::FileSystem);
    }
    if !has(510, b"\x55\xaa") {
        return Err(if has(ISO_MARK, b"CD001") {
            "a CD without a partition table, which no machine boots from a disk"
        } else {
            "no disk: it has no partition table"
        });
    }
    // The header of a GPT is in the second sector, which has 512 or 4096 bytes.
    Ok(if has(ISO_MARK, b"CD001") {
        Format::Iso
    } else if has(512, b"EFI PART") || has(4096, b"EFI PART") {
        Format::Gpt
    } else {
        Format::Mbr
    })
}

fn is_html(head: &[u8]) -> bool {
    let start = head.trim_ascii_start();
    let start = start.get(..14).unwrap_or(start).to_ascii_lowercase();
    start.starts_with(b"<!doctype html")
        || start.starts_with(b"<html")
        || start.starts_with(b"<?xml")
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use super::*;

    fn detect(head: &[u8]) -> Result<Format, &'static str> {
        super::detect(head, ImageType::WholeDisk)
    }

    /// Returns the first bytes of a file: all zeros, except for each signature in `marks` at its
    /// offset.
    fn head(marks: &[(usize, &[u8])]) -> Vec<u8> {
        let mut head = vec![0; HEAD_BYTES];
        for (at, mark) in marks {
            head[*at..at + mark.len()].copy_from_slice(mark);
        }
        head
    }

    #[test]
    fn files_are_what_their_content_says() {
        let table: (usize, &[u8]) = (510, b"\x55\xaa");
        assert_eq!(detect(&head(&[(0, b"QFI\xfb")])), Ok(Format::Qcow2));
        assert_eq!(detect(&head(&[table])), Ok(Format::Mbr));
        assert_eq!(detect(&head(&[table, (512, b"EFI PART")])), Ok(Format::Gpt));
        assert_eq!(
            detect(&head(&[table, (4096, b"EFI PART")])),
            Ok(Format::Gpt)
        );
        assert_eq!(
            detect(&head(&[table, (ISO_MARK, b"CD001")])),
            Ok(Format::Iso)
        );
        for (marks, word) in [
            (&[(ISO_MARK, &b"CD001"[..])][..], "CD"),
            (&[(1080, b"\x53\xef")], "partition images"),
            (&[(0, b"\n <!DOCTYPE HTML><p>")], "web page"),
            (&[(0, b"KDMV"), table], "VMDK"),
            (&[(0, b"\x1f\x8b")], "gzip"),
            (&[], "no partition table"),
        ] {
            let error = detect(&head(marks)).unwrap_err();
            assert!(error.contains(word), "{error}");
        }
        assert!(detect(b"").is_err());
        assert!(detect(b"<html>").is_err());
    }

    #[test]
    fn raw_means_everything_that_is_written_byte_by_byte() {
        assert!(Format::Gpt.is_declared_as("raw") && Format::Iso.is_declared_as("raw"));
        assert!(!Format::Qcow2.is_declared_as("raw") && !Format::Mbr.is_declared_as("qcow2"));
        let permitted = |names: &[&str]| names.iter().map(|&name| name.into()).collect::<Vec<_>>();
        assert!(Format::Gpt.is_permitted(&permitted(&["raw"])));
        assert!(!Format::Qcow2.is_permitted(&permitted(&["raw", "gpt"])));
    }
}
