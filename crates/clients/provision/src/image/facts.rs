//! Finds [`ImageFacts`] in the partition table and the EFI system partition (ESP) of a disk.
//!
//! Sources: chapters 5 and 13 of the UEFI specification, Microsoft's FAT specification 1.03 and PE
//! format, and the Discoverable Partitions Specification. Whatever is unusual or damaged leaves a
//! fact unknown.

#![deny(clippy::indexing_slicing)]

use super::format::{self, Format, HEAD_BYTES, ImageType};
use super::qcow2::Qcow2;
use crate::store::{Coding, Stored};
use baton_model::image_facts::ImageFacts;
use flate2::read::GzDecoder;
use std::io::{self, Read, Seek};
use std::ops::Range;
use std::sync::Arc;
use uuid::{Uuid, uuid};

/// How far a compressed disk is read. This takes seconds, and an ESP is usually at the beginning.
pub(super) const OFFSET_MAX: u64 = 4 << 30;
/// Maximum size of one read: eight times the usual table of partitions, or two large clusters.
const READ_BYTES_MAX: u64 = 128 << 10;

const ESP: Uuid = uuid!("c12a7328-f81f-11d2-ba4b-00a0c93ec93b");
const BIOS_BOOT: Uuid = uuid!("21686148-6449-6e6f-744e-656564454649");
/// It can have a FAT file system, from which most firmware boots too.
const BASIC_DATA: Uuid = uuid!("ebd0a0a2-b9e5-4433-87c0-68b6b72699c7");

/// The types in a master boot record that can be or contain a FAT file system, besides the ESP.
const MBR_FAT: [u8; 10] = [0x01, 0x04, 0x05, 0x06, 0x0b, 0x0c, 0x0e, 0x0f, 0x85, 0xee];
/// Extended partitions, and the entry that stands for a GUID partition table.
const MBR_CONTAINERS: [u8; 4] = [0x05, 0x0f, 0x85, 0xee];
/// Eight times the partition that the agent makes for a config drive.
const DRIVE_PARTITION_BYTES_MAX: u64 = 512 << 20;
const MBR_ESP: u8 = 0xef;

/// Each architecture with the FAT name of its loader and the type of its root partition.
const ARCHITECTURES: [(&str, &[u8], Uuid); 2] = [
    (
        "x86_64",
        b"BOOTX64 EFI",
        uuid!("4f68bce3-e8cd-4db1-96e7-fbcaf984b709"),
    ),
    (
        "aarch64",
        b"BOOTAA64EFI",
        uuid!("b921b045-1df0-41c3-af44-4c6f280d3fae"),
    ),
];

/// Returns the bytes of a disk at an offset, up to a number of them.
pub(super) type ReadAt<'a> = &'a mut dyn FnMut(u64, u64) -> Option<Vec<u8>>;

/// Examines a stored image of a whole disk. It blocks. The error completes "The image is ...".
pub(super) fn of_stored(stored: &Arc<Stored>) -> Result<ImageFacts, &'static str> {
    let file = || Arc::clone(stored).reader(0);
    if stored.label().coding == Coding::Plain {
        return of_qcow2(file());
    }
    let bytes = Some(stored.label().bytes);
    of_gzip(file).map(|facts| ImageFacts { bytes, ..facts })
}

pub(super) fn of_qcow2(file: impl Read + Seek) -> Result<ImageFacts, &'static str> {
    let mut disk = Qcow2::open(file, u64::MAX).ok();
    let bytes = disk.as_ref().map(Qcow2::size);
    let facts = examine(&mut |offset, bytes| {
        let disk = disk.as_mut()?;
        disk.set_position(offset);
        read(disk, bytes)
    });
    facts.map(|facts| ImageFacts { bytes, ..facts })
}

pub(super) fn of_gzip<R: Read>(file: impl Fn() -> R) -> Result<ImageFacts, &'static str> {
    examine(&mut gzip_disk(file))
}

/// Returns a [`ReadAt`]. `file` opens the compressed disk, which happens again for each step back.
pub(super) fn gzip_disk<R: Read>(file: impl Fn() -> R) -> impl FnMut(u64, u64) -> Option<Vec<u8>> {
    let (mut disk, mut position) = (GzDecoder::new(file()), 0);
    move |offset, bytes| {
        if offset < position {
            (disk, position) = (GzDecoder::new(file()), 0);
        }
        let gap = (offset <= OFFSET_MAX).then(|| offset - position)?;
        position += io::copy(&mut (&mut disk).take(gap), &mut io::sink()).ok()?;
        let found = read(&mut disk, bytes)?;
        position += found.len() as u64;
        Some(found)
    }
}

