//! A small writer of ISO 9660 file systems, for config drives and boot media.
//!
//! The result is an [`Extents`], a virtual file that consists of a few sectors of metadata and of
//! references to the contained files. A boot medium of 500 MB therefore needs only a few KB of
//! memory and supports random access. The medium has the same bytes on every conductor, because
//! nothing in it depends on the time or the host.
//!
//! Sources: ECMA-119 (ISO 9660), the Joliet specification, SUSP and RRIP 1.10 (Rock Ridge), El
//! Torito 1.0. Section numbers without a source refer to ECMA-119.

#![expect(
    clippy::cast_possible_truncation,
    reason = "records have less than 256 bytes, and `Cursor::take` bounds everything else"
)]

mod boot;
mod content;
mod tree;

pub(crate) use boot::BootFiles;
pub(crate) use content::{Content, Extents, Section};

use bytes::Bytes;
use tree::{Naming, Tree};

/// Size of a sector.
pub(super) const SECTOR: usize = 2048;
/// The sector of the first volume descriptor (ECMA-119 §6.2.1).
const FIRST_DESCRIPTOR: u32 = 16;
/// 2000-01-01 00:00:00 UTC, in the formats of §8.4.26.1 and §9.1.5. A fixed date keeps the image
/// reproducible.
const LONG_DATE: &[u8; 17] = b"2000010100000000\0";
const SHORT_DATE: [u8; 7] = [100, 1, 1, 0, 0, 0, 0];

/// A file of the file system.
pub(crate) struct IsoFile {
    /// Its path, with `/` between folders and none at the start.
    pub(crate) path: Box<str>,
    pub(crate) content: Content,
}

/// The description of a file system to build.
pub(crate) struct Iso<'a> {
    /// The volume label, at most 16 characters.
    pub(crate) label: &'a str,
    pub(crate) publisher: &'a str,
    /// The files. Paths that differ only in case or in special characters are not allowed.
    pub(crate) files: Vec<IsoFile>,
    /// The boot loaders among `files`, for a bootable medium.
    pub(crate) boot: Option<BootFiles<'a>>,
    /// Number of empty sectors at the end of the image. CD drives read ahead, past the last file.
    pub(crate) padding: u32,
}

/// The first sector and the size of a file or folder.
#[derive(Clone, Copy, Default)]
struct SectorSpan {
    sector: u32,
    bytes: u32,
}

impl Iso<'_> {
    /// Lays out the file system. The error is a message for the operator.
    pub(crate) fn build(self) -> Result<Extents, String> {
        let paths: Vec<&str> = self.files.iter().map(|file| &*file.path).collect();
        let mut trees = [
            Tree::new(&paths, Naming::Iso)?,
            Tree::new(&paths, Naming::Joliet)?,
        ];

        // One volume descriptor for each of the two directory trees, one terminator, and one boot
        // record if the medium is bootable.
        let descriptors = 3 + u32::from(self.boot.is_some());
        let mut next = Cursor(FIRST_DESCRIPTOR + descriptors);
        let catalog = self.boot.as_ref().map(|_| next.take(SECTOR));
        let catalog = catalog.transpose()?;
        let mut tables = Vec::new();
        for tree in &mut trees {
            let bytes = tree.path_table_bytes();
            tables.push([next.take(bytes)?, next.take(bytes)?]);
            tree.place(|bytes| next.take(bytes))?;
        }
        let mut places = Vec::with_capacity(self.files.len());
        for file in &self.files {
            let bytes = u32::try_from(file.content.bytes())
                .map_err(|_| format!("{} has 4 GiB or more, which no CD can hold", file.path))?;
            places.push(SectorSpan {
                sector: next.take(bytes as usize)?,
                bytes,
            });
        }
        let sectors = next.0 + self.padding;

        let mut sections = Vec::new();
        let mut add = |sector: u32, bytes: Vec<u8>| {
            sections.push(Section::new(sector, Bytes::from(bytes).into()))
        };
        let mut at = FIRST_DESCRIPTOR;
        for (n, (tree, tables)) in trees.iter().zip(&tables).enumerate() {
            add(
                at,
                descriptor(tree, *tables, [self.label, self.publisher], sectors),
            );
            at += 1;
            if let (0, Some(catalog)) = (n, catalog) {
                // The boot record must be in sector 17 (El Torito §2.0).
                add(at, boot::record(catalog));
                at += 1;
            }
        }
        add(at, terminator());
        if let (Some(catalog), Some(boot)) = (catalog, &self.boot) {
            let place = |path: &str| {
                let found = paths.iter().position(|known| *known == path);
                found.and_then(|found| places.get(found)).copied()
            };
            add(catalog, boot.catalog(place)?);
        }
        for (tree, [little, big]) in trees.iter().zip(&tables) {
            add(*little, tree.path_table(u32::to_le_bytes, u16::to_le_bytes));
            add(*big, tree.path_table(u32::to_be_bytes, u16::to_be_bytes));
            for (sector, records) in tree.records(&places) {
                add(sector, records);
            }
        }
        for (file, place) in self.files.into_iter().zip(places) {
            let boots_bios = self
                .boot
                .as_ref()
                .is_some_and(|boot| boot.bios == Some(&*file.path));
            let content = match file.content {
                Content::Bytes(bytes) if boots_bios => {
                    boot::with_info_table(&bytes, FIRST_DESCRIPTOR, place).into()
                }
                content => content,
            };
            sections.push(Section::new(place.sector, content));
        }
        Ok(Extents::new(sections, u64::from(sectors) * SECTOR as u64))
    }
}

