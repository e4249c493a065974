//! Writes a FAT file system with a few small files: the EFI system partition of a bootable ISO
//! image.
//!
//! Source: Microsoft's FAT specification 1.03. The format is FAT16 with one sector per cluster.
//! File names are stored in the 8.3 form and in upper case, which works because firmware and GRUB
//! ignore case when they compare names.

#![expect(
    clippy::cast_possible_truncation,
    reason = "the number of clusters is checked first, and bounds the rest"
)]

const SECTOR: usize = 512;
/// Minimum number of clusters of FAT16. A file system with fewer clusters counts as FAT12 (page 14
/// of the specification).
const CLUSTERS_MIN: usize = 4085;
const CLUSTERS_MAX: usize = 65_524;
/// Number of directory entries in the root folder, which has a fixed size of one sector.
const ROOT_ENTRIES: usize = SECTOR / ENTRY;
const ENTRY: usize = 32;
/// Special values in the allocation table: the media descriptor and the end of a chain.
const MEDIUM: u16 = 0xfff8;
const END: u16 = 0xffff;

/// A folder or file; names have at most 8 characters, a dot and 3 more.
pub(super) enum Entry<'a> {
    Folder(&'a str, Vec<Entry<'a>>),
    File(&'a str, &'a [u8]),
}

struct Writer {
    /// The content of the data clusters. FAT numbers them starting at 2.
    data: Vec<u8>,
    /// The allocation table: the next cluster for each cluster.
    chains: Vec<u16>,
}