pub(super) fn read(from: impl Read, bytes: u64) -> Option<Vec<u8>> {
    let mut found = Vec::new();
    let mut from = from.take(bytes.min(READ_BYTES_MAX));
    from.read_to_end(&mut found).ok().map(|_| found)
}

/// Returns a little-endian number of `size` bytes.
pub(super) fn number(bytes: &[u8], at: usize, size: usize) -> Option<u64> {
    let digits = bytes.get(at..)?.get(..size)?.iter().rev();
    Some(digits.fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

/// Returns the only item, if there is exactly one.
fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

pub(super) fn examine(disk: ReadAt<'_>) -> Result<ImageFacts, &'static str> {
    let Some(head) = disk(0, HEAD_BYTES as u64) else {
        return Ok(ImageFacts::default());
    };
    let mut facts = ImageFacts {
        is_iso: format::detect(&head, ImageType::WholeDisk)? == Format::Iso,
        ..ImageFacts::default()
    };
    let has_code = head.iter().take(440).any(|byte| *byte != 0);
    let sectors = gpt_sector_sizes(&head);
    // The offsets of the partitions that are an ESP, and whether another can serve as one.
    let (esps, has_fat): (Vec<u64>, bool);
    if let Some(sector) = sectors.clone().next() {
        facts.sector_size = only(sectors).map(Into::into);
        let Some(partitions) = gpt(disk, &head, sector) else {
            return Ok(facts);
        };
        let has = |wanted| partitions.iter().any(|(kind, _)| *kind == wanted);
        facts.boots_with_bios = (!has_code || has(BIOS_BOOT)).then_some(has_code);
        let roots = ARCHITECTURES.iter().filter(|(.., root)| has(*root));
        facts.architecture = only(roots).map(|(name, ..)| (*name).into());
        has_fat = has(BASIC_DATA);
        let used = partitions.iter().filter(|(kind, _)| !kind.is_nil());
        let is_for_boot = |kind: &Uuid| [ESP, BIOS_BOOT].contains(kind);
        facts.partitions_end =
            end_without_drive(used.map(|(kind, bytes)| (is_for_boot(kind), bytes.clone())));
        let found = partitions.iter().filter(|(kind, _)| *kind == ESP);
        esps = found.map(|(_, bytes)| bytes.start).collect();
    } else {
        let entries = head.get(446..510).unwrap_or_default().chunks(16);
        let entries = entries.filter_map(|entry| {
            let (start, sectors) = (number(entry, 8, 4)?, number(entry, 12, 4)?);
            Some((*entry.get(4)?, start * 512..(start + sectors) * 512))
        });
        let partitions: Vec<_> = entries.filter(|(kind, _)| *kind != 0).collect();
        // The signature of a boot sector alone does not tell how the disk is divided. But a file
        // system that fills the disk begins with code.
        if partitions.is_empty() && has_code {
            return Ok(facts);
        }
        facts.boots_with_bios = Some(has_code);
        has_fat = partitions.iter().any(|(kind, _)| MBR_FAT.contains(kind));
        let found = partitions.iter().filter(|(kind, _)| *kind == MBR_ESP);
        esps = found.map(|(_, bytes)| bytes.start).collect();
        // A container hides its partitions.
        let is_plain = !(partitions.iter()).any(|(kind, _)| MBR_CONTAINERS.contains(kind));
        let used = partitions.into_iter().filter(|_| is_plain);
        facts.partitions_end =
            end_without_drive(used.map(|(kind, bytes)| (kind == MBR_ESP, bytes)));
    }
    match esps[..] {
        // The firmware also finds a loader in the boot catalog of a CD.
        [] if !has_fat && !facts.is_iso => facts.boots_with_uefi = Some(false),
        [esp] => drop(examine_esp(disk, esp, &mut facts)),
        _ => {}
    }
    Ok(facts)
}

/// Returns where the last partition ends, unless one that is not for booting is so small that it
/// may be for a config drive, as in the dump of a deployed disk.
fn end_without_drive(partitions: impl Iterator<Item = (bool, Range<u64>)>) -> Option<u64> {
    let mut end = None;
    for (is_for_boot, bytes) in partitions {
        if !is_for_boot && bytes.end.saturating_sub(bytes.start) <= DRIVE_PARTITION_BYTES_MAX {
            return None;
        }
        end = end.max(Some(bytes.end));
    }
    end
}

/// Returns the sizes of a sector for which a disk has a GUID partition table.
pub(super) fn gpt_sector_sizes(head: &[u8]) -> impl Iterator<Item = u16> + Clone {
    [512_u16, 4096].into_iter().filter(|at| {
        head.get(usize::from(*at)..)
            .is_some_and(|rest| rest.starts_with(b"EFI PART"))
    })
}

/// Returns the type and the bytes of each partition in a GUID partition table.
pub(super) fn gpt(disk: ReadAt<'_>, head: &[u8], sector: u16) -> Option<Vec<(Uuid, Range<u64>)>> {
    let (header, sector) = (head.get(sector.into()..)?, u64::from(sector));
    let (count, size) = (number(header, 80, 4)?, number(header, 84, 4)?);
    let table = disk(number(header, 72, 8)?.checked_mul(sector)?, count * size)?;
    if size < 128 || table.len() as u64 != count * size {
        return None;
    }
    let entries = table.chunks(size.try_into().ok()?).map(|entry| {
        let kind = Uuid::from_bytes_le(*entry.first_chunk()?);
        let (first, end) = (
            number(entry, 32, 8)?,
            number(entry, 40, 8)?.saturating_add(1),
        );
        Some((
            kind,
            first.saturating_mul(sector)..end.saturating_mul(sector),
        ))
    });
    entries.collect()
}

/// Adds what `EFI/BOOT` shows in the FAT file system at `start`. Of each directory, only the first
/// cluster is read.
fn examine_esp(disk: ReadAt<'_>, start: u64, facts: &mut ImageFacts) -> Option<()> {
    let boot = disk(start, 512)?;
    let field = |at, size| number(&boot, at, size);
    let (sector, root_bytes) = (field(11, 2)?, field(17, 2)? * 32);
    let cluster = sector * field(13, 1)?;
    let is_fat32 = root_bytes == 0;
    let table = if is_fat32 { field(36, 4) } else { field(22, 2) }?;
    let root = start.checked_add((field(14, 2)? + field(16, 1)? * table) * sector)?;
    // The data follows the root directory, and begins with cluster 2.
    let offset_of = |number: u64| root.checked_add(root_bytes + number.checked_sub(2)? * cluster);
    let find = |directory: &[u8], name: &[u8]| {
        let mut entries = directory
            .chunks(32)
            .take_while(|entry| !entry.starts_with(&[0]));
        // The label of the volume is an entry too, and is often `EFI`.
        let is_label = |entry: &[u8]| entry.get(11).is_some_and(|flags| flags & 8 != 0);
        let entry = entries.find(|entry| entry.starts_with(name) && !is_label(entry))?;
        let high = if is_fat32 { number(entry, 20, 2)? } else { 0 };
        offset_of(high << 16 | number(entry, 26, 2)?)
    };
    let mut directory = match is_fat32 {
        true => disk(offset_of(field(44, 4)?)?, cluster)?,
        false => disk(root, root_bytes)?,
    };
    for name in [b"EFI        ", b"BOOT       "] {
        directory = disk(find(&directory, name)?, cluster)?;
    }
    let loaders = ARCHITECTURES.iter();
    let loaders = loaders.filter_map(|(name, file, _)| Some((*name, find(&directory, file)?)));
    loaders.clone().next()?;
    facts.boots_with_uefi = Some(true);
    let is_complete = directory.chunks(32).any(|entry| entry.starts_with(&[0]));
    let loader = only(loaders).filter(|_| is_complete);
    facts.architecture = loader.map(|(name, _)| name.into());
    facts.has_signed_loader = is_signed(&disk(loader?.1, cluster)?);
    Some(())
}

/// Whether the PE32+ program that begins with these bytes has a certificate table.
fn is_signed(program: &[u8]) -> Option<bool> {
    let header = program.get(number(program, 60, 4)?.try_into().ok()?..)?;
    if !header.starts_with(b"PE\0\0") || number(header, 24, 2)? != 0x20b {
        return None;
    }
    // The table is the fifth data directory.
    Some(number(header, 132, 4)? > 4 && number(header, 172, 4)? > 0)
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "tests")]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn facts(disk: &[u8]) -> Result<ImageFacts, &'static str> {
        examine(&mut |offset, bytes| read(disk.get(offset.try_into().ok()?..)?, bytes))
    }

    /// A GPT with one ESP at sector 3. Table, root, `EFI`, `BOOT` and loader have a sector each.
    fn disk() -> Vec<u8> {
        let mut disk = vec![0; 9 * 512];
        let mut put = |sector: usize, at: usize, bytes: &[u8]| {
            disk[sector * 512 + at..][..bytes.len()].copy_from_slice(bytes);
        };
        put(0, 510, b"\x55\xaaEFI PART");
        put(1, 72, &[2, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 128]);
        put(2, 0, &ESP.to_bytes_le());
        put(2, 32, &[3]);
        put(3, 11, &[0, 2, 1, 1, 0, 1, 16, 0, 0, 0, 0, 1]);
        for (cluster, name) in [
            (2, b"EFI        "),
            (3, b"BOOT       "),
            (4, b"BOOTAA64EFI"),
        ] {
            put(3 + usize::from(cluster), 0, name);
            put(3 + usize::from(cluster), 26, &[cluster]);
        }
        for (at, bytes) in [
            (60, &b"\x40\0\0\0PE"[..]),
            (88, b"\x0b\x02"),
            (196, &[16]),
            (236, &[8]),
        ] {
            put(8, at, bytes);
        }
        disk
    }

    #[test]
    fn a_config_drive_needs_new_room_unless_a_partition_may_be_for_it() {
        const GIB: u32 = 1 << 21;
        for (entries, expected) in [
            (
                &[(0xef, 8, 8), (0x83, GIB, GIB)][..],
                Some((2 << 30) + (64 << 20)),
            ),
            (&[(0x83, 8, GIB - 8)], Some(2 << 30)),
            (&[(0x83, 8, GIB), (0x83, 2 * GIB - 8, 8)], Some(2 << 30)),
            (&[(0x05, GIB, GIB)], Some(2 << 30)),
        ] {
            let mut head = vec![0; 512];
            head[510..].copy_from_slice(b"\x55\xaa");
            for (entry, (kind, start, sectors)) in head[446..].chunks_mut(16).zip(entries) {
                entry[4] = *kind;
                entry[8..12].copy_from_slice(&u32::to_le_bytes(*start));
                entry[12..].copy_from_slice(&u32::to_le_bytes(*sectors));
            }
            let mut found = facts(&head).unwrap();
            found.bytes = Some(2 << 30);
            assert_eq!(found.bytes_with_drive(), expected, "{entries:?}");
        }
    }

    #[test]
    fn a_signed_loader_is_found_and_a_bare_signature_boots_nothing() {
        let expected = ImageFacts {
            boots_with_uefi: Some(true),
            boots_with_bios: Some(false),
            architecture: Some("aarch64".into()),
            sector_size: Some(512),
            bytes: None,
            is_iso: false,
            has_signed_loader: Some(true),
            partitions_end: None,
        };
        let found = facts(&disk()).map(|found| ImageFacts {
            partitions_end: None,
            ..found
        });
        assert_eq!(found, Ok(expected));
        let mut sector = disk()[..512].to_vec();
        let bare = facts(&sector).unwrap();
        assert_eq!(
            [bare.boots_with_uefi, bare.boots_with_bios],
            [Some(false); 2]
        );
        sector[0] = 0xeb;
        assert_eq!(facts(&sector), Ok(ImageFacts::default()));
    }

    proptest! {
        #[test]
        fn a_damaged_esp_causes_no_panic_and_no_refusal(
            changes in prop::collection::vec((3..9_usize, 0..64_usize, any::<u8>()), 0..40),
        ) {
            let mut disk = disk();
            for (sector, at, byte) in changes {
                disk[sector * 512 + at] = byte;
            }
            prop_assert_ne!(facts(&disk).unwrap().boots_with_uefi, Some(false));
        }

        #[test]
        fn a_damaged_table_causes_no_panic(
            changes in prop::collection::vec((prop_oneof![446..520_usize, 584..600_usize, 1024..1064_usize], any::<u8>()), 0..20),
        ) {
            let mut disk = disk();
            for (at, byte) in changes {
                disk[at] = byte;
            }
            drop(facts(&disk));
        }
    }
}