/// Allocates sectors in order. It holds the number of the next free sector.
struct Cursor(u32);

impl Cursor {
    fn take(&mut self, bytes: usize) -> Result<u32, String> {
        let sector = self.0;
        let sectors = u32::try_from(bytes.div_ceil(SECTOR)).ok();
        self.0 = sectors
            .and_then(|sectors| sector.checked_add(sectors))
            .filter(|next| *next < u32::MAX / 2)
            .ok_or("the files are too many for a CD")?;
        Ok(sector)
    }
}

/// A number in both byte orders (§7.3.3, §7.2.3).
pub(crate) fn both32(number: u32) -> [u8; 8] {
    let mut both = [0; 8];
    both[..4].copy_from_slice(&number.to_le_bytes());
    both[4..].copy_from_slice(&number.to_be_bytes());
    both
}

fn both16(number: u16) -> [u8; 4] {
    let ([a, b], [c, d]) = (number.to_le_bytes(), number.to_be_bytes());
    [a, b, c, d]
}

/// A primary or supplementary volume descriptor (§8.4, §8.5).
fn descriptor(
    tree: &Tree<'_>,
    tables: [u32; 2],
    [label, publisher]: [&str; 2],
    sectors: u32,
) -> Vec<u8> {
    let naming = tree.naming();
    let mut sector = vec![0; SECTOR];
    let mut put = |at: usize, bytes: &[u8]| sector[at..at + bytes.len()].copy_from_slice(bytes);
    let kind = match naming {
        Naming::Iso => 1,
        Naming::Joliet => 2,
    };
    put(0, &[kind]);
    put(1, b"CD001\x01");
    let blank = naming.text("", 128);
    put(8, &blank[..32]); // system
    put(40, &naming.text(label, 32));
    put(80, &both32(sectors));
    if naming == Naming::Joliet {
        put(88, b"%/E"); // UCS-2, level 3
    }
    put(120, &both16(1)); // volumes in the set
    put(124, &both16(1)); // this one
    put(128, &both16(SECTOR as u16));
    put(132, &both32(tree.path_table_bytes() as u32));
    put(140, &tables[0].to_le_bytes());
    put(148, &tables[1].to_be_bytes());
    put(156, &tree.root_record());
    put(318, &naming.text(publisher, 128));
    for at in [190, 446, 574] {
        put(at, &blank); // volume set, preparer, application
    }
    put(702, &blank[..111]); // copyright, abstract and bibliography
    put(813, LONG_DATE); // made
    put(830, LONG_DATE); // changed
    put(847, b"0000000000000000\0"); // never expires
    put(864, LONG_DATE); // effective
    put(881, &[1]);
    sector
}

/// The end of the volume descriptors (§8.3).
fn terminator() -> Vec<u8> {
    let mut sector = vec![0; SECTOR];
    sector[..7].copy_from_slice(b"\xffCD001\x01");
    sector
}

#[cfg(test)]
mod tests;