/// Writes the file system; `None` if the files have more than 32 MiB.
pub(super) fn write(root: &[Entry<'_>]) -> Option<Vec<u8>> {
    let mut writer = Writer {
        data: Vec::new(),
        chains: vec![MEDIUM, END],
    };
    let root = writer.folder(root, None, 0)?;
    let clusters = (writer.chains.len() - 2).max(CLUSTERS_MIN);
    if clusters > CLUSTERS_MAX || root.len() > ROOT_ENTRIES * ENTRY {
        return None;
    }
    let table_sectors = (2 * (clusters + 2)).div_ceil(SECTOR);
    let sectors = 1 + table_sectors + 1 + clusters;

    let mut disk = vec![0; SECTOR];
    let mut put = |at: usize, bytes: &[u8]| disk[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, b"\xeb\x3c\x90MSDOS5.0");
    put(11, &(SECTOR as u16).to_le_bytes());
    put(13, &[1]); // sectors per cluster
    put(14, &1_u16.to_le_bytes()); // reserved: this one
    put(16, &[1]); // tables
    put(17, &(ROOT_ENTRIES as u16).to_le_bytes());
    put(19, &u16::try_from(sectors).unwrap_or(0).to_le_bytes());
    put(21, &[0xf8]);
    put(22, &(table_sectors as u16).to_le_bytes());
    put(24, &32_u16.to_le_bytes()); // sectors per track
    put(26, &64_u16.to_le_bytes()); // heads
    if sectors > usize::from(u16::MAX) {
        put(32, &(sectors as u32).to_le_bytes());
    }
    put(36, &[0x80, 0, 0x29]);
    put(39, b"BOOTNO NAME    FAT16   ");
    put(510, b"\x55\xaa");
    let mut table: Vec<u8> = writer
        .chains
        .iter()
        .flat_map(|next| next.to_le_bytes())
        .collect();
    table.resize(table_sectors * SECTOR, 0);
    disk.extend(table);
    disk.extend(root);
    disk.resize((2 + table_sectors) * SECTOR, 0);
    disk.extend(writer.data);
    disk.resize(sectors * SECTOR, 0);
    Some(disk)
}

impl Writer {
    /// Stores `bytes` in new clusters and returns the first cluster, or 0 if `bytes` is empty.
    fn store(&mut self, bytes: &[u8]) -> Option<u16> {
        let first = u16::try_from(self.chains.len()).ok()?;
        let clusters = bytes.len().div_ceil(SECTOR);
        if clusters == 0 {
            return Some(0);
        }
        for cluster in 1..clusters {
            self.chains
                .push(first.checked_add(u16::try_from(cluster).ok()?)?);
        }
        self.chains.push(END);
        self.data.extend(bytes);
        self.data
            .resize(self.data.len().next_multiple_of(SECTOR), 0);
        Some(first)
    }

    /// Stores the files and subfolders in `entries`, and returns the folder's directory entries.
    /// `own` is the folder's cluster, or `None` for the root folder. Subfolders refer to that
    /// cluster as `..`.
    fn folder(&mut self, entries: &[Entry<'_>], own: Option<u16>, parent: u16) -> Option<Vec<u8>> {
        let mut records = Vec::new();
        if let Some(own) = own {
            records.extend(record(*b".          ", 0x10, own, 0));
            records.extend(record(*b"..         ", 0x10, parent, 0));
        }
        for entry in entries {
            records.extend(match entry {
                Entry::File(name, content) => {
                    let first = self.store(content)?;
                    record(
                        short(name)?,
                        0x20,
                        first,
                        u32::try_from(content.len()).ok()?,
                    )
                }
                Entry::Folder(name, entries) => {
                    // Reserve one cluster for the subfolder. It has room for 14 entries besides `.`
                    // and `..`.
                    let first = self.store(&[0; SECTOR])?;
                    let children = self.folder(entries, Some(first), own.unwrap_or(0))?;
                    let start = (usize::from(first) - 2) * SECTOR;
                    self.data
                        .get_mut(start..start + SECTOR)?
                        .get_mut(..children.len())?
                        .copy_from_slice(&children);
                    record(short(name)?, 0x10, first, 0)
                }
            });
        }
        Some(records)
    }
}

/// Converts a name to the padded 8.3 form; `None` if it is too long.
fn short(name: &str) -> Option<[u8; 11]> {
    let (stem, ending) = name.split_once('.').unwrap_or((name, ""));
    let (mut short, fits) = ([b' '; 11], stem.len() <= 8);
    short
        .get_mut(..stem.len())?
        .copy_from_slice(stem.as_bytes());
    short
        .get_mut(8..8 + ending.len())?
        .copy_from_slice(ending.as_bytes());
    short.make_ascii_uppercase();
    fits.then_some(short)
}

fn record(name: [u8; 11], attributes: u8, cluster: u16, bytes: u32) -> [u8; ENTRY] {
    let mut record = [0; ENTRY];
    record[..11].copy_from_slice(&name);
    record[11] = attributes;
    // 1980-01-01, the earliest FAT date. A fixed date keeps the image reproducible.
    record[18..20].copy_from_slice(&0x21_u16.to_le_bytes());
    record[24..26].copy_from_slice(&0x21_u16.to_le_bytes());
    record[26..28].copy_from_slice(&cluster.to_le_bytes());
    record[28..].copy_from_slice(&bytes.to_le_bytes());
    record
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    #[ignore = "needs programs"]
    fn mtools_and_fsck_agree_with_it() {
        let large = vec![7; 3_000_000];
        let disk = write(&[Entry::Folder(
            "EFI",
            vec![Entry::Folder(
                "BOOT",
                vec![
                    Entry::File("BOOTX64.EFI", &large),
                    Entry::File("grub.cfg", b"hello"),
                    Entry::File("empty", b""),
                ],
            )],
        )])
        .unwrap();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("esp");
        std::fs::write(&path, disk).unwrap();
        let check = Command::new("fsck.vfat")
            .arg("-n")
            .arg(&path)
            .output()
            .unwrap();
        assert!(check.status.success(), "{check:?}");
        let read = |name: &str| {
            let output = Command::new("mcopy")
                .arg("-i")
                .arg(&path)
                .args([name, "-"])
                .output()
                .unwrap();
            assert!(output.status.success(), "{output:?}");
            output.stdout
        };
        assert!(read("::efi/boot/bootx64.efi") == large);
        assert_eq!(read("::EFI/BOOT/GRUB.CFG"), b"hello");
    }

    #[test]
    fn what_does_not_fit_is_refused() {
        assert!(write(&[Entry::File("a", &vec![0; 33 << 20])]).is_none());
        assert!(write(&[Entry::File("much-too-long.cfg", b"")]).is_none());
        assert!(write(&[Entry::File("a.four", b"")]).is_none());
    }
}
